/**
 * The interface of a group's core: its inputs (`GroupEvent`) and its outputs (`GroupEffect`). `stepGroup` turns an
 * event into effects, and nothing else goes in or out.
 *
 * The contract with the driver:
 *
 * - Every request gets exactly one response, in the same step or in a later one. The driver chooses request numbers,
 *   which must be unique among pending requests.
 * - `write` effects are numbered 1, 2, 3 … per group. The driver appends them to the log in that order, each
 *   atomically. It reports each result once with `written`, where NONE means durable. Only then does the write change
 *   offsets and trigger its responses. A result that overtakes an earlier write's result is held until that one
 *   arrives.
 * - The driver sends `time` when `nextDeadlineMs` is reached; earlier or later is harmless. It sends `expire` from time
 *   to time, at `nextExpiryMs` or at the broker's own interval.
 * - After every step, the driver forgets a group for which `exists` is false. The next request then creates a new
 *   group.
 */

import type { TopicId } from '../../../base/ids.ts'
import type { GroupNews } from '../../../engine/api/events.ts'
import type { Moment } from '../../../engine/api/moment.ts'
import type { KafkaErrorName } from '../../../wire/kafka-errors.ts'
import type { ProducerIdentity } from '../../state/state-log-deps.ts'
import type { GroupRecord } from '../model/group-record.ts'
import type { Membership, Step } from '../model/membership.ts'
import type {
  ClassicHeartbeatResult,
  CommitRequest,
  DeleteOffsetsResult,
  FallenOffset,
  HeartbeatRequest,
  JoinRequest,
  JoinResult,
  LeaveRequest,
  LeaveResult,
  OffsetCommitResult,
  SyncRequest,
  SyncResult,
  TopicPartition,
} from '../model/requests.ts'

export type { Moment }

/** The id that the driver gives a client request. The group's state machine only echoes it in the response. */
export type RequestNumber = number

export type GroupEvent = { readonly at: Moment } & (
  | {
      readonly do: 'join'
      readonly request: RequestNumber
      readonly join: JoinRequest
      /** A random UUID from the driver, used if the member needs an id: `<client id or instance id>-<uuid>`. */
      readonly uuid: string
    }
  | { readonly do: 'sync'; readonly request: RequestNumber; readonly sync: SyncRequest }
  | {
      readonly do: 'heartbeat'
      readonly request: RequestNumber
      readonly heartbeat: HeartbeatRequest
    }
  | { readonly do: 'leave'; readonly request: RequestNumber; readonly leave: LeaveRequest }
  /**
   * A request for a non-classic group (consumer, share or streams). `create` builds the state of that group type. It is
   * null unless the request may create such a group.
   */
  | {
      readonly do: 'ask'
      readonly request: RequestNumber
      readonly type: Membership['type']
      readonly create: (() => Membership) | null
      readonly run: (membership: Membership, step: Step, request: RequestNumber) => void
    }
  | { readonly do: 'commit'; readonly request: RequestNumber; readonly commit: CommitRequest }
  | { readonly do: 'delete'; readonly request: RequestNumber }
  | {
      readonly do: 'deleteOffsets'
      readonly request: RequestNumber
      readonly partitions: readonly TopicPartition[]
    }
  | { readonly do: 'fallBack'; readonly offsets: readonly FallenOffset[] }
  /** Deletes the offsets of this topic id. Offsets of a recreated topic with the same name stay. */
  | { readonly do: 'topicsDeleted'; readonly topics: DeletedTopics }
  /**
   * The coordinator has replayed the whole `__consumer_offsets` partition (`applyRecord`). The members' session
   * timeouts restart.
   */
  | { readonly do: 'loaded' }
  /**
   * A transaction's marker is durable. The driver sends this event after the results of all writes that precede the
   * marker in the log, and before the results of later writes.
   */
  | { readonly do: 'transactionEnded'; readonly producerId: number; readonly isCommit: boolean }
  | { readonly do: 'written'; readonly write: number; readonly error: KafkaErrorName }
  /** Handles the session and rebalance timeouts that are due. */
  | { readonly do: 'time' }
  /**
   * Deletes offsets that are past their retention. An empty group is deleted together with its last offset (KIP-211).
   */
  | { readonly do: 'expire' }
  /** The node is stopping, or another node has become the coordinator. All pending and future requests get `error`. */
  | { readonly do: 'close'; readonly error: KafkaErrorName }
)

export interface DeleteResponse {
  readonly error: KafkaErrorName
  /** How many offsets were deleted with the group. */
  readonly offsets?: number
}

/** The response type depends on the request: `join` gets a `JoinResult`, `delete` a `DeleteResponse`, and so on. */
export type GroupResponse =
  | JoinResult
  | SyncResult
  | ClassicHeartbeatResult
  | LeaveResult
  | OffsetCommitResult
  | DeleteResponse
  | DeleteOffsetsResult
  | { readonly response: unknown }

export type GroupEffect =
  | { readonly do: 'answer'; readonly request: RequestNumber; readonly answer: GroupResponse }
  | {
      readonly do: 'write'
      readonly write: number
      readonly records: readonly GroupRecord[]
      /** The transactional producer whose transaction these records belong to. Null outside a transaction. */
      readonly producer: ProducerIdentity | null
    }
  | { readonly do: 'tell'; readonly news: GroupNews }

/** The ids of deleted topics by name. A name has several if its topic was created and deleted again. */
export type DeletedTopics = ReadonlyMap<string, readonly TopicId[]>
