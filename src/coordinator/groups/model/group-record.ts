/**
 * The records that are stored for a group, as the group's core sees them; `offsets-format.ts` defines their encoding.
 * The newest record of a key is the valid one, and a null value deletes the key.
 */
import type { TopicId } from '../../../base/ids.ts'

export type GroupRecord =
  | {
      readonly of: 'offset'
      readonly groupId: string
      readonly topic: string
      readonly partition: number
      readonly value: CommittedOffset | null
    }
  | { readonly of: 'group'; readonly groupId: string; readonly value: StoredGroup | null }
  | KindRecord

/** An encoded record of a non-classic group. Only the code of that group kind decodes it (`membership.ts`). */
export interface KindRecord {
  readonly of: 'kind'
  readonly groupId: string
  /** The record type, which is the first field of the key. */
  readonly type: number
  readonly key: Buffer
  readonly value: Buffer | null
}

export interface CommittedOffset {
  readonly offset: number
  /** -1 if the client sent none. */
  readonly leaderEpoch: number
  readonly metadata: string
  readonly commitMs: number
  /** The time at which this offset expires, or -1 if the broker's offset retention applies. */
  readonly expireMs: number
  readonly topicId: TopicId
  /** True if a link committed it. */
  readonly isCopied?: boolean
  /** The leader epoch of the partition's latest cut at the time of the commit. Absent or -1 if it had none. */
  readonly cutEpoch?: number
}

/** One generation of a classic group, as its members agreed on it. `members` is empty for an empty group. */
export interface StoredGroup {
  readonly protocolType: string
  readonly generation: number
  readonly protocol: string | null
  readonly leader: string | null
  /** When the group entered the state in which it was stored (KIP-211); -1 if unknown. */
  readonly stateSinceMs: number
  readonly members: readonly StoredMember[]
}

export interface StoredMember {
  readonly memberId: string
  readonly instanceId: string | null
  readonly clientId: string
  readonly clientHost: string
  readonly rebalanceTimeoutMs: number
  readonly sessionTimeoutMs: number
  /** The member's metadata for the chosen protocol. */
  readonly subscription: Buffer
  readonly assignment: Buffer
}
