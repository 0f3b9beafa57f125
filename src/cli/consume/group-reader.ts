/**
 * Reads a topic as a member of a consumer group. What was printed is committed, and nothing else: after a Ctrl-C or `-n` the
 * next member goes on exactly behind the last record that came out; what a pipe took in the second before it was closed (`| head`)
 * comes again, as nobody may have read it. Unless it follows, it leaves the group where each of its partitions ended when it got them.
 */

import { setTimeout as sleep } from 'node:timers/promises'
import { Consumer, type GroupPartitionsAssigner, type Message, type MessagesStream } from '@platformatic/kafka'
import { exitCodes } from '../../base/errors.ts'
import { type Cluster, offsetAt, type TopicFacts } from '../client/connection.ts'
import '../client/decoders.ts'
import { CommittedConsumer, isolationOf } from '../client/isolation.ts'
import { isPassing, retriesMax, retryMs } from '../client/retry.ts'
import { findGroup } from '../group/describe.ts'
import { attempt, CliError, kafkaErrorName, OutputClosed } from '../terminal/failure.ts'
import type { ConsumedRecord, Printer } from './format.ts'

export interface MemberOptions {
  readonly group: string
  readonly fallback: 'earliest' | 'latest'
  readonly follow: boolean
  /** Records of transactions only when these are committed. */
  readonly isCommitted: boolean
  readonly signal: AbortSignal
  readonly print: Printer
}

type Stream = MessagesStream<Buffer, Buffer, Buffer, Buffer>

const piecesMax = 5_000
const commitEveryMs = 1_000
const lookEveryMs = 100

/** What this command has printed, whichever member of the group it was meanwhile. */
interface Printed {
  /** Behind the last record of each partition. */
  readonly next: Map<number, number>
  records: number
}

/** Where a broker dies the client gives up: then the command joins again, and goes on behind what it has printed. */
export async function readAsMember(cluster: Cluster, topic: TopicFacts, options: MemberOptions): Promise<void> {
  const printed: Printed = { next: new Map(), records: 0 }
  for (let failures = 0; ; ) {
    const { records } = printed
    try {
      return await readOnce(cluster, await cluster.topic(topic.name), options, printed)
    } catch (error) {
      if (kafkaErrorName(error) === 'INCONSISTENT_GROUP_PROTOCOL') await refuseOtherKind(cluster, options.group)
      failures = printed.records > records ? 1 : failures + 1
      if (!isPassing(error) || failures > retriesMax(options) || options.signal.aborted) throw error
      await sleep(retryMs)
    }
  }
}

async function refuseOtherKind(cluster: Cluster, id: string): Promise<void> {
  const type = (await findGroup(cluster, id).catch(() => null))?.type
  if (type !== 'share' && type !== 'streams') return
  const owner = type === 'share' ? 'a queue (a share group)' : 'a streams group'
  throw new CliError(exitCodes.runtime, `the name ${id} belongs to ${owner}; give --group another name`)
}

async function readOnce(cluster: Cluster, topic: TopicFacts, options: MemberOptions, printed: Printed): Promise<void> {
  const consumer = new (options.isCommitted ? CommittedConsumer : Consumer)({
    ...cluster.clientOptions,
    groupId: options.group,
    autocommit: false,
    maxWaitTime: 500,
    isolationLevel: isolationOf(options.isCommitted),
    protocols: [{ name: 'range', version: 1 }],
    partitionAssigner: rangeAssigner,
  })
  const member = new Member(cluster, topic, consumer, options, printed)
  try {
    await member.run()
  } finally {
    await member.leave()
  }
}

class Member {
  readonly #cluster: Cluster
  readonly #topic: TopicFacts
  readonly #consumer: Consumer
  readonly #options: MemberOptions
  readonly #before: Printed
  #stream: Stream | null = null
  readonly #pending: ConsumedRecord[] = []
  /** Came again and was not printed again: behind the last of each partition. */
  readonly #passed = new Map<number, number>()
  /** What to commit: one behind what was printed, by partition, for each piece that was. */
  #printed: { readonly atMs: number; readonly next: ReadonlyMap<number, number> }[] = []
  /** When the write began that found the output closed; what a pipe took just before may lie in it unread. */
  #cutOffMs: number | null = null
  #committedMs = performance.now()
  #failure: Error | null = null
  #wake: () => void = () => undefined
  /** Ends of the partitions that it has, as they were when it got them; null while that is not known. */
  #ends: ReadonlyMap<number, number> | null = null

  constructor(cluster: Cluster, topic: TopicFacts, consumer: Consumer, options: MemberOptions, before: Printed) {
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

  /** Commits what was printed, and leaves in order. */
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

  /** Something came, or a moment has passed. */
  #arrival(): Promise<void> {
    return new Promise(resolve => {
      const timer = setTimeout(resolve, lookEveryMs)
      this.#wake = () => {
        clearTimeout(timer)
        // The rest of what was fetched comes in the same turn.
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

  /** False when nothing more is wanted. */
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

  /** By what the stream asks for next, which also counts what is in the log and no record. */
  async #isAtEnd(): Promise<boolean> {
    const { assignments } = this.#consumer
    if (assignments == null || this.#stream === null) return false
    // With more members than partitions there may be none for this one.
    const assigned = assignments.find(({ topic }) => topic === this.#topic.name)?.partitions ?? []
    this.#ends ??= await this.#endsOf(assigned)
    const next = this.#stream.offsetsToFetch
    const hasAll = [...this.#ends].every(([partition, end]) => {
      const position = next.get(`${this.#topic.name}:${partition}`)
      return position !== undefined && Number(position) >= end
    })
    // What was fetched may not have been handed over yet.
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

  /** What was printed until then. */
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

/** In stretches, the first members one more where it does not divide: as other clients do it under the name `range`. */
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
