/**
 * Reads a topic as a member of a consumer group. Only printed records are committed, so after Ctrl-C or `-n` the next
 * member resumes right after the last printed record. Records written to a pipe in the second before it closed (`|
 * head`) are not committed, because they may never have been read.
 *
 * Without `--follow`, the member leaves the group once it reaches the end offsets that its partitions had when they
 * were assigned.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { exitCodes, TidelogError } from '../../base/errors.ts'
import { onAbort } from '../../base/on-abort.ts'
import { type Cluster, silentReporter, type TopicMetadata } from '../../clients/kafka/inner/connecting.ts'
import {
  committedOffsets,
  type Generation,
  isNewTopic,
  type Reporter,
  retryPassing,
  toolMember,
  unlessAborted,
} from '../../clients/kafka/inner/joining.ts'
import { Cursor, type Problem } from '../../clients/kafka/inner/reading.ts'
import type { ClusterConnection, TopicFacts } from '../client/connection.ts'
import { clusterAt } from '../client/kafka-client.ts'
import { findGroup } from '../group/describe.ts'
import { attempt, CliError, kafkaErrorName, OutputClosed } from '../terminal/failure.ts'
import { isFinal, type PrintOptions, printCursors } from './cursors.ts'
import type { ConsumedRecord, Printer } from './format.ts'

export interface GroupOptions extends PrintOptions {
  readonly group: string
  /** Where a partition begins if the group has no offset in it. */
  readonly fallback: 'earliest' | 'latest'
}

/** How long a printed record waits for its commit, in case the output turns out to be closed. */
const unreadMs = 1_000
const sessionTimeoutMs = 60_000
/** How long an interrupted command keeps trying its last commit, and any command to leave the group. */
const lastCommitMs = 8_000
const leaveMs = 2_000

export async function readAsMember(
  cluster: ClusterConnection,
  topic: TopicFacts,
  options: GroupOptions,
): Promise<void> {
  const client = clusterAt(cluster.addresses)
  try {
    await new GroupReader(client, topic.name, options).run()
  } catch (error) {
    if (kafkaErrorName(error) === 'INCONSISTENT_GROUP_PROTOCOL') await refuseOtherKind(cluster, options.group)
    throw error
  } finally {
    client.pool.close()
  }
}

async function refuseOtherKind(cluster: ClusterConnection, id: string): Promise<void> {
  const type = (await findGroup(cluster, id).catch(() => null))?.type
  if (type !== 'share' && type !== 'streams') return
  const owner = type === 'share' ? 'a queue (a share group)' : 'a streams group'
  throw new CliError(exitCodes.runtime, `the name ${id} belongs to ${owner}; give --group another name`)
}

class GroupReader {
  readonly #client: Cluster
  readonly #topic: string
  readonly #options: GroupOptions
  readonly #reporter: Reporter
  readonly #failed = new AbortController()
  /** For each partition, the offset after the last printed record. It outlasts a rebalance. */
  readonly #printed = new Map<number, number>()
  /** The writes of this generation that are not committed yet, each with the offset after its last record. */
  #writes: { readonly atMs: number; readonly partition: number; readonly offset: number }[] = []
  /** The topic from which they were printed. */
  #source: TopicMetadata | null = null
  /** All records of a topic that has replaced another are new. */
  #isReplaced = false
  #committedMs = 0
  #isDone = false
  /** How often the member may still join only to make its last commit. */
  #rejoinsLeft = 3

