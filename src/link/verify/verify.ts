/**
 * The steps of `tidelog link verify`. It notes how far the source is, gives a running link time to get there, and compares
 * up to that point. Whatever it cannot read is a finding too.
 */
import { forEachConcurrently } from '../../base/concurrently.ts'
import { isNeverLinked } from '../../config/topic-names.ts'
import { sleep } from '../../io/clock.ts'
import type { LinkStatus } from '../../services/links/messages.ts'
import { nameOf, type Place } from '../partition-offsets.ts'
import { PromotionError, retryStep } from '../promotion.ts'
import { errorText, messageOf } from '../remote-cluster.ts'
import { describeLinks } from '../target-links.ts'
import { type Clusters, type Configs, compareConfigs } from './configs.ts'
import { GroupComparison } from './groups.ts'
import { LogReader, type Reading } from './log-reader.ts'
import { type Counts, RecordComparison } from './records.ts'
import { type Bounds, type Finding, Side, Unreadable } from './side.ts'

export interface VerifyOptions extends Clusters, Reading {
  readonly keyBytesMax?: number
  hasTopic(name: string): boolean
  hasGroup(id: string): boolean
  onFinding(finding: Finding): void
}

interface Partition extends Place {
  /** Where the copied part of a promoted partition ends. Null while it is linked. */
  readonly promotedAt: number | null
  /** The first bounds that the source returns, and the latest of both sides; or why they are unknown. */
  goal: Bounds | string
  source: Bounds | string
  copy: Bounds | string
}

const partitionsAtOnce = 4
const roundMs = 1000
/** A running link looks for new topics and partitions every five seconds. */
const discoveryMsMax = 15_000

export class Verification {
  readonly counts = new Map<string, Counts & { readonly partitions: number }>()
  readonly progress = { partitions: 0, finished: 0, groups: 0 }
  readonly #options: VerifyOptions
  readonly #source: Side
  readonly #target: Side

  constructor(options: VerifyOptions) {
    this.#options = options
    this.#source = new Side(options.source)
    this.#target = new Side(options.target)
  }

  async run(): Promise<void> {
    const { onFinding } = this.#options
    try {
      const partitions = this.#matchTopics(await this.#links())
      this.progress.partitions = partitions.length
      const configs = await this.#settle(partitions)
      await forEachConcurrently(partitionsAtOnce, partitions, async one => {
        const both = configs.get(one.topic)
        if (both !== undefined) await this.#compare(one, both)
        this.progress.finished++
      })
    } catch (error) {
      onFinding({ kind: 'unknown', text: `all that is left: ${reasonOf(error)}` })
    }
  }

  #refresh(): Promise<unknown> {
    return Promise.all([this.#source.refresh(), this.#target.refresh()])
  }

  /** Describes the copies, after giving a running link time to create those of new topics and partitions. */
  async #links(): Promise<ReadonlyMap<string, LinkStatus>> {
    const { clock, target, timeoutMs, hasTopic, onWait } = this.#options
    for (const untilMs = clock.monotonicMs() + Math.min(timeoutMs, discoveryMsMax); ; await sleep(clock, roundMs)) {
      const all = await retryStep(this.#options, () => this.#refresh().then(() => describeLinks(target, null)))
      const links = new Map(all.map(link => [link.name, link]))
      const [late] = [...this.#source.topics].find(([name, { isInternal, partitions }]) => {
        if (isInternal || isNeverLinked(name) || !hasTopic(name)) return false
        const link = links.get(name)
        if (link === undefined) return !this.#target.topics.has(name)
        return link.state === 'linked' && link.partitions.length < partitions.length
      }) ?? [null]
      if (late === null || clock.monotonicMs() >= untilMs) return links
      onWait?.(`${late}: not all of its partitions have a copy`)
    }
  }

