/**
 * The step function of a transactional id. It takes an event, changes the state (`state.ts`) in place and returns
 * effects (`events.ts`).
 *
 * Responses match those of Apache Kafka 4.3, except that a fenced producer cannot disturb its successor: a late request
 * with an old epoch is refused before any other check.
 */
import { invariant, unreachable } from '../../base/invariant.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { add } from './add-partitions.ts'
import { end } from './end.ts'
import type { TransactionEffect, TransactionEvent } from './events.ts'
import { init } from './init-producer.ts'
import { isDecided, isExhausted, isKept, type Transaction } from './state.ts'
import { respond, type StepContext } from './step-context.ts'
import { completeWhenMarked, expire, loaded, marked, onTime, refuse, settle } from './writes.ts'

/** Advances the transactional id by one event. The driver performs the effects in order. */
export function stepTransaction(transaction: Transaction, event: TransactionEvent): TransactionEffect[] {
  const context: StepContext = { transaction, at: event.at, effects: [] }
  if (transaction.closed === null) perform(context, event)
  else if ('request' in event) refuseRequest(context, event, transaction.closed)
  check(transaction)
  return context.effects
}

/** When the next `time` event is due, by the monotonic clock, or null if there is no deadline at present. */
export function nextDeadlineMs({ deadlineMs, writing }: Transaction): number | null {
  return writing !== null || deadlineMs === Number.POSITIVE_INFINITY ? null : deadlineMs
}

/** Whether the next `init` or `end` may need a new producer id. */
export function wantsFreshId({ stored }: Transaction): boolean {
  return stored === null || isExhausted(stored.producerEpoch)
}

function perform(context: StepContext, event: TransactionEvent): void {
  switch (event.do) {
    case 'init':
      init(context, event.request, event.init, event.freshId, event.isIdOutdated === true)
      return
    case 'add':
      add(context, event.request, event.add)
      return
    case 'end':
      end(context, event.request, event.end, event.freshId)
      return
    case 'written':
      settle(context, event.error)
      return
    case 'marked':
      marked(context, event.partition)
      completeWhenMarked(context)
      return
    case 'loaded':
      loaded(context, event.isTorn)
      return
    case 'time':
      onTime(context)
      return
    case 'expire':
      expire(context)
      return
    case 'close':
      close(context, event.error)
      return
    default:
      unreachable(event)
  }
}

/** A write in flight may still become durable, but this coordinator will not acknowledge it. */
function close(context: StepContext, error: KafkaErrorName): void {
  const { transaction } = context
  if (transaction.writing !== null) refuse(context, transaction.writing.then, error)
  transaction.writing = null
  transaction.deadlineMs = Number.POSITIVE_INFINITY
  transaction.closed = error
}

function refuseRequest(
  context: StepContext,
  event: Extract<TransactionEvent, { readonly request: number }>,
  error: KafkaErrorName,
): void {
  if (event.do === 'add') respond(context, event.request, { errors: event.add.partitions.map(() => error) })
  else respond(context, event.request, { error, producerId: -1, producerEpoch: -1 })
}

function check(transaction: Transaction): void {
  const { stored, unmarked, closed } = transaction
  invariant(unmarked.size === 0 || closed !== null || isDecided(transaction), 'only what is decided is marked')
  invariant(stored?.state !== 'Ongoing' || stored.partitions.size > 0, 'a transaction runs somewhere')
  invariant(closed === null || !isKept(transaction), 'who is closed keeps nothing')
}
