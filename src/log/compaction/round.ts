/**
 * One compaction round over one partition. The plan's segments are read twice and rewritten beside the old files, one
 * group of segments at a time. The caller decides what happens to each new segment. A group starts only after the
 * previous one has been swapped in, because a tombstone must not be removed before the records that it deletes.
 */

import { systemCode, TidelogError } from '../../base/errors.ts'
import type { Offset, SegmentId } from '../../base/ids.ts'
import { invariant } from '../../base/invariant.ts'
import { memoryLimit } from '../../base/memory-budget.ts'
import { mayDeleteByAge } from '../../io/clock.ts'
import type {
  AbortedTransaction,
  FilePiece,
  LastOfProducer,
  NewSegmentEnd,
  Remote,
  RemovedRecords,
  RoundWork,
} from '../../io/compaction.ts'
import type { Compute } from '../../io/compute.ts'
import type { PartitionLog } from '../partition-log.ts'
import type { SealBody } from '../segments/seal-file.ts'
import type { SegmentReplica } from '../segments/segment-replica.ts'
import { type FeedContext, feed, feedFrom, feedMemory } from './feed.ts'
import { type NewSegment, NewSegmentFile } from './new-segment.ts'
import type { CompactionPace } from './pace.ts'
import { groupsOf, type Plan, type SealedSegment } from './plan.ts'
import type { Inherited } from './segment-builder.ts'

export interface RoundDeps {
  readonly log: PartitionLog
  readonly compute: Compute
  readonly pace: CompactionPace
  /** Memory limit of the map from keys to their newest offsets. */
  readonly mapBytesMax: number
  readonly segmentBytes: number
  readonly indexIntervalBytes: number
  readonly deleteRetentionMs: number
  /** Keeps tombstones whose time is over. */
  readonly isRetentionPaused?: boolean
  /** Returns the aborted transactions that overlap `[from, to)`. */
  readonly abortedIn: (from: Offset, to: Offset) => Promise<readonly AbortedTransaction[]>
  readonly producers: readonly LastOfProducer[]
  /** Throws if the round has been cancelled. */
  readonly check: () => void
  /** Allocates the id for a compacted segment that is about to be written. */
  readonly takeId: () => Promise<SegmentId>
  /** Swaps the new segment in for the old ones. Returns false if the swap did not happen, which ends the round. */
  readonly replace: (made: CompactedSegment) => Promise<boolean>
  /** Removes the files of a new segment that will not be used. */
  readonly discard: (segment: Pick<NewSegment, 'id' | 'base'>) => Promise<void>
  /** Null if all segments of the plan are on disk. */
  readonly store: RoundStore | null
}

/** Compaction's access to the segments that are read from the object store, whose `place` is not `disk`. */
export interface RoundStore {
  batchesOf(segment: SealedSegment): AsyncIterable<Buffer>
  /** Returns the state that a new seal file inherits from segments that this round has read. */
  inheritedBy(group: readonly SealedSegment[]): Promise<Omit<Inherited, 'cleanedTo'>>
  /** Starts a new segment in the object store. `end` is always called afterwards. */
  begin(group: readonly SealedSegment[]): {
    add(batches: Uint8Array): Promise<void>
    /** Like `RoundDeps.replace`. */
    replace(cleanedTo: Offset): Promise<boolean>
    end(): Promise<void>
  }
}

/** A compacted segment that replaces the segments in `old`. */
export interface CompactedSegment extends NewSegment, Pick<NewSegmentEnd, 'bytes' | 'maxTimestamp' | 'checksum'> {
  readonly old: readonly SegmentId[]
  readonly gone: RemovedRecords
  readonly cleanedTo: Offset
}

/** When the next tombstone below offset `end` is due. Infinity if there is none. */
export interface Horizon {
  readonly end: Offset
  readonly dueMs: number
}

export interface RoundResult extends RemovedRecords {
  /** How many segments the round has replaced. */
  readonly segments: number
  /** Null if the round has not looked at all tombstones. */
  readonly horizon: Horizon | null
}

