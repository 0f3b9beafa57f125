/**
 * The feature levels (docs/upgrading.md). A cluster finalizes a level before it stores what earlier releases would
 * misread. Those up to `floorLevel` are named only for the replay of old metadata, which must not change.
 */
import { TidelogError } from './errors.ts'

/** The initial feature level. A command needs only this level unless its entry in `commandSchemas` names another. */
export const firstFeatureLevel = 1
/** The feature level for adding partitions to existing topics. */
export const growingTopics = 2
/**
 * The feature level for replicating segments that were sealed before tidelog had clusters, and for replicas on
 * explicitly named nodes.
 */
export const namedReplicas = 3
/** The feature level for replica assignments, which tie partitions to specific nodes. */
export const assignedReplicas = 4
/** The feature level for tiered storage: segments in an object store, and objects that await deletion. */
export const tieredStorage = 5
/**
 * The feature level for compacted segments with their own ids, and for transactions. Earlier releases cannot
 * distinguish a transaction marker from a record.
 */
export const compaction = 6
/** The feature level for users, ACLs and quotas. */
export const security = 7
/** The feature level for cluster generations, which continue from an older state without reusing a leader epoch. */
export const generations = 8
/** The feature level for disabling tiered storage on a topic that still has uploaded segments. */
export const untiering = 9
/** The feature level for accepting the loss of segments, and for recovering a cluster that has lost its majority. */
export const repairs = 10
/** The feature level for dynamic broker configs. They came in the same release as `repairs`. */
export const dynamicConfigs = 10
/** The feature level for adding, draining and removing nodes. This came in the same release as `repairs`. */
export const elastic = 10
/**
 * The feature level for diskless topics, whose writes are acknowledged once the object store has them, and for keeping
 * the metadata log in the object store.
 */
export const diskless = 11
/**
 * The feature level for group configs, and for the records of consumer, share and streams groups, which earlier
 * releases would drop.
 */
export const queues = 12
/** The feature level for restoring lost segments from a data directory that rejoins the cluster. */
export const rejoins = 13
/**
 * The feature level at which draining may leave fewer nodes than an internal topic has replicas. The controller then
 * lowers that topic's replication factor.
 */
export const shrinking = 13
/** The feature level for what queues store and send beyond the release that introduced them. */
export const jobs = 13
/** The feature level for linked topics. Earlier releases would let producers write to them. */
export const links = 13
/** The feature level for the schema registry. */
export const schemaRegistry = 13
/** The feature level for merging the segments of tiered topics, and those that compaction has emptied. */
export const merges = 14
/** The feature level for leases that are longer than earlier releases wait. */
export const longLeases = 15
/** The feature level for the GUIDs of imported schemas, which earlier releases would drop. */
export const schemaGuids = 14
/** The feature level for the options of single jobs, such as priorities, which earlier releases would ignore. */
export const jobOptions = 14
/** The feature level for the history of jobs, superseded jobs and generated ids, which earlier releases would misread. */
export const jobHistory = 15
/** The feature level for giving up records whose objects the store no longer has. */
export const lostObjects = 15
/** The feature level for choosing among restored replicas that are all incomplete. */
export const longestReplicas = 15
/** The feature level for the cuts of partitions that have lost their tails, and for commits that name a cut. */
export const recordedCuts = 16
/** The feature level for the audit topic, which earlier releases would let clients write, and for audited reads. */
export const auditTrail = 16
/** The feature level for storing which of a user's two credentials was set last. */
export const passwordOrder = 16
/** The feature level for Iceberg tables, which earlier releases would neither write nor keep records for. */
export const tables = 16
/** The feature level for cutting a lost node's partitions at their ends. Release 0.7.0 cuts them at their starts. */
export const exactCuts = 17
/** The feature level for ACLs whose host is a subnet, which earlier releases would ignore. */
export const subnetAcls = 17
/**
 * The feature level for the configs of Kafka 4.4, and for static members of streams groups. A node that supports it
 * serves the request versions of Kafka 4.4.
 */
export const kafka44 = 17
/** The feature level for noting that a cluster takes its users from a JAAS file. */
export const jaasFiles = 17
/** The feature level for rebuilding a restored partition's chain from the replicas in the nodes' backups. */
export const restoredChains = 18
/** The feature level for a first user that is no super user, and for demoting a super user. */
export const namedSuperUsers = 18
/** The feature level for storing the segment numbers of the text protocol. */
export const segmentNumbers = 19
/** The feature level from which a table's retention outlasts its topic. */
export const lastingTableRetention = 19
/** The highest level of the previous release. A cluster below it raises itself to it, so no code checks for it. */
export const floorLevel = 18
/**
 * The one level that this release adds. Whatever the previous release would misread needs it. The next release raises
 * it, so the state machine uses a name from above instead.
 */
export const releaseLevel = 19
/** The highest feature level of which this release knows every command. */
export const newestFeatureLevel = releaseLevel

/** The error for metadata that a newer release wrote. `what` is the start of the message. */
export function tooNew(what: string): TidelogError {
  const known = `this program knows feature levels up to ${newestFeatureLevel}`
  return new TidelogError(
    'FORMAT',
    `${what}, and ${known}: go on with the newer program, or restore a backup of the time before it into another directory (in a cluster, on all nodes), which loses the records written since`,
  )
}
