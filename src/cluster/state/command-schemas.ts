/**
 * The schema, type number and feature level of each command that changes the metadata (docs/formats/metadata.md).
 * Commands are deterministic: the proposer puts in any time or random value that they need. `cluster/commands.ts`
 * encodes them.
 */

import {
  assignedReplicas,
  compaction,
  diskless,
  dynamicConfigs,
  elastic,
  firstFeatureLevel,
  generations,
  growingTopics,
  jobs,
  longLeases,
  lostObjects,
  merges,
  namedReplicas,
  queues,
  rejoins,
  repairs,
  restoredChains,
  schemaRegistry,
  security,
  segmentNumbers,
  tables,
  tieredStorage,
  untiering,
} from '../../base/feature-levels.ts'
import {
  array,
  bool,
  essential,
  float64,
  int8,
  int16,
  int32,
  int64,
  since,
  string,
  struct,
  tagged,
  uint32,
  until,
  uuid,
  withDefault,
} from '../../wire/messages/schema.ts'
import { registryCommands } from '../schemas/commands.ts'
import { partition, row, versioned } from './command-row.ts'
import {
  acl,
  assignments,
  diskId,
  nodeAddress,
  nodeId,
  nodeRole,
  offset,
  peerAddress,
  placement,
  quotaEntity,
  replica,
  replicationConfig,
  scramKeys,
  sealedSegment,
  sealReason,
  segmentId,
  tenantLimits,
  topicConfigs,
  uploadedRange,
} from './record-schemas.ts'
import { replayedSchemas } from './replayed-schemas.ts'

/**
 * The writers and replicas for the first segments of new partitions. Each entry applies to `count` consecutive
 * partitions, starting at `partition`.
 */
const placements = array(struct({ partition: int32, count: withDefault(int32, 1), next: placement }))

const rewrite = {
  ...versioned,
  old: array(segmentId),
  proposer: replica,
  id: segmentId,
  bytes: int64,
  maxTimestamp: int64,
  checksum: uint32,
  cleanedTo: offset,
  archive: array(uploadedRange),
  replicas: array(replica),
}
/** The end offset, size, maximum timestamp and checksum of a whole sealed segment. */
const sealed = { end: offset, bytes: int64, maxTimestamp: int64, checksum: uint32 }

/** The parts of segments that surviving nodes still hold after replicas were lost. */
const remnants = array(struct({ segment: segmentId, end: offset, bytes: int64, nodes: array(nodeId) }))

/**
 * The fields with which a starting node registers. An incarnation numbers a node's starts: `confirmed` is the last one
 * that the node knows to be registered, `attempted` the last that it tried, and `incarnation` the one that it requests
 * now.
 */
const boot = { nodeId, diskId, confirmed: int64, attempted: int64, incarnation: int64 }

