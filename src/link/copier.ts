/**
 * The copier behind `tidelog link copy`. It keeps no state of its own, so it may be killed at any time, and several may
 * run at once. Connections and time come from outside, so the simulator runs this code.
 */
import { backoffMs } from '../base/backoff.ts'
import { BoundedMap } from '../base/bounded-map.ts'
import { sleep } from '../io/clock.ts'
import { copyBatchesApi } from '../services/links/messages.ts'
import type { MessageCodecs } from '../wire/old-messages.ts'
import { Fetcher, type FetcherDeps } from './fetcher.ts'
import { GroupCopier } from './group-copier.ts'
import { lateRecordsIn, staleText } from './late-records.ts'
import { type LinkedTopic, LinkedTopics, type LinkedTopicsDeps } from './linked-topics.ts'
import type { PartitionCopy } from './partition-copy.ts'
import { messageOf, OtherClusterError, type RemoteCluster } from './remote-cluster.ts'
import { describeLinks } from './target-links.ts'

export interface CopierOptions extends LinkedTopicsDeps {
  readonly codecs: MessageCodecs
  hasGroup(id: string): boolean
  /** How often topics, configs and offsets are copied. */
  readonly intervalMs?: number
  /** The limit on the bytes of one fetch. */
  readonly fetchBytesMax?: number
}

export interface TopicProgress {
  readonly name: string
  readonly partitions: number
  /** Null until it is known for all partitions that are not stopped. */
  readonly lag: number | null
  readonly stopped: number
  readonly groups: number
}

/** The fetchers share this limit on the bytes that they hold, down to `fetchBytesMin` for each fetch. */
const heldBytesMax = 96 << 20
const fetchBytesMin = 1 << 20
const refreshMsMin = 200
/** Trouble that ends within this many attempts, such as a change of leaders, is not reported. */
const quietFailuresMax = 4
const repeatMs = 60_000

export class Copier {
  readonly source: RemoteCluster
  readonly topics: LinkedTopics
  readonly groups: GroupCopier
  readonly #options: CopierOptions
  readonly #intervalMs: number
  readonly #fetchers = new Map<string, Fetcher>()
  readonly #fetcherDeps: FetcherDeps
  readonly #reportedMs = new BoundedMap<string, number>(10_000)
  /** The topics that were promoted before this copier saw them, and whether their source has moved on. */
  readonly #isStale = new WeakMap<LinkedTopic, boolean>()
  #hasTrouble = false
  /** When topics, partition counts and configs are copied next. */
  #fullAtMs = 0
  #fault: { readonly error: unknown } | null = null
  #isClosed = false

