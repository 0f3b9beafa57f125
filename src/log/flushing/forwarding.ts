/**
 * Forwarding rewrites the entries that are still needed at the head of the journal, so that its oldest files can be
 * freed. Three kinds of entries keep a journal long although little of it is needed:
 *
 * - thin runs (a few small batches) in thousands of partitions: flushing them would cost one sync each;
 * - stuck runs, which may not be flushed yet: they wait indefinitely for nodes that are down;
 * - drop entries of replicas, which stay until the replica's files are deleted some time later.
 *
 *     file 1      file 2      file 3            file 4 begins
 *     a0 b0 …     a1 …        b1 …              a0 a1 b0 b1, then new entries
 *
 * Forwarded entries come first in a new file, and include all batches that the journal has of a replica. Any reader of
 * the journal therefore sees a replica's batches in order. For the same reason, the files that held them are freed in
 * one step (`JournalFile.goesWith`), and only after the forwarded entries are synced.
 *
 * Limits: forwarding writes no more than other entries have written since, and at most an eighth of the journal's size
 * limit per round. A round must also fit in the new file and the spares, not counting the last spare. So a round can
 * always finish, even if the disk fills up, and the metadata still has space. If a round needs more files, more spares
 * are prepared; the rest is left to the flusher.
 */
import type { Rope } from '../../base/rope.ts'
import type { JournalEntry } from '../journal/journal-entry.ts'
import type { JournalFile, JournalFiles } from '../journal/journal-files.ts'
import { type EntryKind, entryHeaderBytes, groupHeaderBytes, toSector } from '../journal/journal-format.ts'
import { type CachedBytes, lend } from '../segments/log-cache.ts'

/** A journal entry that keeps its journal file from being freed. */
export interface Pinned extends Pick<JournalEntry, 'kind' | 'segmentId' | 'base' | 'end' | 'body'> {
  file: JournalFile | null
  /** Releases the journal file, which the entry no longer needs. */
  unpin(): void
  /** The cache memory that holds its bytes, if that memory may be reused later. */
  readonly cached?: Pick<CachedBytes, 'slabs'>
}

/** A run: the consecutive entries of one replica that exist only in the journal, and not in a segment file. */
export interface JournalRun {
  readonly oldest: JournalFile
  readonly bytes: number
  /** An upper bound on its number of batches. */
  readonly count: number
  /** True if flushing cannot release these entries: they wait for other nodes, or for the delayed deletion of files. */
  readonly isStuck: boolean
  entries(): readonly Pinned[]
}

/** The journal entry of a dropped replica whose files are not deleted yet (`log/drop-entry.ts`). */
export interface PendingDrop {
  runInJournal(): JournalRun | null
}

export interface ForwardingDeps {
  readonly files: JournalFiles
  readonly partitions: ReadonlySet<{ readonly flush: { runsInJournal(): Iterable<JournalRun> } }>
  readonly dropped: ReadonlySet<PendingDrop>
  /**
   * A replica's unflushed batches count as thin, and so are copied forward instead of flushed, if they total fewer
   * bytes.
   */
  readonly thinBytes: number
  readonly journalBytesMax: number
  readonly fileBytes: number
  /** Bytes written to the journal since the start. */
  writtenBytes(): number
  /**
   * The sequence number of the newest file that must be freed to keep the journal within its target size, if it grew by
   * `moreBytes`. 0 if there is none.
   */
  surplus(moreBytes: number): number
  /** Called when all entries that were copied forward are durable, so their old journal files may now be freed. */
  onDone(): void
}

interface ChosenRun extends JournalRun {
  readonly chosen: readonly Pinned[]
}

/** The share of the journal's size limit that may be copied from old journal files to new ones in one round. */
export const forwardedShare = 1 / 8
/**
 * The share of a file that forwarded entries may fill. The rest is for headers, and for metadata entries written
 * meanwhile.
 */
