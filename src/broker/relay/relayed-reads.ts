/**
 * Serves fetches for partitions that another node leads. The relay (the node that the client is connected to) holds the
 * client's fetch session, and keeps a long poll in flight at the leader of each such partition.
 *
 * A fetch returns as soon as one leader, or this node itself, has a result. The other polls continue, and the
 * connection's next fetch takes their results. If the polls were cancelled instead, partitions with low latency would
 * starve those whose records travel through the object store.
 */

import type { NodeId } from '../../base/ids.ts'
import { withinBudget } from '../../base/memory-budget.ts'
import { emptyRope } from '../../base/rope.ts'
import type { AbortedTransaction, PartitionApi } from '../../engine/api/storage.ts'
import type { Clock } from '../../io/clock.ts'
import { ServiceLifetime } from '../../io/lifetime.ts'
import { kafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { FetchRequest } from '../../wire/messages/fetch.ts'
import { accessRules } from '../access/api-permissions.ts'
import { bytesOf, nothingFound, type ReadResult, type ResponseMemory, withoutRecords } from '../records/fetch-read.ts'
import type { FetchPartition } from '../records/idle-partitions.ts'
import { ClientZoneView, zoneOf } from '../request/client-zone.ts'
import { type ConnectionContext, peerConnection, type ReadHere, type RequestContext } from '../request/context.ts'
import { findTopic } from '../request/find-partition.ts'
import { type Handler, internalHandler } from '../request/handler.ts'
import { isOwnRack } from '../request/nearest-replica.ts'
import { hasRemoteLeader, sharedListenerOf } from '../request/nodes.ts'
import { waitMsWithin } from '../request/timeouts.ts'
import { type ForwardedCallTransport, unsent } from './calls.ts'
import { relayedReadApi } from './messages.ts'

/** Maximum wait of one long poll at a leader, so that a poll that the client has abandoned ends soon. */
const pollMsMax = 5000
/** Time allowed for a response to travel through the object store, in addition to the poll's own wait. */
const travelMsMax = 8000
/**
 * A fetch without results waits this much longer than its `maxWaitMs`, for leaders' responses that are still in flight.
 */
const graceMs = 2000
/** How long a poll's records and offsets are kept for the next fetch. */
const keptMs = 10_000
/**
 * Memory budget on each side: for the results that the forwarding node keeps for later fetches, and for the records
 * that a leader has read but not yet sent.
 */
const memoryBytes = () => withinBudget('gateway', 128 << 20)
const pollBytesMax = 16 << 20
const topicIdsSince = 13

/** One partition's part of a long poll at its leader. */
interface Read {
  readonly writer: NodeId
  /** The request parameters that the result depends on: offset, leader epoch and isolation level. */
  readonly question: string
  /** The leader's result, with records or an error. Null while the long poll is in flight. */
  found: ReadResult | null
  onEnd: (() => void) | null
}

/** A connection's read state for one partition. */
interface Reading {
  read: Read | null
  /** The high watermark, last stable offset and log start offset from the leader's latest response, without records. */
  ends: ReadResult
  endsAtMs: number
  /** When the leader last returned records. Polls begin with the partitions that have waited longest. */
  servedAtMs: number
}

interface Relayed {
  readonly position: number
  readonly asked: FetchPartition
  readonly partition: PartitionApi
  readonly reading: Reading
  readonly isAcrossZones: boolean
}

/** Serves a client's fetch by long-polling the leaders of the partitions that this node does not lead. */
export class FetchRelay {
  readonly #lifetime: ServiceLifetime
  readonly #calls: ForwardedCallTransport
  readonly #clock: Clock
  readonly #readHere: ReadHere
  readonly #readings = new WeakMap<ConnectionContext, WeakMap<PartitionApi, Reading>>()
  /** Poll results that wait for a fetch, oldest first. */
  readonly #kept = new Map<Reading, { readonly bytes: number; readonly atMs: number }>()
  #keptBytes = 0

  constructor(calls: ForwardedCallTransport, clock: Clock, readHere: ReadHere) {
    this.#calls = calls
    this.#clock = clock
    this.#lifetime = new ServiceLifetime(clock)
    this.#readHere = readHere
  }

  read(
    partitions: readonly FetchPartition[],
    request: FetchRequest,
    context: RequestContext,
  ): Promise<ReadResult[]> | null {
    const relayed = this.#relayedOf(partitions, request, context)
    return relayed.length === 0 ? null : this.#read(partitions, relayed, request, context)
  }

  #relayedOf(partitions: readonly FetchPartition[], request: FetchRequest, context: RequestContext): Relayed[] {
    const { rackId, replicaId, replicaState } = request
    const zone = zoneOf(context) ?? (isOwnRack(rackId, context) ? rackId : null)
    const view = zone === null ? null : new ClientZoneView(context, zone)
    if ((view === null && sharedListenerOf(context) === null) || replicaId >= 0 || replicaState.replicaId >= 0)
      return []
    const isRelayed = (one: PartitionApi) => view?.isRelayedHere(one) ?? hasRemoteLeader(context.deps.storage, one)
    const readings = this.#readings.get(context.connection) ?? new WeakMap<PartitionApi, Reading>()
    this.#readings.set(context.connection, readings)
    const seen = new Set<PartitionApi>()
    return partitions.flatMap((asked, position) => {
      const topic = findTopic(context, accessRules.fetch, context.version >= topicIdsSince, asked.topic, asked.topicId)
      const partition = typeof topic === 'string' ? undefined : topic.partitions[asked.partition]
      if (partition === undefined || !isRelayed(partition) || seen.has(partition)) return []
      const reading = readings.get(partition) ?? { read: null, ends: nothingFound('NONE'), endsAtMs: 0, servedAtMs: -1 }
      readings.set(partition, reading)
      seen.add(partition)
      // Copy `asked`, because a later request may change the session while this one waits.
      return [{ position, asked: { ...asked }, partition, reading, isAcrossZones: view !== null }]
    })
  }

  async #read(
    partitions: readonly FetchPartition[],
    relayed: readonly Relayed[],
    request: FetchRequest,
    context: RequestContext,
  ): Promise<ReadResult[]> {
    const { fetchBytesMax, fetchWaitMsMax } = context.deps.configs.settings
    const positions = new Set(relayed.map(({ position }) => position))
    const own = partitions.filter((_, position) => !positions.has(position))
    const ended = new AbortController()
    const end = () => ended.abort()
    const { signal } = context.connection
    signal.addEventListener('abort', end, { once: true })
    if (signal.aborted) end()
    const waitMs = request.minBytes > 0 ? waitMsWithin(context, Math.min(request.maxWaitMs, fetchWaitMsMax)) : 0
    let isEarly = false
    const endEarly = () => {
      isEarly = true
      end()
    }
    const polling = this.#poll(relayed, request, waitMs, ended.signal).then(hasResult => hasResult && endEarly())
    let here: readonly ReadResult[] = []
    try {
      if (own.length > 0) here = await this.#readHere(own, request, { ...context, endOfWait: ended.signal })
      if (here.some(isNew)) endEarly()
      await polling
      // The local read returns no records if its wait was aborted, even if some have arrived, so read again without
      // waiting.
      if (own.length > 0 && !here.some(isNew)) here = await this.#readHere(own, { ...request, maxWaitMs: 0 }, context)
    } finally {
      end()
      signal.removeEventListener('abort', end)
    }
    const bytesMax = Math.max(0, Math.min(request.maxBytes, fetchBytesMax))
    const taken = this.#take(relayed, request, bytesMax, isEarly, context.connection.responseMemory)
    // Records from other nodes get the response's byte budget first, because they are expensive to read again and are
    // not available for every fetch.
    let left = bytesMax - bytesOf([...taken.values()])
    const isAlone = left === bytesMax
    const fitting = here.map(found => {
      if (!isAlone && found.records.length > Math.max(left, 0)) return withoutRecords(found)
      left -= found.records.length
      return found
    })
    let next = 0
    return partitions.map((_, position) => taken.get(position) ?? (fitting[next++] as ReadResult))
  }

  /**
   * Keeps long polls in flight at the leaders. Returns true as soon as one has a result, or false when the wait ends
   * without one.
   */
  async #poll(
    relayed: readonly Relayed[],
    request: FetchRequest,
    waitMs: number,
    ended: AbortSignal,
  ): Promise<boolean> {
    const clock = this.#clock
    const untilMs = clock.monotonicMs() + waitMs
    let wake = () => {}
    const onEnd = () => wake()
    let isOver = false
    const timer = clock.setTimer(waitMs + graceMs, () => {
      isOver = true
      wake()
    })
    ended.addEventListener('abort', onEnd, { once: true })
    try {
      for (let isFirst = true; ; isFirst = false) {
        const leftMs = Math.max(Math.floor(untilMs - clock.monotonicMs()), 0)
        const missing = relayed.filter(one => readOf(one, request) === null)
        missing.sort((a, b) => a.reading.servedAtMs - b.reading.servedAtMs)
        if (isFirst || leftMs > 0) {
          for (const [writer, some] of Map.groupBy(missing, one => one.partition.leader)) {
            void this.#ask(writer, some, request, Math.min(leftMs, pollMsMax))
          }
        }
        const reads = relayed.flatMap(one => readOf(one, request) ?? [])
        if (reads.some(({ found }) => found !== null)) return true
        if (reads.length === 0 || isOver || ended.aborted) return false
        for (const read of reads) read.onEnd = onEnd
        await new Promise<void>(resolve => (wake = resolve))
        // Another fetch on the connection now waits for these polls, which means that the client has abandoned this
        // fetch.
        if (reads.some(read => read.onEnd !== onEnd)) return false
      }
    } finally {
      timer.cancel()
    }
  }

  async #ask(writer: NodeId, relayed: readonly Relayed[], request: FetchRequest, maxWaitMs: number): Promise<void> {
    const reads = relayed.map(({ asked, reading }): Read => {
      this.#forget(reading)
      reading.read = { writer, question: questionOf(asked, request), found: null, onEnd: null }
      return reading.read
    })
    const { minBytes, isolationLevel } = request
    // Request at least one byte, because with a limit of 0 the writer would not wait.
    const maxBytes = Math.max(Math.min(request.maxBytes, pollBytesMax, memoryBytes() - this.#keptBytes), 1)
    const partitions = relayed.map(({ asked, partition }) => ({ ...asked, topicId: partition.topicId }))
    const body = { maxWaitMs, minBytes, maxBytes, isolationLevel, partitions }
    const how = { timeoutMs: maxWaitMs + travelMsMax, kind: relayed[0]?.isAcrossZones ? 'call' : 'direct' } as const
    const response = await this.#calls.call(writer, relayedReadApi, body, how)
    for (const [at, { reading }] of relayed.entries()) {
      const read = reads[at] as Read
      const told = response === unsent ? undefined : response?.partitions[at]
      if (reading.read === read && told === undefined) this.#keep(reading, read, nothingFound('NOT_LEADER_OR_FOLLOWER'))
      else if (reading.read === read && told !== undefined) {
        const { errorCode, records, aborted, ...ends } = told
        const found = { ...ends, error: kafkaErrorName(errorCode), records: records ?? emptyRope }
        if (found.error === 'NONE') {
          reading.ends = withoutRecords(found)
          reading.endsAtMs = this.#clock.monotonicMs()
          if (found.records.length > 0) reading.servedAtMs = reading.endsAtMs
        }
        if (isNew(found)) this.#keep(reading, read, { ...found, aborted: (aborted ?? []) as AbortedTransaction[] })
        else reading.read = null
      }
      read.onEnd?.()
    }
  }

  /**
   * Takes the available results, keyed by their index in the request. Results that do not fit are kept for the next
   * fetch. A partition without a result has its leader's latest offsets, unless they are old or the fetch has waited
   * for that leader in vain. `isEarly` says that a result has cut the wait short.
   */
  #take(
    relayed: readonly Relayed[],
    request: FetchRequest,
    bytesMax: number,
    isEarly: boolean,
    memory?: ResponseMemory,
  ) {
    const taken = new Map<number, ReadResult>()
    const nowMs = this.#clock.monotonicMs()
    let bytes = 0
    for (const one of relayed) {
      const { position, asked, reading } = one
      const found = readOf(one, request)?.found ?? null
      const length = found?.records.length ?? 0
      if (found === null || (bytes > 0 && length > 0 && bytes + length > bytesMax)) {
        // Omit stale offsets: a consumer that sees a log end below its position may stop or reset its position.
        const isBehind = reading.ends.highWatermark < asked.fetchOffset
        const isUnanswered = !isEarly && reading.read !== null
        const isOld = nowMs - reading.endsAtMs >= keptMs
        taken.set(position, isBehind || isUnanswered || isOld ? nothingFound('NONE') : reading.ends)
        continue
      }
      this.#forget(reading)
      bytes += length
      memory?.charge(length)
      taken.set(position, { ...found, release: () => memory?.release(length) })
    }
    return taken
  }

  #keep(reading: Reading, read: Read, found: ReadResult): void {
    const bytes = found.records.length
    read.found = found
    for (const [oldest] of this.#kept) {
      if (this.#keptBytes + bytes <= 2 * memoryBytes()) break
      this.#forget(oldest)
    }
    this.#kept.set(reading, { bytes, atMs: this.#clock.monotonicMs() })
    this.#keptBytes += bytes
    if (!this.#lifetime.isScheduled) this.#expire()
  }

  #forget(reading: Reading): void {
    this.#keptBytes -= this.#kept.get(reading)?.bytes ?? 0
    this.#kept.delete(reading)
    reading.read = null
  }

  #expire(): void {
    const nowMs = this.#clock.monotonicMs()
    for (const [reading, { atMs }] of this.#kept) if (nowMs - atMs >= keptMs) this.#forget(reading)
    if (this.#kept.size > 0) this.#lifetime.schedule(keptMs / 4, () => this.#expire())
  }

  close(): void {
    this.#lifetime.end()
  }
}

