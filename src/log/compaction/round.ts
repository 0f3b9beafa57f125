/**
 * A round of compaction over one partition: the plan's segments are read twice and written anew, a group of them at a time, beside the old
 * ones. What becomes of the new ones is the caller's to decide; a group is begun when the one before has taken its place, since a
 * tombstone must not go before what it deletes.
 */

import { systemCode, TidelogError } from '../../base/errors.ts'
import type { Offset, SegmentId } from '../../base/ids.ts'
import { invariant } from '../../base/invariant.ts'
import { mayDeleteByAge } from '../../io/clock.ts'
import type {
  AbortedTransaction,
  FilePiece,
  Gone,
  LastOfProducer,
  NewSegmentEnd,
  Remote,
  RoundWork,
} from '../../io/compaction.ts'
import type { Compute } from '../../io/compute.ts'
import { turnsOf } from '../background-pace.ts'
import type { PartitionLog } from '../partition-log.ts'
import type { SealBody } from '../seal-file.ts'
import type { SegmentCopy } from '../segment-copy.ts'
import { type Feeding, feed, feedFrom, feedMemory } from './feed.ts'
import { type NewSegment, NewSegmentFile } from './new-segment.ts'
import { groupsOf, type Plan, type SealedSegment } from './plan.ts'
import type { Inherited } from './segment-draft.ts'

export interface RoundParts {
  readonly log: PartitionLog
  readonly compute: Compute
  /** Memory for the newest offsets of keys. */
  readonly mapBytesMax: number
  readonly segmentBytes: number
  readonly indexIntervalBytes: number
  readonly deleteRetentionMs: number
  /** Those that have an offset in `[from, to)`. */
  readonly abortedIn: (from: Offset, to: Offset) => Promise<readonly AbortedTransaction[]>
  readonly producers: readonly LastOfProducer[]
  /** Throws where the work is not wanted any more. */
  readonly check: () => void
  /** An id for a segment that is about to be written. */
  readonly takeId: () => Promise<SegmentId>
  /** Puts the new segment in the place of the old ones. False: it did not come to that, and the round is over. */
  readonly replace: (made: Made) => Promise<boolean>
  /** Removes what was written of a segment that is not wanted. */
  readonly discard: (segment: Pick<NewSegment, 'id' | 'base'>) => Promise<void>
  /** Null where all segments of the plan are on the disk. */
  readonly store: RoundStore | null
}

/** For the segments whose place is not the disk. */
export interface RoundStore {
  batchesOf(segment: SealedSegment): AsyncIterable<Buffer>
  /** Of segments that were read, for a seal file. */
  inheritedBy(group: readonly SealedSegment[]): Promise<Omit<Inherited, 'cleanedTo'>>
  /** A new segment in the object store. `end` is called in any case. */
  begin(group: readonly SealedSegment[]): {
    add(batches: Uint8Array): Promise<void>
    /** As `RoundParts.replace`. */
    replace(cleanedTo: Offset): Promise<boolean>
    end(): Promise<void>
  }
}

/** One segment in the place of several. */
export interface Made extends NewSegment, Pick<NewSegmentEnd, 'bytes' | 'maxTimestamp' | 'checksum'> {
  readonly old: readonly SegmentId[]
  readonly gone: Gone
  readonly cleanedTo: Offset
}

/** How much went, in all. */
export async function runRound(plan: Plan, parts: RoundParts): Promise<Gone & { segments: number }> {
  const { log, compute, producers, deleteRetentionMs, mapBytesMax, check } = parts
  const { clock, random } = log.store.io
  const { segments, dirtyFrom, newest } = plan
  const dirty = segments.filter(({ end }) => end > dirtyFrom)
  const end = segments.at(-1)?.end as Offset
  const aborted = await parts.abortedIn(segments[0]?.base as Offset, end)
  const abortedInDirty = await parts.abortedIn(dirtyFrom, end)
  const records = await recordsIn(log, dirty)
  const feeding = {
    log,
    check,
    store: parts.store,
    memory: feedMemory(
      segments.map(one => (one.place === 'disk' ? copyOf(log, one) : one)),
      compute,
    ),
  }
  const nowMs = clock.nowMs()
  const secret = random.bytes(8)
  const work = compute.compaction<Inherited>({
    ...{ records, mapBytesMax, secret, dirtyFrom, nowMs, deleteRetentionMs, aborted, abortedInDirty, producers },
    keepsExpired: !mayDeleteByAge(clock),
    newest: newest === null ? null : { base: newest.base, end: newest.end },
  })
  try {
    const mappedEnd = await mapNewest(dirty, work, feeding)
    await work.startCleaning(mappedEnd)
    return await cleanAll(plan, { work, feeding, mappedEnd }, parts)
  } finally {
    work.close()
  }
}

/** The first pass. Resolves to where the map ends: behind the last segment, or at the record for which it had no room. */
async function mapNewest(
  dirty: readonly SealedSegment[],
  work: Remote<RoundWork<Inherited>>,
  feeding: Sources,
): Promise<Offset> {
  const turns = turnsOf(feeding.log.store)
  let full: Offset | null = null
  for (const segment of dirty) {
    await feedSegment(segment, feeding, async piece => {
      full = await turns.think(() => work.noteKeys(piece))
      return full === null
    })
    if (full !== null) return full
  }
  return dirty.at(-1)?.end as Offset
}

interface Sources extends Feeding {
  readonly store: RoundStore | null
}

function feedSegment(
  segment: SealedSegment,
  sources: Sources,
  take: (piece: FilePiece) => Promise<boolean>,
): Promise<void> {
  const { id, base, end, leaderEpoch, bytes, place } = segment
  if (place === 'disk') return feed(copyOf(sources.log, segment), sources, take)
  const file = { path: `segment ${id} in the object store`, base, end, leaderEpoch, bytes }
  return feedFrom(storeOf(sources).batchesOf(segment), file, sources, take)
}