const filledShare = 7 / 8
const lastSpareShare = 1 / 2
/**
 * The most bytes of thin runs (small unflushed backlogs) that one round copies forward. Appends wait while a round is
 * written, for 0.1 to 0.2 s. The flusher handles the remaining thin runs.
 */
const thinRoundBytesMax = 32 << 20
/** The factor by which the bytes to copy forward are expected to grow before the next round. */
const growth = 1.5

export class JournalForwarding {
  readonly #ground: ForwardingDeps
  #underWay = 0
  /** The remaining budget of bytes that may be forwarded. */
  #leftBytes: number
  #countedBytes = 0

  constructor(ground: ForwardingDeps) {
    this.#ground = ground
    this.#leftBytes = ground.journalBytesMax * forwardedShare
  }

  /** Whether entries are being copied forward, which will soon unpin the oldest journal files. */
  get isUnderWay(): boolean {
    return this.#underWay > 0
  }

  /**
   * Whether the oldest needed journal file can be freed only by copying its entries forward, which may then use the
   * last spare file. Entries that the flusher can release do not justify that.
   */
  get isDue(): boolean {
    const { oldestNeeded } = this.#ground.files
    return this.#choose(this.#candidates(false), lastSpareShare).some(({ oldest }) => oldest === oldestNeeded)
  }

  /** Starts a round of copying old entries forward. Returns the entries to write first in the new journal file. */
  begin(): JournalEntry[] {
    const { files, fileBytes } = this.#ground
    // With thousands of partitions a scan is costly, so one scan serves both this round and the preparation of the
    // next.
    const candidates = this.#ground.surplus(fileBytes) === 0 ? [] : this.#candidates(files.hasSpare)
    const filesFree = files.hasSpare ? 1 + files.sparesBeyondLast : lastSpareShare
    const entries = this.#choose(candidates, filesFree).flatMap(({ chosen, bytes }) => {
      this.#leftBytes -= bytes
      this.#countedBytes += bytes
      const goesWith = seqOfLast(chosen)
      return chosen.map(entry => new ForwardedEntry(entry, goesWith, () => this.#done()))
    })
    this.#underWay += entries.length
    this.#prepareNext(candidates)
    return entries
  }

