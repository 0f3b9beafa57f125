/**
 * The pace of one compaction job on a disk: small pieces with pauses while compaction keeps up, and larger pieces with
 * shorter pauses as its slack falls. Every piece still waits for its turn in the disk's `BackgroundIoQueue`, so backups,
 * the scrubber and erasure keep theirs.
 */
import { withinBudget } from '../../base/memory-budget.ts'
import type { Clock } from '../../io/clock.ts'
import {
  type BackgroundIoQueue,
  backgroundIoOf,
  pieceBytes,
  restPerLightWork,
  restPerWork,
} from '../disk/background-throttle.ts'
import type { LogManager } from '../log-manager.ts'

/** Without slack, a piece is doubled this often, to 2 MiB. A cloud volume then spends most of its time on transfers. */
const doublingsMax = 3
/**
 * A journal sync may have to wait for one piece, and a disk counts as slow if syncs keep taking half a second. So pieces
 * shrink when one takes longer than this, and grow only if the larger one is likely to take less.
 */
const pieceMsMax = 100

/** The buffers of a round, for reading, gathering and writing, hold up to this many pieces. */
const piecesHeld = 16

type Direction = 'read' | 'write'

export class CompactionPace {
  /** 1 while compaction keeps up, and 0 when it is behind: see `slackOf`. */
  readonly slack: () => number
  readonly #clock: Clock
  readonly #queue: BackgroundIoQueue
  /** The doublings that the speed of recent pieces allows. A read from the page cache says nothing about a write. */
  readonly #doublings = { read: 0, write: 0 }

  constructor(logManager: LogManager, slack = () => 1) {
    this.#clock = logManager.io.clock
    this.#queue = backgroundIoOf(logManager)
    this.slack = slack
  }

  get hasRecentWrites(): boolean {
    return this.#queue.hasRecentWrites
  }

  /** The size of a piece that is written beside producers: a power of two. */
  get pieceBytes(): number {
    return this.#sizeOf('write')
  }

  /** Like `pieceBytes`, for reads. */
  get readPieceBytes(): number {
    return this.#sizeOf('read')
  }

  read<T>(bytes: number, work: () => Promise<T>): Promise<T> {
    return this.#queue.take(() => this.timed('read', bytes, work), restPerLightWork * this.slack())
  }

  write<T>(bytes: number, work: () => Promise<T>): Promise<T> {
    return this.#queue.take(() => this.timed('write', bytes, work), restPerWork * this.slack())
  }

  think<T>(work: () => Promise<T>): Promise<T> {
    return this.#queue.think(work, restPerLightWork * this.slack())
  }

  /** Runs `work`, which moves `bytes`, and adapts the size of later pieces to its duration. */
  async timed<T>(direction: Direction, bytes: number, work: () => Promise<T>): Promise<T> {
    const beganMs = this.#clock.monotonicMs()
    const result = await work()
    const tookMs = this.#clock.monotonicMs() - beganMs
    const doublings = this.#doublings[direction]
    // A round gathers only half a piece before it writes. Less, such as the end of a file, says nothing about the speed.
    const nextBytes = pieceBytes << (doublings + 1)
    const mayGrow = 4 * bytes >= nextBytes && (tookMs * nextBytes) / bytes < pieceMsMax
    if (tookMs > pieceMsMax) this.#doublings[direction] = Math.max(doublings - 1, 0)
    else if (mayGrow) this.#doublings[direction] = Math.min(doublings + 1, doublingsMax)
    return result
  }

  /** Pieces grow only while compaction is behind, so under a memory limit their buffers count as a ceiling. */
  #sizeOf(direction: Direction): number {
    const bytes = pieceBytes << Math.min(this.#doublings[direction], Math.round(doublingsMax * (1 - this.slack())))
    return Math.min(bytes, 2 ** Math.floor(Math.log2(withinBudget('ceiling', piecesHeld * bytes) / piecesHeld)))
  }
}
