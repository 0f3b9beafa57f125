/**
 * The producer state of one partition. For each producer id it holds the epoch and the last five batches, so that a
 * retry gets the offset of the original batch and a sequence gap is rejected. It also holds the first offset of the
 * producer's open transaction. The state follows the log: it changes when a batch gets its offset, is saved in
 * checkpoints and seal files, and is replayed with the journal.
 *
 * The rules are those of KIP-98, with one addition (decision 96). A Java producer has five batches in flight for each
 * connection, so a batch that went to a former leader can be retried after many later ones. In a cluster the state
 * therefore also has the fingerprints of the latest batches that each node received from the producer. Sequence numbers
 * alone prove nothing, because clients reuse them for new records.
 */
import type { Offset } from '../../base/ids.ts'
import type { TransactionPart } from '../../wire/control-batch.ts'
import type { BatchHeader, BatchOrigin } from '../../wire/record-batch.ts'

export interface ProducerBatch {
  readonly firstSequence: number
  readonly lastSequence: number
  readonly base: Offset
  readonly end: Offset
}

export interface FingerprintedBatch extends ProducerBatch, BatchOrigin {}

export interface ProducerState {
  readonly producerId: number
  readonly epoch: number
  /** When this broker saw the producer's latest batch, by the broker's clock. Idle producers expire by this time. */
  readonly seenAtMs: number
  /**
   * At most the last five batches, oldest first. A placeholder entry may follow them, which means that later batches
   * may have been lost (`withLoss`).
   */
  readonly batches: readonly ProducerBatch[]
  /** The epoch of the coordinator that ended the producer's latest transaction; -1 if none has. */
  readonly coordinatorEpoch: number
  /** The first offset of the producer's open transaction; -1 if none is open. */
  readonly transactionStart: Offset | -1
  /**
   * The end offset of the producer's latest batch without a sequence number (a transaction marker, or offsets that a
   * group has staged); 0 if there was none.
   */
  readonly unsequencedEnd: number
  /** The last five batches of this epoch that each node has received, oldest first; `fingerprintedMax` at most. */
  readonly fingerprinted: readonly FingerprintedBatch[]
}

/** The field values of a producer that has never been in a transaction, and has no fingerprints. */
export const noHistory = {
  coordinatorEpoch: -1,
  transactionStart: -1,
  unsequencedEnd: 0,
  fingerprinted: [],
} as const

export type Verdict =
  | { readonly kind: 'append' }
  | { readonly kind: 'duplicate'; readonly of: ProducerBatch }
  | {
      readonly kind: 'refuse'
      readonly error:
        | 'OUT_OF_ORDER_SEQUENCE_NUMBER'
        | 'INVALID_PRODUCER_EPOCH'
        | 'INVALID_TXN_STATE'
        | 'TRANSACTION_COORDINATOR_FENCED'
        | 'THROTTLED'
      readonly message: string
    }

const windowBatches = 5
const sequenceCount = 0x8000_0000
const fingerprintedMax = 3 * windowBatches
/**
 * The most producers remembered per partition. Beyond that, the one idle for longest is forgotten as if it had expired.
 * Kafka has no such limit, so a client that invents ids could fill its memory. Producers with an open transaction are
 * never forgotten; if all have one, no new transactional producer is accepted.
 */
export const producersMax = 100_000

const append: Verdict = { kind: 'append' }

/** A batch's position in a producer's sequence. A header and a replicated batch both fit as they are. */
export type Sequenced = Pick<BatchHeader, 'producerId' | 'producerEpoch' | 'baseSequence' | 'origin'> &
  (Pick<BatchHeader, 'lastOffsetDelta'> | Pick<ProducerBatch, 'base' | 'end'>)

const lastDeltaOf = (batch: Sequenced) =>
  'lastOffsetDelta' in batch ? batch.lastOffsetDelta : batch.end - batch.base - 1

const isLost = (batch: ProducerBatch | undefined) => batch?.firstSequence === -1
const isKnown = (batch: ProducerBatch) => !isLost(batch)

/** The newest batch that is known, whether or not later ones may be lost. */
export const newestBatch = ({ batches }: Pick<ProducerState, 'batches'>): ProducerBatch | undefined =>
  batches.findLast(isKnown)

/**
 * Marks a producer whose batches up to `end` may have been lost, as in a restore. The producer may continue with any
 * sequence number after the last known one. A placeholder entry after its batches records this until the next batch
 * arrives. The placeholder displaces no batch, because all five may still be retried.
 */