  constructor(options: CopierOptions) {
    const { clock, intervalMs = 5000, fetchBytesMax = 8 << 20 } = options
    const report = (text: string) => this.#report(text)
    this.#options = options
    this.#intervalMs = intervalMs
    this.source = options.source
    this.topics = new LinkedTopics({ ...options, report })
    this.groups = new GroupCopier({ ...options, topics: this.topics, report })
    this.#fetcherDeps = {
      ...options,
      intervalMs,
      report,
      fetchBytesMax: () =>
        Math.min(fetchBytesMax, Math.max(Math.floor(heldBytesMax / 2 / this.#fetchers.size), fetchBytesMin)),
      onTrouble: (partition, trouble) => {
        partition.fail(trouble, clock.monotonicMs())
        this.#hasTrouble = true
        // New leaders have not helped. The topic may have been promoted, deleted or created again.
        if (partition.failures === 2) this.#fullAtMs = 0
        if (partition.failures > quietFailuresMax) report(`${partition.topic.name}: ${trouble}; retrying`)
      },
      onStop: (partition, reason) => this.#stop(partition, reason),
      onFatal: error => {
        this.#fault ??= { error }
      },
    }
  }

  /**
   * Copies until it is closed, or until nothing is left to copy: all topics are promoted, or the rest was refused or
   * stopped. `stale` means that all are promoted, and that the source has records which some of them lack.
   */
  async run(): Promise<'closed' | 'promoted' | 'stale' | 'stopped'> {
    const { clock } = this.#options
    this.#copyGroups().catch(this.#fetcherDeps.onFatal)
    for (let failures = 0; !this.#isClosed; await sleep(clock, backoffMs(failures, refreshMsMin, this.#intervalMs))) {
      const isFull = clock.monotonicMs() >= this.#fullAtMs
      if (!isFull && !this.#hasTrouble && this.#fault === null) continue
      try {
        await this.refresh(isFull)
        if (isFull) await this.#checkPromoted()
        failures = 0
      } catch (error) {
        failures++
        if (!(error instanceof OtherClusterError)) this.#report(`${messageOf(error)}; retrying`)
        else return this.#stopAll(error.message)
      }
      if (!isFull || failures > 0) continue
      const all = [...this.topics.byName.values()]
      // Another copier may be creating the same topic.
      const isNew = all.some(({ state, partitions }) => state === 'waiting' && partitions.length === 0)
      this.#fullAtMs = clock.monotonicMs() + (isNew ? this.#intervalMs / 5 : this.#intervalMs)
      await this.#tellProblems()
      if (all.length === 0) this.#report('the source lists no topic that matches; waiting for one')
      else if (all.every(isOver)) {
        if (all.some(({ state }) => state !== 'promoted')) return 'stopped'
        return all.some(one => this.#isStale.get(one)) ? 'stale' : 'promoted'
      }
    }
    return 'closed'
  }

  /** Updates the topics (see `LinkedTopics.refresh`), and starts copying their partitions. */
  async refresh(isFull: boolean): Promise<void> {
    if (this.#fault !== null) throw this.#fault.error
    const { source, target } = this.#options
    if (this.#hasTrouble) for (const cluster of [source, target]) cluster.rotate()
    this.#hasTrouble = false
    await this.topics.refresh(isFull)
    const running = this.topics.copying.flatMap(({ partitions }) => partitions.filter(one => one.stopped === null))
    const isLed = ({ sourceLeader, targetLeader }: PartitionCopy) => sourceLeader >= 0 && targetLeader >= 0
    for (const one of running.filter(each => !isLed(each)))
      this.#fetcherDeps.onTrouble(one, `a partition has no leader at the ${one.sourceLeader < 0 ? 'source' : 'target'}`)
    this.#assign(this.#isClosed ? [] : running.filter(isLed))
  }

  progress(): TopicProgress[] {
    const groups = Map.groupBy(
      this.groups.groups.flatMap(({ offsets }) => [...new Set(offsets.map(({ topic }) => topic))]),
      topic => topic,
    )
    return this.topics.copying.map(({ name, partitions }) => {
      const running = partitions.filter(one => one.stopped === null)
      const lag = running.reduce((sum, one) => sum + Math.max(one.sourceEnd - one.end, 0), 0)
      const isKnown =
        running.length > 0 && running.every(one => one.sourceEnd >= 0 && one.end >= 0 && one.trouble === null)
      const counts = { partitions: partitions.length, stopped: partitions.length - running.length }
      return { name, ...counts, lag: isKnown ? lag : null, groups: groups.get(name)?.length ?? 0 }
    })
  }

  close(): void {
    this.#isClosed = true
    this.#assign([])
  }

  #assign(partitions: readonly PartitionCopy[]): void {
    const wanted = Map.groupBy(partitions, one => `${one.sourceLeader} ${one.targetLeader}`)
    for (const [key, fetcher] of this.#fetchers) {
      fetcher.assign(wanted.get(key) ?? [])
      if (!wanted.delete(key)) this.#fetchers.delete(key)
    }
    for (const [key, some] of wanted) this.#fetchers.set(key, new Fetcher(this.#fetcherDeps, some as [PartitionCopy]))
  }

  /** The applications may have gone back to the source since an earlier move. */
  async #checkPromoted(): Promise<void> {
    const { source, target } = this.#options
    let hasChecked = false
    for (const topic of this.topics.byName.values()) {
      if (topic.state !== 'promoted' || topic.partitions.length > 0 || this.#isStale.has(topic)) continue
      const promoted = (await describeLinks(target, [topic.name])).filter(({ state }) => state === 'promoted')
      const late = await lateRecordsIn(source, target, promoted)
      this.#isStale.set(topic, late.length > 0)
      if (late.length > 0) this.#report(staleText(topic.name, late))
      hasChecked = true
    }
    if (hasChecked) for (const remark of await this.groups.behind()) this.#report(remark)
  }

  async #copyGroups(): Promise<void> {
    const { clock } = this.#options
    let before: ReadonlySet<string> = new Set()
    for (await sleep(clock, this.#intervalMs / 5); !this.#isClosed; await sleep(clock, this.#intervalMs)) {
      // A problem is reported if it lasts, because coordinators move and load.
      const { problems, remarks } = await this.groups.copy()
      for (const problem of problems.filter(one => before.has(one)).slice(0, 10)) this.#report(problem)
      for (const remark of remarks.filter(one => !before.has(one))) this.#report(remark)
      before = new Set([...problems, ...remarks])
    }
  }

  #stop(partition: PartitionCopy, reason: string): void {
    partition.stopped = reason
    partition.cursor = null
    this.#report(`${partition.name} has stopped: ${reason}`)
  }

  async #stopAll(reason: string): Promise<'stopped'> {
    this.#report(reason)
    for (const { partitions } of this.topics.copying) for (const one of partitions) one.stopped ??= reason
    await this.#tellProblems()
    return 'stopped'
  }

  /** Gives the leaders the reasons for the health report. A leader that misses this still notices the silence. */
  async #tellProblems(): Promise<void> {
    const partitions = [...this.topics.byName.values()].flatMap(topic =>
      topic.partitions.flatMap(({ index: partition, stopped }) => {
        const problem = stopped ?? topic.reason
        return problem === '' ? [] : [{ topicId: topic.targetId, partition, problem }]
      }),
    )
    if (partitions.length > 0) await this.#options.target.ask(null, copyBatchesApi, { partitions }).catch(messageOf)
  }

  #report(text: string): void {
    const nowMs = this.#options.clock.monotonicMs()
    if (this.#isClosed || nowMs - (this.#reportedMs.get(text) ?? -repeatMs) < repeatMs) return
    this.#reportedMs.set(text, nowMs)
    this.#options.report(text)
  }
}

function isOver({ state, partitions }: LinkedTopic): boolean {
  return state === 'copying' ? partitions.every(({ stopped }) => stopped !== null) : state !== 'waiting'
}
