/**
 * Recovers the records of a closed journal in the object store, and determines where its segments end:
 *
 *     seal ──► directories of the shared objects ──► numbered objects, rewritten as more shared objects ──► `takeIn` commands
 *
 * The `takeIn` commands record the result in the metadata, and the caller proposes them. Any node may do all this,
 * several at once, and may start over after any step. All find the same ends, because nothing that they read changes
 * until the last segment is recorded.
 */
import { joinCrc32c } from '../../base/crc32c.ts'
import type { Offset, SegmentId } from '../../base/ids.ts'
import { withinBudget } from '../../base/memory-budget.ts'
import { flattenRope } from '../../base/rope.ts'
import type { PartitionId, Placement, UploadedRange } from '../../chain/segment.ts'
import type { CommandOf } from '../../cluster/commands.ts'
import type { DisklessJournal, DisklessJournalSegment } from '../../cluster/diskless-journals.ts'
import type { Metadata } from '../../cluster/metadata.ts'
import { batchUnsummedBytes } from '../../wire/record-batch.ts'
import { type ClusterId, journalObjectKey, type ObjectName, type ObjectRef, sharedObjectKey } from '../keys.ts'
import { isLost } from '../lost.ts'
import { type DisklessJournalObject, type DisklessJournalPart, decodeJournalObject } from './journal-object.ts'
import { type JournalStore, sealJournal } from './sealing.ts'
import { loadSharedRanges, putShared, SharedObjectWriter, type SharedRange } from './shared-object.ts'

export interface TakeoverIo {
  readonly clusterId: ClusterId
  /**
   * The cluster's object store, which has the shared objects. Like `journalStore`, it retries requests when that may
   * help.
   */
  readonly store: JournalStore
  /**
   * The store that holds the journal's numbered objects, according to the metadata. Null for a volume that is declared
   * lost.
   */
  readonly journalStore: JournalStore | null
  /** Returns an object name that was never used before. */
  readonly nextName: () => ObjectName
  /** Called when acknowledged records are missing. Throws unless an operator has accepted the loss. */
  readonly onLoss: (what: string) => void
}

/** The records recovered for one segment, contiguous from its base offset. */
export interface TakenSegment extends DisklessJournalSegment {
  readonly archive: UploadedRange[]
  bytes: number
  maxTimestamp: number
  checksum: number
  /**
   * The end offset of the records recovered so far: those in `archive`, and those still in memory for the next shared
   * object.
   */
  end: Offset
  /** True if records may be missing. */
  isCut: boolean
}

/** Up to this much of the journal is held in memory, and then uploaded as one shared object. */
const heldBytesMax = 64 << 20
const getsMax = 32
const getsBytesMax = 32 << 20
/** Reads are repeated because a store may corrupt a response. */
const readsMax = 3

export async function takeOverJournal(
  io: TakeoverIo,
  journal: DisklessJournal,
  pending: readonly DisklessJournalSegment[],
): Promise<TakenSegment[]> {
  let isDamaged = false
  const onLoss = (what: string) => {
    io.onLoss(what)
    isDamaged = true
  }
  const orNull = <T>(read: () => Promise<T>) => readSound(read, onLoss)
  const { journalStore } = io
  if (journalStore === null) onLoss(`the volume ${journal.store} with the journal of node ${journal.nodeId} is missing`)
  const sizes =
    journalStore && (await sealJournal(journalStore, io.clusterId, journal, key => onLoss(`${key} is missing`)))
  const found = new RecoveredSegments(io, journal.id, pending)
  const shared = journal.shared.map(ref => orNull(() => loadSharedRanges(io.store, sharedObjectKey(io.clusterId, ref))))
  for (const [i, stretches] of (await Promise.all(shared)).entries())
    found.noteShared(journal.shared[i] as ObjectRef, stretches ?? [])
  const load = async ([number, length]: readonly [number, number]) => {
    const key = journalObjectKey(io.clusterId, journal.id, number)
    const { bytes } = await (journalStore as JournalStore).get(key, { from: 0, length })
    return decodeJournalObject(flattenRope(bytes), key, journal.id, number)
  }
  for (const group of groupsOf(sizes ?? new Map())) {
    const objects = await Promise.all(group.map(one => orNull(() => load(one))))
    for (const object of objects) if (object !== null) found.noteObject(object)
    if (found.heldBytes >= withinBudget('journal', heldBytesMax)) await found.putHeld()
  }
  await found.putHeld()
  for (const taken of found.all()) {
    const { id, end } = taken.segment
    if (end !== null && taken.end < end) taken.isCut = true
    if (taken.isCut) io.onLoss(`segment ${id} lacks its records from offset ${taken.end} on`)
    // A lost object may have held the newest records of any open segment.
    if (end === null && isDamaged) taken.isCut = true
  }
  return found.all()
}

