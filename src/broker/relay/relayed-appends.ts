/**
 * The leader's side of forwarded batches. The forwarding node numbers the batches of a stream (one client connection's
 * batches to this leader). After a gap or a retriable refusal, the leader refuses all later batches that the forwarding
 * node sent before learning of the problem. The earlier batch can then be resent without being overtaken.
 */

import { BoundedMap } from '../../base/bounded-map.ts'
import type { Offset } from '../../base/ids.ts'
import type { Acks, AppendOutcome, Refused } from '../../engine/api/storage.ts'
import { within } from '../../io/waits.ts'
import { kafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { Body } from '../../wire/messages/schema.ts'
import { appendProduced, earlierBatchRefused, notLeaderYet, type OrderSlot, timedOutAppend } from '../records/append.ts'
import { retriable } from '../records/produce-order.ts'
import type { RequestContext } from '../request/context.ts'
import { type Handler, handler } from '../request/handler.ts'
import { relayedAppendApi } from './messages.ts'

type Request = Body<typeof relayedAppendApi.request>
type Response = Body<typeof relayedAppendApi.response>

/** The leader's state for one numbered stream of forwarded batches. */
interface StreamState {
  /**
   * Takes the place of a connection id when batches are ordered. Negative, to differ from the ids of this node's own
   * connections.
   */
  readonly id: number
  last: number
  /** The highest batch number that never arrived. */
  lost: number
  /**
   * By partition, the number of the refused batch that blocks later batches until the forwarding node has learned of
   * the refusal. Null before any refusal.
   */
  refused: Map<string, number> | null
}

/** Maximum number of tracked streams. An evicted stream continues without an error, unless it has batches in flight. */
const streamsMax = 100_000

export function relayedAppendHandler(): Handler {
  const streams = new BoundedMap<number, StreamState>(streamsMax)
  let lastId = 0
  return handler({
    api: relayedAppendApi,
    async handle(request, context) {
      const arrivals = streams.get(request.stream) ?? { id: --lastId, last: 0, lost: 0, refused: null }
      streams.set(request.stream, arrivals)
      if (request.number <= arrivals.last) return responseOf(earlierBatchRefused)
      if (request.number > arrivals.last + 1) arrivals.lost = request.number - 1
      arrivals.last = request.number
      const orderSlot = placeOf(arrivals, request)
      const isBehindLost = arrivals.lost > request.settled
      const appending =
        orderSlot.refusal ?? (isBehindLost ? earlierBatchRefused : appendHere(request, orderSlot, context))
      const outcome =
        appending instanceof Promise
          ? ((await within(context.deps.clock, request.timeoutMs, appending)) ?? timedOutAppend)
          : appending
      if (outcome.error !== 'NONE') orderSlot.refused(outcome)
      return responseOf(outcome)
    },
    failed: (_request, error) => responseOf({ error: error as Refused['error'], message: 'The append failed.' }),
  })
}

function placeOf(arrivals: StreamState, { number, settled, topicId, index, mayWait, relay }: Request): OrderSlot {
  const refusalNow = () => {
    const first = arrivals.refused?.get(`${topicId}-${index}`) ?? 0
    return first > settled && first < number ? earlierBatchRefused : null
  }
  return {
    order: { id: arrivals.id, mayWait, arrive: refusalNow },
    relay,
    get refusal() {
      return refusalNow()
    },
    refused({ error }) {
      if (!retriable.has(error) || refusalNow() !== null) return
      arrivals.refused ??= new Map()
      arrivals.refused.set(`${topicId}-${index}`, number)
    },
  }
}

/**
 * Appends locally, or refuses the batch if this node is not the leader. A forwarded batch is never forwarded again; the
 * forwarding node resends it once both nodes agree on the leader.
 */
function appendHere(
  { topicId, index, records, acks, timeoutMs, produceVersion, transactionalId, zone }: Request,
  orderSlot: OrderSlot,
  { deps }: RequestContext,
): Refused | Promise<AppendOutcome> {
  const { storage, clock } = deps
  const topic = storage.topicById(topicId)
  const partition = topic?.partitions[index]
  if (topic === undefined || partition?.leader !== storage.nodeId) return notLeaderYet
  if (partition.isStored) partition.noteZone(zone, records?.length ?? 0)
  const untilMs = clock.monotonicMs() + timeoutMs
  const batch = { topic, partition, records, acks: acks as Acks, produceVersion, transactionalId, untilMs }
  return appendProduced(batch, orderSlot, deps)
}

function responseOf(outcome: AppendOutcome): Response {
  const { error, ...rest } = outcome
  const offsets = { baseOffset: -1, logAppendTimeMs: -1, logStartOffset: -1 }
  const recordErrors = (outcome.error === 'NONE' ? undefined : outcome.recordErrors) ?? []
  return { errorCode: kafkaErrors[error], message: '', mayResend: false, ...offsets, ...rest, recordErrors }
}

export function outcomeOf({ errorCode, message, recordErrors, mayResend, ...offsets }: Response): AppendOutcome {
  const error = kafkaErrorName(errorCode)
  if (error !== 'NONE') return { error, message, recordErrors, mayResend }
  const { baseOffset, logAppendTimeMs, logStartOffset } = offsets
  return { error, baseOffset: baseOffset as Offset, logAppendTimeMs, logStartOffset: logStartOffset as Offset }
}