export function withLoss(state: ProducerState, end: Offset): ProducerState {
  const mark = { firstSequence: -1, lastSequence: -1, base: end, end }
  return { ...state, batches: windowOf([...state.batches, mark]) }
}

function windowOf(batches: readonly ProducerBatch[]): readonly ProducerBatch[] {
  if (!batches.some(isLost)) return batches.slice(-windowBatches)
  const known = batches.filter(isKnown).slice(-windowBatches)
  return isLost(batches.at(-1)) ? [...known, ...batches.slice(-1)] : known
}

/** This runs several times for each batch, so a full window is copied only once. */
function windowWith(known: readonly ProducerBatch[], batch: ProducerBatch): readonly ProducerBatch[] {
  if (known.length !== windowBatches || known.some(isLost)) return windowOf([...known, batch])
  const window = known.slice()
  for (let i = 1; i < windowBatches; i++) window[i - 1] = known[i]!
  window[windowBatches - 1] = batch
  return window
}

/** The state of all producers by id, in order of their latest batch. Plain data, changed by the functions below. */
export type ProducerStates = Map<number, ProducerState>

export const byProducerId = (states: Iterable<ProducerState>): ProducerStates =>
  new Map(Array.from(states, state => [state.producerId, state]))

/**
 * A producer's state without what the batches below `copiedEnd` contributed. A link copied those from another cluster,
 * where the same id meant another producer. Undefined if the producer has written nothing since.
 */
export function localState(state: ProducerState | undefined, copiedEnd: number): ProducerState | undefined {
  if (state === undefined || copiedEnd === 0) return state
  const hasMarker = state.unsequencedEnd > copiedEnd
  if (!hasMarker && (newestBatch(state)?.end ?? 0) <= copiedEnd && state.transactionStart < 0) return undefined
  const batches = state.batches.filter(({ base }) => base >= copiedEnd)
  return { ...state, batches, coordinatorEpoch: hasMarker ? state.coordinatorEpoch : -1 }
}

/** A map for checking a batch of that producer, in a partition whose batches below `copiedEnd` are copies. */
export function withoutCopied(states: ProducerStates, producerId: number, copiedEnd: number): ProducerStates {
  if (!states.has(producerId)) return states
  const state = localState(states.get(producerId), copiedEnd)
  return byProducerId(state === undefined ? [] : [state])
}

/**
 * Validates a batch against the producer's epoch, sequence number and transaction. Changes nothing. `fingerprint` is
 * that of the batch as its producer sent it.
 */
export function checkBatch(
  states: ProducerStates,
  header: Sequenced,
  part: TransactionPart,
  fingerprint?: number,
): Verdict {
  if (header.producerId < 0) return append
  const state = states.get(header.producerId)
  // The producer is new, or was forgotten through expiry or retention. As in Kafka, any sequence number is accepted.
  // But a map full of open transactions could not add the producer and would not recognize its retries, so its
  // records are refused. A transaction marker needs no map entry.
  if (state === undefined)
    return (part === 'records' || part === null) && isFullOfTransactions(states) ? noRoom : append
  if (header.producerEpoch < state.epoch) {
    return refuse(
      'INVALID_PRODUCER_EPOCH',
      `producer ${header.producerId} sent epoch ${header.producerEpoch}; its epoch is ${state.epoch}`,
    )
  }
  if (part !== null && part !== 'records') return checkMarker(part, header, state)
  if (part === null && state.transactionStart >= 0) {
    return refuse(
      'INVALID_TXN_STATE',
      `producer ${header.producerId} is in a transaction, and sent a batch outside of it`,
    )
  }
  // Batches written by coordinators have no sequence numbers, because each coordinator has only one append in flight.
  if (header.baseSequence < 0) return append
  if (header.producerEpoch > state.epoch) {
    return header.baseSequence === 0 || isLost(state.batches.at(-1)) ? append : notFromZero(header)
  }
  return checkSequence(header, state, fingerprint)
}

