/**
 * Erases the trimmed part of the segment in which a partition's log starts. A copy without those records
 * (`log/compaction/trimmed-batches.ts`) replaces the segment in every tier that has it:
 *
 *     batches from the store or a replica ─┬─► new objects ────────────────────────┬─► the swap
 *                                          └─► new files ──► sent to the replicas ─┘
 */
import { TidelogError } from '../../base/errors.ts'
import type { Offset } from '../../base/ids.ts'
import {
  hasChecksum,
  isDiskless,
  isGivenUp,
  isReleased,
  isUploaded,
  type Partition,
  type PartitionId,
  type Segment,
  segmentAt,
  uploadedBytes,
} from '../../chain/segment.ts'
import type { Compute } from '../../io/compute.ts'
import type { ServiceLifetime } from '../../io/lifetime.ts'
import { CopiedSegment } from '../../log/compaction/copied-segment.ts'
import { CompactionPace } from '../../log/compaction/pace.ts'
import { SegmentDeleted } from '../../log/compaction/round.ts'
import { firstRecordIn, withoutTrimmed } from '../../log/compaction/trimmed-batches.ts'
import { pieceBytes } from '../../log/disk/background-throttle.ts'
import type { LogManager } from '../../log/log-manager.ts'
import { readValid, SegmentChecksummer } from '../../log/repair/rebuild-replica.ts'
import type { SealBody } from '../../log/segments/seal-file.ts'
import type { LocalReplicas } from '../../node/local-replicas.ts'
import type { Node } from '../../node/node.ts'
import { beginMerge, type SegmentRewrite, type SegmentRewriteDeps } from '../rewriting/rewrite.ts'
import { UploadedSegmentReader } from '../rewriting/store-reads.ts'
import { isTopicUnchanged } from '../tiering/deps.ts'
import { rewriteStore } from '../tiering/rewrite-store.ts'
import { isTieredTopic } from '../tiering/upload-queue.ts'
import { gather, knowsProducers, type LedPartition, type PlannerDeps } from './planner.ts'
import type { SegmentSwapper } from './segment-swapper.ts'

export interface TrimmerDeps {
  readonly logManager: LogManager
  readonly replicas: LocalReplicas
  readonly compute: Compute
  readonly node: () => Node
  /** Omitted without an object store. */
  readonly rewriting?: SegmentRewriteDeps | undefined
  /** Whether the backups of other nodes may still follow one of this node. */
  readonly isAmidBackups: () => boolean
}

/** The segment that contains the log start offset, if it may have records below that. */
export function trimmedSegment(record: Partition): Segment | null {
  const segment = segmentAt(record, record.logStartOffset)
  if (segment === null || segment.base >= record.logStartOffset) return null
  const isLost = (isGivenUp(segment) || isReleased(segment)) && uploadedBytes(segment) === 0
  return isLost ? null : segment
}

/**
 * The offset of a sealed segment's first record, or its end if it has none. Null if this node cannot read the segment
 * yet. The metadata does not say how far a segment is erased, so each node finds that out in this way.
 */
export async function firstRecordOf(
  deps: TrimmerDeps,
  id: PartitionId,
  segment: Segment,
  check: () => void,
): Promise<Offset | null> {
  const { replicas, rewriting, compute } = deps
  const isHere = replicas.find(segment.id)?.replica.isFlushed === true
  if (!isHere && (rewriting === undefined || !isUploaded(segment))) return null
  const reads = isHere || !rewriting ? null : new UploadedSegmentReader(rewriting, rewriteStore(rewriting), id)
  for await (const batches of reads?.batchesOf(segment.id) ?? batchesOnDisk(deps, segment)) {
    check()
    const first = await firstRecordIn(batches, compute)
    if (first !== null) return first
  }
  return segment.end
}

interface Job extends LedPartition {
  readonly old: Segment
  readonly start: Offset
  readonly isWanted: (record: Partition) => boolean
}

export class SegmentTrimmer {
  readonly #deps: TrimmerDeps
  readonly #lifetime: ServiceLifetime
  readonly #swapper: SegmentSwapper
  readonly #planning: () => PlannerDeps

  constructor(deps: TrimmerDeps, lifetime: ServiceLifetime, swapper: SegmentSwapper, planning: () => PlannerDeps) {
    this.#deps = deps
    this.#lifetime = lifetime
    this.#swapper = swapper
    this.#planning = planning
  }

