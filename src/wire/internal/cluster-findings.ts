/** The findings of the health report: problems, which decide the status, and notes, which do not. */
import type { NodeId } from '../../base/ids.ts'

/**
 * `healthy`: every retained segment has all its replicas or is in the object store. `degraded`: something is missing,
 * but all partitions can be written and read. `failing`: some cannot.
 */
export type ClusterStatus = 'healthy' | 'degraded' | 'failing'

/** The cluster status that each problem causes, most severe first. */
export const problemCodes = {
  NO_QUORUM: 'failing',
  RESTORE_WAITING: 'failing',
  RECORDS_LOST: 'failing',
  RECORDS_CORRUPT: 'failing',
  OBJECTS_MISSING: 'failing',
  ROLE_MISSING: 'failing',
  VOLUME_NEEDED: 'failing',
  NO_LEADER: 'failing',
  RECORDS_OFFLINE: 'failing',
  TOO_FEW_IN_SYNC: 'failing',
  STORE_UNAVAILABLE: 'failing',
  LEADER_DISK_FULL: 'failing',
  LEADER_DISK_HUNG: 'failing',
  TRANSACTION_STUCK: 'failing',
  DISK_HUNG: 'degraded',
  METADATA_BEHIND: 'degraded',
  DISK_FULL: 'degraded',
  STORE_STOPPED: 'degraded',
  STORE_UNREACHABLE: 'degraded',
  SERVICE_FAILING: 'degraded',
  ADDRESS_CONFLICT: 'degraded',
  NODE_DOWN: 'degraded',
  NODE_UNREACHABLE: 'degraded',
  REPLICA_CORRUPT: 'degraded',
  CATCHING_UP: 'degraded',
  NOT_VOTING: 'degraded',
  COPIES_MISSING: 'degraded',
  TOO_FEW_NODES: 'degraded',
} as const satisfies Record<string, ClusterStatus>

export interface ClusterProblem {
  /** A stable, machine-readable code. */
  readonly code: keyof typeof problemCodes
  readonly message: string
}

/**
 * A problem that only one node knows of. Its message names no topic, because the user may not be allowed to see all
 * topics.
 */
export interface NodeProblem extends ClusterProblem {
  /** The first few of the `total` affected locations, such as partitions, each with its topic and a description. */
  readonly places: readonly { readonly topic: string; readonly text: string }[]
  readonly total: number
}

/**
 * Appends the problem's affected locations to its message, but only those in `topics`, the topics that the user may
 * see. A problem code from a later release counts as degraded.
 */
export function withPlaces(problem: ClusterProblem | NodeProblem, topics: readonly { name: string }[]): ClusterProblem {
  if (!('places' in problem)) return problem
  const { code, message, places, total } = problem
  const texts = places.filter(({ topic }) => topics.some(({ name }) => name === topic)).map(({ text }) => text)
  return { code, message: `${message}${namesText(texts, total)}` }
}

/** Something that deserves an operator's attention, but leaves the cluster healthy. */
export interface ClusterNote {
  /** A stable, machine-readable code. */
  readonly code:
    | 'CLOCK_SKEW'
    | 'NODE_SLOW'
    | 'NODE_NOT_LEADING'
    | 'DRAINING'
    | 'NODE_STOPPING'
    | 'ONE_REPLICA'
    | 'MIN_INSYNC_ONE'
    | 'QUORUM_IN_ONE_RACK'
    | 'SHARED_MACHINE'
    | 'REASSIGNING'
    | 'UNEVEN_ASSIGNMENTS'
    | 'STORE_FAILING'
    | 'STORE_CREDENTIALS_EXPIRING'
    | 'OBJECT_UNREADABLE'
    | 'ERASURE_LATE'
    | 'RETENTION_PAUSED'
    | 'BACKLOG_GROWING'
    | 'BATCH_EXCEEDS_MEMORY'
    | 'METADATA_LARGE'
    | 'ONE_ADDRESS'
    | 'FOREIGN_CLUSTER'
    | 'DEAD_LETTERS_STUCK'
    | 'QUEUE_MEMORY_FULL'
    | 'JOBS_EXPIRING'
    | 'QUEUE_HOLDS_DISK'
    | 'JOB_IDS_FULL'
    | 'SCHEDULES_STUCK'
    | 'AUDIT_TOPIC_BEHIND'
    | 'LINK_SILENT'
    | 'LINK_STOPPED'
    | 'TABLE_FAILING'
    | 'TENANT_FULL'
    | 'TABLE_HOLDING'
    | 'TABLE_GAP'
    | 'TABLE_COLUMN_FAILING'
    | 'TABLE_HISTORY_SHORT'
    | 'DENY_INEFFECTIVE'
    | 'CONFIGS_DIFFER'
    | 'USER_HAS_PREFIX'
    | 'TOKEN_KEYS_FAILING'
    | 'SSO_FAILING'
    | 'JAAS_FILE_MISSING'
    | 'REGISTRY_FILLING'
    | 'COORDINATOR_FILLING'
    | 'COORDINATOR_FULL'
    | 'CERTIFICATE_EXPIRING'
  readonly message: string
}

export interface Findings {
  readonly problems: readonly ClusterProblem[]
  readonly notes: readonly ClusterNote[]
  /**
   * The partitions, by `partitionKey`, that wait for another node to take over the journal that their former leader
   * wrote to a volume.
   */
  readonly waitingForVolume?: ReadonlySet<string>
}

const gravity = Object.keys(problemCodes)

export function gravestFirst(problems: readonly ClusterProblem[]): ClusterProblem[] {
  return problems.toSorted((a, b) => gravity.indexOf(a.code) - gravity.indexOf(b.code))
}

export function statusOf(problems: readonly ClusterProblem[]): ClusterStatus {
  if (problems.length === 0) return 'healthy'
  return problems.some(({ code }) => problemCodes[code] === 'failing') ? 'failing' : 'degraded'
}

export function metadataBehind(nodeId: NodeId): ClusterProblem {
  return { code: 'METADATA_BEHIND', message: `node ${nodeId} is catching up with the metadata: this report may be old` }
}

export function storeStopped(nodeId: NodeId, why: string): ClusterProblem {
  return { code: 'STORE_STOPPED', message: `node ${nodeId} has stopped using the object store: ${why}` }
}

export function servicesFailing(nodeId: NodeId, failures: readonly string[]): ClusterProblem[] {
  return failures.map(why => ({ code: 'SERVICE_FAILING', message: `node ${nodeId}: ${why}` }))
}

export function nodesText(nodeIds: readonly NodeId[]): string {
  if (nodeIds.length === 1) return `node ${nodeIds[0]}`
  return `nodes ${nodeIds.slice(0, -1).join(', ')} and ${nodeIds.at(-1)}`
}

/** Formats the first few of `total` names as a suffix for a sentence. Empty if `names` is empty. */
export function namesText(names: readonly string[], total: number): string {
  const some = names.slice(0, 3)
  if (some.length === 0) return ''
  return ` (${some.join(', ')}${total > some.length ? ` and ${total - some.length} more` : ''})`
}