/** The type numbers are stored on disk, so they must never change or be reused. */
export const commandSchemas = {
  ...replayedSchemas,
  registerNode: row(
    1,
    'RegisterNode',
    {
      ...boot,
      rack: since(1, string, ''),
      addresses: since(1, array(nodeAddress), []),
      /** Whether the node's previous incarnation shut down gracefully. */
      wasClean: since(1, bool, false),
      /** The newest feature level that the node's release supports. */
      featureLevel: since(1, int16, firstFeatureLevel),
      /** Whether the restarted node continues to write the open segments of which it has the only replica. */
      resumes: since(2, bool, false),
    },
    2,
  ),
  /**
   * Creates a topic, and opens the first segment of each partition for which `placements` names a writer and replicas.
   */
  createTopic: row(
    2,
    'CreateTopic',
    {
      topicId: uuid,
      name: string,
      writer: until(0, nodeId, -1 as never),
      partitions: int32,
      configs: topicConfigs,
      nowMs: int64,
      replication: since(1, replicationConfig, { replicas: 0, minInsync: 0, flush: 'sync', uncleanSeal: false }),
      placements: since(1, placements, []),
      assignments: essential(since(2, assignments, [])),
    },
    2,
  ),
  /** Marks a topic as deleted, so that its name can be reused. Its files are deleted afterwards. */
  deleteTopic: row(3, 'DeleteTopic', { topicId: uuid }),
  /** Forgets a deleted topic once its files have been deleted. */
  purgeTopic: row(4, 'PurgeTopic', { topicId: uuid }),
  /** Advances the log start offset. Sealed segments wholly below it are marked for deletion. */
  advanceStart: row(6, 'AdvanceStart', { ...versioned, offset }),
  /** Allocates the next block of producer ids. */
  allocateProducerIds: row(8, 'AllocateProducerIds', { nodeId, count: int32 }),

  /** A roll: the writer seals its segment and opens the next. */
  sealAndOpen: row(9, 'SealAndOpen', {
    ...partition,
    segment: segmentId,
    epoch: int64,
    ...sealed,
    complete: array(nodeId),
    reason: sealReason,
    next: placement,
    nowMs: int64,
  }),
  /**
   * Starts the recovery of a failed writer's segment. From then on, neither that writer nor an earlier recovery attempt
   * can seal the segment.
   */
  beginRecovery: row(10, 'BeginRecovery', { ...partition, segment: segmentId, epoch: int64, recoverer: nodeId }),
  /** Ends a failover: the recovering node seals the segment of the failed writer and opens the next. */
  completeRecovery: row(11, 'CompleteRecovery', {
    ...partition,
    segment: segmentId,
    epoch: int64,
    ...sealed,
    complete: array(replica),
    next: placement,
    nowMs: int64,
    /** Records a cut (`chain/cuts.ts`). Below feature level 16 it has no effect, so earlier releases may skip it. */
    isCut: tagged(0, 0, bool, false),
  }),
  /** Records another complete replica of a sealed segment. */
  addReplica: row(12, 'AddReplica', { ...partition, segment: segmentId, replica }),
  /** Removes a replica that its node has given up or lost. */
  removeReplica: row(13, 'RemoveReplica', { ...partition, segment: segmentId, nodeId }),
  /** Removes a replica that exceeds the replication factor. */
  removeSurplus: row(14, 'RemoveSurplus', { ...versioned, segment: segmentId, nodeId }),
  /** Opens the first segment of a partition for which too few nodes were available when its topic was created. */
  openFirst: row(15, 'OpenFirst', { ...versioned, next: placement, nowMs: int64 }),
  /** Compaction: replaces consecutive sealed segments with one. */
  replaceSealed: row(
    16,
    'ReplaceSealed',
    {
      ...versioned,
      old: array(segmentId),
      compacted: struct({
        bytes: int64,
        maxTimestamp: int64,
        checksum: uint32,
        replicas: array(replica),
        archive: essential(since(1, array(uploadedRange), [])),
        /** An id from `takeSegmentId`, or 0 for the next free id. */
        id: essential(since(2, segmentId, 0 as never)),
      }),
    },
    2,
  ),
  /**
   * Records which offset ranges of a segment are in the object store. The ranges are consecutive, start at the base
   * offset, and never cover less than before. Version 0, which allowed gaps, was never proposed.
   */
  setArchived: row(
    17,
    'SetArchived',
    { ...versioned, segment: segmentId, archive: array(uploadedRange) },
    1,
    tieredStorage,
  ),

  /** Replaces all of a topic's configs, and the replication settings derived from them. */
  configureTopic: row(18, 'ConfigureTopic', {
    topicId: uuid,
    version: int64,
    configs: topicConfigs,
    replication: replicationConfig,
  }),
  /** Marks a node as down because its lease expired, or as up again within the same incarnation. */
  setNodeUp: row(19, 'SetNodeUp', { nodeId, incarnation: int64, isUp: bool }),
  /** Finalizes a feature level. Commands of that level may be proposed from then on. */
  setFeatureLevel: row(21, 'SetFeatureLevel', { level: int16 }),
  /** Grows a topic to `total` partitions. `version` is the topic's version. */
  createPartitions: row(
    22,
    'CreatePartitions',
    {
      topicId: uuid,
      version: int64,
      total: int32,
      placements,
      nowMs: int64,
      assignments: essential(since(1, assignments, [])),
    },
    1,
    growingTopics,
  ),
  /** Records the checksum of a segment that was sealed without one. */
  setChecksum: row(23, 'SetChecksum', { ...partition, segment: segmentId, checksum: uint32 }, 0, namedReplicas),
  /** Reassigns partitions to other nodes. An entry without nodes cancels that partition's reassignment in progress. */
  assignReplicas: row(24, 'AssignReplicas', { topicId: uuid, version: int64, assignments }, 0, assignedReplicas),
  /** Local retention: removes the replicas of a segment that is fully uploaded. */
  releaseCopies: row(25, 'ReleaseCopies', { ...versioned, segment: segmentId }, 0, tieredStorage),
  /**
   * Removes objects from the metadata's list of pending deletions, after they have been deleted from the object store.
   */
  forgetObjects: row(26, 'ForgetObjects', { keys: array(string) }, 0, tieredStorage),
  /**
   * Records the object store's URL and the cluster's era. `skippedIds` is still applied for old commands, but
   * `beginLife` has replaced it.
   */
  setStore: row(27, 'SetStore', { url: string, era: int64, skippedIds: withDefault(int64, 0) }, 0, tieredStorage),
  /** Reserves the next segment id, for files that are written before their segment is added to the metadata. */
  takeSegmentId: row(28, 'TakeSegmentId', {}, 0, compaction),
  /**
   * Adds and removes SCRAM credentials. A user exists as long as it has a credential. With `isFirst`, the user is added
   * only if it does not exist yet, and becomes a super user.
   */
  changeUsers: row(
    29,
    'ChangeUsers',
    {
      removals: array(struct({ user: string, mechanism: int8 })),
      credentials: array(struct({ user: string, mechanism: int8, ...scramKeys })),
      isFirst: bool,
      /** From now on, the nodes take users from their JAAS files. Refused if the cluster already has other users. */
      isOfJaasFile: tagged(0, 0, bool, false),
      /** The node's configs name the super users. So a first user is not promoted, and the last can be demoted. */
      hasNamedSuperUsers: tagged(1, 0, bool, false),
      /** The super users that become ordinary users. */
      demotions: tagged(2, 0, array(string), []),
    },
    0,
    security,
  ),
  /**
   * Removes and adds ACLs. The outcome is the number of ACLs that were actually removed or added. Only with
   * `matchesSubnets` do the subnets among the additions match clients, also those that were stored without it.
   */
  changeAcls: row(
    30,
    'ChangeAcls',
    { removals: array(acl), additions: array(acl), matchesSubnets: tagged(0, 0, bool, false) },
    0,
    security,
  ),
  changeQuotas: row(
    31,
    'ChangeQuotas',
    { changes: array(struct({ entity: quotaEntity, key: string, value: float64, isRemoved: bool })) },
    0,
    security,
  ),
  /**
   * Begins a new cluster generation, after the cluster has gone back to an older state (`generations.ts`). The id
   * counters advance by `skippedIds`, and every partition's leader epoch rises to at least `leaderEpoch`. The command
   * applies only if the era is still `from`, so if several nodes propose it, only the first takes effect.
   */
  beginLife: row(32, 'BeginLife', { from: int64, era: int64, skippedIds: int64, leaderEpoch: int32 }, 0, generations),
  /** For disabling tiered storage: forgets a sealed segment's uploaded ranges, once it has enough local replicas. */
  forgetArchive: row(33, 'ForgetArchive', { ...versioned, segment: segmentId }, 0, untiering),
  /** An operator accepts the loss of sealed segments that have no replica left. */
  giveUpSegments: row(34, 'GiveUpSegments', { ...partition, segments: array(segmentId), areCorrupt: bool }, 0, repairs),
  /**
   * Raises the feature level although the nodes in `passedOver`, which are down, do not support it. The command itself
   * belongs to feature level 1. An older release therefore halts when it reads the command, instead of refusing it and
   * diverging from the other nodes.
   */
  forceFeatureLevel: row(35, 'ForceFeatureLevel', { level: int16, passedOver: array(nodeId) }),
  /**
   * Recovers from the permanent loss of a majority of nodes (`losses.ts`), and raises the feature level to 10. The
   * command belongs to level 1, so that an older release halts when it reads the command instead of refusing it.
   */
  recoverCluster: row(
    36,
    'RecoverCluster',
    {
      survivors: array(replica),
      partitions: array(struct({ ...partition, remnants })),
      skippedIds: int64,
      leaderEpoch: int32,
      nowMs: int64,
      /** If true, the command raises the feature level to 16 instead of 10. */
      recordsCuts: essential(since(1, bool, false)),
    },
    1,
  ),
  /** After a loss of replicas, continues one partition with the records that the surviving nodes hold. */
  recoverPartition: row(
    37,
    'RecoverPartition',
    { ...versioned, survivors: array(nodeId), remnants, nowMs: int64 },
    0,
    repairs,
  ),
  /**
   * A node has found its replica of a sealed segment corrupt. The replica stays listed, but is not complete until
   * `addReplica`.
   */
  markIncomplete: row(39, 'MarkIncomplete', { ...partition, segment: segmentId, replica }, 0, repairs),
  /**
   * Replaces all dynamic broker configs of one scope: a node id, or -1 for the cluster-wide defaults. `version` must
   * match the current version, which all scopes share.
   */
  configureBrokers: row(
    40,
    'ConfigureBrokers',
    { scope: int32, version: int64, configs: topicConfigs },
    0,
    dynamicConfigs,
  ),
  /**
   * Assigns a node id to a joining node's disk: `wanted`, or a new id if `wanted` is -1. `known` lists the other nodes'
   * addresses as the proposing node knows them.
   */
  takeNodeId: row(41, 'TakeNodeId', { diskId, wanted: nodeId, known: array(peerAddress) }, 0, elastic),
  /** Records the address at which other nodes reach a node. */
  setPeerAddress: row(42, 'SetPeerAddress', { nodeId, incarnation: int64, host: string, port: int32 }, 0, elastic),
  /**
   * Moves a node through the steps of decommissioning (`departures.ts`). `state` is `active`, `draining`, `lost` or
   * `removed`.
   */
  setNodeState: row(
    47,
    'SetNodeState',
    { nodeId, state: string, acceptsDataLoss: withDefault(bool, false), nowMs: withDefault(int64, 0) },
    0,
    elastic,
  ),
  /** Like `registerNode`, for a node that has only the broker role or only the storage role. */
  registerWithRole: row(
    52,
    'RegisterWithRole',
    { ...boot, rack: string, addresses: array(nodeAddress), wasClean: bool, featureLevel: int16, role: nodeRole },
    0,
    elastic,
  ),
  /**
   * For diskless topics: records which of a journal's objects another node would still need if the writer failed
   * (`diskless-journals.ts`). `version` is the journal's version. The objects numbered `from` and above are in `store`.
   */
  trimJournal: row(
    60,
    'TrimJournal',
    { journal: int64, version: int64, from: int64, shared: array(string), store: string },
    0,
    diskless,
  ),
  /**
   * For diskless topics: closes a journal in the object store that its writer cannot continue. A journal is also closed
   * when its node is marked down or registers again.
   */
  closeJournal: row(61, 'CloseJournal', { journal: int64 }, 0, diskless),
  /**
   * For diskless topics: seals segments with the records that a node found when it took over a closed journal. `isCut`
   * means that records may be missing and an operator has accepted that. `next` has the next segment's placement, or is
   * empty.
   */
  takeIn: row(
    62,
    'TakeIn',
    {
      journal: int64,
      segments: array(
        struct({
          ...partition,
          segment: segmentId,
          bytes: int64,
          maxTimestamp: int64,
          checksum: uint32,
          isCut: bool,
          archive: array(uploadedRange),
          next: array(placement),
        }),
      ),
      nowMs: int64,
    },
    0,
    diskless,
  ),
  /**
   * Replaces consecutive sealed segments in the object store with one (`rewrites.ts`). The new segment is in the
   * uploaded ranges `archive`, or on `replicas` if the topic has disabled tiered storage. `cleanedTo` is -1 for a merge
   * without compaction. `id` is an id from `takeSegmentId`, or 0 for the next free id.
   */
  rewriteSealed: row(75, 'RewriteSealed', rewrite, 0, diskless),
  /** Like `rewriteSealed`, but a merge may have replicas, and segments without records may be of later leader epochs. */
  mergeSealed: row(78, 'MergeSealed', rewrite, 0, merges),
  /** Gives up a sealed segment from its uploaded range at `base` on, whose `object` the store has lost. */
  giveUpObjects: row(79, 'GiveUpObjects', { ...partition, base: offset, object: string }, 0, lostObjects),
  /** Removes the replica assignments of all partitions of a topic. `version` is the topic's version. */
  unassignReplicas: row(76, 'UnassignReplicas', { topicId: uuid, version: int64 }, 0, elastic),
  /**
   * Replaces all configs of one group. `version` is the version of those configs. The first configs of a group are
   * refused if `groupsMax` groups already have configs.
   */
  configureGroup: row(
    90,
    'ConfigureGroup',
    { groupId: string, version: int64, configs: topicConfigs, groupsMax: int32 },
    0,
    queues,
  ),
  /**
   * Restores a lost segment from a data directory that has rejoined the cluster. That directory holds the segment's
   * records up to `end`, and no other disk has them.
   */
  takeBack: row(100, 'TakeBack', { ...partition, segment: segmentId, replica, end: offset, bytes: int64 }, 0, rejoins),
  /** `action` is `add`, `set` or `remove`. With `adopts`, a new tenant may have topics from the start. */
  changeTenant: row(120, 'ChangeTenant', { name: string, action: string, limits: tenantLimits, adopts: bool }, 0, jobs),
  registerSchema: row(121, 'RegisterSchema', registryCommands.registerSchema, 0, schemaRegistry),
  deleteSchemas: row(122, 'DeleteSchemas', registryCommands.deleteSchemas, 0, schemaRegistry),
  configureSubject: row(123, 'ConfigureSubject', registryCommands.configureSubject, 0, schemaRegistry),
  /** Sets the length of new leases (`node-changes.ts`). */
  setLeaseLength: row(124, 'SetLeaseLength', { version: int64, newMs: int32 }, 0, longLeases),
  /** From now on, the topic's partitions store the segment numbers of the text protocol (`chain/numbering.ts`). */
  numberSegments: row(115, 'NumberSegments', { topicId: uuid }, 0, segmentNumbers),
  /** `action` is `resize`, `beginRemoval` or `endRemoval` (`tables/records.ts`). */
  changeTable: row(126, 'ChangeTable', { topicId: uuid, name: string, action: string, bytes: int64 }, 0, tables),
  /**
   * After a restore from backups, takes the segments in `removed` out of a partition's chain, and adds or replaces
   * `segments` (`losses.ts`). A segment with the id 0 gets the next free id.
   */
  restoreChain: row(
    127,
    'RestoreChain',
    {
      ...versioned,
      logStartOffset: offset,
      removed: array(segmentId),
      segments: array(struct({ ...sealedSegment, replicas: array(replica), complete: array(nodeId) })),
    },
    0,
    restoredChains,
  ),
} as const
