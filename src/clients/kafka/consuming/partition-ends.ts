/**
 * The ends of an assignment's partitions, for the lag. A fetch tells the end, but a partition whose records wait is
 * not fetched, so its end is looked up.
 */
import type { Cluster } from '../connections/cluster.ts'
import type { Reporter } from '../core/failures.ts'
import { Alarm } from '../core/waits.ts'
import { leaderOffsets } from '../groups/leader-offsets.ts'
import type { PartitionWork } from './partition-work.ts'

interface EndsDeps {
  readonly cluster: Cluster
  readonly reporter: Reporter
  readonly isolation: 'committed' | 'uncommitted'
  works(): readonly PartitionWork[]
  /** The leader may have moved, which no fetch would notice. */
  onFailure(): void
}

const lookupMs = 2000
/** An end that is older counts as unknown. */
const ageMsMax = 10_000

export class PartitionEnds {
  readonly #deps: EndsDeps
  readonly #listed = new WeakMap<PartitionWork, { readonly offset: number; readonly atMs: number }>()
  /** The keys of the brokers that have a lookup in flight. */
  readonly #asked = new Set<string>()
  readonly #alarm: Alarm

  constructor(deps: EndsDeps) {
    this.#deps = deps
    this.#alarm = new Alarm(deps.cluster.host.clock, () => this.#askForStale())
  }

  endOf(work: PartitionWork): number | null {
    const { endOffset, fetchedAtMs } = work.cursor
    const { offset = null, atMs = null } = this.#listed.get(work) ?? {}
    if (Math.min(this.#ageMs(fetchedAtMs), this.#ageMs(atMs)) > ageMsMax) return null
    return this.#ageMs(fetchedAtMs) <= this.#ageMs(atMs) ? endOffset : offset
  }

  /** Call when records have arrived. The lookups go on for as long as any wait. */
  watch(): void {
    this.#alarm.setBy(this.#deps.cluster.host.clock.monotonicMs() + lookupMs)
  }

  close(): void {
    this.#alarm.clear()
  }

  #askForStale(): void {
    const works = this.#deps.works()
    if (works.every(work => work.isCaughtUp)) return
    this.watch()
    const stale = works.filter(({ cursor }) => this.#ageMs(cursor.fetchedAtMs) > lookupMs)
    const byLeader = Map.groupBy(stale, ({ cursor, source }) => source?.leaders[cursor.partition]?.broker.key ?? '')
    for (const [key, some] of byLeader) {
      if (this.#asked.has(key)) continue
      this.#asked.add(key)
      void this.#ask(some)
        .catch(this.#deps.onFailure)
        .finally(() => this.#asked.delete(key))
    }
  }

  async #ask(works: readonly PartitionWork[]): Promise<void> {
    const atMs = this.#deps.cluster.host.clock.nowMs()
    const places = works.map(({ cursor: { topic, partition }, source }) => ({ topic, partition, source }))
    const found = await leaderOffsets(this.#deps, places, 'latest')
    for (const [at, work] of works.entries()) this.#listed.set(work, { offset: found[at]!.end, atMs })
  }

  /** Fetches have the time of the wall clock, which may also go back. */
  #ageMs(atMs: number | null): number {
    return atMs === null ? Number.POSITIVE_INFINITY : Math.abs(this.#deps.cluster.host.clock.nowMs() - atMs)
  }
}