export const runRound = (plan: Plan, deps: RoundDeps): Promise<RoundResult> =>
  withKeyMap(plan, deps, making => cleanAll(plan, making, deps))

/** Reads clean segments like a round, but writes nothing. If a round would remove something now, that counts as due. */
export function findHorizon(plan: Plan, deps: RoundDeps): Promise<Horizon | null> {
  return withKeyMap(plan, deps, async making => {
    for (const segment of plan.segments) {
      const { base, end, leaderEpoch } = segment
      await making.work.startSegment({ id: 0, base, end, leaderEpoch, indexIntervalBytes: deps.indexIntervalBytes })
      await cleanInto({ add: async () => {} }, [segment], making)
      const { gone } = await endSegment(making, { ...unsealed, cleanedTo: end })
      if (gone !== null && gone.records > 0) return { end: making.mappedEnd, dueMs: 0 }
    }
    return making.horizon
  })
}

/** Runs the first pass, and then `secondPass`. */
async function withKeyMap<T>(
  plan: Plan,
  deps: RoundDeps,
  secondPass: (making: CleanContext) => Promise<T>,
): Promise<T> {
  const { log, compute, producers, deleteRetentionMs, mapBytesMax, check } = deps
  const { clock, random } = log.logManager.io
  const { segments, dirtyFrom, newest } = plan
  const dirty = segments.filter(({ end }) => end > dirtyFrom)
  const end = segments.at(-1)?.end as Offset
  const aborted = await deps.abortedIn(segments[0]?.base as Offset, end)
  const abortedInDirty = await deps.abortedIn(dirtyFrom, end)
  const records = await recordsIn(log, dirty)
  const feeding = {
    log,
    check,
    pace: deps.pace,
    store: deps.store,
    memory: feedMemory(
      segments.map(one => (one.place === 'disk' ? replicaOf(log, one) : one)),
      compute,
    ),
  }
  const nowMs = clock.nowMs()
  const secret = random.bytes(8)
  const keepsExpired = deps.isRetentionPaused === true || !mayDeleteByAge(clock)
  const work = compute.compaction<Inherited>({
    records,
    mapBytesMax,
    secret,
    dirtyFrom,
    nowMs,
    deleteRetentionMs,
    aborted,
    abortedInDirty,
    producers,
    keepsExpired,
    newest: newest === null ? null : { base: newest.base, end: newest.end },
  })
  try {
    const mappedEnd = (await mapNewest(dirty, work, feeding)) ?? end
    await work.startCleaning(mappedEnd)
    const horizon = keepsExpired ? null : { end: mappedEnd, dueMs: Number.POSITIVE_INFINITY }
    return await secondPass({ work, feeding, mappedEnd, horizon })
  } finally {
    work.close()
  }
}

/** The first pass. Resolves to the offset of the first record that did not fit in the key map, or null if all did. */
async function mapNewest(
  dirty: readonly SealedSegment[],
  work: Remote<RoundWork<Inherited>>,
  feeding: Sources,
): Promise<Offset | null> {
  let full: Offset | null = null
  for (const segment of dirty) {
    await feedSegment(segment, feeding, async piece => {
      full = await feeding.pace.think(() => work.noteKeys(piece))
      return full === null
    })
    if (full !== null) return full
  }
  return null
}

interface Sources extends FeedContext {
  readonly store: RoundStore | null
}

/**
 * The share of a memory limit that one job of the thread gets as stored bytes. lz4 expands them up to 255 times, and
 * the buffers of native codecs are freed only between jobs.
 */
const jobShare = 1 / 8192

function feedSegment(
  segment: SealedSegment,
  sources: Sources,
  take: (piece: FilePiece) => Promise<boolean>,
): Promise<void> {
  const { id, base, end, leaderEpoch, bytes, place } = segment
  const takeAll = memoryLimit() === 0 ? take : inPartsOf(Math.ceil(memoryLimit() * jobShare), take)
  if (place === 'disk') return feed(replicaOf(sources.log, segment), sources, takeAll)
  const file = { path: `segment ${id} in the object store`, base, end, leaderEpoch, bytes }
  return feedFrom(storeOf(sources).batchesOf(segment), file, sources, takeAll)
}

