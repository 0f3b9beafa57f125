/**
 * The invariant of a restore. Whatever the cluster did between the backups, every record, committed offset and
 * transaction outcome that was acknowledged before the earliest one is restored if any backup holds it, unless a
 * restored later value replaced it, or retention, a trim or a deletion removed it before the newest backup.
 *
 * What must be there follows from the clients' history. The backups only excuse what none of them holds.
 */
import { type Change, mayShow, never, type PartitionHistory, settledMs, type Write } from './history.ts'

export interface BackupFacts {
  readonly earliestMs: number
  /** When the newest backup was complete. */
  readonly newestMs: number
  /** Whether a restored backup has the record in a replica. */
  holds(mark: string): boolean
  /** Whether a restored backup has a replica of a segment with this offset. */
  covers(partition: PartitionHistory, offset: number): boolean
  /** Whether the operator was told that this offset is lost. */
  isReported(partition: PartitionHistory, offset: number): boolean
}

/** A record that a `read_committed` consumer got. */
export interface Shown {
  readonly offset: number
  /** Null for a tombstone. */
  readonly mark: string | null
}

export interface Finding {
  readonly kind: string
  readonly text: string
}

type Count = (what: string, by?: number) => void

/** The markers of this many producers may follow the last due record. */
const markersMax = 2

export function checkPartition(
  partition: PartitionHistory,
  shown: readonly Shown[],
  facts: BackupFacts,
  count: Count,
): Finding[] {
  const { writes, trims } = partition
  const byMark = new Map(writes.map(write => [write.mark, write]))
  const offsetsOfKind = new Map<string, number[]>()
  const find = (kind: string, offset: number) => offsetsOfKind.set(kind, [...(offsetsOfKind.get(kind) ?? []), offset])
  const trimmedBefore = (isCounted: (trim: (typeof trims)[number]) => boolean) =>
    Math.max(0, ...trims.filter(isCounted).map(({ before }) => before))
  const surelyTrimmed = trimmedBefore(({ acknowledgedMs }) => acknowledgedMs < facts.earliestMs)
  const perhapsTrimmed = trimmedBefore(({ sentMs }) => sentMs < facts.newestMs)

  const shownMarks = new Set<string>()
  const newestOfKey = new Map<string | null, { readonly offset: number; readonly write: Write }>()
  for (const { offset, mark } of shown) {
    const write = mark === null ? writes.findLast(one => one.isTombstone && one.offset === offset) : byMark.get(mark)
    if (mark === null && write === undefined && writes.some(one => one.isTombstone && one.offset === null)) continue
    if (write === undefined || (write.offset ?? offset) !== offset || shownMarks.has(write.mark))
      find('wrong record', offset)
    else if (!mayShow(write)) find('aborted record shows', offset)
    else if (offset < surelyTrimmed) find('trimmed record shows', offset)
    else if (offset < perhapsTrimmed) count('restore: records whose later trim was undone')
    if (write === undefined) continue
    shownMarks.add(write.mark)
    newestOfKey.set(write.key, { offset, write })
  }

  const due = writes.filter(write => settledMs(write) < facts.earliestMs)
  const dueEnd = Math.max(0, ...due.map(({ offset }) => (offset as number) + 1))
  /** A transaction's record also needs its marker, which follows somewhere up to the end of the due records. */
  const firstNotHeld = ({ mark, transaction }: Write, offset: number): number | null => {
    if (!facts.holds(mark)) return offset
    for (let at = offset; transaction !== null && at <= dueEnd; at++) if (!facts.covers(partition, at)) return at
    return null
  }
  for (const write of due) {
    const offset = write.offset as number
    const newest = partition.isCompacted ? newestOfKey.get(write.key) : undefined
    if (shownMarks.has(write.mark)) count('restore: due records that show')
    else if (newest !== undefined && newest.offset > offset) count('restore: due records that a later value replaced')
    else if (write.isTombstone) {
      if (newest === undefined || newest.write.isTombstone) count('restore: deleted keys that stay deleted')
      else if (mustDelete(write, newest.offset)) find('deleted key shows', newest.offset)
    } else if (offset < perhapsTrimmed || isRemoved(partition, write, facts.newestMs))
      count('restore: due records that were removed')
    else {
      const missing = firstNotHeld(write, offset)
      if (missing === null) find('lost', offset)
      else if (isReportedFrom(write, missing)) count('restore: due records that no backup holds')
      else if (!isReplaced(partition, write)) find('unreported loss', offset)
    }
  }
  return Array.from(offsetsOfKind, ([kind, offsets]) => ({ kind, text: `offsets ${rangesText(offsets)}` }))

  /** A transaction that is open at a reported gap counts as aborted, also with records that only a staged replica has. */
  function isReportedFrom({ transaction }: Write, missing: number): boolean {
    for (let at = missing; at <= (transaction === null ? missing : Math.max(dueEnd + markersMax, missing)); at++)
      if (facts.isReported(partition, at)) return true
    return false
  }

  /** A tombstone that no backup holds deletes nothing, if the operator was told of its loss. */
  function mustDelete(tombstone: Write, shownOffset: number): boolean {
    const offset = tombstone.offset as number
    const missing = firstNotHeld(tombstone, offset)
    return shownOffset < offset && (missing === null || !facts.isReported(partition, missing))
  }
}

/** Whether retention, a tombstone or the topic's deletion may have removed the record before `untilMs`. */
function isRemoved(partition: PartitionHistory, write: Write, untilMs: number): boolean {
  const later = laterThan(partition, write).filter(({ sentMs }) => sentMs < untilMs)
  if (later.some(one => one.isTombstone && one.key === write.key && mayShow(one))) return true
  const laterBytes = later.reduce((sum, { batchBytes }) => sum + batchBytes, 0)
  return partition.deletedMs < untilMs || laterBytes >= partition.retentionBytes
}

/** Whether compaction may have removed the record, which no node reports as a loss. */
const isReplaced = (partition: PartitionHistory, write: Write): boolean =>
  partition.isCompacted && laterThan(partition, write).some(one => one.key === write.key && mayShow(one))

const laterThan = ({ writes }: PartitionHistory, write: Write): Write[] =>
  writes.filter(({ offset }) => (offset ?? never) > (write.offset as number))

/**
 * The values that may be restored: that of the last change that was settled before `dueMs`, and those of the changes
 * that may have taken effect after it. If no backup holds that change, any earlier value is allowed too.
 */
export function allowedValues(
  changes: readonly Change[],
  dueMs: number,
  isHeld: (change: Change) => boolean = () => true,
): (string | null)[] {
  const last = changes.findLast(change => settledMs(change) < dueMs)
  const due = last !== undefined && isHeld(last) ? last : undefined
  const allowed = changes.filter(change => mayShow(change) && settledMs(change) >= (due?.sentMs ?? 0))
  return [...(due === undefined ? [null] : []), ...allowed.map(({ value }) => value)]
}

function rangesText(offsets: readonly number[]): string {
  const all = new Set(offsets.toSorted((a, b) => a - b))
  const ranges = [...all].filter(offset => !all.has(offset - 1))
  const text = ranges.map(from => {
    let to = from
    while (all.has(to + 1)) to++
    return to === from ? `${from}` : `${from} to ${to}`
  })
  return text.join(', ')
}