  constructor(client: Cluster, topic: string, options: GroupOptions) {
    this.#client = client
    this.#topic = topic
    this.#options = options
    this.#reporter = silentReporter(client, (error, lastedMs) => {
      if (isFinal(error, lastedMs, options.follow)) this.#failed.abort(error)
    })
    const late = new TidelogError('TIMED_OUT', `It did not end within ${lastCommitMs} ms.`)
    onAbort(options.signal, () => setTimeout(() => this.#failed.abort(late), lastCommitMs).unref())
  }

  async run(): Promise<void> {
    const { group, signal } = this.#options
    const member = toolMember(this.#client, {
      group,
      topic: this.#topic,
      sessionTimeoutMs,
      reporter: this.#reporter,
      onFatal: error => this.#failed.abort(error),
    })
    const stopping = AbortSignal.any([signal, this.#failed.signal])
    try {
      // A member that has lost its partitions before its last commit joins again to make it.
      while (!signal.aborted && (!this.#isDone || this.#writes.length > 0)) {
        const generation = await attempt(`join group ${group}`, () =>
          member.join(stopping).catch(error => (signal.aborted ? null : Promise.reject(error))),
        )
        if (generation === null) return
        await this.#serve(generation, AbortSignal.any([stopping, generation.ending])).finally(() => generation.close())
        this.#failed.signal.throwIfAborted()
      }
    } finally {
      await member.leave(leaveMs)
    }
  }

  async #serve(generation: Generation, ending: AbortSignal): Promise<void> {
    const { fallback, signal } = this.#options
    const print: Printer = records => this.#print(generation, records)
    const relocate = (cursor: Cursor, { resumeAt }: Problem) => {
      this.#printed.delete(cursor.partition)
      this.#writes = this.#writes.filter(({ partition }) => partition !== cursor.partition)
      // Only the group's offsets tell where to go on in another topic of this name.
      if (resumeAt === 'new topic') generation.end()
      else cursor.seek(fallback)
    }
    try {
      const cursors = await retryPassing(this.#reporter, ending, () => this.#cursorsOf(generation))
      if (!this.#isDone)
        await printCursors(this.#client, cursors, { ...this.#options, signal: ending, print }, relocate)
      this.#isDone ||= !ending.aborted
    } catch (error) {
      if (!ending.aborted || error !== ending.reason) {
        await this.#commitLast(generation).catch(() => {})
        throw error
      }
    }
    // The next write could still find the output closed, so a rebalance waits as long as any commit.
    const lastMs = this.#writes.at(-1)?.atMs ?? Number.NEGATIVE_INFINITY
    if (!this.#isDone && !signal.aborted) await sleep(Math.max(lastMs + unreadMs - performance.now(), 0))
    await attempt(`commit the offsets of group ${this.#options.group}`, () => this.#commitLast(generation))
  }

  /** Resumes after the records that this command has printed, also if their commit has failed. */
  async #cursorsOf({ coordinator, partitions }: Generation): Promise<Cursor[]> {
    const source = (await this.#client.describe([this.#topic])).get(this.#topic)!
    if (source instanceof Error) throw source
    if (this.#source !== null && isNewTopic(this.#source, source)) {
      this.#printed.clear()
      this.#isReplaced = true
    }
    this.#source = source
    const places = partitions.map(place => ({ ...place, source }))
    const committed = places.length === 0 ? [] : await committedOffsets(coordinator, places)
    const fallback = this.#isReplaced ? 'earliest' : this.#options.fallback
    this.#writes = []
    return partitions.map(({ topic, partition }, at) => {
      const offset = this.#printed.get(partition) ?? -1
      const isAhead = offset > (committed[at]?.offset ?? -1)
      if (isAhead) this.#writes.push({ atMs: performance.now(), partition, offset })
      else this.#printed.delete(partition)
      const from = isAhead ? offset : (committed[at] ?? fallback)
      const cursor = new Cursor(this.#reporter, topic, partition, from)
      if (!this.#options.follow) cursor.stopAt = 'end'
      return cursor
    })
  }

  /** The records are of one partition. */
  async #print(generation: Generation, records: readonly ConsumedRecord[]): ReturnType<Printer> {
    const beganMs = performance.now()
    const result = await this.#options.print(records).catch(error => {
      if (error instanceof OutputClosed) this.#writes = this.#writes.filter(({ atMs }) => atMs <= beganMs - unreadMs)
      throw error
    })
    const last = records[result.count - 1]
    const nowMs = performance.now()
    if (last !== undefined) {
      this.#printed.set(last.partition, last.offset + 1)
      this.#writes.push({ atMs: nowMs, partition: last.partition, offset: last.offset + 1 })
    }
    this.#isDone = !result.goesOn
    if (nowMs - this.#committedMs > unreadMs) {
      this.#committedMs = nowMs
      // The generation acts on an error that a later commit cannot mend.
      await unlessAborted(this.#commit(generation, nowMs - unreadMs), this.#options.signal).catch(() => {})
    }
    return result
  }

  /** Retries until the partitions are lost. */
  async #commitLast(generation: Generation): Promise<void> {
    const { lost } = generation
    if (this.#writes.length === 0) return
    try {
      const limit = AbortSignal.any([lost, this.#failed.signal])
      await retryPassing(this.#reporter, limit, () => this.#commit(generation, Number.POSITIVE_INFINITY))
    } catch (error) {
      if (!lost.aborted || this.#options.signal.aborted || (this.#isDone && this.#rejoinsLeft-- === 0)) throw error
    }
  }

  /** Makes one attempt to commit the writes up to `untilMs`. */
  async #commit(generation: Generation, untilMs: number): Promise<void> {
    const due = this.#writes.filter(({ atMs }) => atMs <= untilMs)
    const offsets = new Map(due.map(({ partition, offset }) => [partition, offset]))
    const common = { topic: this.#topic, source: this.#source, epoch: -1, isOfTool: true }
    const commits = Array.from(offsets, ([partition, offset]) => ({ ...common, partition, offset }))
    try {
      if (commits.length > 0) await generation.commit(commits, () => {})
    } catch (error) {
      // The offsets of a deleted topic are not worth a retry.
      if (kafkaErrorName(error) !== 'UNKNOWN_TOPIC_ID') throw error
    }
    this.#writes = this.#writes.filter(({ atMs }) => atMs > untilMs)
  }
}
