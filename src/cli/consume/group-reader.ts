/**
 * Reads a topic as a member of a consumer group. Only printed records are committed, so after Ctrl-C or `-n` the next
 * member resumes right after the last printed record. Records written to a pipe in the second before it closed (`|
 * head`) are not committed, because they may never have been read.
 *
 * Without `--follow`, the member leaves the group once it reaches the end offsets that its partitions had when they
 * were assigned.
 */

import { setTimeout as sleep } from 'node:timers/promises'
import { Consumer, type GroupPartitionsAssigner, type Message, type MessagesStream } from '@platformatic/kafka'
import { exitCodes } from '../../base/errors.ts'
import { type ClusterConnection, offsetAt, type TopicFacts } from '../client/connection.ts'
import '../client/decoders.ts'
import { isolationOf, ReadCommittedConsumer } from '../client/isolation.ts'
import { isTransient, retriesMax, retryMs } from '../client/retry.ts'
import { findGroup } from '../group/describe.ts'
import { attempt, CliError, kafkaErrorName, OutputClosed } from '../terminal/failure.ts'
import type { ConsumedRecord, Printer } from './format.ts'

export interface GroupConsumerOptions {
  readonly group: string
  readonly fallback: 'earliest' | 'latest'
  readonly follow: boolean
  /** Whether to use the isolation level `read_committed`. */
  readonly isCommitted: boolean
  readonly signal: AbortSignal
  readonly print: Printer
}

type Stream = MessagesStream<Buffer, Buffer, Buffer, Buffer>

const piecesMax = 5_000
const commitEveryMs = 1_000
const checkEveryMs = 100

/** The command's printing progress, which survives rejoining the group as a new member. */
interface Printed {
  /** For each partition, the offset after the last printed record. */
  readonly next: Map<number, number>
  records: number
}

/**
 * Consumes as a group member. The client library gives up when a broker dies, so this function then rejoins the group
 * and resumes after the records that it has printed.
 */
export async function readAsMember(
  cluster: ClusterConnection,
  topic: TopicFacts,
  options: GroupConsumerOptions,
): Promise<void> {
  const printed: Printed = { next: new Map(), records: 0 }
  for (let failures = 0; ; ) {
    const { records } = printed
    try {
      return await readOnce(cluster, await cluster.topic(topic.name), options, printed)
    } catch (error) {
      if (kafkaErrorName(error) === 'INCONSISTENT_GROUP_PROTOCOL') await refuseOtherKind(cluster, options.group)
      failures = printed.records > records ? 1 : failures + 1
      if (!isTransient(error) || failures > retriesMax(options) || options.signal.aborted) throw error
      await sleep(retryMs)
    }
  }
}

async function refuseOtherKind(cluster: ClusterConnection, id: string): Promise<void> {
  const type = (await findGroup(cluster, id).catch(() => null))?.type
  if (type !== 'share' && type !== 'streams') return
  const owner = type === 'share' ? 'a queue (a share group)' : 'a streams group'
  throw new CliError(exitCodes.runtime, `the name ${id} belongs to ${owner}; give --group another name`)
}

async function readOnce(
  cluster: ClusterConnection,
  topic: TopicFacts,
  options: GroupConsumerOptions,
  printed: Printed,
): Promise<void> {
  const consumer = new (options.isCommitted ? ReadCommittedConsumer : Consumer)({
    ...cluster.clientOptions,
    groupId: options.group,
    autocommit: false,
    maxWaitTime: 500,
    isolationLevel: isolationOf(options.isCommitted),
    protocols: [{ name: 'range', version: 1 }],
    partitionAssigner: rangeAssigner,
  })
  const member = new GroupConsumer(cluster, topic, consumer, options, printed)
  try {
    await member.run()
  } finally {
    await member.leave()
  }
}

class GroupConsumer {
  readonly #cluster: ClusterConnection
  readonly #topic: TopicFacts
  readonly #consumer: Consumer
  readonly #options: GroupConsumerOptions
  readonly #before: Printed
  #stream: Stream | null = null
  readonly #pending: ConsumedRecord[] = []
  /**
   * For each partition, the offset after the last record that was redelivered and skipped because it had already been
   * printed.
   */
  readonly #passed = new Map<number, number>()
  /**
   * Offsets waiting to be committed. Each entry is one printed chunk, with the offset after its last record in each
   * partition.
   */
  #printed: { readonly atMs: number; readonly next: ReadonlyMap<number, number> }[] = []
  /**
   * The start time of the write that found the output closed. Records written to the pipe just before may never have
   * been read.
   */
  #cutOffMs: number | null = null
  #committedMs = performance.now()
  #failure: Error | null = null
  #wake: () => void = () => undefined
  /** The end offsets of the assigned partitions at the time of assignment. Null until they have been looked up. */
  #ends: ReadonlyMap<number, number> | null = null

  constructor(
    cluster: ClusterConnection,
    topic: TopicFacts,
    consumer: Consumer,
    options: GroupConsumerOptions,
    before: Printed,
  ) {
    this.#cluster = cluster
    this.#topic = topic
    this.#consumer = consumer
    this.#options = options
    this.#before = before
  }

