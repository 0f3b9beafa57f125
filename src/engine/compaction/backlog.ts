/**
 * Compaction's backlog, and the slack that follows from it. The slack depends on how much the backlog has grown, and
 * not on its size: a large topic that no client writes to can wait, and a small one that is overwritten quickly cannot.
 *
 * Each scan for due partitions reports their uncompacted bytes. A round can take hours, so the bytes that have arrived
 * since the last scan are added from the ends of the segment chains.
 */
import type { Offset } from '../../base/ids.ts'
import type { PartitionId } from '../../chain/segment.ts'
import type { Clock } from '../../io/clock.ts'
import { slackOf } from '../../log/disk/background-throttle.ts'
import type { LocalReplicas } from '../../node/local-replicas.ts'
import type { Node } from '../../node/node.ts'
import type { PartitionApi } from '../api/storage.ts'

/** What a scan has found in a partition. */
export interface Uncompacted {
  /** The size of the sealed segments that are not clean. */
  readonly sealedBytes: number
  /** Where the sealed segments end. Everything from there on is uncompacted too. */
  readonly from: Offset
  readonly isDue: boolean
}

interface Entry extends Uncompacted {
  readonly id: PartitionId
  /** Whether a round can begin. Haste does not help a partition that waits for something else. */
  readonly isReady: boolean
  /** The uncompacted bytes at the last scan, or the fewest of all scans in a row at which a round could begin. */
  readonly lowestBytes: number
}

/** Compaction keeps up while the uncompacted bytes have grown by this share, and is behind at `behindShare`. */
const keepsUpShare = 1 / 32
const behindShare = 1 / 8
/** Fewer uncompacted bytes count as this many, so that a few batches do not end the pauses. */
const scaleBytesMin = 32 << 20
/** How long the slack is cached. It is computed from all partitions, so thousands of them lengthen that time. */
const cachedMsMin = 100
const cachedMsPerPartition = 0.2

export class CompactionBacklog {
  readonly #clock: Clock
  readonly #deps: { readonly node: () => Node; readonly replicas: LocalReplicas }
  #entries = new Map<PartitionApi, Entry>()
  /** The entries of the scan in progress. */
  #found = new Map<PartitionApi, Entry>()
  #cached = { slack: 1, untilMs: Number.NEGATIVE_INFINITY }

  constructor(clock: Clock, deps: { readonly node: () => Node; readonly replicas: LocalReplicas }) {
    this.#clock = clock
    this.#deps = deps
  }

  /** The uncompacted bytes of the partitions whose round is due, whether or not it can begin. */
  get bytes(): number {
    let bytes = 0
    for (const entry of this.#entries.values()) if (entry.isDue) bytes += this.#bytesOf(entry)
    return bytes
  }

  readonly slack = (): number => {
    const nowMs = this.#clock.monotonicMs()
    if (nowMs >= this.#cached.untilMs) {
      const untilMs = nowMs + Math.max(cachedMsMin, this.#entries.size * cachedMsPerPartition)
      this.#cached = { slack: slackOf(this.#growth(), keepsUpShare, behindShare), untilMs }
    }
    return this.#cached.slack < 1 && this.#deps.node().conditions.isStrained ? 1 : this.#cached.slack
  }

  beginScan(): void {
    this.#found = new Map()
  }

  note(partition: PartitionApi, id: PartitionId, uncompacted: Uncompacted, isReady: boolean): void {
    const before = this.#entries.get(partition)
    const bytes = this.#bytesOf({ ...uncompacted, id })
    const lowestBytes = isReady && before?.isReady === true ? Math.min(before.lowestBytes, bytes) : bytes
    this.#found.set(partition, { ...uncompacted, id, isReady, lowestBytes })
  }

  /** Keeps what is known of a partition until `note` replaces it, in case the scan skips it or cannot plan its round. */
  keep(partition: PartitionApi): void {
    const before = this.#entries.get(partition)
    if (before !== undefined) this.note(partition, before.id, before, false)
  }

  /** Forgets the partitions that the scan has not reported. */
  endScan(): void {
    this.#entries = this.#found
  }

  /** By which share the uncompacted bytes have grown. Partitions that were not due count too, because they may be by now. */
  #growth(): number {
    let grownBytes = 0
    let lowestBytes = 0
    for (const entry of this.#entries.values()) {
      if (entry.isDue && !entry.isReady) continue
      grownBytes += Math.max(this.#bytesOf(entry) - entry.lowestBytes, 0)
      lowestBytes += entry.lowestBytes
    }
    return grownBytes / Math.max(lowestBytes, scaleBytesMin)
  }

  #bytesOf({ id, sealedBytes, from }: Uncompacted & Pick<Entry, 'id'>): number {
    const chain = this.#deps.node().metadata.partition(id)?.chain
    if (chain === undefined) return 0
    let bytes = sealedBytes
    for (let at = chain.length - 1; at >= 0 && chain[at]!.base >= from; at--) {
      const segment = chain[at]!
      bytes += segment.state === 'sealed' ? segment.bytes : (this.#deps.replicas.find(segment.id)?.replica.bytes ?? 0)
    }
    return bytes
  }
}
