/**
 * What one partition knows of its idempotent producers: per producer id the epoch and the last five batches, so that a retry
 * is answered with the offset of the original and a gap is refused; and where its open transaction begins. The state follows the
 * log: it is changed when a batch gets its offset, saved with checkpoints and seals, and replayed with the journal.
 *
 * Rules: KIP-98; the window of five is the most that a Java producer has in flight.
 */
import type { Offset } from '../base/ids.ts'
import type { TransactionPart } from '../wire/control-batch.ts'
import type { BatchHeader } from '../wire/record-batch.ts'

export interface ProducerBatch {
  readonly firstSequence: number
  readonly lastSequence: number
  readonly base: Offset
  readonly end: Offset
}

export interface ProducerState {
  readonly producerId: number
  readonly epoch: number
  /** When its latest batch was seen by this broker's clock; what an idle producer is forgotten by. */
  readonly seenAtMs: number
  /** The last five at most, the oldest first; behind them, it may be, the mark of a loss (`withLoss`). */
  readonly batches: readonly ProducerBatch[]
  /** Of the coordinator that ended its latest transaction; -1: none has. */
  readonly coordinatorEpoch: number
  /** Where its open transaction begins; -1: none is open. */
  readonly transactionStart: Offset | -1
  /** Behind its latest batch without a sequence: a marker, or offsets that a group has staged. 0: there was none. */
  readonly unsequencedEnd: number
}

/** Of a producer that never was in a transaction. */
export const noTransaction = { coordinatorEpoch: -1, transactionStart: -1, unsequencedEnd: 0 } as const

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
/**
 * Producers remembered per partition. Beyond it the one that has been silent longest is forgotten, as if it had expired:
 * Kafka has no such bound, and a client that makes up ids could fill its memory. Whoever is in a transaction stays; where all are, no
 * other is let in.
 */
export const producersMax = 100_000

const append: Verdict = { kind: 'append' }

/** What of a batch's header tells its place in a producer's sequence. */
export type Sequenced = Pick<BatchHeader, 'producerId' | 'producerEpoch' | 'baseSequence' | 'lastOffsetDelta'>

const isLost = (batch: ProducerBatch | undefined) => batch?.firstSequence === -1

/** The newest batch that is known, whether or not later ones may be lost. */
export const newestBatch = ({ batches }: Pick<ProducerState, 'batches'>): ProducerBatch | undefined =>
  batches.findLast(batch => !isLost(batch))

/**
 * Of a producer that may have sent more than is known up to `end`, as before a restore: it goes on with any sequence behind the last one that
 * is known. A mark behind the batches says so until the next one comes. It takes no batch's place: all five may be sent once more.
 */
export function withLoss(state: ProducerState, end: Offset): ProducerState {
  const mark = { firstSequence: -1, lastSequence: -1, base: end, end }
  return { ...state, batches: windowOf([...state.batches, mark]) }
}

function windowOf(batches: readonly ProducerBatch[]): readonly ProducerBatch[] {
  if (!batches.some(isLost)) return batches.slice(-windowBatches)
  const known = batches.filter(batch => !isLost(batch)).slice(-windowBatches)
  return isLost(batches.at(-1)) ? [...known, ...batches.slice(-1)] : known
}

/** The state of all producers by id, in order of their latest batch. Plain data, changed by the functions below. */
export type ProducerTable = Map<number, ProducerState>

export const tableOf = (states: Iterable<ProducerState>): ProducerTable =>
  new Map(Array.from(states, state => [state.producerId, state]))