  /**
   * Chooses the runs (each replica's unflushed entries) to copy forward: those that start in files beyond the journal's
   * target size, or in files that must be freed together with them. They must fit in `filesFree` files. A value below 1
   * means a part of the last spare, which only runs with `isStuck` may use.
   */
  #choose(candidates: readonly JournalRun[], filesFree: number): ChosenRun[] {
    const { files } = this.#ground
    const runs: ChosenRun[] = []
    let newest = this.isUnderWay ? 0 : this.#ground.surplus(0)
    if (newest === 0) return runs
    this.#count()
    let bytes = 0
    let longestBytes = 0
    for (const run of candidates) {
      if (run.oldest.seq > newest) break
      const runBytes = withHeaders(run)
      const bytesMax = run.isStuck ? this.#leftBytes : Math.min(this.#leftBytes, thinRoundBytesMax)
      const chosen = bytes + runBytes > bytesMax ? [] : run.entries()
      const longest = chosen.reduce((longest, { body }) => Math.max(longest, groupBytes(body.length)), longestBytes)
      // A batch that needs an oversize file of its own cannot be forwarded to an ordinary one.
      const fits = files.fitsOrdinary(longest) && this.#filesFor(bytes + runBytes, longest) <= filesFree
      if (chosen.length === 0 || !fits) continue
      bytes += runBytes
      longestBytes = longest
      newest = Math.max(newest, seqOfLast(chosen))
      runs.push({ ...run, chosen, bytes: runBytes })
    }
    return runs
  }

  /**
   * Requests the spare journal files that the next round of forwarding will need: its first file, any further files,
   * and the last spare, which stays in reserve.
   */
  #prepareNext(candidates: readonly JournalRun[]): void {
    const { files, fileBytes, journalBytesMax } = this.#ground
    const newest = this.#ground.surplus(fileBytes)
    let bytes = 0
    let longestBytes = 0
    for (const run of candidates) {
      if (run.oldest.seq > newest) break
      if (bytes + withHeaders(run) > journalBytesMax * forwardedShare) continue
      bytes += withHeaders(run)
      longestBytes = Math.max(longestBytes, run.bytes)
    }
    files.keepSpares(Math.ceil(this.#filesFor(bytes * growth, longestBytes)) + 1)
  }

  /**
   * Estimates how many files `bytes` need. The end of a file can waste as much space as the next batch is long, but two
   * consecutive files never waste more than one file's size.
   */
  #filesFor(bytes: number, longestBytes: number): number {
    const { fileBytes } = this.#ground
    return bytes / Math.max(fileBytes / 2, fileBytes * filledShare - longestBytes)
  }

  #count(): void {
    const writtenBytes = this.#ground.writtenBytes()
    const bytesMax = this.#ground.journalBytesMax * forwardedShare
    this.#leftBytes = Math.min(this.#leftBytes + writtenBytes - this.#countedBytes, bytesMax)
    this.#countedBytes = writtenBytes
  }

  /** The entries that could be copied forward, as one run for each replica, oldest first. */
  #candidates(withThin: boolean): JournalRun[] {
    const { files, partitions, dropped, thinBytes } = this.#ground
    // Small runs that the flusher could also release wait until the files of the previous round are freed. Otherwise
    // each round would add to the files that can only be freed together.
    const thinMax = !withThin || files.live.some(({ goesWith }) => goesWith > 0) ? 0 : thinBytes
    const found: JournalRun[] = [...dropped].flatMap(note => note.runInJournal() ?? [])
    for (const log of partitions)
      for (const run of log.flush.runsInJournal()) if (run.isStuck || run.bytes < thinMax) found.push(run)
    // Within a file, runs that cannot be flushed yet come first, because only forwarding can release them.
    return found.sort((a, b) => a.oldest.seq - b.oldest.seq || Number(b.isStuck) - Number(a.isStuck))
  }

  #done(): void {
    if (--this.#underWay === 0) this.#ground.onDone()
  }
}

const withHeaders = ({ bytes, count }: JournalRun): number => bytes + count * entryHeaderBytes

const groupBytes = (bodyBytes: number): number => toSector(groupHeaderBytes + entryHeaderBytes + bodyBytes)

const seqOfLast = (entries: readonly Pinned[]): number => entries.at(-1)?.file?.seq ?? 0

/** A pinned entry that is being written to the journal again. */
class ForwardedEntry implements JournalEntry {
  readonly isForwarded = true
  readonly kind: EntryKind
  readonly segmentId: number
  readonly base: number
  readonly end: number
  readonly body: Rope
  readonly #pinned: Pinned
  readonly #goesWith: number
  readonly #onDone: () => void
  /**
   * Releases this entry's reference to the batch's cache memory. The reference is needed because the batch may be
   * flushed and evicted while it is being rewritten.
   */
  readonly #release: () => void
  #file: JournalFile | null = null

  constructor(pinned: Pinned, goesWith: number, onDone: () => void) {
    const { kind, segmentId, base, end, body, cached } = pinned
    this.kind = kind
    this.segmentId = segmentId
    this.base = base
    this.end = end
    this.body = body
    this.#pinned = pinned
    this.#goesWith = goesWith
    this.#onDone = onDone
    this.#release = lend(cached?.slabs ?? [])
  }

  placed(file: JournalFile): void {
    this.#file = file
    file.pins++
  }

  written(): void {}

  durable(): void {
    const { file: former } = this.#pinned
    if (former !== null) {
      former.goesWith = Math.max(former.goesWith, this.#goesWith)
      this.#pinned.unpin()
      this.#pinned.file = this.#file
    } else if (this.#file !== null) this.#file.pins-- // Flushed or dropped meanwhile.
    this.#release()
    this.#onDone()
  }
}
