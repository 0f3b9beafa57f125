/**
 * Loads blocks from the store into the cache, with one GET for each range of adjacent blocks, however many readers wait
 * for them. A block that does not match its directory entry is fetched once more alone. If it still does not match, it
 * counts as corrupt for a while.
 *
 * A GET continues even when no reader is waiting any more, and the next reader finds its result in the cache.
 */
import { TidelogError } from '../base/errors.ts'
import { type Rope, sliceRope } from '../base/rope.ts'
import type { Clock } from '../io/clock.ts'
import type { ObjectBytes, ObjectRange } from '../io/object-store.ts'
import { TimeSlicer } from '../io/time-slicer.ts'
import type { BlockCache, HeldBlock, NewBlock } from './block-cache.ts'
import { blockName, isValidBlock, type PlacedBlock, type TieredPart } from './object-part.ts'
import { RecentStoreProblems } from './recent-problems.ts'
import type { RetryingStoreGets } from './store-gets.ts'

/**
 * Why a block is unavailable. `late`: it has not arrived yet. `missing`: the object is gone. `damaged`: it is corrupt.
 * `unreadable`: it cannot be fetched or decoded.
 */
export type NoBlock = 'late' | 'missing' | 'damaged' | 'unreadable'

interface Load {
  readonly waiting: Set<(outcome: HeldBlock | NoBlock) => void>
  readonly beganMs: number
  askedMs: number
  /** See `BlockCache.setWanted`. */
  readonly isWanted: boolean
}

/** For this long, a block that has not arrived counts as `late`; afterwards as `unreadable`. */
export const slowMsMax = 60_000

export class BlockLoader {
  readonly #cache: BlockCache
  readonly #gets: RetryingStoreGets
  readonly #clock: Clock
  readonly #onDamage: (part: TieredPart, block: PlacedBlock) => void
  readonly #underWay = new Map<string, Load>()
  readonly #damaged: RecentStoreProblems<'damaged'>
  /**
   * Spreads the verification of fetched blocks over event loop iterations, so that reads of old records do not delay
   * producers.
   */
  readonly #turns: TimeSlicer

  constructor(deps: {
    readonly cache: BlockCache
    readonly gets: RetryingStoreGets
    readonly clock: Clock
    /** Called once for each corrupt block found. */
    readonly onDamage: (part: TieredPart, block: PlacedBlock) => void
  }) {
    this.#cache = deps.cache
    this.#gets = deps.gets
    this.#clock = deps.clock
    this.#onDamage = deps.onDamage
    this.#damaged = new RecentStoreProblems(deps.clock)
    this.#turns = new TimeSlicer(deps.clock)
  }

  /** Whether the block needs no new GET: it is cached, being fetched, or known to be corrupt. */
  isSettled(part: TieredPart, block: PlacedBlock): boolean {
    const name = blockName(part, block)
    return this.#cache.has(name) || this.#underWay.has(name) || this.#damaged.get(name) !== undefined
  }

  /**
   * Starts one GET for adjacent blocks, for none of which `isSettled` is true. `onUnread` is called when one of them is
   * evicted without having been read.
   */
  begin(part: TieredPart, run: readonly PlacedBlock[], isWanted: boolean, onUnread: () => void): void {
    const askedMs = this.#clock.monotonicMs()
    const loads = run.map(block => {
      const load: Load = { waiting: new Set(), beganMs: askedMs, askedMs, isWanted }
      this.#underWay.set(blockName(part, block), load)
      return load
    })
    void this.#load(part, run, loads, onUnread)
  }

  /** Caches all of a part's blocks from `bytes`. One that is invalid is left to a GET of its own. */
  offer(part: TieredPart, bytes: Rope): void {
    for (const block of part.blocks) {
      const place = block.position - (part.blocks[0] as PlacedBlock).position
      if (this.isSettled(part, block)) continue
      this.#keep(part, block, { bytes: pieceOf(bytes, place, place + block.length) }, () => {})
    }
  }