function inPartsOf(bytesMax: number, take: (piece: FilePiece) => Promise<boolean>) {
  return async ({ file, position, bytes }: FilePiece) => {
    for (let at = 0; at < bytes.length; at += bytesMax)
      if (!(await take({ file, position: position + at, bytes: bytes.subarray(at, at + bytesMax) }))) return false
    return true
  }
}

function storeOf({ store }: Sources): RoundStore {
  invariant(store !== null, 'a round with segments in the object store has one')
  return store
}

interface CleanContext {
  readonly work: Remote<RoundWork<Inherited>>
  readonly feeding: Sources
  readonly mappedEnd: Offset
  /** Covers the segments that have been cleaned so far. */
  horizon: Horizon | null
}

/** For segments without a seal file. In the object store, each object has its own index and producer state. */
const unsealed = { producers: [], producersAtBase: null, knowsProducers: false, timesSettled: false }

async function endSegment(making: CleanContext, inherited: Inherited): Promise<NewSegmentEnd> {
  const ended = await making.work.endSegment(inherited)
  making.horizon &&= { ...making.horizon, dueMs: Math.min(making.horizon.dueMs, ended.horizonMs) }
  return ended
}

async function cleanAll({ segments, newest }: Plan, making: CleanContext, deps: RoundDeps): Promise<RoundResult> {
  const total = { segments: 0, records: 0, bytes: 0 }
  const reached = segments.filter(({ base }) => base < making.mappedEnd)
  const groups = groupsOf(
    reached.filter(one => one !== newest),
    deps.segmentBytes,
  )
  if (newest !== null && reached.at(-1) === newest) groups.push([newest])
  for (const group of groups) {
    const staysInStore = group.some(({ place }) => place === 'stored' || place === 'tiered')
    const gone = await (staysInStore ? replaceInStore : replaceOnDisk)(group, making, deps)
    if (gone === 'clean') continue
    if (gone === 'refused') return { ...total, horizon: null }
    total.segments += group.length
    total.records += gone.records
    total.bytes += gone.bytes
  }
  return { ...total, horizon: making.horizon }
}

type Replaced = RemovedRecords | 'clean' | 'refused'

async function replaceOnDisk(
  group: readonly SealedSegment[],
  making: CleanContext,
  deps: RoundDeps,
): Promise<Replaced> {
  const made = await makeOne(group, making, deps)
  if (made === null) return 'clean'
  return (await deps.replace(made)) ? made.gone : 'refused'
}

async function replaceInStore(
  group: readonly SealedSegment[],
  making: CleanContext,
  deps: RoundDeps,
): Promise<Replaced> {
  const { base, leaderEpoch } = group[0] as SealedSegment
  const { end } = group.at(-1) as SealedSegment
  const target = storeOf(making.feeding).begin(group)
  try {
    await making.work.startSegment({ id: 0, base, end, leaderEpoch, indexIntervalBytes: deps.indexIntervalBytes })
    await cleanInto(target, group, making)
    const cleanedTo = Math.min(making.mappedEnd, end) as Offset
    const { rest, gone } = await endSegment(making, { ...unsealed, cleanedTo })
    if (gone === null && isCleanAlone(group)) return 'clean'
    await target.add(rest)
    return (await target.replace(cleanedTo)) ? (gone ?? nothingGone) : 'refused'
  } finally {
    await target.end()
  }
}

async function cleanInto(
  target: { add(bytes: Uint8Array): Promise<void> },
  group: readonly SealedSegment[],
  { work, feeding }: CleanContext,
): Promise<void> {
  for (const segment of group) {
    await feedSegment(segment, feeding, async piece => {
      // Output is gathered to half a piece, so that the rest of the input that completes it seldom needs a second sync.
      const bytes = await feeding.pace.think(() => work.clean(piece, feeding.pace.pieceBytes / 2))
      if (bytes.length > 0) await target.add(bytes)
      return true
    })
  }
}