function checkMarker(
  { coordinatorEpoch, isAboveRecords = false }: Exclude<TransactionPart, 'records' | null>,
  { producerId, producerEpoch }: Sequenced,
  state: ProducerState,
): Verdict {
  if (isAboveRecords && state.transactionStart >= 0 && producerEpoch === state.epoch) {
    const late = `a marker of epoch ${producerEpoch} is of the transaction before the one that producer ${producerId} is in`
    return refuse('INVALID_PRODUCER_EPOCH', late)
  }
  if (coordinatorEpoch >= state.coordinatorEpoch) return append
  const newer = `a coordinator of epoch ${state.coordinatorEpoch} has ended a transaction of producer ${state.producerId}`
  return refuse('TRANSACTION_COORDINATOR_FENCED', `${newer}; this one has ${coordinatorEpoch}`)
}

/**
 * Records a batch that was assigned offsets. A batch that is already recorded changes nothing, because recovery sees
 * some batches twice.
 */
export function noteBatch(
  states: ProducerStates,
  header: Sequenced,
  base: Offset,
  end: Offset,
  seenAtMs: number,
  part: TransactionPart,
): void {
  if (header.producerId < 0) return
  const state = states.get(header.producerId)
  if (state !== undefined && base < endOfState(state)) return
  const isMarker = part !== null && part !== 'records'
  const ofEpoch = state?.epoch === header.producerEpoch ? state : undefined
  const known = ofEpoch?.batches ?? []
  const isSequenced = header.baseSequence >= 0
  const { coordinatorEpoch, transactionStart, unsequencedEnd } = state ?? noHistory
  const { fingerprinted } = ofEpoch ?? noHistory
  const { origin } = header
  const batch = batchAt(header, base, end)
  putProducer(states, {
    producerId: header.producerId,
    epoch: header.producerEpoch,
    seenAtMs,
    batches: isSequenced ? windowWith(known, batch) : known,
    coordinatorEpoch: isMarker ? part.coordinatorEpoch : coordinatorEpoch,
    transactionStart: isMarker ? -1 : part === 'records' && transactionStart < 0 ? base : transactionStart,
    unsequencedEnd: isSequenced ? unsequencedEnd : end,
    fingerprinted: origin === undefined ? fingerprinted : fingerprintedWith(fingerprinted, withOrigin(batch, origin)),
  })
}

/**
 * Adds a batch to the list, which keeps the last five for each receiving node. A producer has one connection to a node,
 * so it has the responses to all earlier ones. A full list is copied only once, because this runs several times for
 * each batch.
 */
function fingerprintedWith(
  known: readonly FingerprintedBatch[],
  batch: FingerprintedBatch,
): readonly FingerprintedBatch[] {
  let dropped = known.length
  let count = 0
  while (dropped > 0 && count < windowBatches) if (known[--dropped]!.receiver === batch.receiver) count++
  if (count < windowBatches && known.length < fingerprintedMax) return known.concat(batch)
  const list = known.slice()
  for (let i = dropped + 1; i < list.length; i++) list[i - 1] = known[i]!
  list[list.length - 1] = batch
  return list
}

function withOrigin(
  { firstSequence, lastSequence, base, end }: ProducerBatch,
  origin: BatchOrigin,
): FingerprintedBatch {
  return { firstSequence, lastSequence, base, end, receiver: origin.receiver, fingerprint: origin.fingerprint }
}

function batchAt(header: Sequenced, base: Offset, end: Offset): ProducerBatch {
  const { baseSequence } = header
  return { firstSequence: baseSequence, lastSequence: sequenceAfter(baseSequence, lastDeltaOf(header)), base, end }
}

export function putProducer(states: ProducerStates, state: ProducerState): void {
  states.delete(state.producerId)
  states.set(state.producerId, state)
  if (states.size > producersMax) forgetOne(states)
}

function forgetOne(states: ProducerStates): void {
  for (const { producerId, transactionStart } of states.values()) {
    if (transactionStart >= 0) continue
    states.delete(producerId)
    return
  }
}

function isFullOfTransactions(states: ProducerStates): boolean {
  if (states.size < producersMax) return false
  for (const { transactionStart } of states.values()) if (transactionStart < 0) return false
  return true
}

/** Merges a producer's state from a checkpoint entry, which lists only the batches since the previous state. */
export function mergeProducer(states: ProducerStates, later: ProducerState): void {
  const state = states.get(later.producerId)
  const known = state === undefined ? 0 : endOfState(state)
  if (state !== undefined && endOfState(later) <= known) return
  const news = later.batches.filter(batch => batch.base >= known)
  const ofEpoch = state?.epoch === later.epoch ? state : undefined
  putProducer(states, {
    ...later,
    batches: windowOf([...(ofEpoch?.batches ?? []), ...news]),
    fingerprinted: later.fingerprinted
      .filter(({ base }) => base >= known)
      .reduce(fingerprintedWith, (ofEpoch ?? noHistory).fingerprinted),
    // The later epoch may be the lower one, if the earlier marker was copied from another cluster.
    coordinatorEpoch: later.coordinatorEpoch < 0 ? (state?.coordinatorEpoch ?? -1) : later.coordinatorEpoch,
  })
}

