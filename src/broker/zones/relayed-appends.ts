/**
 * Batches on their way from a relay to the writer, in the order of their client's connection.
 *
 * After a retriable refusal no later batch of that partition may be appended before the client retries. The relay ensures that from the moment
 * at which it knows of the refusal (`records/produce-order.ts`). The writer covers the time before: each batch says how far the relay knew the
 * outcomes when it accepted the batch.
 */
import type { NodeId, Offset } from '../../base/ids.ts'
import { NewestMap } from '../../base/newest-map.ts'
import { within } from '../../engine/api/deadline.ts'
import type { Acks, AppendOutcome, Batch, PartitionStore, Refused } from '../../engine/api/storage.ts'
import { kafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { Body } from '../../wire/messages/schema.ts'
import {
  appendBatch,
  appendInTransaction,
  noPartition,
  type OrderedPlace,
  rulesOf,
  timedOutAppend,
} from '../records/append.ts'
import { retriable } from '../records/produce-order.ts'
import { type RelayedBatch, zoneOf } from '../request/client-zone.ts'
import type { ConnectionContext, RequestContext } from '../request/context.ts'
import { type Handler, handler } from '../request/handler.ts'
import { relayedAppendApi } from './messages.ts'
import type { ZoneCalls } from './zone-calls.ts'

type Request = Body<typeof relayedAppendApi.request>
type Response = Body<typeof relayedAppendApi.response>

/** Clients refresh their metadata after this error, and retry. */
const unreachable: Refused = {
  error: 'NOT_LEADER_OR_FOLLOWER',
  message: 'The node that writes the partition did not respond; the batch may have been written.',
}
const behindLost: Refused = {
  error: 'NOT_LEADER_OR_FOLLOWER',
  message: 'An earlier batch of this connection was lost between two nodes.',
}

/** From one client connection to one writer. */
interface Stream {
  readonly id: number
  last: number
  /** Numbers without an outcome, the lowest first. */
  readonly underWay: Set<number>
  /** How many of them each partition has. */
  readonly partitions: Map<PartitionStore, number>
}

/** The relay's side. */
export class AppendRelay {
  readonly #calls: ZoneCalls
  readonly #streams = new WeakMap<ConnectionContext, Map<NodeId, Stream>>()
  #lastStream: number

  /** `firstId` is random, so that streams of different processes differ. */
  constructor(calls: ZoneCalls, firstId: number) {
    this.#calls = calls
    this.#lastStream = firstId
  }

  isAtFormerWriter(connection: ConnectionContext, partition: PartitionStore): boolean {
    for (const [writer, { partitions }] of this.#streams.get(connection) ?? []) {
      if (writer !== partition.leader && partitions.has(partition)) return true
    }
    return false
  }

  /** To the present leader, which may be this node. */
  noteUnderWay(connection: ConnectionContext, partition: PartitionStore, appending: Promise<unknown>): void {
    const { partitions } = this.#streamTo(connection, partition.leader)
    partitions.set(partition, (partitions.get(partition) ?? 0) + 1)
    const end = () => {
      const left = (partitions.get(partition) as number) - 1
      if (left === 0) partitions.delete(partition)
      else partitions.set(partition, left)
    }
    appending.then(end, end)
  }

  async append({ partition, untilMs, ...batch }: RelayedBatch, context: RequestContext): Promise<AppendOutcome> {
    const { topicId, index, leader } = partition
    const stream = this.#streamTo(context.connection, leader)
    const { underWay } = stream
    const number = ++stream.last
    underWay.add(number)
    const settled = (underWay.values().next().value as number) - 1
    const timeoutMs = Math.max(Math.ceil(untilMs - context.parts.clock.monotonicMs()), 0)
    const place = { stream: stream.id, number, settled, topicId, index }
    const request = { ...batch, ...place, timeoutMs, zone: zoneOf(context) ?? '', produceVersion: context.version }
    const calling = this.#calls.call(leader, relayedAppendApi, request, { timeoutMs, isOrdered: true })
    this.noteUnderWay(context.connection, partition, calling)
    const response = await calling
    underWay.delete(number)
    return response === null ? unreachable : outcomeOf(response)
  }

  #streamTo(connection: ConnectionContext, writer: NodeId): Stream {
    const streams = this.#streams.get(connection) ?? new Map<NodeId, Stream>()
    this.#streams.set(connection, streams)
    const stream = streams.get(writer) ?? {
      id: ++this.#lastStream,
      last: 0,
      underWay: new Set(),
      partitions: new Map(),
    }
    streams.set(writer, stream)
    return stream
  }
}