const nothingGone: RemovedRecords = { records: 0, bytes: 0 }

const isCleanAlone = (group: readonly SealedSegment[]) =>
  group.length === 1 && group.every(({ cleanedTo, end }) => cleanedTo >= end)

/**
 * Writes the compacted segment for a group of adjacent segments. Returns null if the group is a single segment that is
 * already clean and unchanged.
 */
async function makeOne(
  group: readonly SealedSegment[],
  making: CleanContext,
  deps: RoundDeps,
): Promise<CompactedSegment | null> {
  const { log, indexIntervalBytes } = deps
  const first = group[0]
  const last = group.at(-1)
  invariant(first !== undefined && last !== undefined, 'a group has a segment')
  const { base, leaderEpoch } = first
  const segment: NewSegment = { id: await deps.takeId(), base, end: last.end, leaderEpoch }
  const file = new NewSegmentFile(log.logManager, log.folder, segment, deps.pace)
  try {
    const replicas = first.place === 'disk' ? group.map(one => replicaOf(log, one)) : null
    await making.work.startSegment({ ...segment, indexIntervalBytes })
    await cleanInto(file, group, making)
    const cleanedTo = Math.min(making.mappedEnd, last.end) as Offset
    const inherited =
      replicas === null
        ? { ...(await storeOf(making.feeding).inheritedBy(group)), cleanedTo }
        : await inheritedBy(replicas, cleanedTo)
    const { rest, seal, gone, bytes, maxTimestamp, checksum } = await endSegment(making, inherited)
    if (gone === null && isCleanAlone(group)) {
      await file.settle()
      await deps.discard(segment)
      return null
    }
    await file.add(rest)
    await file.finish(seal)
    const old = group.map(({ id }) => id)
    return { ...segment, bytes, maxTimestamp, checksum, old, cleanedTo, gone: gone ?? nothingGone }
  } catch (error) {
    await file.settle()
    await deps.discard(segment).catch(() => {})
    throw error
  }
}

/**
 * Collects the state that the new seal file inherits from the old segments' seal files, as far as those are readable.
 */
async function inheritedBy(replicas: readonly SegmentReplica[], cleanedTo: Offset): Promise<Inherited> {
  const seals = await Promise.all(replicas.map(sealOf))
  const oldest = seals[0]
  const newest = seals.at(-1)
  return {
    producersAtBase: oldest?.producersAtBase ?? null,
    producers: newest?.producers ?? [],
    knowsProducers: newest?.knowsProducers ?? false,
    timesSettled: seals.every(seal => seal?.timesSettled === true),
    cleanedTo,
  }
}

async function recordsIn(log: PartitionLog, segments: readonly SealedSegment[]): Promise<number> {
  let records = 0
  for (const segment of segments) {
    // Without a seal file, use the number of offsets as an upper bound.
    const seal = segment.place === 'disk' ? await sealOf(replicaOf(log, segment)) : null
    records += seal?.records ?? segment.end - segment.base
  }
  return records
}

/**
 * Returns null if the seal file is missing or corrupt. The segment then counts as never compacted, and the next round
 * writes a new seal file.
 */
export async function sealOf(replica: SegmentReplica): Promise<SealBody | null> {
  try {
    return (await replica.seal()).body
  } catch (error) {
    if (systemCode(error) === 'ENOENT' || (error instanceof TidelogError && error.code === 'CORRUPT')) return null
    throw error
  }
}

function replicaOf(log: PartitionLog, { id }: SealedSegment): SegmentReplica {
  const replica = log.replicas.find(one => one.id === id)
  if (replica === undefined) throw new SegmentDeleted()
  return replica
}

/** Not a failure: the segment was deleted meanwhile, with its topic or by retention, or may have been. */
export class SegmentDeleted extends Error {}