function storeOf({ store }: Sources): RoundStore {
  invariant(store !== null, 'a round with segments in the object store has one')
  return store
}

interface Making {
  readonly work: Remote<RoundWork<Inherited>>
  readonly feeding: Sources
  readonly mappedEnd: Offset
}

async function cleanAll(
  { segments, newest }: Plan,
  making: Making,
  parts: RoundParts,
): Promise<Gone & { segments: number }> {
  const total = { segments: 0, records: 0, bytes: 0 }
  const reached = segments.filter(({ base }) => base < making.mappedEnd)
  const groups = groupsOf(
    reached.filter(one => one !== newest),
    parts.segmentBytes,
  )
  if (newest !== null && reached.at(-1) === newest) groups.push([newest])
  for (const group of groups) {
    const staysInStore = group.some(({ place }) => place === 'stored' || place === 'tiered')
    const gone = await (staysInStore ? replaceInStore : replaceOnDisk)(group, making, parts)
    if (gone === 'clean') continue
    if (gone === 'refused') break
    total.segments += group.length
    total.records += gone.records
    total.bytes += gone.bytes
  }
  return total
}

type Replaced = Gone | 'clean' | 'refused'

async function replaceOnDisk(group: readonly SealedSegment[], making: Making, parts: RoundParts): Promise<Replaced> {
  const made = await makeOne(group, making, parts)
  if (made === null) return 'clean'
  return (await parts.replace(made)) ? made.gone : 'refused'
}

async function replaceInStore(group: readonly SealedSegment[], making: Making, parts: RoundParts): Promise<Replaced> {
  const { base, leaderEpoch } = group[0] as SealedSegment
  const { end } = group.at(-1) as SealedSegment
  const target = storeOf(making.feeding).begin(group)
  try {
    await making.work.startSegment({ id: 0, base, end, leaderEpoch, indexIntervalBytes: parts.indexIntervalBytes })
    await cleanInto(target, group, making)
    const cleanedTo = Math.min(making.mappedEnd, end) as Offset
    // Its objects have directories, and the seal is not used.
    const unsealed = { producers: [], producersAtBase: null, knowsProducers: false, timesSettled: false, cleanedTo }
    const { rest, gone } = await making.work.endSegment(unsealed)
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
  { work, feeding }: Making,
): Promise<void> {
  for (const segment of group) {
    await feedSegment(segment, feeding, async piece => {
      const bytes = await turnsOf(feeding.log.store).think(() => work.clean(piece))
      if (bytes.length > 0) await target.add(bytes)
      return true
    })
  }
}

const nothingGone: Gone = { records: 0, bytes: 0 }

const isCleanAlone = (group: readonly SealedSegment[]) =>
  group.length === 1 && group.every(({ cleanedTo, end }) => cleanedTo >= end)

/** Null where the one segment of the group is clean, and stays. */
async function makeOne(group: readonly SealedSegment[], making: Making, parts: RoundParts): Promise<Made | null> {
  const { log, indexIntervalBytes } = parts
  const [first, last] = [group[0], group.at(-1)]
  invariant(first !== undefined && last !== undefined, 'a group has a segment')
  const { base, leaderEpoch } = first
  const segment: NewSegment = { id: await parts.takeId(), base, end: last.end, leaderEpoch }
  const file = new NewSegmentFile(log.store, log.folder, segment)
  try {
    const copies = first.place === 'disk' ? group.map(one => copyOf(log, one)) : null
    await making.work.startSegment({ ...segment, indexIntervalBytes })
    await cleanInto(file, group, making)
    const cleanedTo = Math.min(making.mappedEnd, last.end) as Offset
    const inherited =
      copies === null
        ? { ...(await storeOf(making.feeding).inheritedBy(group)), cleanedTo }
        : await inheritedBy(copies, cleanedTo)
    const { rest, seal, gone, bytes, maxTimestamp, checksum } = await making.work.endSegment(inherited)
    if (gone === null && isCleanAlone(group)) {
      await file.settle()
      await parts.discard(segment)
      return null
    }
    await file.add(rest)
    await file.finish(seal)
    const old = group.map(({ id }) => id)
    return { ...segment, bytes, maxTimestamp, checksum, old, cleanedTo, gone: gone ?? nothingGone }
  } catch (error) {
    await file.settle()
    await parts.discard(segment).catch(() => {})
    throw error
  }
}

/** What the new segment's seal has from those of the old ones, as far as they are there. */
async function inheritedBy(copies: readonly SegmentCopy[], cleanedTo: Offset): Promise<Inherited> {
  const seals = await Promise.all(copies.map(sealOf))
  const [oldest, newest] = [seals[0], seals.at(-1)]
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
    // There are no more than offsets.
    const seal = segment.place === 'disk' ? await sealOf(copyOf(log, segment)) : null
    records += seal?.records ?? segment.end - segment.base
  }
  return records
}

/** Null where it is lost: the segment counts as one that no round has seen, and the next one gives it another. */
export async function sealOf(copy: SegmentCopy): Promise<SealBody | null> {
  try {
    return (await copy.seal()).body
  } catch (error) {
    if (systemCode(error) === 'ENOENT' || (error instanceof TidelogError && error.code === 'CORRUPT')) return null
    throw error
  }
}

function copyOf(log: PartitionLog, { id }: SealedSegment): SegmentCopy {
  const copy = log.copies.find(one => one.id === id)
  if (copy === undefined) throw new Unwanted()
  return copy
}

/** The segment went meanwhile, with its topic or by retention: no error. */
export class Unwanted extends Error {}