/**
 * Whether a producer's latest batch was seen before `beforeMs`, and it is not in a transaction. The batch's own
 * timestamp is not used, because it may be years old.
 */
export const isExpired = (state: { seenAtMs: number; transactionStart: number }, beforeMs: number): boolean =>
  state.seenAtMs < beforeMs && state.transactionStart < 0

/** Forgets the expired producers, except those in `kept`. */
export function expireProducers(states: ProducerStates, beforeMs: number, kept?: ReadonlySet<number>): void {
  for (const state of states.values())
    if (isExpired(state, beforeMs) && kept?.has(state.producerId) !== true) states.delete(state.producerId)
}

/** A list of producers without the expired ones. It is the same list if none has expired, or if it is unknown. */
export const unexpired = (
  states: readonly ProducerState[] | null,
  beforeMs: number,
): readonly ProducerState[] | null =>
  states?.some(state => isExpired(state, beforeMs)) ? states.filter(state => !isExpired(state, beforeMs)) : states

function checkSequence(header: Sequenced, state: ProducerState, fingerprint: number | undefined): Verdict {
  const last = state.batches.at(-1)
  // The producer has no batch in this epoch yet, because a transaction marker has just raised the epoch.
  if (last === undefined) return header.baseSequence === 0 ? append : notFromZero(header)
  const lastSequence = sequenceAfter(header.baseSequence, lastDeltaOf(header))
  const hasSameSequences = (batch: ProducerBatch) =>
    batch.firstSequence === header.baseSequence && batch.lastSequence === lastSequence
  const original = state.batches.find(hasSameSequences)
  if (original !== undefined) return { kind: 'duplicate', of: original }
  const known = newestBatch(state)
  if (known === undefined || (isLost(last) && isLaterSequence(header.baseSequence, known.lastSequence))) return append
  const expected = sequenceAfter(known.lastSequence, 1)
  if (header.baseSequence === expected) return append
  const older = state.fingerprinted.find(batch => hasSameSequences(batch) && batch.fingerprint === fingerprint)
  if (older !== undefined) return { kind: 'duplicate', of: older }
  // Any other sequence number below the expected one also gets this error, and not DUPLICATE_SEQUENCE_NUMBER.
  // Clients treat that error as success, and it is unknown here whether the batch was stored.
  return refuse(
    'OUT_OF_ORDER_SEQUENCE_NUMBER',
    `producer ${header.producerId} sent sequence ${header.baseSequence}; expected was ${expected}`,
  )
}

/**
 * For an out-of-order batch: whether its sequence number is beyond the last one stored, so that the log lacks both this
 * batch and an earlier one of its epoch. Otherwise the batch may be a retry of an old one.
 */
export function isAheadOf(state: ProducerState, { producerEpoch, baseSequence }: Sequenced): boolean {
  const known = state.epoch === producerEpoch ? newestBatch(state) : undefined
  return known === undefined || isLaterSequence(baseSequence, known.lastSequence)
}

/** Sequence numbers wrap around, so the half of the range that follows `than` counts as later. */
export function isLaterSequence(sequence: number, than: number): boolean {
  return sequenceAfter(sequence, sequenceCount - than - 1) < sequenceCount / 2
}

function notFromZero({ producerId, baseSequence }: Sequenced): Verdict {
  const what = `a new epoch of producer ${producerId} starts at sequence 0, not ${baseSequence}`
  return refuse('OUT_OF_ORDER_SEQUENCE_NUMBER', what)
}

function endOfState({ batches, unsequencedEnd }: ProducerState): number {
  return Math.max(batches.at(-1)?.end ?? 0, unsequencedEnd)
}

/** Sequence numbers run from 0 to 2^31-1 and then wrap around. */
function sequenceAfter(sequence: number, count: number): number {
  return (sequence + count) % sequenceCount
}

function refuse(error: Extract<Verdict, { kind: 'refuse' }>['error'], message: string): Verdict {
  return { kind: 'refuse', error, message }
}

const noRoom = refuse('THROTTLED', `${producersMax} transactions are open in this partition`)
