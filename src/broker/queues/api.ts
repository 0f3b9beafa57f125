/**
 * Queues as HTTP, the text protocol and embedding programs use them: at any node, under the caller's ACLs and quotas. A queue is a
 * share group on a topic. Outcomes are values; a rejection is a broken invariant or a broken disk.
 */
import type { Offset } from '../../base/ids.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import type { KafkaRecord } from '../../wire/records.ts'

export interface Queues {
  /**
   * Locks records at one leader. Resolves as soon as there is one, or with none after `waitMs`. Needs READ on the group and on the
   * topic. Charges `consumer_byte_rate`; the caller waits for what it owes, as after a read.
   */
  take(request: TakeRequest): Promise<Outcome<Taken>>
  /** One result for each acknowledgement, in order, when all are durable. Needs READ on the group and on the topic. */
  acknowledge(
    groupId: string,
    topic: string,
    acknowledgements: readonly Acknowledgement[],
  ): Promise<Outcome<{ readonly results: readonly Outcome<Acknowledged>[] }>>
  /**
   * All partitions of the topic; without one, of every topic that the group has used and the caller may describe. Needs DESCRIBE on
   * the group. A `scrape` waits only so long for leaders, and loads no queue at a leader that is short of memory.
   * `hasBegun`: the group has stored state for one of these topics.
   */
  describe(
    groupId: string,
    topic?: string,
    scrape?: Scrape,
  ): Promise<Outcome<{ readonly partitions: readonly QueueDescription[]; readonly hasBegun: boolean }>>
  /**
   * Makes the records that the group's dead letters name unfinished again, with a delivery count of 0. Each letter is retried once.
   * Needs READ on the group, on its dead-letter topic and on the topics that the letters name.
   */
  retry(groupId: string): Promise<Outcome<Retried>>
}

export interface Scrape {
  readonly waitMs: number
}

export type Outcome<T = unknown> = ({ readonly error: 'NONE' } & T) | Failure

export interface Failure {
  readonly error: Exclude<KafkaErrorName, 'NONE'>
  readonly message: string
}

export function failure(error: KafkaErrorName, message: string): Failure {
  return { error: error as Failure['error'], message }
}

export interface TakeRequest {
  readonly groupId: string
  readonly topic: string
  /** 1 when left out; more than 10,000 count as 10,000. */
  readonly recordsMax?: number
  /** About; at least one record comes, however large. 1 MiB when left out. */
  readonly bytesMax?: number
  /** 0 when left out. */
  readonly waitMs?: number
  /** Ends the wait. Records that were locked for the caller meanwhile are freed, without a failed delivery. */
  readonly signal?: AbortSignal
}

export interface Taken {
  readonly records: readonly TakenRecord[]
  /** For a caller that could not send the records on: frees their locks, without backoff and without a failed delivery. */
  readonly giveBack: () => void
}

export interface TakenRecord extends KafkaRecord {
  readonly partition: number
  /** 1 for the first delivery. */
  readonly deliveryCount: number
  readonly lockMs: number
  /** Letters, digits and hyphens. Valid at any node and on any connection while the lock lasts; a renewal does not change it. */
  readonly receipt: string
}

export const acknowledgementTypes = ['accept', 'release', 'reject', 'renew'] as const
export type AcknowledgementType = (typeof acknowledgementTypes)[number]

/** Fails with INVALID_RECORD_STATE if the lock is lost, and with INVALID_REQUEST if the text is no receipt. */
export interface Acknowledgement {
  readonly receipt: string
  /** `giveBack` is for a record that never reached a worker: it frees the lock, without backoff and without a failed delivery. */
  readonly type: AcknowledgementType | 'giveBack'
  /** With `release`: replaces the group's backoff. */
  readonly delayMs?: number
}

export interface Acknowledged {
  /** After `renew`: how long the lock lasts from now. Otherwise 0. */
  readonly lockMs: number
}

export interface QueueDescription {
  readonly topic: string
  readonly partition: number
  /** Null if the leader or the coordinator did not respond; `problem` then says why. */
  readonly counts: QueueCounts | null
  readonly problem: string | null
}

export interface QueueCounts {
  /** The lowest unfinished offset. */
  readonly startOffset: Offset
  /** Includes the offsets that the queue has not read yet, some of which may turn out to be delayed, blocked or no records. */
  readonly ready: number
  readonly locked: number
  readonly delayed: number
  /** Waiting for an earlier record with the same key. */
  readonly blocked: number
  /** Rejected or out of deliveries, and not retried since. */
  readonly dead: number
  /** Deleted by retention before they were finished. */
  readonly expired: number
  /** Age of the first record that is unfinished and not delayed; 0 if there is none, null if its time is unknown. */
  readonly oldestAgeMs: number | null
  /** Dead records whose letters are not written yet. */
  readonly deadLettersWaiting: number
  /** Why they cannot be written; null if nothing has failed. */
  readonly deadLetterProblem: string | null
  /** Delay headers that were no number, since the leader loaded the queue. */
  readonly badDelayHeaders: number
}

export interface Retried {
  /** Records that are unfinished again. */
  readonly retried: number
  /** Letters whose record was deleted, or is unfinished already. */
  readonly skipped: number
}