  /** Resolves to the offset below which the partition has no records any more, or to null if the segment must wait. */
  async erase(led: LedPartition): Promise<Offset | null> {
    const { node, rewriting } = this.#deps
    const { id } = led
    const record = node().metadata.partition(id)
    const old = record && trimmedSegment(record)
    if (record === null || old === null || !this.#mayReplace(led, old, record)) return null
    const isOnDisks = !isDiskless(old) && !isReleased(old)
    if (isOnDisks && !gather(this.#planning(), id, record, [old]).isAtHand) return null
    const start = record.logStartOffset
    const check = () => this.#lifetime.check()
    const first = old.sealReason === 'compaction' ? await firstRecordOf(this.#deps, id, old, check) : old.base
    if (first === null || first >= start) return first
    const job = { ...led, old, start, isWanted: (now: Partition) => this.#mayReplace(led, old, now) }
    const run = { partition: id, segments: [old], isTieredMerge: !isDiskless(old) }
    const inStore = rewriting !== undefined && isUploaded(old) ? beginMerge(rewriting, run) : null
    try {
      const batches = inStore?.reads.batchesOf(old.id) ?? batchesOnDisk(this.#deps, old)
      const isReplaced =
        inStore === null || isOnDisks
          ? await this.#replaceOnDisks(job, batches, inStore?.rewrite ?? null)
          : await this.#replaceInStore(job, batches, inStore.rewrite)
      return isReplaced ? start : null
    } finally {
      await inStore?.rewrite.end()
    }
  }

  #mayReplace({ topic, partition, id }: LedPartition, old: Segment, record: Partition): boolean {
    const { node, replicas, rewriting, isAmidBackups } = this.#deps
    const now = trimmedSegment(record)
    if (now?.id !== old.id || now.state !== 'sealed' || isGivenUp(now)) return false
    if (isUploaded(now) !== isUploaded(old) || isReleased(now) !== isReleased(old)) return false
    if (!isTopicUnchanged(this.#deps, topic) || replicas.checks?.isAvoided(old.id) === true) return false
    if (!knowsProducers(this.#planning(), partition, id)) return false
    if (isUploaded(old)) return this.#planning().isStoreOpen
    // A restore from the store knows an upload by the id that the segment had in the last metadata snapshot.
    if (isDiskless(old) || (rewriting !== undefined && isTieredTopic(topic))) return false
    // A restore takes the metadata of the newest backup, which must not name a segment that no backup has.
    return node().isAlone || !isAmidBackups()
  }

  async #replaceInStore({ old, start, isWanted }: Job, all: AsyncIterable<Buffer>, rewrite: SegmentRewrite) {
    for await (const batches of all) {
      this.#lifetime.check()
      await rewrite.add(await withoutTrimmed(batches, start, this.#deps.compute))
    }
    return rewrite.replace(old.cleanedTo ?? old.base, isWanted)
  }

  async #replaceOnDisks(job: Job, all: AsyncIterable<Buffer>, rewrite: SegmentRewrite | null) {
    const { id, topic, old, start, isWanted } = job
    const { replicas, compute } = this.#deps
    const check = () => this.#lifetime.check()
    const seal = await this.#sealOf(old)
    // The segment counts as no cleaner than it was.
    const cleanedTo = Math.max(seal.cleanedTo, old.base) as Offset
    const { base, leaderEpoch, maxTimestamp } = old
    const segment = { id: await this.#swapper.takeId(old.bytes), base, end: old.end as Offset, leaderEpoch }
    const copy = new CopiedSegment(replicas.logOf(id), segment, topic.settings.indexIntervalBytes)
    const write = async () => {
      for await (const batches of all) {
        check()
        const kept = await withoutTrimmed(batches, start, compute)
        await copy.add(kept)
        await rewrite?.add(kept)
      }
      const facts = await copy.finish({ ...seal, cleanedTo })
      return { ...facts, archive: (await rewrite?.finish(cleanedTo))?.archive ?? [] }
    }
    const { archive, ...facts } = await write().catch(async error => {
      await copy.settle()
      await this.#swapper.discard(id, segment).catch(() => {})
      throw error
    })
    const made = { ...segment, ...facts, maxTimestamp, cleanedTo, old: [old.id], gone: { records: 0, bytes: 0 } }
    const swap = () => this.#swapper.replace(id, { made, archive, isWanted, check, keepsPlace: true })
    return rewrite === null ? swap() : rewrite.replaceBy(swap)
  }

  /** The copy of this seal file replaces those of all replicas, so it must lack nothing that they may have. */
  async #sealOf({ id }: Segment): Promise<SealBody> {
    const replica = this.#deps.replicas.find(id)?.replica
    if (replica === undefined || replica.isDropped) throw new SegmentDeleted()
    const { body } = await replica.holding(() => replica.seal())
    if (body.holes.length > 0) throw new TidelogError('CORRUPT', `${replica.logPath} lacks some of its records`)
    if (!body.knowsProducers) throw new TidelogError('CORRUPT', `${replica.sealPath} lacks the producer state`)
    return body
  }
}

/** Yields the verified batches of this node's replica. Rejects with CORRUPT if they are not the segment's. */
async function* batchesOnDisk({ replicas, logManager }: TrimmerDeps, segment: Segment): AsyncGenerator<Buffer> {
  const stored = replicas.find(segment.id)
  if (stored === undefined) throw new SegmentDeleted()
  const { log, replica } = stored
  const pace = new CompactionPace(logManager)
  const end = segment.end as Offset
  const sum = new SegmentChecksummer({ ...segment, end })
  while (sum.end < end) {
    const batches = await pace.read(pieceBytes, async () =>
      replica.isDropped ? null : readValid(log, replica, sum.end),
    )
    if (replica.isDropped) throw new SegmentDeleted()
    if (batches === null) throw new TidelogError('CORRUPT', `${replica.logPath} cannot be read at offset ${sum.end}`)
    yield sum.take(batches)
  }
  if (hasChecksum(segment) && sum.checksum !== segment.checksum)
    throw new TidelogError('CORRUPT', `${replica.logPath} does not match the segment's checksum`)
}