const isNew = ({ error, records, readReplica }: ReadResult) =>
  error !== 'NONE' || records.length > 0 || readReplica !== undefined

const questionOf = ({ fetchOffset, currentLeaderEpoch }: FetchPartition, { isolationLevel }: FetchRequest) =>
  `${fetchOffset} ${currentLeaderEpoch} ${isolationLevel}`

/** Returns the partition's long poll at the leader if its parameters match this fetch, otherwise null. */
function readOf({ asked, partition, reading: { read } }: Relayed, request: FetchRequest): Read | null {
  if (read?.question !== questionOf(asked, request)) return null
  return read.found !== null || read.writer === partition.leader ? read : null
}

const asConsumer = {
  clusterId: null,
  replicaId: -1,
  replicaState: { replicaId: -1, replicaEpoch: -1 },
  sessionId: 0,
  sessionEpoch: -1,
  topics: [],
  forgottenTopicsData: [],
  rackId: '',
}

/** The leader's side of forwarded fetches. Each long poll is served as a fetch without a session. */
export function relayedReadHandler(readHere: ReadHere): Handler {
  let heldBytes = 0
  const responseMemory: ResponseMemory = {
    get roomBytes() {
      return Math.max(memoryBytes() - heldBytes, 0)
    },
    charge(bytes) {
      heldBytes += bytes
    },
    release(bytes) {
      heldBytes -= bytes
    },
  }
  return internalHandler(relayedReadApi, async ({ partitions, ...limits }, context) => {
    const asked = partitions.map(one => ({ ...one, topic: '', toldHighWatermark: -1, toldLogStart: -1 }))
    // Give each poll its own abort signal, because many concurrent polls would exceed the event listener limit of a
    // shared one.
    const connection = { ...peerConnection, responseMemory, signal: new AbortController().signal }
    const found = await readHere(
      asked,
      { ...asConsumer, ...limits },
      { ...context, connection, version: topicIdsSince },
    )
    return {
      partitions: found.map(({ error, aborted = null, ...rest }) => {
        // The forwarding node knows the topic, so this node's metadata is stale. Return a retriable error.
        const told = error === 'UNKNOWN_TOPIC_ID' ? 'NOT_LEADER_OR_FOLLOWER' : error
        if (rest.release !== undefined) context.releases.push(rest.release)
        return { ...rest, errorCode: kafkaErrors[told], aborted }
      }),
    }
  })
}
