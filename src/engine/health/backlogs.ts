/**
 * Samples the backlogs of flushing, compaction and repair, and names those that keep growing. These are notes: no
 * record is at risk through the growth itself, so it must not hold up a rolling restart.
 */
import { bytesText } from '../../base/bytes-text.ts'
import type { Clock } from '../../io/clock.ts'
import { type Service, ServiceLifetime } from '../../io/lifetime.ts'
import { Turns } from '../../io/turns.ts'
import type { LocalReplicas } from '../../node/local-replicas.ts'
import type { Node } from '../../node/node.ts'
import type { ClusterNote } from '../../wire/internal/cluster-findings.ts'
import type { Topic } from '../api/storage.ts'

export interface BacklogMonitorDeps {
  readonly clock: Clock
  readonly replicas: Pick<LocalReplicas, 'isFlusherBehind'>
  readonly node: () => Pick<Node, 'peer' | 'isLeader' | 'applied'>
  readonly topics: () => readonly Topic[]
  readonly compactionBytes: () => number
  readonly fail: (error: unknown) => void
}

const sampleMs = 20_000
/** A backlog is judged by its lowest value in each of three periods, because it rises and falls with every round. */
const samplesPerPeriod = 10
const periodsText = `${(3 * samplesPerPeriod * sampleMs) / 60_000} minutes`
/** Less growth is ordinary while one long round or copy is under way. */
const growthMin = { share: 1 / 4, bytes: 16 << 20 }

export class BacklogMonitor implements Service {
  readonly #deps: BacklogMonitorDeps
  readonly #lifetime: ServiceLifetime
  readonly #compaction = new BacklogTrend()
  readonly #repair = new BacklogTrend()
  /** The flusher's backlog stops growing when producers have to wait for it. So it counts if it stays near that limit. */
  #flushBehindSamples = 0
  /** The last metadata entry that this node had applied when it counted the missing replicas. */
  #scannedAt: number | null = null

  constructor(deps: BacklogMonitorDeps) {
    this.#deps = deps
    this.#lifetime = new ServiceLifetime(deps.clock)
  }

  start(): void {
    this.#lifetime.repeatOrFail(sampleMs, () => this.#sample(), this.#deps.fail)
  }

  stop(): void {
    this.#lifetime.end()
  }

  notes(): ClusterNote[] {
    const messages: string[] = []
    const ofNode = (work: string) => `${work} on node ${this.#deps.node().peer.nodeId}`
    if (this.#flushBehindSamples >= 3 * samplesPerPeriod)
      messages.push(`${ofNode('flushing')} has been behind for ${periodsText}: its disk is too slow or full`)
    const grown = (work: string, { isGrowing, bytes }: BacklogTrend) =>
      isGrowing && messages.push(`the backlog of ${work} has grown for ${periodsText}, to ${bytesText(bytes)}`)
    grown(ofNode('compaction'), this.#compaction)
    grown('repair', this.#repair)
    return messages.map(message => ({ code: 'BACKLOG_GROWING', message }))
  }

  async #sample(): Promise<void> {
    const { replicas, node, compactionBytes } = this.#deps
    this.#flushBehindSamples = replicas.isFlusherBehind ? this.#flushBehindSamples + 1 : 0
    this.#compaction.add(compactionBytes())
    // Every node knows the whole cluster's missing replicas, so only the controller reports them.
    // Only a change of the metadata can take a replica away, so an idle cluster is not scanned.
    const { isLeader, applied } = node()
    const isQuiet = this.#repair.bytes === 0 && applied === this.#scannedAt
    this.#scannedAt = isLeader ? applied : null
    this.#repair.add(isLeader && !isQuiet ? await this.#missingBytes() : 0)
  }

  async #missingBytes(): Promise<number> {
    const turns = new Turns(this.#deps.clock)
    let bytes = 0
    for (const { partitions } of this.#deps.topics()) {
      for (const partition of partitions) {
        if (turns.isOver()) await turns.next()
        if (this.#lifetime.isOver) return 0
        bytes += partition.redundancy.missingBytes
      }
    }
    return bytes
  }
}

class BacklogTrend {
  isGrowing = false
  /** The samples of three periods at most, since the backlog was last empty. */
  #samples: number[] = []

  get bytes(): number {
    return this.#samples.at(-1) ?? 0
  }

  add(bytes: number): void {
    this.#samples = bytes === 0 ? [] : [...this.#samples, bytes].slice(-3 * samplesPerPeriod)
    const lowestIn = (period: number) =>
      Math.min(...this.#samples.slice(period * samplesPerPeriod, (period + 1) * samplesPerPeriod))
    const first = lowestIn(0)
    const second = lowestIn(1)
    const third = lowestIn(2)
    // Steady growth is an ever smaller share of the backlog, so the minimum applies only until the note appears.
    const isEnough = this.isGrowing || third - first >= Math.max(growthMin.share * first, growthMin.bytes)
    this.isGrowing = this.#samples.length === 3 * samplesPerPeriod && first < second && second < third && isEnough
  }
}
