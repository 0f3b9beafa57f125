/**
 * An LRU cache of object directories, the indexes at the end of tiered storage objects. Each is loaded with one GET of
 * the object's tail, however many readers wait for it.
 */

import { TidelogError } from '../base/errors.ts'
import type { Rope } from '../base/rope.ts'
import type { PartitionId, UploadedRange } from '../chain/segment.ts'
import { isShared } from '../cluster/uploaded-segments.ts'
import type { Clock } from '../io/clock.ts'
import type { ObjectRange } from '../io/object-store.ts'
import { type NoBlock, slowMsMax } from './block-loader.ts'
import { loadPartsWithBlocks } from './directory.ts'
import { parseJournalKey } from './keys.ts'
import type { ObjectPart } from './object-format.ts'
import { type TieredPart, tieredPart } from './object-part.ts'
import { RecentStoreProblems } from './recent-problems.ts'
import type { RetryingStoreGets } from './store-gets.ts'

/** An object's index: the offset ranges (parts) that it holds, keyed by partition and base offset. */
type Directory = ReadonlyMap<string, TieredPart>

export interface RangeInStore {
  readonly key: string
  readonly partition: PartitionId
  readonly range: UploadedRange
}

interface Load {
  readonly outcome: Promise<Directory | NoBlock>
  readonly beganMs: number
  askedMs: number
}

/** The approximate memory cost of a directory with its key, and of each offset range, block and transaction in it. */
const directoryBytes = 550
const partBytes = 400
const blockBytes = 100
const transactionBytes = 60

export class ObjectDirectoryCache {
  readonly #bytesMax: number
  readonly #gets: RetryingStoreGets
  readonly #clock: Clock
  readonly #onUnusable: (wanted: RangeInStore, sentence: string) => void
  readonly #onBlocks: (part: TieredPart, bytes: Rope) => void
  readonly #kept = new Map<string, { readonly directory: Directory; readonly bytes: number }>()
  readonly #underWay = new Map<string, Load>()
  readonly #unusable: RecentStoreProblems<NoBlock>
  #bytes = 0

  constructor(deps: {
    readonly bytesMax: number
    readonly gets: RetryingStoreGets
    readonly clock: Clock
    /** Called once for each directory that is found corrupt or unreadable. */
    readonly onUnusable: (wanted: RangeInStore, sentence: string) => void
    /** Receives the blocks of a small range, which arrive with its directory. */
    readonly onBlocks: (part: TieredPart, bytes: Rope) => void
  }) {
    this.#bytesMax = deps.bytesMax
    this.#gets = deps.gets
    this.#clock = deps.clock
    this.#onUnusable = deps.onUnusable
    this.#onBlocks = deps.onBlocks
    this.#unusable = new RecentStoreProblems(deps.clock)
  }

  get bytes(): number {
    return this.#bytes
  }

  /** Whether `find` needs no new GET. */
  isSettled(wanted: RangeInStore): boolean {
    const key = nameOf(wanted)
    return this.#kept.has(key) || this.#underWay.has(key) || this.#unusable.get(key) !== undefined
  }

  /**
   * Returns the index entry for this offset range if the object's directory is cached. Otherwise loads the directory
   * and waits up to `waitMs` for it.
   */
  find(wanted: RangeInStore, waitMs: number): TieredPart | NoBlock | Promise<TieredPart | NoBlock> {
    const key = nameOf(wanted)
    const kept = this.#kept.get(key)
    if (kept !== undefined) {
      this.#kept.delete(key)
      this.#kept.set(key, kept)
      return partOf(kept.directory, wanted)
    }
    const unusable = this.#unusable.get(key)
    if (unusable !== undefined) return unusable
    const load = this.#underWay.get(key) ?? this.#begin(wanted)
    load.askedMs = this.#clock.monotonicMs()
    return this.#within(waitMs, load, wanted)
  }

  /** Caches an object's directory. The uploader calls this after reading the object back, which saves a GET. */
  note(key: string, parts: readonly ObjectPart[]): void {
    const directory: Map<string, TieredPart> = new Map()
    let bytes = directoryBytes
    for (const part of parts) {
      directory.set(`${part.topicId}-${part.partition}@${part.base}`, tieredPart(key, part))
      bytes += partBytes + part.blocks.length * blockBytes
      bytes += (part.aborted.length + part.open.length + (part.ended?.length ?? 0)) * transactionBytes
    }
    const name = directoryName(key, parts[0]?.blocks[0]?.position)
    this.forget(name)
    this.#kept.set(name, { directory, bytes })
    this.#bytes += bytes
    for (const oldest of this.#kept.keys()) {
      if (this.#bytes <= this.#bytesMax || oldest === name) break
      this.forget(oldest)
    }
  }

  forget(key: string): void {
    this.#bytes -= this.#kept.get(key)?.bytes ?? 0
    this.#kept.delete(key)
  }

  #begin(wanted: RangeInStore): Load {
    const key = nameOf(wanted)
    const outcome = this.#load(wanted).finally(() => this.#underWay.delete(key))
    const nowMs = this.#clock.monotonicMs()
    const load = { outcome, beganMs: nowMs, askedMs: nowMs }
    this.#underWay.set(key, load)
    return load
  }

  async #load(wanted: RangeInStore): Promise<Directory | NoBlock> {
    const key = nameOf(wanted)
    const askedMs = () => this.#underWay.get(key)?.askedMs ?? this.#clock.monotonicMs()
    const store = { get: (key: string, range: ObjectRange) => this.#gets.get({ key, range, askedMs }) }
    for (let attempt = 1; ; attempt++) {
      try {
        const { parts, blocks } = await loadPartsWithBlocks(store, wanted.key, wanted.range)
        this.note(wanted.key, parts)
        const directory = this.#kept.get(key)?.directory
        if (directory === undefined) return 'late'
        const part = partOf(directory, wanted)
        if (blocks !== null && typeof part !== 'string') this.#onBlocks(part, blocks)
        return directory
      } catch (error) {
        const code = error instanceof TidelogError ? error.code : null
        if (code === 'STORE_MISSING') return 'missing'
        if (code === 'CORRUPT' && attempt === 1) continue
        if (code !== 'CORRUPT' && code !== 'FORMAT') return 'late'
        const outcome = code === 'FORMAT' ? 'unreadable' : 'damaged'
        this.#unusable.note(key, outcome)
        this.#onUnusable(wanted, (error as TidelogError).message)
        return outcome
      }
    }
  }

  #within(waitMs: number, { outcome, beganMs }: Load, wanted: RangeInStore): Promise<TieredPart | NoBlock> {
    return new Promise(resolve => {
      const timer = this.#clock.setTimer(waitMs, () => {
        resolve(this.#clock.monotonicMs() - beganMs < slowMsMax ? 'late' : 'unreadable')
      })
      void outcome.then(found => {
        timer.cancel()
        resolve(typeof found === 'string' ? found : partOf(found, wanted))
      })
    })
  }
}

/**
 * The cache key of an object's directory. An object that several partitions share has one directory for each of them.
 */
export const directoryName = (key: string, position: number | undefined): string =>
  parseJournalKey(key) === null ? key : `${key}@${position}`

const nameOf = ({ key, range }: RangeInStore) => (isShared(range) ? directoryName(key, range.position) : key)

/**
 * Looks up an offset range in its object's directory. If the directory lacks the range, the object counts as corrupt.
 */
function partOf(directory: Directory, { partition, range }: RangeInStore): TieredPart | NoBlock {
  const part = directory.get(`${partition.topicId}-${partition.index}@${range.base}`)
  return part === undefined || part.end !== range.end ? 'damaged' : part
}
