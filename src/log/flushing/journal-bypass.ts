/**
 * Lets large batches bypass the journal, so that they are written only once. When the journal falls behind, they go
 * straight to their segment file, and the journal records only a checkpoint, as after any flush. They are durable once
 * the file and then the checkpoint are synced, so crash recovery needs no special case.
 *
 *     appended ──► queued ──► file, synced ──► checkpoint in the journal, synced ──► durable
 *
 * A large batch starts a queue (`BypassQueue`) for its replica. All later batches, large or small, join that queue, so that a
 * replica's batches become durable in order. The queue first waits for earlier batches that went to the journal. When
 * too little is queued to be worth another run, it goes to the journal instead. So does everything when the disk is
 * full.
 *
 * In a cluster, batches in the file may still be truncated, so the checkpoint separates the committed part from the
 * part that the file merely holds. Any other journal entry about such a replica, above all a truncation, must follow
 * its batches in the journal, and therefore ends the queue.
 */
import { isTransient } from '../../base/errors.ts'
import type { Offset, SegmentId } from '../../base/ids.ts'
import type { JournalEntry } from '../journal/journal-entry.ts'
import type { BatchInMemory, SegmentReplica } from '../segments/segment-replica.ts'

export interface JournalBypassSettings {
  /**
   * A batch of this size starts a bypass of the journal for its replica. The bypass continues while this many bytes are
   * queued.
   */
  readonly bytesMin: number
  /** The most bytes in one write to a segment file. A single batch may be longer. */
  readonly runBytesMax: number
  /**
   * The bypass starts only when this many bytes are waiting to become durable. With less, the journal is faster,
   * because it needs one sync for all partitions.
   */
  readonly waitingBytesMin: number
  /**
   * Enables the bypass on cluster nodes; defaults to false. Whatever the value, recovery reads batches that bypassed
   * the journal earlier.
   */
  readonly inCluster?: boolean
}

export interface JournalBypassDeps {
  /** Whether the disk is full or the journal is waiting for a file. */
  isShort(): boolean
  /** Appends an entry to the journal, as if it had just arrived. */
  toJournal(entry: JournalEntry): void
  /** Called when cache memory may have become free. */
  onProgress(): void
  fail(error: unknown): void
}

/** What the bypass needs of a partition's log. `partition-flush.ts` describes the methods. */
export interface BypassingLog {
  readonly isRelaxed: boolean
  readonly hasCommits: boolean
  readonly flush: {
    mayGoStraight(replica: SegmentReplica): boolean
    writeStraight(replica: SegmentReplica, batches: readonly BatchInMemory[]): Promise<void>
    request(): void
  }
}

interface BypassQueue {
  readonly log: BypassingLog
  readonly replica: SegmentReplica
  waiting: BatchInMemory[]
  /**
   * A journal entry about the replica that arrived during a segment file write, and all entries and batches after it.
   * They go to the journal when this replica stops bypassing it.
   */
  rest: JournalEntry[] | null
  isWriting: boolean
}

/** More concurrent file writes would leave no I/O thread for the journal. */
const writesMax = 3
/**
 * The first direct write to a segment file includes the earlier batches that the file lacks. If those exceed this many
 * times `runBytesMax`, the flusher must write them first.
 */
const backlogRunsMax = 2

export class JournalBypass {
  readonly #settings: JournalBypassSettings | null
  readonly #ground: JournalBypassDeps
  /**
   * The queues of batches that bypass the journal, the longest waiting first. Keyed by segment, so a replica that
   * replaces a dropped one queues behind it, and the journal keeps their order.
   */
  readonly #lines = new Map<SegmentId, BypassQueue>()
  /** Replicas that may be sealed at an offset below their newest batches, and so must no longer bypass the journal. */
  readonly #ending = new WeakSet<SegmentReplica>()
  /** The size of all batches that are not durable yet, whether or not they bypass the journal. */
  #waitingBytes = 0
  #writes = 0
  #isClosed = false
  #hasFailed = false
  #onIdle: (() => void) | null = null
  /** Bytes that have bypassed the journal since the start. */
  bytes = 0
  /**
   * Whether later writes may overtake earlier ones. It stays true after a bypass queue is gone, because that queue's
   * entries join the end of the journal's queue, where they may wait for the space that later writes take.
   */
  hasReordered = false

  constructor(settings: JournalBypassSettings | null, ground: JournalBypassDeps) {
    this.#settings = settings
    this.#ground = ground
  }

  get areInCluster(): boolean {
    return this.#settings?.inCluster === true
  }

  /**
   * Whether batches of this segment are bypassing the journal. No other code may then write to this replica's file, or
   * to that of its replacement.
   */
  has(replica: SegmentReplica): boolean {
    return this.#lines.has(replica.id)
  }

