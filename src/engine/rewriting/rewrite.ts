/**
 * Writes one new segment to the object store, for compaction and for the merger:
 *
 *     batches ──► objects, each put and read back ──► rewriteSealed ──► the old objects are condemned (`tiering/cleaner.ts`)
 *
 * Nothing visible changes before the command. One object is in memory at a time, and nothing is written to a disk.
 */
import { crc32c } from '../../base/crc32c.ts'
import { TidelogError } from '../../base/errors.ts'
import type { Offset, SegmentId } from '../../base/ids.ts'
import { invariant } from '../../base/invariant.ts'
import type { Partition, PartitionId, Segment, UploadedRange } from '../../chain/segment.ts'
import type { TopicSettings } from '../../config/topic-settings.ts'
import type { ByteRateLimiter } from '../../objects/byte-rate-limiter.ts'
import { hasBody } from '../../objects/diskless/shared-object.ts'
import { type ObjectName, partitionObjectKey, partitionRef } from '../../objects/keys.ts'
import { type KnownAtEnd, PartitionObjectWriter, rangeOf } from '../../objects/object-format.ts'
import { batchUnsummedBytes, readBatchHeader } from '../../wire/record-batch.ts'
import type { Topic } from '../api/storage.ts'
import { proposeOrNull, type TieringDeps } from '../tiering/deps.ts'
import { type RewriteStore, rewriteStore } from '../tiering/rewrite-store.ts'
import { mergedBytesMax } from './merge-policy.ts'
import { UploadedSegmentReader } from './store-reads.ts'

export interface SegmentRewriteDeps extends TieringDeps {
  /** Whether this cluster may write to the object store. */
  readonly isOpen: () => boolean
  readonly pace: ByteRateLimiter
  /** Like `Topic.settings`, but with a `segment.ms` that is not shortened for the sake of early uploads. */
  readonly configuredSettingsOf: (topic: Topic) => TopicSettings
}

type WriteDeps = Omit<SegmentRewriteDeps, 'configuredSettingsOf'>

/** The delay before a retry after a concurrent change of the partition's metadata. */
const staleMs = 50
/** `add` yields after this many batches, so that it blocks the event loop for only about a millisecond. */
const batchesPerStep = 2000

export interface Run {
  readonly partition: PartitionId
  readonly segments: readonly Pick<Segment, 'id' | 'base' | 'leaderEpoch' | 'maxTimestamp'>[]
  readonly objectBytes: number
  /** Reads the old segments from the object store. */
  readonly reads: UploadedSegmentReader
  readonly isTieredMerge?: boolean
}

/** A new segment whose objects are all uploaded. */
export type Rewritten = Pick<Segment, 'bytes' | 'checksum' | 'maxTimestamp' | 'archive'> & {
  readonly cleanedTo: Offset
}

export const spansEpochs = (segments: Run['segments']): boolean =>
  segments[0]?.leaderEpoch !== segments.at(-1)?.leaderEpoch

/** The reader of a merge's old segments, and the writer of its new one. */
export function beginMerge(deps: WriteDeps, run: Omit<Run, 'objectBytes' | 'reads'>) {
  const reads = new UploadedSegmentReader(deps, rewriteStore(deps), run.partition)
  const objectBytes = Math.min(deps.settings.objectBytes, mergedBytesMax)
  return { reads, rewrite: new SegmentRewrite(deps, { ...run, objectBytes, reads }) }
}

export class SegmentRewrite {
  readonly #deps: WriteDeps
  readonly #store: RewriteStore
  readonly #run: Run
  readonly #old: readonly SegmentId[]
  readonly #uploaded: UploadedRange[] = []
  /** The keys of uploaded objects that no applied or pending command refers to. `end` deletes them. */
  #unnamed: string[] = []
  #name: ObjectName
  #writer: PartitionObjectWriter
  #bytes = 0
  #checksum = 0
  #maxTimestamp = -1

  constructor(deps: WriteDeps, run: Run) {
    this.#deps = deps
    this.#store = rewriteStore(deps)
    this.#run = run
    this.#old = run.segments.map(({ id }) => id)
    this.#name = deps.nextRepairName()
    this.#writer = this.#writerAt(run.segments[0]!.base)
  }

