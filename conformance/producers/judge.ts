/**
 * Finds the cause of each lost or doubled record of a partition. How many there are depends on timing, with Apache Kafka
 * too, so counts cannot be compared. Causes can: the recorded requests show what the client sent and what it was told.
 */
import type { StoredBatch } from '../../test/support/stored-batches.ts'

export interface Batch {
  /** The id and epoch; null without idempotence. */
  readonly producer: string | null
  readonly sequence: number
  readonly keys: readonly string[]
}

export interface Attempt extends Batch {
  readonly sentAtMs: number
  /** The response as the broker sent it, whether or not it reached the client. */
  response: { readonly error: string; readonly offset: number; readonly atMs: number } | null
}

export interface History {
  /** The keys that the library confirmed to the application. */
  readonly confirmed: readonly string[]
  /** The keys of which the library said that they are not stored. */
  readonly notStored: readonly string[]
  readonly attempts: readonly Attempt[]
  readonly log: readonly (Batch & { readonly offset: number })[]
}

/** Client behaviour that loses or doubles records, and that no broker can make up for. */
export type ClientCause =
  | 'lost without a successful response'
  | 'lost with the sequence numbers of a recent batch'
  | 'doubled by a retry without idempotence'
  | 'doubled with new sequence numbers'

export type Cause = ClientCause | 'lost by the broker' | 'doubled by the broker' | 'stored, but reported as not stored'

export interface Finding {
  readonly cause: Cause
  readonly key: string
}

/** Kafka takes a batch for a retry if it has the sequence numbers of one of this many latest batches. */
const windowBatches = 5
/** The responses after which Kafka may have stored the batch. */
const mayBeStored = ['NONE', 'REQUEST_TIMED_OUT', 'NOT_LEADER_OR_FOLLOWER', 'NOT_ENOUGH_REPLICAS_AFTER_APPEND']
/** The responses that count as a success. Most clients treat DUPLICATE_SEQUENCE_NUMBER as one. */
const successes = ['NONE', 'DUPLICATE_SEQUENCE_NUMBER']

export function judge(history: History): Finding[] {
  const sent = byKey(history.attempts)
  const stored = byKey(history.log)
  const confirmed = new Set(history.confirmed)
  return [...new Set([...confirmed, ...history.notStored, ...sent.keys()])].flatMap((key): Finding[] => {
    const attempts = sent.get(key) ?? []
    const copies = stored.get(key)
    if (copies && history.notStored.includes(key)) return [{ cause: 'stored, but reported as not stored', key }]
    const cause = copies ? causeOfCopies(attempts, copies) : causeOfLoss(attempts, confirmed.has(key), history)
    return cause === null ? [] : [{ cause, key }]
  })
}

export const batchOf = ({ producerId, producerEpoch, baseSequence, records }: StoredBatch): Batch => ({
  producer: producerId < 0n ? null : `${producerId}/${producerEpoch}`,
  sequence: producerId < 0n ? -1 : baseSequence,
  keys: records.map(({ key }) => String(key)),
})

function byKey<B extends Batch>(batches: readonly B[]): Map<string, B[]> {
  const found = new Map<string, B[]>()
  for (const batch of batches) for (const key of batch.keys) found.set(key, [...(found.get(key) ?? []), batch])
  return found
}

function causeOfCopies(attempts: readonly Attempt[], copies: readonly Batch[]): Cause | null {
  if (copies.length === 1) return null
  const unrefused = attempts.filter(({ response }) => response === null || mayBeStored.includes(response.error))
  for (const copy of copies) {
    const countIn = (batches: readonly Batch[]) => batches.filter(batch => haveSameNumbers(batch, copy)).length
    const count = countIn(copies)
    if (count > countIn(unrefused) || (count > 1 && copy.producer !== null)) return 'doubled by the broker'
  }
  return copies[0]?.producer === null ? 'doubled by a retry without idempotence' : 'doubled with new sequence numbers'
}

function causeOfLoss(attempts: readonly Attempt[], isConfirmed: boolean, history: History): Cause | null {
  const succeeded = attempts.filter(({ response }) => response !== null && successes.includes(response.error))
  if (succeeded.some(attempt => !passesForRetry(attempt, history))) return 'lost by the broker'
  if (!isConfirmed) return null
  return succeeded.length > 0
    ? 'lost with the sequence numbers of a recent batch'
    : 'lost without a successful response'
}

/**
 * Whether Kafka could also have taken this attempt for a retry. Only batches that were acknowledged before the attempt
 * was sent are sure to have pushed the original out of the window.
 */
function passesForRetry(attempt: Attempt, { attempts, log }: History): boolean {
  const ofProducer = log.filter(({ producer }) => producer !== null && producer === attempt.producer)
  const at = ofProducer.findIndex(batch => batch.offset === attempt.response?.offset && haveSameNumbers(batch, attempt))
  const displacedAt = ofProducer[at + windowBatches]?.offset ?? Number.POSITIVE_INFINITY
  const displaces = ({ response }: Attempt) =>
    response?.error === 'NONE' && response.offset >= displacedAt && response.atMs < attempt.sentAtMs
  return at >= 0 && !attempts.some(displaces)
}

const haveSameNumbers = (one: Batch, other: Batch) =>
  one.producer === other.producer && one.sequence === other.sequence && one.keys.length === other.keys.length
