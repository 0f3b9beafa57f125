/**
 * The clients' operations on a node. This file tracks the existing topics, and has one method for each kind of request,
 * which sends it and records it and its response in the history. `producers.ts`, `readers.ts` and `admin.ts` decide
 * when they are called.
 */

import { BufferPool, type PooledBuffer } from '../../src/base/buffer-pool.ts'
import type { Offset, TopicId } from '../../src/base/ids.ts'
import type { Prng } from '../../src/base/prng.ts'
import { ropeFrom } from '../../src/base/rope.ts'
import type { Acks, FoundRecord, PartitionApi, ReadOutcome, Topic } from '../../src/engine/api/storage.ts'
import { readBatchHeader } from '../../src/wire/record-batch.ts'
import {
  type BatchSpec,
  fingerprint,
  makeBatch,
  type PartitionRules,
  readBatches,
  type StoredBatch,
} from './batches.ts'
import { type FoundOffset, haveMoved, type Marks, type PartitionKey, type SentBatch } from './history.ts'
import { formatError, type Process, type World } from './world.ts'

export interface Partition {
  readonly key: PartitionKey
  readonly topicId: TopicId
  readonly index: number
  readonly plan: TopicPlan
}

export interface TopicPlan {
  readonly name: string
  readonly partitions: number
  readonly configs: ReadonlyMap<string, string>
  readonly rules: PartitionRules
}

export interface Profile {
  readonly plans: readonly TopicPlan[]
  /** Limit on the total number of batches that producers send. */
  readonly sendsMax: number
  readonly recordsMax: number
  readonly fillBytesMax: number
  /**
   * If set, catch-up readers always request this many bytes, as real consumers do. If omitted, read sizes vary.
   */
  readonly steadyReadBytes?: number
  /** One batch in `hugeEvery` has `hugeBytes`. 0 disables huge batches. */
  readonly hugeEvery: number
  readonly hugeBytes: number
  readonly compresses: boolean
}

export interface MadeBatch {
  readonly bytes: Buffer
  readonly sent: SentBatch
}

export type SendResult = 'acknowledged' | 'open' | 'refused' | 'dead'

export interface ReadSpec {
  readonly from: number
  readonly bytesMax: number
  readonly minOne: boolean
  /** The delay before the reader consumes the response, as on a slow connection. */
  readonly lingerMs: number
  /** If true, the reader never releases the response's buffers. */
  readonly forgets?: boolean
}

export interface ReadResult {
  readonly error: ReadOutcome['error']
  readonly batches: readonly StoredBatch[]
  readonly marks: Marks
}

export class Workload {
  readonly world: World
  readonly profile: Profile
  /** The partitions of topics whose deletion has not been requested. */
  readonly partitions: Partition[] = []
  /** Descriptions of the pending requests, by request number. */
  readonly open = new Map<number, string>()
  /** Set when the clients should stop. */
  stopping = false
  sendsLeft: number
  #acceptsClients = true
  #waiting: (() => void)[] = []
  /**
   * The configs that each topic may legitimately have, as text: the last acknowledged ones, and any requested since.
   */
  readonly #mayHave = new Map<TopicId, string[]>()
  #requests = 0
  /**
   * The pool for batches in flight. A buffer is overwritten when it is released, which exposes any use after release.
   */
  readonly #memory = new BufferPool(1 << 20, true)
  #batches = 0
  /** By id, the batches of which erasure may remove a part. */
  readonly #specs = new Map<number, BatchSpec>()
  #blocksUpTo = 0

  constructor(world: World, profile: Profile) {
    this.world = world
    this.profile = profile
    this.sendsLeft = profile.sendsMax
  }

