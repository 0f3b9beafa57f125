/**
 * Takes the calls of `produce`, and keeps their deadlines and the limit on memory.
 *
 *     call ──► its topic's line ──► a partition's queue ──► sender
 *
 * A call waits in its topic's line for its codec, for metadata and for room. Only the first call of a line moves on, so
 * records reach a partition in the order of the calls.
 */
import { TidelogError } from '../../../base/errors.ts'
import { partitionOfKey } from '../../../base/murmur2.ts'
import { onAbort } from '../../../base/on-abort.ts'
import { KafkaError, type ProduceError } from '../api/errors.ts'
import type { Appended, ProduceOptions } from '../api/types.ts'
import { type Cluster, isNewTopic, metadataAgeMsMax, type TopicMetadata } from '../connections/cluster.ts'
import { MetadataRefresher } from '../connections/metadata-refresher.ts'
import { Bag } from '../core/bag.ts'
import { closedError, Failures, isPassing, messageOf, type Reporter, timedOut } from '../core/failures.ts'
import { currentMetrics } from '../core/metrics.ts'
import type { EncodedRecord } from '../core/topic-format.ts'
import { Alarm, coalesced } from '../core/waits.ts'
import { Call, type Destination, type Entry, entryOf, memoryOf } from './call.ts'
import { PartitionQueue, type QueueDeps } from './partition-queue.ts'
import { type InTransactions, ProducerIds } from './producer-ids.ts'
import { type RequestFields, Sender } from './sender.ts'

interface ProducedTopic {
  readonly name: string
  readonly queues: Map<number, PartitionQueue>
  /** The calls that have records in no queue yet, in their order. */
  line: Set<Call>
  readonly failures: Failures
  metadata: TopicMetadata | null
  /** When the client asked for the latest metadata that it got. */
  askedMs: number
  usedMs: number
  /** The partition of records without a key, the round of requests for which it was chosen, and what it has got. */
  keyless: number
  keylessRound: number
  keylessBytes: number
}

/** How long a topic may be missing: one that the broker is creating, and one that is still new to some brokers. */
const missingMsMax = { created: 15_000, existing: 3000 }
/** The calls that wait for room may hold this much, or eight buffers if that is more. Further calls are refused. */
const waitingBytesMin = 256 << 20
/** The producer forgets a topic after this time without a call. */
const idleMsMax = 300_000
/** Deadlines that are closer together than this share one pass over the queues. */
const sweepGapMs = 20
/** Records without a key move on to the next partition after this much, as with Java's default `batch.size`. */
const keylessBytesMax = 16 << 10

export class Producer {
  readonly #cluster: Cluster
  readonly #queueDeps: QueueDeps
  readonly #ids: ProducerIds
  readonly #sender: Sender
  readonly #refresher: MetadataRefresher
  readonly #topics = new Map<string, ProducedTopic>()
  /** The topics whose lines are not empty. */
  readonly #waiting = new Set<ProducedTopic>()
  readonly #calls = new Bag<Call>()
  readonly #deadlines: Alarm
  readonly #retries: Alarm
  readonly #sweepSoon: () => void
  #queuedBytes = 0
  #waitingBytes = 0
  /** The topic that waits for room. Other topics wait behind it, or their small records could starve its large one. */
  #blocked: ProducedTopic | null = null
  #round = 0
  #forgetAtMs = 0
  #releaseProcess: (() => void) | null = null
  #onIdle: (() => void) | null = null
  #isClosed = false

