/** The errors after which a request is sent again, to the node that is the leader or the coordinator by then. */
import type { KafkaErrorName } from './kafka-errors.ts'

/** The node no longer leads the partition, or is not ready to lead it yet. */
export const leaderMoved: ReadonlySet<KafkaErrorName> = new Set([
  'NOT_LEADER_OR_FOLLOWER',
  'LEADER_NOT_AVAILABLE',
  'OFFSET_NOT_AVAILABLE',
])

/** The node no longer coordinates the group or transactional id, or is not ready to coordinate it yet. */
export const coordinatorMoved: ReadonlySet<KafkaErrorName> = new Set([
  'NOT_COORDINATOR',
  'COORDINATOR_NOT_AVAILABLE',
  'COORDINATOR_LOAD_IN_PROGRESS',
])