  /** Allows or blocks new client requests. */
  acceptClients(open: boolean): void {
    this.#acceptsClients = open
    if (open) for (const wake of this.#waiting.splice(0)) wake()
  }

  get acceptsClients(): boolean {
    return this.#acceptsClients
  }

  /** Waits until a process is running and requests are allowed, and returns that process. */
  async admitted(): Promise<Process> {
    for (;;) {
      const process = await this.world.running()
      if (this.#acceptsClients) return process
      await new Promise<void>(resolve => this.#waiting.push(resolve))
    }
  }

  // --- topics ---

  /** Creates a topic, retrying across node restarts. Returns null if it gives up. */
  async createTopic(plan: TopicPlan): Promise<Topic | null> {
    for (let attempt = 0; attempt < 50; attempt++) {
      const process = await this.admitted()
      const { storage } = process.node
      const answer = await this.world.ask(process, () =>
        storage.createTopic({
          name: plan.name,
          partitions: plan.partitions,
          replicationFactor: 1,
          configs: plan.configs,
        }),
      )
      if (answer.kind === 'dead') continue
      if (answer.kind === 'answered' && answer.value.error === 'NONE') return this.#noteTopic(answer.value.topic, plan)
      if (answer.kind === 'answered' && answer.value.error === 'TOPIC_ALREADY_EXISTS' && attempt > 0) {
        const topic = storage.topicByName(plan.name)
        if (topic !== undefined) return this.#noteTopic(topic, plan)
      }
      if (answer.kind === 'answered' && answer.value.error === 'INVALID_CONFIG') {
        this.world.broken('refused topic', answer.value.message)
        return null
      }
      if (answer.kind === 'failed') this.#noteFailure('createTopic', answer.error)
      await this.world.sleep(100)
    }
    return null
  }

  #noteTopic(topic: Topic, plan: TopicPlan): Topic {
    this.world.count('topics created')
    if (topic.partitions.length !== plan.partitions) {
      this.world.broken('wrong topic', `${plan.name} has ${topic.partitions.length} partitions`)
    }
    this.#notePartitions(topic, plan)
    return topic
  }

  #notePartitions(topic: Topic, plan: TopicPlan): void {
    for (const { index } of topic.partitions) {
      const key = `${topic.id}-${index}`
      if (this.partitions.some(partition => partition.key === key)) continue
      this.world.record({ type: 'partition', partition: key, rules: plan.rules })
      this.partitions.push({ key, topicId: topic.id, index, plan })
    }
  }

  /**
   * Adds partitions to a partition's topic. If the response is lost, the new partitions are first used after the topic
   * grows again.
   */
  async growTopic(process: Process, { topicId, plan }: Partition, by: number): Promise<void> {
    const { storage } = process.node
    const total = (storage.topicById(topicId)?.partitions.length ?? 0) + by
    const answer = await this.world.ask(process, () => storage.createPartitions(topicId, total))
    if (answer.kind === 'failed') this.#noteFailure('createPartitions', answer.error)
    if (answer.kind !== 'answered' || answer.value.error !== 'NONE') return
    this.world.count('topics grown')
    const topic = storage.topicById(topicId)
    const isWanted = this.partitions.some(partition => partition.topicId === topicId)
    if (topic === undefined || !isWanted) return
    if (topic.partitions.length < total) {
      this.world.broken('wrong topic', `${plan.name} grew to ${topic.partitions.length} partitions, not to ${total}`)
    }
    this.#notePartitions(topic, plan)
  }

  /** Changes the configs of a partition's topic, and records which configs it may have from then on. */
  async configureTopic(process: Process, { topicId, plan }: Partition, changes: readonly [string, string][]) {
    const { storage } = process.node
    const topic = storage.topicById(topicId)
    if (topic === undefined) return
    this.checkConfigs(topic, plan)
    const configs = new Map([...topic.configs, ...changes])
    const may = this.#mayHave.get(topicId) ?? []
    this.#mayHave.set(topicId, [...may, textOf(configs)])
    const answer = await this.world.ask(process, () => storage.configureTopic(topicId, topic.version, configs))
    if (answer.kind === 'failed') this.#noteFailure('configureTopic', answer.error)
    if (answer.kind !== 'answered' || answer.value !== 'NONE') return
    this.world.count('topics configured')
    this.#mayHave.set(topicId, [textOf(configs)])
  }

  /**
   * Checks that a topic has its last acknowledged configs or newer ones. This holds because only one administrator
   * changes configs.
   */
  checkConfigs(topic: Topic, plan: TopicPlan): void {
    const may = this.#mayHave.get(topic.id) ?? [textOf(plan.configs)]
    const has = textOf(topic.configs)
    if (!may.includes(has) && !this.world.damageReported) {
      this.world.broken('wrong configs', `${plan.name} has ${has}, and may have ${may.join(' or ')}`)
    }
    this.#mayHave.set(topic.id, [has])
  }

  /** Deletes a topic and waits until it is gone. */
  async deleteTopic(id: TopicId): Promise<void> {
    for (const partition of this.partitions.filter(partition => partition.topicId === id)) {
      this.world.record({ type: 'deleting', partition: partition.key })
      this.partitions.splice(this.partitions.indexOf(partition), 1)
    }
    for (let attempt = 0; attempt < 50; attempt++) {
      const process = await this.admitted()
      const answer = await this.world.ask(process, () => process.node.storage.deleteTopic(id))
      const gone = answer.kind === 'answered' && process.node.storage.topicById(id) === undefined
      if (gone) {
        this.world.count('topics deleted')
        return
      }
      if (answer.kind === 'failed') this.#noteFailure('deleteTopic', answer.error)
      await this.world.sleep(100)
    }
    if (!this.stopping) this.world.broken('stuck', `topic ${id} cannot be deleted`)
  }

  log(process: Process, partition: Partition): PartitionApi | null {
    const log = process.node.storage.topicById(partition.topicId)?.partitions[partition.index]
    const wanted = this.partitions.includes(partition)
    if (log === undefined && wanted) {
      // Corruption may have destroyed the newest topic changes. The node must report that, and then no guarantees apply
      // to the partition.
      if (this.world.damageReported) this.world.record({ type: 'deleting', partition: partition.key })
      else this.world.broken('lost topic', `${partition.key} of ${partition.plan.name} is not there`)
      this.partitions.splice(this.partitions.indexOf(partition), 1)
    }
    return log ?? null
  }

  pickPartition(prng: Prng): Partition | null {
    return this.partitions.length === 0 ? null : prng.pick(this.partitions)
  }

  /** Allocates a block of producer ids and returns its first id. The block must not overlap an earlier one. */
  async producerId(): Promise<number | null> {
    const process = await this.admitted()
    const answer = await this.world.ask(process, () => process.node.storage.allocateProducerIds())
    if (answer.kind !== 'answered') return null
    const { first, count } = answer.value
    if (first < this.#blocksUpTo || count < 1) {
      this.world.broken(
        'producer ids given twice',
        `a block from ${first}, though all below ${this.#blocksUpTo} are taken`,
      )
    }
    this.#blocksUpTo = Math.max(this.#blocksUpTo, first + count)
    return first
  }

  // --- sends ---

  makeBatch(prng: Prng, partition: Partition, producer: SentBatch['producer']): MadeBatch {
    const { profile, world } = this
    this.#batches += 1
    const huge = profile.hugeEvery > 0 && prng.between(0, profile.hugeEvery) === 0
    const count = prng.chance(0.3) ? 1 : prng.between(1, profile.recordsMax + 1)
    const nowMs = world.scheduler.wallMs
    const startMs = nowMs - (prng.chance(0.2) ? prng.between(0, 200) : 0)
    const timestampsMs = Array.from({ length: count }, () => startMs + prng.between(0, 4))
    const fillBytes = huge ? Math.ceil(profile.hugeBytes / count) : prng.between(0, profile.fillBytesMax + 1)
    const codec = profile.compresses && prng.chance(0.3) ? prng.pick(['gzip', 'zstd'] as const) : 'none'
    const { rules } = partition.plan
    const keyed = rules.compacts === true
    const spec: BatchSpec = { id: this.#batches, timestampsMs, fillBytes, codec, keyed, producer }
    if (count > 1) this.#specs.set(spec.id, spec)
    const bytes = makeBatch(spec)
    const print = fingerprint(bytes, rules)
    const sent: SentBatch = {
      id: this.#batches,
      partition: partition.key,
      fingerprint: print,
      bytes: bytes.length,
      timestampsMs,
      producer,
    }
    return { bytes, sent }
  }

  /** Sends a batch once, to the running process. Returns `dead` if the process ends before it responds. */
  async send(prng: Prng, partition: Partition, made: MadeBatch, acks: Acks, inOrder: boolean): Promise<SendResult> {
    const process = await this.admitted()
    const log = this.log(process, partition)
    if (log === null) return 'refused'
    this.#requests += 1
    const request = this.#requests
    this.world.record({ type: 'send', request, batch: made.sent, acks, inOrder })
    this.world.count('sends')
    const { chunks, release } = asReceived(prng, made.bytes, this.#memory)
    const bytes = ropeFrom(chunks)
    this.open.set(request, `append of batch ${made.sent.id} to ${partition.key}`)
    const answer = await this.world.ask(process, () => log.append({ header: readBatchHeader(made.bytes), bytes }, acks))
    this.open.delete(request)
    if (answer.kind !== 'answered') {
      if (answer.kind === 'failed') this.#noteFailure('append', answer.error)
      this.world.record({ type: 'unknown', request })
      return answer.kind === 'dead' ? 'dead' : 'open'
    }
    const outcome = answer.value
    if (outcome.error === 'NONE') {
      release()
      this.world.count('acknowledged')
      this.world.record({ type: 'sent', request, baseOffset: outcome.baseOffset })
      return 'acknowledged'
    }
    this.world.count(`append: ${outcome.error}`)
    this.world.record({ type: 'refused', request, error: outcome.error })
    return outcome.error === 'KAFKA_STORAGE_ERROR' || outcome.error === 'REQUEST_TIMED_OUT' ? 'open' : 'refused'
  }

  // --- reads ---

  /** Reads once. Null when the process died or the partition is gone. */
  async read(process: Process, partition: Partition, spec: ReadSpec): Promise<ReadResult | null> {
    const log = this.log(process, partition)
    if (log === null) return null
    this.#requests += 1
    const request = this.#requests
    const { from, bytesMax, minOne, lingerMs, forgets } = spec
    this.world.record({ type: 'reading', request, partition: partition.key, from })
    this.world.count('reads')
    this.open.set(request, `read of ${partition.key} from ${from}`)
    const answer = await this.world.ask(process, () => log.read({ from: from as Offset, bytesMax, minOne }))
    this.open.delete(request)
    if (answer.kind === 'failed') this.#noteFailure('read', answer.error)
    if (answer.kind !== 'answered') return null
    const { records, highWatermark, logStartOffset, release, isLate } = answer.value
    // The records are still being fetched from the object store, so the reader must retry.
    const error = isLate === true ? 'KAFKA_STORAGE_ERROR' : answer.value.error
    if (isLate === true) this.world.count('late reads')
    const marks = { highWatermark, logStartOffset }
    if (lingerMs > 0) await this.world.sleep(lingerMs)
    const bytes = Buffer.concat(records.chunks as Buffer[])
    const sent = (id: number) => (this.#specs.has(id) ? makeBatch(this.#specs.get(id) as BatchSpec) : undefined)
    const batches = readBatches(bytes, partition.plan.rules, { erased: { below: logStartOffset, sent } })
    if (process.alive && !forgets) release?.()
    this.world.record({ type: 'read', request, error, marks, batches, bytesMax, minOne })
    if (error !== 'NONE') this.world.count(`read: ${error}`)
    return { error, marks, batches: typeof batches === 'string' ? [] : batches }
  }

  noteMarks(process: Process, partition: Partition): void {
    const log = this.log(process, partition)
    if (log === null) return
    const { highWatermark, logStartOffset } = log
    this.world.record({ type: 'marks', partition: partition.key, marks: { highWatermark, logStartOffset } })
  }

  async trim(process: Process, partition: Partition, before: number): Promise<void> {
    const log = this.log(process, partition)
    if (log === null) return
    this.world.record({ type: 'trim', partition: partition.key, before })
    const answer = await this.world.ask(process, () => log.deleteRecords(before as Offset))
    if (answer.kind === 'failed') this.#noteFailure('deleteRecords', answer.error)
    if (answer.kind !== 'answered' || answer.value.error !== 'NONE') return
    this.world.count('trims')
    const { logStartOffset } = answer.value
    this.world.record({ type: 'trimmed', partition: partition.key, before, logStartOffset })
  }

  /**
   * Looks up an offset by timestamp. Valid only while no other client is active, after a drain between `marks`.
   */
  async findByTime(process: Process, partition: Partition, timestampMs: number | null, marks: Marks): Promise<void> {
    const log = this.log(process, partition)
    if (log === null || haveMoved(marks, log)) return
    const answer = await this.world.ask(process, () =>
      timestampMs === null ? log.findMaxTimestamp() : log.findByTime(timestampMs),
    )
    if (answer.kind === 'failed') this.#noteFailure('find by time', answer.error)
    // Skips the check if the log has changed meanwhile, because either result is then correct.
    if (answer.kind !== 'answered' || haveMoved(marks, log)) return
    this.world.count('searches by time')
    const found = toFound(answer.value)
    if (timestampMs === null) this.world.record({ type: 'found latest', partition: partition.key, found })
    else this.world.record({ type: 'found by time', partition: partition.key, timestampMs, found })
  }

  /**
   * Records a request that threw. The storage interface has a result for everything that can happen to a correct
   * program, so only a stopping node may throw.
   */
  #noteFailure(what: string, error: Error): void {
    this.world.count(`rejected: ${what} ${(error as { code?: string }).code ?? error.name}`)
    if ((error as { code?: string }).code === 'CLOSED') return
    this.world.broken('rejected request', `${what}: ${formatError(error)}`)
  }
}

function textOf(configs: ReadonlyMap<string, string>): string {
  return [...configs]
    .map(([name, value]) => `${name}=${value}`)
    .sort()
    .join(' ')
}

function toFound(record: FoundRecord | null): FoundOffset | null {
  return record === null ? null : { offset: record.offset, timestampMs: record.timestampMs }
}

/** Copies the bytes as a socket would deliver them: as one slice of a larger buffer, or as several. */
function asReceived(prng: Prng, bytes: Buffer, memory: BufferPool): { chunks: Buffer[]; release: () => void } {
  const before = prng.chance(0.5) ? prng.between(0, 100) : 0
  const behind = prng.chance(0.3) ? 5000 : 0
  const isInPieces = !prng.chance(0.7)
  const chunks: Buffer[] = []
  const lent: PooledBuffer[] = []
  for (let at = 0; at < bytes.length; ) {
    const end = isInPieces ? Math.min(at + prng.between(1, bytes.length), bytes.length) : bytes.length
    const buffer = memory.take(before + end - at + behind)
    bytes.copy(buffer.bytes, before, at, end)
    chunks.push(buffer.bytes.subarray(before, before + end - at))
    lent.push(buffer)
    at = end
  }
  const release = () => {
    for (const buffer of lent) buffer.release()
  }
  return { chunks, release }
}
