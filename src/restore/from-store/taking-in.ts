/**
 * Determines, for a restore, what the store has of every partition: the objects that the metadata snapshot references,
 * and those uploaded after it.
 *
 * Uploads complete in any order. If a segment is missing before later ones, a placeholder object for its lost offsets
 * replaces it (`hole-object.ts`).
 */

import { forEachConcurrently } from '../../base/concurrently.ts'
import { TidelogError } from '../../base/errors.ts'
import type { Offset, SegmentId } from '../../base/ids.ts'
import {
  isInDisklessJournal,
  type PartitionId,
  type PartitionKey,
  partitionKey,
  type Segment,
} from '../../chain/segment.ts'
import { transactionTopicName } from '../../cluster/commands.ts'
import type { Metadata } from '../../cluster/metadata.ts'
import { pagesOf } from '../../io/object-store.ts'
import { loadDirectory } from '../../objects/directory.ts'
import type { KnownOutcomes } from '../../objects/holes.ts'
import { parsePartitionKey, partitionFolder } from '../../objects/keys.ts'
import { isLost, orNull } from '../../objects/lost.ts'
import type { ObjectPart } from '../../objects/object-format.ts'
import { readOutcomes } from './coordinator-logs.ts'
import { putHole } from './hole-object.ts'
import { type FoundObjects, nameOf, type RestoreContext, type RestoreIo } from './restore-io.ts'
import { type Kept, keptForTakeover, keptOf, takeIn } from './restored-metadata.ts'

/** How many partitions' folders are listed concurrently. */
const concurrency = 16

export async function takeInAll(
  io: Omit<RestoreContext, 'knownOutcomes'>,
  state: Metadata,
): Promise<Map<PartitionKey, Kept>> {
  const ids = state.allPartitions()
  const all = new Map<PartitionKey, Promise<Kept>>()
  const take = (id: PartitionId): Promise<Kept> => {
    const key = partitionKey(id)
    const taking = all.get(key) ?? takeInOne({ ...io, knownOutcomes }, state, id)
    all.set(key, taking)
    return taking
  }
  let known: Promise<KnownOutcomes> | null = null
  // This cannot deadlock: the partitions of `__transaction_state` contain no transactions themselves, so restoring them
  // never waits for transaction outcomes.
  const knownOutcomes = () => {
    const logs = ids.filter(({ topicId }) => state.topics.get(topicId)?.name === transactionTopicName)
    known ??= readOutcomes(io, logs, take)
    return known
  }
  const unreadable = new Map<PartitionId, TidelogError>()
  await forEachConcurrently(concurrency, ids, async id => {
    try {
      await take(id)
    } catch (error) {
      if (!isUnknown(error)) throw error
      unreadable.set(id, error)
    }
  })
  if (unreadable.size > 0) throw unreadableObjects(ids.flatMap(id => unreadable.get(id) ?? []))
  return new Map(await Promise.all(Array.from(all, async ([key, taking]) => [key, await taking] as const)))
}

/**
 * Whether the error means that a newer version wrote the object. A restore that skipped such an object would lose its
 * records.
 */
const isUnknown = (error: unknown): error is TidelogError => error instanceof TidelogError && error.code === 'FORMAT'

/**
 * Reports all unreadable objects in one error, in partition order, so that the operator need not find them one by one.
 */
function unreadableObjects([first, ...others]: readonly TidelogError[]): TidelogError {
  const { message = '' } = first ?? {}
  const later = [...new Set(others.map(one => one.message))].filter(one => one !== message)
  const named = [message, ...later.slice(0, namedMax - 1)].join('; ')
  const left = later.length - (namedMax - 1)
  return new TidelogError('FORMAT', left > 0 ? `${named}; likewise for ${left} more partitions` : named, first)
}

const namedMax = 10

/**
 * Restores one partition. Uploads complete in any order, so a segment may be missing although later ones exist, even
 * ones that the snapshot does not know. The missing segment is restored as a range of lost offsets, for which readers
 * get an error, so that the later records are not lost with it.
 */
async function takeInOne(io: RestoreContext, state: Metadata, id: PartitionId): Promise<Kept> {
  const partition = state.partition(id)
  if (partition?.chain.some(isInDisklessJournal) === true) return keptForTakeover(partition)
  for (let kept = keptOf(partition as NonNullable<typeof partition>); ; ) {
    const run = await takeInRun(io, state, id, kept)
    const { best, objects } = run
    const [first, ...known] = best.rest
    if (best.chain.length === 0 && first?.end == null) return takeInYoungest(io, state, id, run)
    const isBehind = known.some(({ base, archive }) => archive.length > 0 || objects.has(base))
    const younger = isBehind ? null : await firstYounger(io, state, run)
    if (!isBehind && younger === null) return best
    const end = first?.end ?? younger?.base
    const lost = first ?? goneBehind(best, state)
    const later = younger === null ? known : [...known, { id: younger.segmentId, base: younger.base }]
    const { object, part } = await putHole(io, state, id, {
      kept: best,
      lost: { ...lost, end: end as Offset },
      later,
      objects,
    })
    kept = takeIn(best, { object, part }, state.nextSegmentId, io.nowMs) as Kept
  }
}

