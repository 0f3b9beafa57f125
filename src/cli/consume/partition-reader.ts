/**
 * Reads partitions without a consumer group. It fetches from each leader in a loop, continuing where the last response
 * ended. Without `--follow`, it stops at the end offsets that the partitions had when the command started.
 */

import { setTimeout as sleep } from 'node:timers/promises'
import type { fetchV17, KafkaRecord, RecordsBatch } from '@platformatic/kafka'
import { onAbort } from '../../base/on-abort.ts'
import type { ClusterConnection, TopicFacts } from '../client/connection.ts'
import '../client/decoders.ts'
import { controlBit, hideAborted, isolationOf } from '../client/isolation.ts'
import { offsetsOf } from '../client/places.ts'
import { isTransient, retriesMax, retryMs } from '../client/retry.ts'
import { kafkaErrorName } from '../terminal/failure.ts'
import { note } from '../terminal/output.ts'
import type { OffsetSpec } from '../terminal/values.ts'
import type { ConsumedRecord, Printer } from './format.ts'

export interface ReadOptions {
  readonly from: OffsetSpec
  readonly follow: boolean
  /** Whether to use the isolation level `read_committed`, which reads only up to the first open transaction. */
  readonly isCommitted?: boolean
  readonly signal: AbortSignal
  readonly print: Printer
}

interface Position {
  readonly partition: number
  leader: number
  next: number
  /** The offset at which to stop. Infinite with `--follow`. */
  readonly end: number
}

const waitMs = 500
const partitionBytesMax = 1 << 20
const answerBytesMax = 8 << 20

export async function readPartitions(
  cluster: ClusterConnection,
  topic: TopicFacts,
  options: ReadOptions,
): Promise<void> {
  const ranges = await cluster.ranges(topic, options.isCommitted)
  const starts = await offsetsOf(cluster, topic, ranges, options.from)
  const positions: Position[] = topic.partitions.map(({ partition, leader }) => ({
    partition,
    leader,
    next: starts.get(partition)!,
    end: options.follow ? Number.POSITIVE_INFINITY : ranges.get(partition)!.end,
  }))
  const reader = new PartitionReader(cluster, topic, positions, options)
  await reader.run()
}

class PartitionReader {
  readonly #cluster: ClusterConnection
  readonly #topic: TopicFacts
  readonly #positions: readonly Position[]
  readonly #options: ReadOptions
  readonly #namesTopics: boolean
  /** Serializes printing, because the responses of different leaders arrive in any order. */
  #printing: Promise<boolean> = Promise.resolve(true)
  #isOver = false

  constructor(cluster: ClusterConnection, topic: TopicFacts, positions: readonly Position[], options: ReadOptions) {
    this.#cluster = cluster
    this.#topic = topic
    this.#positions = positions
    this.#options = options
    this.#namesTopics = cluster.versionOf('Fetch') <= lastFetchByName
  }

  async run(): Promise<void> {
    let failures = 0
    while (!this.#isOver && !this.#options.signal.aborted) {
      const open = this.#positions.filter(({ next, end }) => next < end)
      if (open.length === 0) return
      try {
        const byLeader = [...Map.groupBy(open, ({ leader }) => leader)]
        await Promise.all(byLeader.map(([leader, positions]) => this.#turn(leader, positions)))
        failures = 0
      } catch (error) {
        if (kafkaErrorName(error) === 'OFFSET_OUT_OF_RANGE' && (await this.#stepOverDeleted())) continue
        if (!isTransient(error) || ++failures > retriesMax(this.#options)) throw error
        await sleep(retryMs)
        // Refresh the leaders. If no broker responds, keep the known ones.
        await this.#unlessAborted(this.#findLeaders().catch(() => undefined))
      }
    }
  }

  async #turn(leader: number, positions: readonly Position[]): Promise<void> {
    const answer = await this.#unlessAborted(this.#fetch(leader, positions))
    if (answer === null) return
    for (const found of answer.responses.flatMap(({ partitions }) => partitions)) {
      const position = positions.find(({ partition }) => partition === found.partitionIndex)
      if (position === undefined || found.records == null) continue
      if (this.#options.isCommitted) hideAborted(found)
      await this.#take(position, found.records)
    }
  }

  async #take(position: Position, batches: readonly RecordsBatch[]): Promise<void> {
    const records: ConsumedRecord[] = []
    for (const batch of batches) {
      for (const record of recordsOf(batch, this.#topic.name, position.partition)) {
        if (record.offset >= position.next && record.offset < position.end) records.push(record)
      }
      position.next = Math.max(position.next, Number(batch.firstOffset) + batch.lastOffsetDelta + 1)
    }
    this.#printing = this.#printing.then(async goesOn => goesOn && (await this.#options.print(records)).goesOn)
    if (!(await this.#printing)) this.#isOver = true
  }

  #fetch(leader: number, positions: readonly Position[]): Promise<fetchV17.FetchResponse> {
    const partitions = positions.map(({ partition, next }) => ({
      partition,
      currentLeaderEpoch: -1,
      fetchOffset: BigInt(next),
      lastFetchedEpoch: -1,
      partitionMaxBytes: partitionBytesMax,
    }))
    const { id, name } = this.#topic
    const topics = [{ topicId: this.#namesTopics || id === null ? name : id, partitions }]
    // The arguments 0 and -1 are the session id and epoch: no fetch session is used.
    const isolation = isolationOf(this.#options.isCommitted === true)
    return this.#cluster.call('Fetch', leader, waitMs, 1, answerBytesMax, isolation, 0, -1, topics, [], '')
  }

  /**
   * Skips the offsets that retention has deleted meanwhile, and tells the user. Returns false if no position was below
   * the log start offset, so that retention does not explain OFFSET_OUT_OF_RANGE.
   */
  async #stepOverDeleted(): Promise<boolean> {
    const ranges = await this.#cluster.ranges(this.#topic)
    let hasMoved = false
    for (const position of this.#positions) {
      const start = ranges.get(position.partition)?.start ?? 0
      if (position.next >= start) continue
      note(
        `${this.#topic.name} [${position.partition}]: offsets ${position.next} to ${start - 1} were deleted meanwhile`,
      )
      position.next = start
      hasMoved = true
    }
    return hasMoved
  }

  #unlessAborted<T>(work: Promise<T>): Promise<T | null> {
    const { signal } = this.#options
    return new Promise((resolve, reject) => {
      if (signal.aborted) resolve(null)
      work.then(resolve, reject).finally(onAbort(signal, () => resolve(null)))
    })
  }

  async #findLeaders(): Promise<void> {
    const { partitions } = await this.#cluster.topic(this.#topic.name)
    for (const position of this.#positions) {
      position.leader = partitions.find(({ partition }) => partition === position.partition)?.leader ?? position.leader
    }
  }
}

/** The last Fetch version that identifies topics by name. Later versions use topic ids. */
const lastFetchByName = 12
const logAppendTimeBit = 0x08

export function recordsOf(batch: RecordsBatch, topic: string, partition: number): ConsumedRecord[] {
  if (batch.attributes & controlBit) return []
  const isAppendTime = (batch.attributes & logAppendTimeBit) !== 0
  return batch.records.map(({ offsetDelta, timestampDelta, key, value, headers }: KafkaRecord) => ({
    topic,
    partition,
    offset: Number(batch.firstOffset) + offsetDelta,
    timestampMs: Number(isAppendTime ? batch.maxTimestamp : batch.firstTimestamp + timestampDelta),
    key,
    value,
    headers: headers.map(([name, each]) => ({ key: name?.toString() ?? '', value: each })),
  }))
}