  /** Queues a replica's newest batch for the bypass. Returns false if the caller should append it to the journal. */
  take(log: BypassingLog, replica: SegmentReplica, batch: BatchInMemory): boolean {
    this.#waitingBytes += batch.body.length
    let line = this.#lines.get(replica.id)
    if (line === undefined) {
      if (!this.#isWorth(log, replica, batch)) return false
      line = { log, replica, waiting: [], rest: null, isWriting: false }
      this.#lines.set(replica.id, line)
      this.hasReordered = true
    }
    if (line.rest !== null) line.rest.push(batch)
    else line.waiting.push(batch)
    this.check()
    return true
  }

  /** Appends an entry about a replica to the journal, after the replica's earlier batches. */
  say(replica: SegmentReplica, note: JournalEntry): void {
    const line = this.#lines.get(replica.id)
    if (line?.isWriting === true) {
      line.rest ??= []
      line.rest.push(note)
      return
    }
    if (line !== undefined) this.#leave(line)
    this.#ground.toJournal(note)
  }

  #isWorth(log: BypassingLog, replica: SegmentReplica, batch: BatchInMemory): boolean {
    const settings = this.#settings
    if (settings === null || this.#isClosed || batch.body.length < settings.bytesMin) return false
    if (this.#waitingBytes < settings.waitingBytesMin) return false
    if (log.isRelaxed || log.hasCommits || this.#ending.has(replica) || this.#ground.isShort()) return false
    const backlogBytes = batch.position - replica.held.bytes
    return backlogBytes <= settings.runBytesMax * backlogRunsMax && log.flush.mayGoStraight(replica)
  }

  /** Called for every durable batch, whether or not it bypassed the journal. */
  batchDurable(batch: BatchInMemory): void {
    this.#waitingBytes -= batch.body.length
    if (this.#lines.has(batch.replica.id)) this.check()
  }

  runDurable(): void {
    this.#ground.onProgress()
  }

  /**
   * Starts the segment file writes that are ready. Called when a write has ended, or when a replica's earlier entries
   * have become durable in the journal.
   */
  check(): void {
    for (const line of this.#lines.values()) {
      if (this.#writes >= writesMax) return
      if (!line.isWriting && isNext(line)) void this.#write(line)
    }
  }

  /**
   * Whether the segment may be sealed at `end` although it has later batches. A standalone broker may not do so if they
   * are in the file or being written to it. After a true result, no more of the replica's batches bypass the journal:
   * those beyond `end` will be truncated here and move to the next segment.
   */
  mayEnd(replica: SegmentReplica, end: Offset): boolean {
    const line = this.#lines.get(replica.id)
    const isWriting = line?.isWriting === true
    if (replica.progress.flushedEnd > end || (isWriting && !replica.facts.isOnDisk)) return false
    this.#ending.add(replica)
    if (line !== undefined && !isWriting) this.#leave(line)
    return true
  }

  /**
   * Called when the journal is out of files. Ends the bypass for replicas that wait for an earlier batch in the
   * journal's queue. The flusher skips replicas in the bypass, and they may be the ones that pin the journal's files.
   */
  giveWay(): void {
    for (const line of [...this.#lines.values()]) if (!line.isWriting && !isNext(line)) this.#leave(line)
  }

  /**
   * Ends the bypass for a dropped replica, whose file would never be written. Its queued batches go to the journal,
   * which completes their writes.
   */
  forget(replica: SegmentReplica): void {
    const line = this.#lines.get(replica.id)
    if (line !== undefined && !line.isWriting) this.#leave(line)
  }

  /** Resolves when no file write is in flight. Batches whose write has not started go to the journal. */
  async close(): Promise<void> {
    this.#isClosed = true
    for (const line of [...this.#lines.values()]) if (!line.isWriting) this.#leave(line)
    if (this.#writes > 0 && !this.#hasFailed) await new Promise<void>(resolve => (this.#onIdle = resolve))
  }

  async #write(line: BypassQueue): Promise<void> {
    const run = this.#gather(line)
    line.isWriting = true
    this.#writes++
    let isRefused = false
    try {
      await line.log.flush.writeStraight(line.replica, run)
      this.bytes += bytesOf(run)
    } catch (error) {
      // Leave the queue blocked, because no batch after a lost one may ever become durable.
      if (!isTransient(error)) return this.#fail(error)
      // A full disk is transient. The batches go to the journal, which waits for space, and the flusher writes the file
      // again.
      isRefused = true
      line.waiting.unshift(...run)
    }
    line.isWriting = false
    this.#writes--
    // Move this queue to the back, because the others had to wait.
    this.#lines.delete(line.replica.id)
    this.#lines.set(line.replica.id, line)
    if (isRefused || !this.#isWorthMore(line)) this.#leave(line)
    if (this.#writes === 0) this.#onIdle?.()
    this.check()
  }

  #fail(error: unknown): void {
    this.#hasFailed = true
    this.#isClosed = true
    this.#onIdle?.()
    this.#ground.fail(error)
  }

  #isWorthMore({ replica, waiting, rest }: BypassQueue): boolean {
    return (
      !this.#isClosed &&
      !replica.isDropped &&
      rest === null &&
      bytesOf(waiting) >= (this.#settings as JournalBypassSettings).bytesMin
    )
  }

  #gather(line: BypassQueue): BatchInMemory[] {
    const { runBytesMax } = this.#settings as JournalBypassSettings
    let bytes = 0
    const rest = line.waiting.findIndex(({ body }, i) => {
      bytes += body.length
      return i > 0 && bytes > runBytesMax
    })
    const run = rest < 0 ? line.waiting : line.waiting.slice(0, rest)
    line.waiting = rest < 0 ? [] : line.waiting.slice(rest)
    return run
  }

  /**
   * Ends the bypass for a replica and moves its queued entries to the journal. The order is kept, because the journal
   * already has the checkpoint of the last direct write.
   */
  #leave({ log, replica, waiting, rest }: BypassQueue): void {
    this.#lines.delete(replica.id)
    for (const batch of waiting) this.#ground.toJournal(batch)
    for (const entry of rest ?? []) this.#ground.toJournal(entry)
    log.flush.request()
  }
}

/** Whether everything before the queue's first batch is in the file, or durable in the journal. */
function isNext({ replica, waiting }: BypassQueue): boolean {
  const [first] = waiting
  return first !== undefined && !replica.isOpening && first.base <= Math.max(replica.durableEnd, replica.held.end)
}

function bytesOf(batches: readonly BatchInMemory[]): number {
  let bytes = 0
  for (const { body } of batches) bytes += body.length
  return bytes
}
