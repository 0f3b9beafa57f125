/**
 * The journal entry of a dropped replica whose files may still exist. It stays in the journal until the files are
 * deleted.
 */
import { type Rope, ropeOf } from '../base/rope.ts'
import type { JournalRun, Pinned } from './flushing/forwarding.ts'
import type { JournalFile } from './journal/journal-files.ts'
import { entryKinds } from './journal/journal-format.ts'
import type { PartitionLog } from './partition-log.ts'
import { encodeDrop } from './segments/replica-facts.ts'
import type { SegmentReplica } from './segments/segment-replica.ts'

export class DropJournalEntry implements Pinned {
  readonly kind = entryKinds.drop
  readonly segmentId: number
  readonly base: number
  readonly end: number
  readonly bytes: Buffer
  readonly body: Rope
  file: JournalFile | null = null
  readonly #log: PartitionLog
  readonly #replica: SegmentReplica
  #isHurried = false

  constructor(log: PartitionLog, replica: SegmentReplica) {
    this.#log = log
    this.#replica = replica
    this.segmentId = replica.id
    this.base = replica.base
    this.end = replica.nextOffset
    this.bytes = encodeDrop({ topicId: log.topicId, partition: log.index })
    this.body = ropeOf(this.bytes)
  }

  placed(file: JournalFile): void {
    this.file = file
    file.pins++
    this.#log.logManager.dropped.add(this)
  }

  unpin(): void {
    if (this.file !== null) this.file.pins--
    this.file = null
  }

  gone(): void {
    this.unpin()
    this.#log.logManager.dropped.delete(this)
  }

  /**
   * Offers this drop entry for copying to a new journal file, so that the old journal file can be freed. Returns null
   * if this node has a new replica of the same segment, because a repeated drop entry would drop that replica too. The
   * dropped replica's files are then deleted at once.
   */
  runInJournal(): JournalRun | null {
    const { file: oldest, body } = this
    if (oldest === null) return null
    const isBack = this.#log.replicas.some(({ id }) => id === this.segmentId)
    if (isBack) this.#hurry()
    return isBack ? null : { oldest, bytes: body.length, count: 1, isStuck: true, entries: () => [this] }
  }

  #hurry(): void {
    if (this.#isHurried) return
    this.#isHurried = true
    const { logManager } = this.#log
    this.#log.removeReplica(this.#replica).then(
      () => {
        this.gone()
        logManager.flusher.kick()
      },
      // If the deletion of the replica's files fails, the regular delayed deletion tries again.
      () => {},
    )
  }
}