const lossesPerLine = 50
const lossesMax = 1000

/**
 * Formats log lines that say where partitions end or have a gap after an accepted loss. It is unknown how many records
 * an open segment had.
 */
export function lossLines(metadata: Metadata, taken: readonly TakenSegment[]): string[] {
  const losses = taken.flatMap(({ partition, segment, end, isCut }) => {
    const topic = metadata.topics.get(partition.topicId)
    if (!isCut || topic === undefined || end === segment.end) return []
    const what = segment.end === null ? `continues at offset ${end}` : `lacks offsets ${end} to ${segment.end - 1}`
    return [`${topic.name}-${partition.index} ${what}`]
  })
  losses.sort(new Intl.Collator('en', { numeric: true }).compare)
  const lines: string[] = []
  for (let from = 0; from < Math.min(losses.length, lossesMax); from += lossesPerLine) {
    const some = losses.slice(from, from + lossesPerLine).join(', ')
    lines.push(`these partitions may have lost records, and new records reuse the offsets of a lost end: ${some}`)
  }
  if (losses.length > lossesMax) lines.push(`${losses.length - lossesMax} more segments may have lost records`)
  return lines
}

class RecoveredSegments {
  heldBytes = 0
  readonly #io: TakeoverIo
  readonly #journal: number
  readonly #segments = new Map<SegmentId, TakenSegment>()
  readonly #held = new Map<SegmentId, DisklessJournalPart[]>()

  constructor(io: TakeoverIo, journal: number, pending: readonly DisklessJournalSegment[]) {
    this.#io = io
    this.#journal = journal
    for (const one of pending) {
      const nothing = { archive: [], bytes: 0, maxTimestamp: -1, checksum: 0, end: one.segment.base, isCut: false }
      this.#segments.set(one.segment.id, { ...one, ...nothing })
    }
  }