/**
 * Finds the first object beyond the restored offsets that would continue the partition if the offsets before it were
 * not missing.
 */
async function firstYounger(
  io: RestoreContext,
  { nextSegmentId }: Metadata,
  { best, objects }: Run,
): Promise<ObjectPart | null> {
  const last = best.chain.at(-1)?.id ?? 0
  const behind = [...objects].filter(([base]) => base > best.end).sort(([a], [b]) => a - b)
  for (const key of behind.slice(0, beginningsMax).flatMap(([, keys]) => keys)) {
    const [part] = (await orNull(loadDirectory(io.store, key)))?.parts ?? []
    if (part === undefined || part.blocks.length === 0) continue
    const isOfOpen = part.segmentId === best.rest.at(-1)?.id
    if (isOfOpen || part.segmentId >= Math.max(nextSegmentId, last)) return part
  }
  return null
}

/** A placeholder for segments that were opened after the snapshot and of which nothing was uploaded. */
function goneBehind({ chain }: Kept, { nextSegmentId }: Metadata): Segment {
  const last = chain.at(-1) as Segment
  return { ...last, id: Math.max(last.id, nextSegmentId) as SegmentId }
}

/**
 * Handles a partition that has no object at the snapshot's log start offset, because retention advanced faster than
 * snapshots were uploaded. The log then starts at the oldest upload that is newer than the snapshot.
 */
async function takeInYoungest(
  io: RestoreContext,
  state: Metadata,
  id: PartitionId,
  { best, objects }: Run,
): Promise<Kept> {
  const behind = [...objects.keys()].filter(base => base > best.end).sort((a, b) => a - b)
  for (const base of behind.slice(0, beginningsMax)) {
    const rest = best.rest.map(segment => ({ ...segment, base }))
    const run = await takeInRun(io, state, id, { chain: [], end: base, rest, logStartOffset: base })
    if (run.best.chain.length === 0) continue
    io.warn(
      `partition ${id.index} of topic ${nameOf(state, id)} begins at offset ${base}: nothing before that is in the store any more`,
    )
    return run.best
  }
  return best
}

/**
 * The most base offsets that are tried when searching for records after a gap. Further objects come from a node of an
 * earlier cluster generation, which may have left many.
 */
const beginningsMax = 100

interface Run {
  readonly best: Kept
  readonly objects: FoundObjects
}

/**
 * Extends the partition's restorable range `from` with the objects that continue it without a gap. Also returns the
 * keys of all objects from the end of `from` on.
 */
async function takeInRun(io: RestoreContext, state: Metadata, id: PartitionId, from: Kept): Promise<Run> {
  const folder = partitionFolder(io.clusterId, id)
  const objects = new Map<Offset, string[]>()
  let kept = from
  let best = kept
  // Several objects may begin at the same offset if an upload was interrupted and repeated. The longest wins.
  for await (const { entries } of pagesOf(io.store, folder, `${folder}${String(kept.end).padStart(20, '0')}`)) {
    for (const { key } of entries) {
      const object = parsePartitionKey(key)
      if (object === null) continue
      objects.set(object.base, [...(objects.get(object.base) ?? []), key])
      if (object.base >= best.end) kept = best
      if (object.base !== kept.end) continue
      const taken = await takeInObject(io, key, object.object, kept, state)
      if (taken !== null && taken.end > best.end) best = taken
    }
  }
  return { best, objects }
}

async function takeInObject(
  { store, nowMs, warn }: RestoreIo,
  key: string,
  object: string,
  kept: Kept,
  { nextSegmentId }: Metadata,
): Promise<Kept | null> {
  try {
    const { parts } = await loadDirectory(store, key)
    const [part] = parts
    // Ignore an earlier restore's placeholders for lost offsets, because the records may exist by now. A placeholder is
    // created again if it is still needed.
    return part === undefined || part.blocks.length === 0 ? null : takeIn(kept, { object, part }, nextSegmentId, nowMs)
  } catch (error) {
    if (!isLost(error)) throw error
    warn(`${error.message}: it was uploaded after the last metadata snapshot, and is skipped`)
    return null
  }
}