  /** Returns a block that is cached or being fetched. Waits up to `waitMs` for it. */
  take(part: TieredPart, block: PlacedBlock, waitMs: number): HeldBlock | NoBlock | Promise<HeldBlock | NoBlock> {
    const name = blockName(part, block)
    const held = this.#cache.hold(name)
    if (held !== null) return held
    const damaged = this.#damaged.get(name)
    if (damaged !== undefined) return damaged
    const load = this.#underWay.get(name)
    if (load === undefined) return 'late'
    load.askedMs = this.#clock.monotonicMs()
    const isLate = () => (this.#clock.monotonicMs() - load.beganMs < slowMsMax ? 'late' : 'unreadable')
    if (waitMs <= 0) return isLate()
    return new Promise(resolve => {
      const done = (outcome: HeldBlock | NoBlock) => {
        timer.cancel()
        load.waiting.delete(done)
        resolve(outcome)
      }
      const timer = this.#clock.setTimer(waitMs, () => done(isLate()))
      load.waiting.add(done)
    })
  }

  async #load(
    part: TieredPart,
    run: readonly PlacedBlock[],
    loads: readonly Load[],
    onUnread: () => void,
  ): Promise<void> {
    const from = (run[0] as PlacedBlock).position
    const last = run.at(-1) as PlacedBlock
    const askedMs = () => Math.max(...loads.map(load => load.askedMs))
    const length = last.position + last.length - from
    const pieces = run.map(block => block.length)
    const got = await this.#get(part, { from, length, pieces }, askedMs)
    for (const [i, block] of run.entries()) {
      const load = loads[i] as Load
      const place = block.position - from
      if (typeof got === 'string') {
        this.#settle(part, block, load, got)
        continue
      }
      const piece = { bytes: pieceOf(got.bytes, place, place + block.length), memory: got.memory?.[i] }
      if (await this.#turns.run(() => this.#keep(part, block, piece, onUnread))) this.#settle(part, block, load, null)
      else await this.#loadAgain(part, block, load, onUnread)
    }
  }

  async #loadAgain(part: TieredPart, block: PlacedBlock, load: Load, onUnread: () => void): Promise<void> {
    const got = await this.#get(part, { from: block.position, length: block.length }, () => load.askedMs)
    if (typeof got === 'string') {
      this.#settle(part, block, load, got)
      return
    }
    const isSound = await this.#turns.run(() => this.#keep(part, block, { bytes: got.bytes }, onUnread))
    if (!isSound) {
      this.#damaged.note(blockName(part, block), 'damaged')
      this.#onDamage(part, block)
    }
    this.#settle(part, block, load, isSound ? null : 'damaged')
  }

  async #get(
    { key }: TieredPart,
    range: Extract<ObjectRange, { readonly from: number }>,
    askedMs: () => number,
  ): Promise<ObjectBytes | 'missing' | 'late'> {
    const came = this.#cache.expect(range.length)
    try {
      return await this.#gets.get({ key, range, askedMs })
    } catch (error) {
      return error instanceof TidelogError && error.code === 'STORE_MISSING' ? 'missing' : 'late'
    } finally {
      came()
    }
  }

  #keep(part: TieredPart, block: PlacedBlock, came: Pick<NewBlock, 'bytes' | 'memory'>, onUnread: () => void): boolean {
    const isSound = (kept: Buffer) => isValidBlock(kept, part, block)
    return this.#cache.add(blockName(part, block), { ...came, isSound, onUnread })
  }

  #settle(part: TieredPart, block: PlacedBlock, { waiting, isWanted }: Load, outcome: NoBlock | null): void {
    const name = blockName(part, block)
    this.#underWay.delete(name)
    if (isWanted) this.#cache.setWanted(name, true)
    for (const done of waiting) done(outcome ?? this.#cache.hold(name) ?? 'late')
  }
}

/** A short response yields a short piece, which then fails verification like any other corruption. */
function pieceOf(bytes: Rope, from: number, to: number): Rope {
  return sliceRope(bytes, Math.min(from, bytes.length), Math.min(to, bytes.length))
}