/** What the writer knows of a stream. */
interface Arrivals {
  /** Negative, and so unlike those of this node's own connections. */
  readonly id: number
  last: number
  /** The highest number that was skipped. */
  lost: number
  /** By partition: the first refusal that the relay did not know of yet. */
  readonly refusals: Map<string, { readonly number: number; readonly refusal: Refused }>
}

/** A stream that is forgotten continues without an error, unless it has batches under way. */
const streamsMax = 100_000

/** The writer's side. */
export function relayedAppendHandler(): Handler {
  const streams = new NewestMap<number, Arrivals>(streamsMax)
  let lastId = 0
  return handler({
    api: relayedAppendApi,
    async handle(request, context) {
      const arrivals = streams.get(request.stream) ?? { id: --lastId, last: 0, lost: 0, refusals: new Map() }
      streams.set(request.stream, arrivals)
      if (request.number <= arrivals.last) return responseOf(behindLost)
      if (request.number > arrivals.last + 1) arrivals.lost = request.number - 1
      arrivals.last = request.number
      // With acks=0 nothing is retried, so nothing can be overtaken.
      const place = request.acks === 0 ? null : placeOf(arrivals, request)
      const isBehindLost = place !== null && arrivals.lost > request.settled
      const appending = place?.refusal ?? (isBehindLost ? behindLost : appendHere(request, place, context))
      const outcome =
        appending instanceof Promise
          ? ((await within(context.parts.clock, request.timeoutMs, appending)) ?? timedOutAppend)
          : appending
      if (outcome.error !== 'NONE') place?.refused(outcome)
      return responseOf(outcome)
    },
    failed: (_request, error) => ({ ...responseOf(unreachable), errorCode: kafkaErrors[error] }),
  })
}

function placeOf({ id, refusals }: Arrivals, { number, settled, topicId, index }: Request): OrderedPlace {
  const key = `${topicId}-${index}`
  const standing = () => {
    const first = refusals.get(key)
    return first !== undefined && first.number > settled && first.number < number ? first.refusal : null
  }
  return {
    order: { id, arrive: standing },
    get refusal() {
      return standing()
    },
    refused(refusal) {
      if (retriable.has(refusal.error) && standing() === null) refusals.set(key, { number, refusal })
    },
  }
}

function appendHere(
  { topicId, index, records, acks, timeoutMs, produceVersion, transactionalId, zone }: Request,
  place: OrderedPlace | null,
  { parts }: RequestContext,
): Refused | Promise<AppendOutcome> {
  const { storage, clock, transactionalAppends } = parts
  const topic = storage.topicById(topicId)
  const partition = topic?.partitions[index]
  if (topic === undefined || partition?.leader !== storage.nodeId) return noPartition('NOT_LEADER_OR_FOLLOWER')
  partition.noteZone?.(zone, records?.length ?? 0)
  const asked = { transactionalId, topic: topic.name, partition, acks: acks as Acks }
  return appendBatch(topic, partition, records, acks as Acks, rulesOf(topic, produceVersion, clock.nowMs()), {
    untilMs: clock.monotonicMs() + timeoutMs,
    place,
    inTransaction: (batch: Batch) => appendInTransaction(transactionalAppends, { ...asked, batch }, produceVersion),
  })
}

function responseOf(outcome: AppendOutcome): Response {
  const { error, ...rest } = outcome
  const offsets = { baseOffset: -1, logAppendTimeMs: -1, logStartOffset: -1 }
  const recordErrors = (outcome.error === 'NONE' ? undefined : outcome.recordErrors) ?? []
  return { errorCode: kafkaErrors[error], message: '', ...offsets, ...rest, recordErrors }
}

function outcomeOf({ errorCode, message, recordErrors, ...offsets }: Response): AppendOutcome {
  const error = kafkaErrorName(errorCode)
  if (error === 'REQUEST_TIMED_OUT' && message === timedOutAppend.message) return timedOutAppend
  if (error !== 'NONE') return { error, message, recordErrors }
  const { baseOffset, logAppendTimeMs, logStartOffset } = offsets
  return { error, baseOffset: baseOffset as Offset, logAppendTimeMs, logStartOffset: logStartOffset as Offset }
}
