/**
 * The history events of consumer groups, as their clients see them. Each commit uses a new offset, higher than all
 * earlier ones for that partition. An offset therefore identifies its commit, and a lower one shows a regression.
 */
import type { KafkaErrorName } from '../../src/wire/kafka-errors.ts'

export type GroupHappening =
  | {
      readonly type: 'committing'
      readonly request: number
      readonly group: string
      /** -1 for a commit by a client that is not a member. */
      readonly generation: number
      readonly offsets: readonly CommittedNumber[]
    }
  /** `error` is null if the process ended before it responded. */
  | { readonly type: 'committed'; readonly request: number; readonly error: KafkaErrorName | null }
  | { readonly type: 'offsets asked'; readonly request: number; readonly group: string }
  | { readonly type: 'offsets'; readonly request: number; readonly offsets: readonly CommittedNumber[] | null }
  /**
   * A request to delete all offsets of the group, or that of one partition. No other request for this group is in
   * flight.
   */
  | {
      readonly type: 'offsets going'
      readonly request: number
      readonly group: string
      readonly partition: number | null
    }
  | { readonly type: 'offsets gone'; readonly request: number; readonly error: KafkaErrorName | null }
  /** The topic is being deleted. Commits from now until 'topic is new' may refer to the old topic. */
  | { readonly type: 'topic going' }
  /** The topic was recreated. After the next start, only offsets of the new topic may remain. */
  | { readonly type: 'topic is new' }
  /** The cluster continues from an older state, so every partition may have lost its tail. */
  | { readonly type: 'cluster restored' }
  /** The partitions that a member was assigned in a generation. */
  | {
      readonly type: 'assigned'
      readonly group: string
      readonly generation: number
      readonly member: string
      readonly partitions: readonly number[]
    }

export interface CommittedNumber {
  readonly partition: number
  readonly offset: number
}

/** Whether this error definitely rejects a commit, so that its offsets must never become visible. */
export function refusesCommit(error: KafkaErrorName): boolean {
  return refusals.has(error)
}

const refusals: ReadonlySet<KafkaErrorName> = new Set([
  'COORDINATOR_LOAD_IN_PROGRESS',
  'FENCED_INSTANCE_ID',
  'GROUP_ID_NOT_FOUND',
  'ILLEGAL_GENERATION',
  'REBALANCE_IN_PROGRESS',
  'UNKNOWN_MEMBER_ID',
])