/** Judges a batch by its sequence, and by the producer's transaction; changes nothing. */
export function checkBatch(table: ProducerTable, header: Sequenced, part: TransactionPart): Verdict {
  if (header.producerId < 0) return append
  const state = table.get(header.producerId)
  // Nothing known: forgotten after silence or retention, or new. Kafka takes any sequence here, and so do we.
  if (state === undefined) return part === 'records' && isFullOfTransactions(table) ? noRoom : append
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
  // Coordinators number nothing: each of them has one append under way.
  if (header.baseSequence < 0) return append
  if (header.producerEpoch > state.epoch) {
    return header.baseSequence === 0 || isLost(state.batches.at(-1)) ? append : notFromZero(header)
  }
  return checkSequence(header, state)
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

/** Notes a batch that was given offsets. One that was noted before changes nothing: recovery meets some twice. */
export function noteBatch(
  table: ProducerTable,
  header: Sequenced,
  base: Offset,
  end: Offset,
  seenAtMs: number,
  part: TransactionPart,
): void {
  if (header.producerId < 0) return
  const state = table.get(header.producerId)
  if (state !== undefined && base < endOfState(state)) return
  const isMarker = part !== null && part !== 'records'
  const known = state?.epoch === header.producerEpoch ? state.batches : []
  const isSequenced = header.baseSequence >= 0
  const { coordinatorEpoch, transactionStart, unsequencedEnd } = state ?? noTransaction
  putProducer(table, {
    producerId: header.producerId,
    epoch: header.producerEpoch,
    seenAtMs,
    batches: isSequenced ? windowOf([...known, batchAt(header, base, end)]) : known,
    coordinatorEpoch: isMarker ? part.coordinatorEpoch : coordinatorEpoch,
    transactionStart: isMarker ? -1 : part === 'records' && transactionStart < 0 ? base : transactionStart,
    unsequencedEnd: isSequenced ? unsequencedEnd : end,
  })
}

function batchAt({ baseSequence, lastOffsetDelta }: Sequenced, base: Offset, end: Offset): ProducerBatch {
  return { firstSequence: baseSequence, lastSequence: sequenceAfter(baseSequence, lastOffsetDelta), base, end }
}

export function putProducer(table: ProducerTable, state: ProducerState): void {
  table.delete(state.producerId)
  table.set(state.producerId, state)
  if (table.size > producersMax) forgetOne(table)
}

function forgetOne(table: ProducerTable): void {
  for (const { producerId, transactionStart } of table.values()) {
    if (transactionStart >= 0) continue
    table.delete(producerId)
    return
  }
}

function isFullOfTransactions(table: ProducerTable): boolean {
  if (table.size < producersMax) return false
  for (const { transactionStart } of table.values()) if (transactionStart < 0) return false
  return true
}

/** Takes over what a checkpoint says of the batches since the state before it. */
export function mergeProducer(table: ProducerTable, later: ProducerState): void {
  const state = table.get(later.producerId)
  const known = state === undefined ? 0 : endOfState(state)
  if (state !== undefined && endOfState(later) <= known) return
  const news = later.batches.filter(batch => batch.base >= known)
  const earlier = state?.epoch === later.epoch ? state.batches : []
  putProducer(table, {
    ...later,
    batches: windowOf([...earlier, ...news]),
    coordinatorEpoch: Math.max(later.coordinatorEpoch, state?.coordinatorEpoch ?? -1),
  })
}

/** Forgets producers whose latest batch was seen before `beforeMs`, unless in a transaction. (Its own timestamp may be years old.) */
export function expireProducers(table: ProducerTable, beforeMs: number): void {
  for (const { producerId, seenAtMs, transactionStart } of table.values())
    if (seenAtMs < beforeMs && transactionStart < 0) table.delete(producerId)
}

function checkSequence(header: Sequenced, state: ProducerState): Verdict {
  const last = state.batches.at(-1)
  // A marker has raised its epoch.
  if (last === undefined) return header.baseSequence === 0 ? append : notFromZero(header)
  const lastSequence = sequenceAfter(header.baseSequence, header.lastOffsetDelta)
  const original = state.batches.find(
    batch => batch.firstSequence === header.baseSequence && batch.lastSequence === lastSequence,
  )
  if (original !== undefined) return { kind: 'duplicate', of: original }
  const known = newestBatch(state)
  if (known === undefined || (isLost(last) && isLaterSequence(header.baseSequence, known.lastSequence))) return append
  const expected = sequenceAfter(known.lastSequence, 1)
  if (header.baseSequence === expected) return append
  // Also what lies behind: clients take DUPLICATE_SEQUENCE_NUMBER for success, and nobody knows here whether it was stored.
  return refuse(
    'OUT_OF_ORDER_SEQUENCE_NUMBER',
    `producer ${header.producerId} sent sequence ${header.baseSequence}; expected was ${expected}`,
  )
}

/** Whether the log lacks this batch and an earlier one of its epoch. A batch that is out of order otherwise may be an old one again. */
export function isAheadOf(state: ProducerState, { producerEpoch, baseSequence }: Sequenced): boolean {
  const known = state.epoch === producerEpoch ? newestBatch(state) : undefined
  return known === undefined || isLaterSequence(baseSequence, known.lastSequence)
}

/** Half of all sequences count as later ones, since they start over. */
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

/** Sequences run from 0 to 2^31-1 and start over. */
function sequenceAfter(sequence: number, count: number): number {
  return (sequence + count) % sequenceCount
}

function refuse(error: Extract<Verdict, { kind: 'refuse' }>['error'], message: string): Verdict {
  return { kind: 'refuse', error, message }
}

const noRoom = refuse('THROTTLED', `${producersMax} transactions are open in this partition`)