  /**
   * Appends whole batches that continue where the previous ones ended. The buffer is retained, so the caller must not
   * reuse it.
   */
  async add(batches: Buffer): Promise<void> {
    for (let from = 0; from < batches.length; ) {
      if (this.#writer.bytes >= this.#run.objectBytes) await this.#put(null)
      const room = this.#run.objectBytes - this.#writer.bytes
      let at = from
      for (let count = 0; at < batches.length && at - from < room && count < batchesPerStep; count++) {
        this.#checksum = crc32c(batches.subarray(at, at + batchUnsummedBytes), this.#checksum)
        at += readBatchHeader(batches, at).bytes
      }
      this.#writer.add(batches.subarray(from, at), 0)
      from = at
      if (from < batches.length) await this.#deps.lifetime.sleep(0)
    }
    this.#bytes += batches.length
    await this.#deps.pace.take(batches.length)
  }

  /** Uploads the last object. */
  async finish(cleanedTo: Offset | null): Promise<Rewritten> {
    const { reads, segments } = this.#run
    await this.#put({ producers: await reads.producersAtEnd(this.#old.at(-1)!), isAll: true })
    const stated = cleanedTo === null ? segments.map(one => one.maxTimestamp) : []
    // A checksum of 0 stands for one that is not known.
    const facts = { bytes: this.#bytes, checksum: this.#checksum || 1, archive: this.#uploaded }
    return { ...facts, maxTimestamp: Math.max(this.#maxTimestamp, ...stated), cleanedTo: cleanedTo ?? notCleaned }
  }

  /**
   * After `finish`, leaves the command to `swap`. If that returns false or rejects with OVERLOADED, the command must no
   * longer be applicable. An old segment that is still there then proves that it never was applied.
   */
  async replaceBy(swap: () => Promise<boolean>): Promise<boolean> {
    const keys = this.#unnamed.splice(0)
    const giveUp = () => {
      const chain = this.#deps.node().metadata.partition(this.#run.partition)?.chain ?? []
      if (chain.some(({ id }) => this.#old.includes(id))) this.#unnamed = keys
      return false
    }
    try {
      return (await swap()) || giveUp()
    } catch (error) {
      if (error instanceof TidelogError && error.code === 'OVERLOADED') giveUp()
      throw error
    }
  }

  /**
   * Replaces the old segments with the new one, and returns whether that happened. `cleanedTo` is null for a merge.
   * `isWanted` is checked before each proposal, against the partition's current metadata.
   */
  async replace(cleanedTo: Offset | null, isWanted: (record: Partition) => boolean): Promise<boolean> {
    const { node, lifetime } = this.#deps
    const { partition: id, segments, isTieredMerge } = this.#run
    const old = this.#old
    const made = { ...(await this.finish(cleanedTo)), replicas: [] }
    const name = isTieredMerge === true || spansEpochs(segments) ? 'mergeSealed' : 'rewriteSealed'
    const keys = this.#unnamed
    let proposed = -1
    for (; ; await lifetime.sleep(staleMs)) {
      const record = node().metadata.partition(id)
      if (record === null) return false
      if (record.chain.some(({ archive }) => archive[0]?.object === this.#uploaded[0]?.object)) return true
      const areThere = old.map(one => record.chain.some(other => other.id === one && other.state === 'sealed'))
      // Mark the uploaded objects as unreferenced if the proposed command was not applied and no longer can be. The
      // command applies to only one version of the partition's metadata, and would have removed all old segments.
      if (record.version > proposed && areThere.includes(true)) this.#unnamed = keys
      if (areThere.includes(false) || !isWanted(record)) return false
      this.#unnamed = []
      proposed = record.version
      const { nodeId, diskId, incarnation } = node().peer
      const about = { topicId: id.topicId, partition: id.index, version: proposed, old, id: 0 as SegmentId }
      const proposer = { nodeId, diskId, incarnation }
      const outcome = await proposeOrNull(this.#deps, { do: name, ...about, proposer, ...made })
      if (outcome?.ok === true) return true
      if (outcome !== null && outcome.error !== 'STALE') throw new TidelogError('REFUSED', outcome.message)
      if (node().metadata.nodes.get(nodeId)?.incarnation !== incarnation) return false
    }
  }

  /**
   * Must be called after every rewrite. Deletes the objects that were uploaded but not used; the sweep for orphaned
   * objects finds any others after this node's next start.
   */
  async end(): Promise<void> {
    const keys = this.#unnamed.splice(0)
    if (keys.length > 0 && this.#deps.isOpen()) await this.#store.remove(keys).catch(() => {})
  }

  /**
   * Uploads the current object. `known` is the producer state at the segment's end, passed for the last object only.
   */
  async #put(known: KnownAtEnd | null): Promise<void> {
    const { clusterId, nextRepairName, isOpen } = this.#deps
    const { partition, reads, isTieredMerge } = this.#run
    const writer = this.#writer
    // A restore may find a hole next to a tiered segment. It then needs every open transaction with its true first
    // offset (`objects/holes.ts`), which the batches alone do not show.
    const stated = isTieredMerge === true ? await reads.statedTransactions(this.#old) : null
    const transactions = stated ?? writer.scan.found
    invariant(transactions !== null, 'a rewritten segment has no holes')
    const { body, crc32c, part } = writer.finish(known, reads.areTimesSettled(this.#old), transactions)
    const object = partitionRef(this.#name)
    const key = partitionObjectKey({ clusterId, partition, base: part.base, object })
    if (!isOpen()) throw new TidelogError('OVERLOADED', 'this node does not write to the object store at the moment')
    this.#unnamed.push(key)
    await this.#store.put(key, body, crc32c, false)
    if (!(await hasBody(this.#store, key, body)))
      throw new TidelogError('STORE_UNKNOWN', `${key} differs when it is read back from the object store`)
    this.#uploaded.push(rangeOf(object, part))
    this.#maxTimestamp = Math.max(this.#maxTimestamp, part.maxTimestamp)
    this.#name = nextRepairName()
    this.#writer = this.#writerAt(part.end)
  }

  /**
   * Starts the next object. Its index of contents names no segment id, so that a restore never mistakes the object for
   * a regular upload. The object counts only if the metadata refers to it.
   */
  #writerAt(base: Offset): PartitionObjectWriter {
    const { partition, segments } = this.#run
    const about = { partition, id: 0 as SegmentId, leaderEpoch: segments[0]!.leaderEpoch, base }
    return new PartitionObjectWriter(this.#deps.clusterId, this.#name, about)
  }
}

const notCleaned = -1 as Offset