  all(): TakenSegment[] {
    return [...this.#segments.values()]
  }

  noteShared(object: ObjectRef, stretches: readonly SharedRange[]): void {
    for (const stretch of stretches) if (this.#goesOn(stretch)) this.#addRange(object, stretch)
  }

  noteObject({ parts }: DisklessJournalObject): void {
    for (const part of parts) {
      if (!this.#goesOn(part)) continue
      const held = this.#held.get(part.segment) ?? []
      held.push(part)
      this.#held.set(part.segment, held)
      this.heldBytes += part.batches[0]?.length ?? 0
    }
  }

  async putHeld(): Promise<void> {
    if (this.#held.size === 0) return
    const { clusterId, nextName, store } = this.#io
    const writer = new SharedObjectWriter(clusterId, this.#journal, nextName())
    for (const [id, parts] of this.#held) {
      const { partition, segment } = this.#segments.get(id) as TakenSegment
      writer.add(partition, segment, joined(parts))
    }
    this.#held.clear()
    this.heldBytes = 0
    const object = writer.finish()
    await putShared(store, object)
    for (const stretch of object.stretches) this.#addRange(object.ref, stretch)
  }

  /**
   * Whether this offset range continues its segment; if so, advances the segment's end. Skips a range that a shared
   * object already has, and ranges beyond a sealed segment's end, which were not committed in that segment.
   */
  #goesOn({ segment, base, end }: Pick<DisklessJournalPart, 'segment' | 'base' | 'end'>): boolean {
    const taken = this.#segments.get(segment)
    if (taken === undefined || end <= taken.end || end > (taken.segment.end ?? end)) return false
    if (base !== taken.end) taken.isCut = true
    if (taken.isCut) return false
    taken.end = end
    return true
  }

  #addRange(object: ObjectRef, stretch: SharedRange): void {
    const { segment, position, length, base, end, crc, maxTimestamp, checksum, batches } = stretch
    const taken = this.#segments.get(segment) as TakenSegment
    taken.archive.push({ object, position, length, base, end, crc, etag: '' })
    taken.bytes += length
    taken.maxTimestamp = Math.max(taken.maxTimestamp, maxTimestamp)
    taken.checksum = joinCrc32c(taken.checksum, checksum, batches * batchUnsummedBytes)
  }
}

function joined(parts: readonly DisklessJournalPart[]): DisklessJournalPart {
  const producers = new Map(parts.flatMap(part => part.producers.map(state => [state.producerId, state] as const)))
  const { end } = parts.at(-1) as DisklessJournalPart
  const batches = parts.flatMap(part => part.batches)
  return { ...(parts[0] as DisklessJournalPart), end, batches, producers: [...producers.values()] }
}

/** Splits the objects into groups that are fetched concurrently. */
function* groupsOf(sizes: ReadonlyMap<number, number>): Generator<(readonly [number, number])[]> {
  let group: (readonly [number, number])[] = []
  let bytes = 0
  for (const entry of sizes) {
    group.push(entry)
    bytes += entry[1]
    if (group.length < getsMax && bytes < withinBudget('journal', getsBytesMax)) continue
    yield group
    group = []
    bytes = 0
  }
  yield group
}

/**
 * Reads an object, with retries. Returns null if it is missing or corrupt on every attempt and `onLoss` does not throw.
 */
async function readSound<T>(read: () => Promise<T>, onLoss: (what: string) => void): Promise<T | null> {
  for (let reads = 1; ; reads++) {
    try {
      return await read()
    } catch (error) {
      if (!isLost(error)) throw error
      if (reads < readsMax) continue
      onLoss(error.message)
      return null
    }
  }
}

/** The size limit of a `takeIn` command, and the approximate encoded sizes of its elements. */
const commandBytesMax = 512 * 1024
const segmentBytes = 200
const rangeBytes = 100

/**
 * Builds the metadata commands that record the recovered segments. For a partition whose open segment was recovered,
 * `place` returns the placement of the next segment. If `place` returns null, the controller opens that segment.
 */
export function* takeInCommands(
  journal: number,
  all: readonly TakenSegment[],
  nowMs: number,
  place: (partition: PartitionId) => Placement | null,
): Generator<CommandOf<'takeIn'>> {
  let segments: CommandOf<'takeIn'>['segments'][number][] = []
  let size = 0
  for (const [i, { partition, segment, archive, bytes, maxTimestamp, checksum, isCut }] of all.entries()) {
    const next = segment.end === null ? place(partition) : null
    const where = { topicId: partition.topicId, partition: partition.index, segment: segment.id }
    // Avoid 0, which stands for an unknown checksum.
    const facts = { bytes, maxTimestamp, checksum: checksum || 1, isCut }
    segments.push({ ...where, ...facts, archive, next: next === null ? [] : [next] })
    size += segmentBytes + archive.length * rangeBytes
    if (size < commandBytesMax && i < all.length - 1) continue
    yield { do: 'takeIn', journal, segments, nowMs }
    segments = []
    size = 0
  }
}