  #matchTopics(links: ReadonlyMap<string, LinkStatus>): Partition[] {
    const { source, hasTopic, onFinding } = this.#options
    const names = [...new Set([...this.#source.topics.keys(), ...links.keys()])].filter(hasTopic).sort()
    return names.flatMap(topic => {
      const original = this.#source.topics.get(topic)
      const link = links.get(topic)
      const report = (kind: Finding['kind'], text: string) => {
        onFinding({ kind, text: `${topic}: ${text}` })
        return []
      }
      if (original?.isInternal || isNeverLinked(topic)) return []
      if (link === undefined)
        return report('different', this.#target.topics.has(topic) ? 'the topic here is not a copy' : 'it has no copy')
      if (link.sourceClusterId !== source.clusterId)
        return report(
          original === undefined ? 'note' : 'different',
          `it is a copy from another cluster, ${link.sourceClusterId}`,
        )
      if (original === undefined) return report('different', 'the source does not list it')
      if (original.errorCode !== 0) return report('unknown', `the source does not describe it: ${errorText(original)}`)
      const isPromoted = link.state === 'promoted'
      if (link.state !== 'linked' && !isPromoted) return report('unknown', 'it is being promoted')
      const there = original.partitions.length
      const here = link.partitions.length
      if (there !== here) report('different', `the partition count is ${there} in the source, and ${here} here`)
      const common = link.partitions.filter(({ partition }) => partition < there)
      this.counts.set(topic, { partitions: common.length, equal: 0, compacted: 0, expired: 0, isLonger: false })
      return common.flatMap(({ partition, end, problem }) => {
        if (problem !== null) report('different', `the link reports for partition ${partition}: ${problem}`)
        if (isPromoted && end < 0) return report('unknown', `the copied end of partition ${partition} is unknown`)
        return { topic, partition, promotedAt: isPromoted ? end : null, goal: '', source: '', copy: '' }
      })
    })
  }

  /** Compares all but the records, until that agrees or the time is over. Returns the topics' configs. */
  async #settle(partitions: readonly Partition[]) {
    const { clock, timeoutMs, onFinding, onWait } = this.#options
    const topics = new Map(partitions.map(one => [one.topic, one.promotedAt !== null]))
    const groups = new GroupComparison(this.#options, topics)
    const untilMs = clock.monotonicMs() + timeoutMs
    for (let open = partitions; ; ) {
      // The copy first, so that it is ahead only if the source has lost records.
      const copies = await this.#target.bounds(open)
      const sources = await this.#source.bounds(open)
      for (const [i, one] of open.entries()) {
        Object.assign(one, { copy: copies[i], source: sources[i] })
        if (typeof one.goal === 'string') one.goal = one.source
      }
      open = open.filter(one => compareBounds(one) !== null)
      const configs = await compareConfigs(this.#options, 'topic', [...topics.keys()])
      const findings = [
        ...open.flatMap(one => compareBounds(one) ?? []),
        ...configs.findings,
        ...(await groups.round()),
      ]
      const reason = findings.find(({ kind }) => kind !== 'note')
      if (reason === undefined || clock.monotonicMs() >= untilMs) {
        for (const finding of findings) onFinding(finding)
        this.progress.groups = groups.count
        return configs.described
      }
      onWait?.(reason.text)
      await sleep(clock, roundMs)
      await this.#refresh().catch(messageOf)
    }
  }

  async #compare(one: Partition, [ofSource, ofCopy]: readonly [Configs, Configs]): Promise<void> {
    const { clock, onFinding, keyBytesMax = 24 << 20 } = this.#options
    const { goal, copy, promotedAt } = one
    if (typeof goal === 'string' || typeof copy === 'string') return
    const end = promotedAt === null ? Math.min(goal.end, copy.end) : goal.end
    const newFrom = Math.min(goal.stable, end)
    const atSource = new LogReader(this.#source, one, { ...goal, end }, this.#options)
    const atCopy = new LogReader(this.#target, one, { ...copy, end: promotedAt ?? end }, this.#options)
    const comparison = new RecordComparison({
      source: { name: 'the source', reader: atSource, configs: ofSource, newFrom },
      copy: { name: 'the copy', reader: atCopy, configs: ofCopy, newFrom: Math.min(newFrom, promotedAt ?? end) },
      isPromoted: promotedAt !== null,
      counts: this.counts.get(one.topic) as Counts,
      keyBytesMax,
      nowMs: () => clock.nowMs(),
    })
    try {
      const difference = await comparison.run()
      if (difference !== null) onFinding({ kind: 'different', text: `${nameOf(one)}: ${difference}` })
    } catch (error) {
      onFinding({ kind: 'unknown', text: `${nameOf(one)}: ${reasonOf(error)}` })
      // This ends the verification if a cluster is gone. Otherwise each partition would wait for it.
      if (error instanceof PromotionError) await this.#refresh()
    }
  }
}

function compareBounds(one: Partition): Finding | null {
  const { goal, source, copy, promotedAt } = one
  const finding = (kind: Finding['kind'], text: unknown) => ({ kind, text: `${nameOf(one)}: ${text}` })
  if (typeof copy === 'string') return finding('unknown', copy)
  if (typeof goal === 'string' || typeof source === 'string') return finding('unknown', source)
  if (promotedAt !== null) return null
  if (copy.end < goal.end || copy.end > source.end)
    return finding('different', `the source ends at offset ${source.end}, and the copy at ${copy.end}`)
  // The source reports its start in place of an open transaction's first offset, once it has deleted that.
  if (copy.stable >= goal.stable || (goal.stable === goal.start && goal.stable < goal.end)) return null
  return finding('different', `the transaction at offset ${copy.stable} is open only in the copy`)
}

const reasonOf = (error: unknown) =>
  error instanceof PromotionError || error instanceof Unreadable ? error.message : messageOf(error)