  async run(): Promise<void> {
    const { group, fallback, signal } = this.#options
    this.#consumer.on('consumer:group:join', () => {
      this.#ends = null
    })
    this.#stream = await attempt(`join group ${group}`, () =>
      this.#consumer.consume({
        topics: [this.#topic.name],
        mode: 'committed',
        fallbackMode: fallback,
        autocommit: false,
      }),
    )
    this.#stream.on('error', error => {
      this.#failure = error
    })
    this.#stream.on('data', message => this.#receive(message))
    while (!signal.aborted) {
      if (this.#failure !== null) throw this.#failure
      if (!(await this.#printPending())) return
      if (!this.#options.follow && this.#pending.length === 0 && (await this.#isAtEnd())) return
      if (performance.now() - this.#committedMs > commitEveryMs) await this.#commit(performance.now() - commitEveryMs)
      if (this.#pending.length === 0) await this.#arrival()
    }
  }

  /** Commits the printed records and leaves the group gracefully. */
  async leave(): Promise<void> {
    this.#stream?.removeAllListeners('data')
    await this.#stream?.close().catch(() => undefined)
    try {
      const untilMs = this.#cutOffMs === null ? performance.now() : this.#cutOffMs - commitEveryMs
      if (this.#failure === null) await this.#commit(untilMs)
    } finally {
      await this.#consumer.close(true).catch(() => undefined)
    }
  }

  /** Resolves when a record arrives or after a short poll interval. */
  #arrival(): Promise<void> {
    return new Promise(resolve => {
      const timer = setTimeout(resolve, checkEveryMs)
      this.#wake = () => {
        clearTimeout(timer)
        // Let the rest of the fetched records arrive, which happens in the same event loop iteration.
        setImmediate(resolve)
      }
    })
  }

  #receive({ partition, offset, timestamp, key, value, headerEntries }: Message): void {
    if (Number(offset) < (this.#before.next.get(partition) ?? 0)) {
      this.#passed.set(partition, Number(offset) + 1)
      return
    }
    this.#pending.push({
      topic: this.#topic.name,
      partition,
      offset: Number(offset),
      timestampMs: Number(timestamp),
      key: key ?? null,
      value: value ?? null,
      headers: headerEntries.map(([name, each]) => ({ key: name.toString(), value: each ?? null })),
    })
    if (this.#pending.length >= piecesMax) this.#stream?.pause()
    this.#wake()
  }

  /** Prints the pending records. Returns false when no more records are wanted. */
  async #printPending(): Promise<boolean> {
    const records = this.#pending.splice(0)
    if (this.#passed.size > 0) this.#printed.push({ atMs: performance.now(), next: new Map(this.#passed) })
    this.#passed.clear()
    if (records.length === 0) return true
    const beganMs = performance.now()
    const { count, goesOn } = await this.#options.print(records).catch(error => {
      if (error instanceof OutputClosed) this.#cutOffMs = beganMs
      throw error
    })
    const next = new Map(records.slice(0, count).map(({ partition, offset }) => [partition, offset + 1]))
    this.#printed.push({ atMs: performance.now(), next })
    for (const [partition, end] of next) this.#before.next.set(partition, end)
    this.#before.records += count
    if (this.#stream?.isPaused() === true) this.#stream.resume()
    return goesOn
  }

  /**
   * Compares the end offsets with the stream's next fetch offsets, which also advance past offsets that yield no
   * record, such as transaction markers.
   */
  async #isAtEnd(): Promise<boolean> {
    const { assignments } = this.#consumer
    if (assignments == null || this.#stream === null) return false
    // With more members than partitions, this member may have no partition.
    const assigned = assignments.find(({ topic }) => topic === this.#topic.name)?.partitions ?? []
    this.#ends ??= await this.#endsOf(assigned)
    const next = this.#stream.offsetsToFetch
    const hasAll = [...this.#ends].every(([partition, end]) => {
      const position = next.get(`${this.#topic.name}:${partition}`)
      return position !== undefined && Number(position) >= end
    })
    // Fetched records may still be in the stream's buffer, so check that too.
    return hasAll && this.#stream.readableLength === 0 && this.#pending.length === 0
  }

  async #endsOf(partitions: readonly number[]): Promise<Map<number, number>> {
    const leaders = this.#topic.partitions.filter(({ partition }) => partitions.includes(partition))
    const questions = leaders.map(({ partition, leader }) => ({
      topic: this.#topic.name,
      partition,
      leader,
      at: offsetAt.end,
    }))
    const ends = await this.#cluster.offsets(questions, this.#options.isCommitted)
    return new Map(ends.map(({ partition, offset }) => [partition, offset]))
  }

  /** Commits the offsets of the records that were printed up to `untilMs`. */
  async #commit(untilMs: number): Promise<void> {
    this.#committedMs = performance.now()
    const settled = this.#printed.filter(({ atMs }) => atMs <= untilMs)
    if (settled.length === 0) return
    this.#printed = this.#printed.slice(settled.length)
    const offsets = [...new Map(settled.flatMap(({ next }) => [...next]))].map(([partition, offset]) => ({
      topic: this.#topic.name,
      partition,
      offset: BigInt(offset),
      leaderEpoch: -1,
    }))
    await attempt(`commit the offsets of group ${this.#options.group}`, () => this.#consumer.commit({ offsets }))
  }
}

/**
 * The `range` assignor, as in other clients: each member gets consecutive partitions, and the first members get one
 * more if they do not divide evenly.
 */
const rangeAssigner: GroupPartitionsAssigner = (_current, members, topics, metadata) => {
  const ids = [...members.keys()].sort()
  const shares = new Map(ids.map(id => [id, new Map<string, { topic: string; partitions: number[] }>()]))
  for (const topic of topics) {
    const count = metadata.topics.get(topic)?.partitionsCount ?? 0
    const takers = ids.filter(id => members.get(id)?.topics?.includes(topic))
    takers.forEach((id, i) => {
      const size = Math.floor(count / takers.length) + (i < count % takers.length ? 1 : 0)
      const start = i * Math.floor(count / takers.length) + Math.min(i, count % takers.length)
      if (size > 0)
        shares.get(id)!.set(topic, { topic, partitions: Array.from({ length: size }, (_, at) => start + at) })
    })
  }
  return [...shares].map(([memberId, assignments]) => ({ memberId, assignments }))
}