  constructor(
    cluster: Cluster,
    reporter: Reporter,
    transactions: InTransactions | null = null,
    fields?: RequestFields,
  ) {
    const { host } = cluster
    this.#cluster = cluster
    this.#ids = new ProducerIds(cluster, reporter, transactions)
    this.#queueDeps = {
      codecs: host.codecs,
      ids: this.#ids,
      reporter,
      requestBytes: cluster.settings.requestBytes,
      release: bytes => (this.#queuedBytes -= bytes),
    }
    this.#refresher = new MetadataRefresher(cluster, (...update) => this.#onMetadata(...update))
    this.#sender = new Sender(cluster, this.#ids, fields, {
      leaderOf: ({ topic, partition }) => this.#topics.get(topic)?.metadata?.leaders[partition]?.broker ?? null,
      refresh: ({ topic }) => this.#refresher.refresh(topic),
      cancel: (queues, error) =>
        this.#cancel(
          [...queues].flatMap(queue => queue.calls()),
          error,
        ),
      admit: () => this.#admitAll(),
      onClusterId: clusterId => this.#onClusterId(clusterId),
    })
    this.#deadlines = new Alarm(host.clock, readUntilMs => this.#sweep(readUntilMs))
    this.#retries = new Alarm(host.clock, this.#sender.wake)
    this.#sweepSoon = coalesced(host, () => this.#sweep())
  }

  /** `encode` runs at once, and returns `count` records. `pick` makes the call's result from their places. */
  produce<Result>(
    destination: Destination,
    count: number,
    encode: () => EncodedRecord[] | Promise<EncodedRecord[]>,
    { timeoutMs = this.#cluster.settings.timeoutMs, signal }: ProduceOptions,
    pick: (places: Appended[]) => Result,
  ): Promise<Result> {
    const send = () =>
      new Promise<Result>((resolve, reject) => {
        if (count === 0) return resolve(pick([]))
        const nowMs = this.#cluster.host.clock.monotonicMs()
        const onEnd = (ended: Call, result: Appended[] | ProduceError) => {
          unsubscribe?.()
          this.#end(ended)
          if (Array.isArray(result)) resolve(pick(result))
          else reject(result)
        }
        const call = new Call(destination, count, [nowMs, nowMs + timeoutMs], onEnd)
        const abort = () => {
          call.cancelled ??= new TidelogError('CANCELLED', 'The signal aborted the call.', signal?.reason)
          this.#sweepSoon()
        }
        const unsubscribe = signal && onAbort(signal, abort)
        if (signal?.aborted) abort()
        if (this.#isClosed) call.cancelled = closedError()
        if (call.cancelled !== null) this.#dropRest(call)
        else this.#begin(call, encode)
      })
    return currentMetrics()?.send(this.#cluster.host.clock, destination.name, count, send) ?? send()
  }

  get isIdle(): boolean {
    return this.#calls.size === 0
  }

  wake(): void {
    this.#sender.wake()
  }

  /** Resolves when no call is open. */
  flushed(): Promise<void> {
    return this.isIdle ? Promise.resolve() : new Promise(resolve => (this.#onIdle = resolve))
  }

  /** Rejects the open calls. */
  close(): void {
    this.#isClosed = true
    this.#sender.close()
    this.#refresher.close()
    this.#cancel(this.#calls, new TidelogError('CLOSED', 'The client was closed before the broker confirmed the call.'))
    this.#deadlines.clear()
    this.#retries.clear()
  }

  #begin(call: Call, encode: () => EncodedRecord[] | Promise<EncodedRecord[]>): void {
    const topic = this.#topic(call.destination.name, call.startedMs)
    this.#calls.add(call)
    this.#releaseProcess ??= this.#cluster.host.keepAlive()
    this.#deadlines.setBy(call.deadlineMs)
    topic.line.add(call)
    const onFailure = (error: unknown) => {
      const message = `Cannot encode a record for ${topic.name}: ${messageOf(error)}`
      this.#leaveLine(topic, call, error instanceof TidelogError ? error : new TidelogError('USAGE', message, error))
    }
    try {
      const records = encode()
      if (Array.isArray(records)) this.#onEncoded(topic, call, records)
      else records.then(all => topic.line.has(call) && this.#onEncoded(topic, call, all)).catch(onFailure)
    } catch (error) {
      onFailure(error)
    }
  }

  #onEncoded(topic: ProducedTopic, call: Call, records: readonly EncodedRecord[]): void {
    const { bufferBytes } = this.#cluster.settings
    const entries = records.map((record, index) => entryOf(record, call, index))
    let bytes = 0
    for (const entry of entries) {
      bytes += memoryOf(entry)
      if (memoryOf(entry) <= bufferBytes) continue
      throw new TidelogError(
        'TOO_LARGE',
        `A record of ${entry.bytes} bytes does not fit into bufferBytes (${bufferBytes}).`,
      )
    }
    if (this.#waitingBytes > Math.max(waitingBytesMin, 8 * bufferBytes)) {
      throw new TidelogError(
        'OVERLOADED',
        'Too many calls wait for room in the buffer. Await some before you make more.',
      )
    }
    call.entries = entries
    this.#waitingBytes += bytes
    this.#waiting.add(topic)
    this.#sender.wake()
  }

  #topic(name: string, nowMs: number): ProducedTopic {
    if (nowMs >= this.#forgetAtMs && this.#ids.transactions === null) this.#forgetIdleTopics(nowMs)
    let topic = this.#topics.get(name)
    if (topic === undefined) {
      const { reporter } = this.#queueDeps
      const keyless = reporter.host.random.bytes(2).readUInt16BE()
      const times = { askedMs: Number.NEGATIVE_INFINITY, usedMs: nowMs, keylessRound: -1 }
      topic = {
        name,
        queues: new Map(),
        line: new Set(),
        failures: new Failures(reporter),
        metadata: null,
        keyless,
        keylessBytes: 0,
        ...times,
      }
      this.#topics.set(name, topic)
    }
    topic.usedMs = nowMs
    return topic
  }

  #forgetIdleTopics(nowMs: number): void {
    this.#forgetAtMs = nowMs + idleMsMax / 5
    for (const { name, line, queues, usedMs } of this.#topics.values()) {
      if (nowMs - usedMs < idleMsMax || line.size > 0 || queues.values().some(queue => !queue.isEmpty)) continue
      for (const queue of queues.values()) queue.retire()
      this.#topics.delete(name)
    }
  }

  #admitAll(): void {
    const first = this.#blocked
    this.#round++
    this.#blocked = null
    if (first !== null) this.#admit(first, true)
    // A topic that has had its turn goes last.
    for (const topic of [...this.#waiting]) this.#admit(topic, false)
  }

  /** Moves the records of a line into the queues, as far as they can go. */
  #admit(topic: ProducedTopic, isOneCall: boolean): void {
    const nowMs = this.#cluster.host.clock.monotonicMs()
    for (const call of topic.line) {
      if (call.entries === null || call.cancelled !== null) return
      if (nowMs - topic.askedMs > metadataAgeMsMax && topic.failures.retryAtMs <= nowMs)
        this.#refresher.refresh(topic.name)
      if (!this.#admitCall(topic, call, call.entries, nowMs)) return
      topic.line.delete(call)
      if (isOneCall) break
    }
    this.#waiting.delete(topic)
    if (topic.line.size > 0) this.#waiting.add(topic)
    // A set that lives long keeps deleted items from being collected young.
    else topic.line = new Set()
  }

  /** Returns whether the call has left the line. */
  #admitCall(topic: ProducedTopic, call: Call, entries: readonly Entry[], nowMs: number): boolean {
    const { metadata } = topic
    if (metadata === null) return this.#awaitMetadata(topic, call, nowMs)
    for (; call.queued < entries.length; call.queued++) {
      const entry = entries[call.queued] as Entry
      if (this.#blocked !== null || this.#queuedBytes + memoryOf(entry) > this.#cluster.settings.bufferBytes) {
        this.#blocked ??= topic
        return false
      }
      const count = metadata.leaders.length
      const partition = this.#partitionOf(topic, entry, metadata)
      if (partition instanceof Error) return this.#refuse(topic, call, partition)
      if (partition >= count) {
        // The partition may have been added since the metadata was fetched.
        if (topic.askedMs < call.startedMs) return this.#awaitMetadata(topic, call, nowMs)
        const missing = `The topic ${topic.name} has no partition ${partition}; it has ${count}.`
        return this.#refuse(topic, call, new KafkaError('NOT_FOUND', missing))
      }
      const queue = topic.queues.get(partition) ?? this.#newQueue(topic, partition)
      if (queue.isEmpty) this.#sender.add(queue)
      queue.add(entry)
      this.#queuedBytes += memoryOf(entry)
      this.#waitingBytes -= memoryOf(entry)
    }
    return true
  }

  #refuse(topic: ProducedTopic, call: Call, error: TidelogError): true {
    this.#leaveLine(topic, call, error)
    // The call's earlier records have not been sent yet, unless it has waited for room.
    if (call.queued > 0) this.#sweep()
    return true
  }

  #newQueue(topic: ProducedTopic, partition: number): PartitionQueue {
    const queue = new PartitionQueue(this.#queueDeps, topic.name, partition)
    topic.queues.set(partition, queue)
    return queue
  }

  #awaitMetadata({ name, failures }: ProducedTopic, call: Call, nowMs: number): false {
    if (failures.retryAtMs > nowMs) this.#retries.setBy(failures.retryAtMs)
    else this.#refresher.refresh(name, call.destination.mayCreate)
    return false
  }

  #partitionOf(topic: ProducedTopic, entry: Entry, { leaders }: TopicMetadata): number | TidelogError {
    const { key, partition, call } = entry
    if (partition !== undefined) return partition
    try {
      const chosen = call.destination.partitioner?.({ key, partitions: leaders.length })
      if (chosen !== undefined && Number.isInteger(chosen) && chosen >= 0) return chosen
      if (chosen !== undefined)
        return new TidelogError('USAGE', `The partitioner returned ${chosen}, which is no partition.`)
    } catch (error) {
      return new TidelogError('USAGE', `The partitioner failed: ${messageOf(error)}`, error)
    }
    if (key !== null) return partitionOfKey(key, leaders.length)
    // A few records without a key share a batch. Further ones, and the next round, take the next partition that works.
    if (topic.keylessRound !== this.#round || topic.keylessBytes >= keylessBytesMax) {
      topic.keylessRound = this.#round
      topic.keylessBytes = 0
      for (let tries = leaders.length; tries >= 0; tries--) {
        topic.keyless = (topic.keyless + 1) % leaders.length
        if (leaders[topic.keyless] !== null && topic.queues.get(topic.keyless)?.failures.last == null) break
      }
    }
    topic.keylessBytes += entry.bytes
    return topic.keyless
  }

  #onMetadata(name: string, result: TopicMetadata | TidelogError, askedMs: number): void {
    const topic = this.#topics.get(name)
    if (topic === undefined) return
    this.#sender.wake()
    if (result instanceof Error) {
      this.#onMetadataError(topic, result, askedMs)
      return
    }
    const former = topic.metadata
    const wasMissing = topic.failures.last?.code === 'NOT_FOUND'
    topic.metadata = result
    topic.askedMs = askedMs
    topic.failures.reset()
    const isNew = former !== null && isNewTopic(former, result)
    if (isNew) this.#ids.discard()
    for (const [partition, queue] of topic.queues) {
      if (isNew) queue.voidIdentity()
      const before = former?.leaders[partition]
      const now = result.leaders[partition]
      if (now != null && before?.broker.key !== now.broker.key) queue.failures.retryAtMs = 0
    }
    // After a reset of an embedded broker, a topic comes back with its former id.
    if (!isNew && !wasMissing && former?.topicId !== null) return
    const stranded = [...topic.queues.values()].filter(({ partition }) => partition >= result.leaders.length)
    const calls = stranded.flatMap(queue => queue.calls())
    const message = `The topic ${name} was created anew, with only ${result.leaders.length} partitions.`
    if (calls.length > 0) this.#cancel(calls, new KafkaError('NOT_FOUND', message, { topic: name }))
  }

  #onClusterId(clusterId: string | null): void {
    for (const topic of this.#topics.values()) {
      const { metadata, askedMs } = topic
      if (metadata === null || !isNewTopic(metadata, { ...metadata, clusterId })) continue
      // No leader is known in the new cluster, so the queues wait for its metadata.
      this.#onMetadata(topic.name, { clusterId, topicId: null, leaders: metadata.leaders.map(() => null) }, askedMs)
    }
  }

  #onMetadataError(topic: ProducedTopic, error: TidelogError, askedMs: number): void {
    const wasMissing = topic.failures.last?.code === 'NOT_FOUND'
    if (!wasMissing && error.code === 'NOT_FOUND') topic.failures.reset()
    if (isPassing(error)) topic.failures.note(error, askedMs)
    if (isPassing(error) && error.code !== 'NOT_FOUND') return
    const nowMs = this.#cluster.host.clock.monotonicMs()
    const isOver = ({ destination, startedMs }: Call) => {
      const missingMs = Math.min(topic.failures.lastedMs, nowMs - startedMs)
      return !isPassing(error) || missingMs >= missingMsMax[destination.mayCreate ? 'created' : 'existing']
    }
    const calls = [...this.#calls].filter(call => call.destination.name === topic.name)
    // A deleted topic is created again as a new one would be.
    if (topic.metadata !== null && !wasMissing && calls.some(call => call.destination.mayCreate) && isPassing(error)) {
      this.#refresher.refresh(topic.name, true)
    }
    this.#cancel(calls.filter(isOver), error)
  }

  #cancel(calls: Iterable<Call>, error: TidelogError): void {
    for (const call of calls) call.cancelled ??= error
    this.#sweep()
  }

  /** Ends the calls that are cancelled or past their deadline. Only the alarm knows up to when responses have been read. */
  #sweep(readUntilMs = Number.NEGATIVE_INFINITY): void {
    const nowMs = this.#cluster.host.clock.monotonicMs()
    const affected = new Set<ProducedTopic>()
    const expiries = new Map<string, TidelogError>()
    let nextMs = Number.POSITIVE_INFINITY
    for (const call of this.#calls) {
      if (call.cancelled === null && call.deadlineMs > readUntilMs) {
        nextMs = Math.min(nextMs, call.deadlineMs)
        continue
      }
      const topic = this.#topics.get(call.destination.name) as ProducedTopic
      call.cancelled ??= this.#expiry(topic, call, expiries)
      affected.add(topic)
      this.#leaveLine(topic, call, call.cancelled)
    }
    for (const { queues } of affected) for (const queue of queues.values()) if (!queue.isEmpty) queue.withdraw()
    if (this.#isClosed) return
    this.#deadlines.setBy(Math.max(nextMs, nowMs + sweepGapMs))
    if (affected.size > 0) this.#sender.wake()
  }

  /** Calls that expire together for the same reason share one error in `known`. */
  #expiry(topic: ProducedTopic, call: Call, known: Map<string, TidelogError>): TidelogError {
    const message = `A call to ${topic.name} was not confirmed within ${Math.round(call.deadlineMs - call.startedMs)} ms.`
    if (call.entries === null) return new TidelogError('TIMED_OUT', `${message} Its codec or schema has not returned.`)
    const lacksRoom = this.#blocked !== null && topic.metadata !== null && topic.line.has(call)
    const key = `${lacksRoom} ${message}`
    if (!known.has(key)) {
      const failing = topic.queues.values().find(queue => queue.failures.last !== null)
      const last = topic.failures.last ?? failing?.failures.last ?? this.#ids.failures.last ?? this.#cluster.throttling
      const full = new TidelogError('OVERLOADED', `${message} The buffer (bufferBytes) had no room for it.`)
      known.set(key, lacksRoom && last === null ? full : timedOut(message, last))
    }
    return known.get(key) as TidelogError
  }

  /** Fails the records of a call that are in no queue. */
  #leaveLine(topic: ProducedTopic, call: Call, error: TidelogError): void {
    if (!topic.line.delete(call)) return
    call.cancelled ??= error
    for (const entry of call.entries?.slice(call.queued) ?? []) this.#waitingBytes -= memoryOf(entry)
    this.#dropRest(call)
    if (topic.line.size === 0) this.#waiting.delete(topic)
    else this.#sender.wake()
  }

  #dropRest(call: Call): void {
    const failed = { status: 'not stored', error: call.cancelled as TidelogError } as const
    for (let index = call.queued; index < call.count; index++) call.settle(index, failed)
  }

  #end(call: Call): void {
    this.#calls.delete(call)
    if (!this.isIdle) return
    this.#releaseProcess?.()
    this.#releaseProcess = null
    this.#onIdle?.()
  }
}
