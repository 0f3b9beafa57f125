/**
 * A simulated object store. By default it is fault-free and strict about misuse. It can inject the failures of real
 * stores, drawn from a seed.
 *
 * A bucket outlives the processes that use it. A dead process's requests stay in flight, as on a real network: a put
 * may already be applied, may be applied minutes later, or may be applied twice.
 */
import { TidelogError } from '../../base/errors.ts'
import type { Prng } from '../../base/prng.ts'
import { crc32cOfRope, flattenRope, type Rope, ropeFrom, ropeOf } from '../../base/rope.ts'
import type { Clock } from '../clock.ts'
import type { ListStart, ObjectEntry, ObjectPage, ObjectRange, ObjectStore, StoreErrorCode } from '../object-store.ts'

/** The probability of each fault, from 0 to 1. */
export interface StoreFaultRates {
  /** The request is rejected and has no effect. */
  readonly busy: number
  /** The request takes effect, but its response is lost. */
  readonly answerLost: number
  /** A put gets no response and takes effect up to `lateMsMax` later, possibly twice. */
  readonly late: number
  /**
   * Damaged gets: `flipped` corrupts one byte, `cut` returns only a prefix, and `misplaced` returns another range of
   * the object.
   */
  readonly flipped: number
  readonly cut: number
  readonly misplaced: number
  /** A list returns the state before the last change. Lists of the metadata folder are never stale. */
  readonly oldList: number
  /**
   * A list returns a truncated page with few or no keys, as S3 may at any time. The client must continue with the
   * page's token.
   */
  readonly shortPage: number
  /** A key of a delete request is not deleted. Drawn for each key. */
  readonly notRemoved: number
}

export const fairWeather: StoreFaultRates = {
  busy: 0,
  answerLost: 0,
  late: 0,
  flipped: 0,
  cut: 0,
  misplaced: 0,
  oldList: 0,
  shortPage: 0,
  notRemoved: 0,
}

/** An outage. While one is set, every request fails with this error, or times out if it is `silent`. */
export type StoreOutage = 'STORE_BUSY' | 'STORE_DENIED' | 'STORE_UNFIT' | 'silent'

export interface StoredObject {
  readonly bytes: Buffer
  readonly changedMs: number
}

export interface BucketHooks {
  /** A request reached the store: `put`, `get`, `list` or `remove`. */
  readonly onRequest?: (kind: string, key: string, bytes: number) => void
  /** Called on a misuse that no correct client commits: a key is reused for different bytes, or by another process. */
  readonly onMisuse?: (what: string) => void
}

export interface StoreRequest {
  readonly kind: string
  readonly key: string
  readonly bytes: number
}

/** Delays a request until `until` resolves, or delays its response if `isAfter`. */
export interface Hold {
  readonly until: Promise<void>
  readonly isAfter: boolean
}

const listedMax = 1000
const soundAfterDamage = 3
const answerMsMax = 10_000
const lateMsMax = 300_000

export class SimulatedBucket {
  weather = fairWeather
  readBytes = 0
  trouble: StoreOutage | null = null
  /** Outages that affect single nodes, by node id. */
  readonly troubleOf = new Map<number, StoreOutage>()
  /** How far the store's clock is ahead of the node's. */
  clockAheadMs = 0
  /** The minimum and maximum latency in virtual milliseconds. Occasional slow requests exceed the maximum. */
  latencyMs: readonly [number, number] = [1, 30]
  /** If true, the store ignores the `onlyNew` condition of a put, as some servers do. */
  overwrites = false
  /** Sees every request as it is made, and may hold it. */
  intercept: ((request: StoreRequest) => Hold | null) | null = null
  readonly objects = new Map<string, StoredObject>()
  /** Objects that were deleted externally, not by a node. */
  readonly lost = new Map<string, StoredObject>()
  readonly #clock: Clock
  readonly #prng: Prng
  readonly #hooks: BucketHooks
  /** The checksum of every key ever written. A key must keep the same content, even after its deletion. */
  #contents = new Map<string, number>()
  /** The process that wrote each key. Two processes must never write the same key, even with equal bytes. */
  #givers = new Map<string, object>()
  /** Both of these, as the original cluster left them. */
  #original: { readonly contents: Map<string, number>; readonly givers: Map<string, object> } | null = null
  /**
   * How many more reads of each part of an object return intact bytes. It is set after a damaged response, so that a
   * retry can succeed.
   */
  readonly #soundLeft = new Map<string, number>()
  /** The objects before the last change, for stale lists. */
  #before: ReadonlyMap<string, StoredObject> = new Map()

  constructor(clock: Clock, prng: Prng, hooks: BucketHooks = {}) {
    this.#clock = clock
    this.#prng = prng
    this.#hooks = hooks
  }

  /** Ends all faults. Requests already in flight may still take effect late. */
  heal(): void {
    this.weather = fairWeather
    this.trouble = null
    this.troubleOf.clear()
  }

  /**
   * Stands for a new bucket with a restored backup. Its cluster must not reuse a key of the original one. It may reuse
   * those of an earlier restore, which had another bucket and began from the same era.
   */
  restore(objects: ReadonlyMap<string, StoredObject>): void {
    this.#original ??= { contents: this.#contents, givers: this.#givers }
    this.#contents = new Map(this.#original.contents)
    this.#givers = new Map(this.#original.givers)
    this.objects.clear()
    for (const [key, object] of objects) this.objects.set(key, object)
  }

  lose(key: string): void {
    const object = this.objects.get(key)
    if (object === undefined) return
    this.lost.set(key, object)
    this.objects.delete(key)
  }

  /** Restores the lost objects, as an operator can with bucket versioning. */
  giveBack(): void {
    for (const [key, object] of this.lost) this.objects.set(key, object)
    this.lost.clear()
  }

  /** Returns one process's client for the bucket. It receives no responses once `isAlive` is false. */
  connect(isAlive: () => boolean = () => true, nodeId = -1): ObjectStore {
    const ask = <T>(request: Request<T>): Promise<T> => {
      const hold = this.intercept?.(request) ?? null
      if (hold === null) return this.#ask(request, isAlive, nodeId)
      if (!hold.isAfter) return hold.until.then(() => this.#ask(request, isAlive, nodeId))
      return this.#ask(request, isAlive, nodeId).finally(() =>
        hold.until.then(() => (isAlive() ? null : new Promise(() => {}))),
      )
    }
    const giver = {}
    return {
      put: (key, body, crc32c, onlyNew) => {
        const bytes = Buffer.from(flattenRope(body))
        const put = () => {
          // A real store may read the body this late. Memory that was freed has no length.
          if (ropeFrom(body.chunks).length !== bytes.length || !flattenRope(body).equals(bytes))
            this.#hooks.onMisuse?.(`the body of ${key} changed during its put`)
          return this.#put(key, bytes, crc32c, onlyNew, giver)
        }
        return ask({ kind: 'put', key, bytes: bytes.length, run: put, late: put })
      },
      get: (key, range) => ask({ kind: 'get', key, bytes: 0, run: () => this.#get(key, range) }),
      list: (folder, start) => ask({ kind: 'list', key: folder, bytes: 0, run: () => this.#list(folder, start) }),
      remove: keys => ask({ kind: 'remove', key: keys[0] ?? '', bytes: 0, run: () => this.#remove([...keys]) }),
      close: async () => {},
    }
  }

  #ask<T>({ kind, key, bytes, run, late }: Request<T>, isAlive: () => boolean, nodeId: number): Promise<T> {
    const { promise, resolve, reject } = Promise.withResolvers<T>()
    const answer = (delayMs: number, settle: () => void) => {
      this.#clock.setTimer(delayMs, () => {
        if (isAlive()) settle()
      })
    }
    const refuse = (code: StoreErrorCode, why: string, delayMs = this.#delayMs()) =>
      answer(delayMs, () => reject(new TidelogError(code, `simulated store, ${kind} ${key}: ${why}`)))
    const { weather } = this
    const trouble = this.trouble ?? this.troubleOf.get(nodeId) ?? null
    const prng = this.#prng
    if (trouble === 'silent') refuse('STORE_UNKNOWN', 'no answer', answerMsMax)
    else if (trouble !== null) refuse(trouble, 'as it was told')
    else if (prng.chance(weather.busy)) refuse('STORE_BUSY', 'come again')
    else if (late !== undefined && prng.chance(weather.late)) {
      for (let times = prng.between(1, 3); times > 0; times--) {
        this.#clock.setTimer(prng.float() * lateMsMax, () => void attempt(late))
      }
      refuse('STORE_UNKNOWN', 'no answer yet', answerMsMax)
    } else {
      const isLost = prng.chance(weather.answerLost)
      this.#clock.setTimer(this.#delayMs(), () => {
        this.#hooks.onRequest?.(kind, key, bytes)
        const result = attempt(run)
        if (isLost) refuse('STORE_UNKNOWN', 'the answer is lost', answerMsMax)
        else answer(this.#delayMs(), () => ('value' in result ? resolve(result.value) : reject(result.error)))
      })
    }
    return promise
  }

  #delayMs(): number {
    const [from, to] = this.latencyMs
    const usualMs = from + this.#prng.float() * (to - from)
    return this.#prng.chance(0.02) ? usualMs * 20 : usualMs
  }

  get #nowMs(): number {
    return this.#clock.nowMs() + this.clockAheadMs
  }

  #put(key: string, bytes: Buffer, crc32c: number, onlyNew: boolean, giver: object): 'stored' | 'exists' {
    const sum = crc32cOfRope(ropeOf(bytes), 0, bytes.length)
    if (sum !== crc32c) throw new TidelogError('STORE_BUSY', `${key}: the bytes do not match their checksum`)
    if (onlyNew && !this.overwrites && this.objects.has(key)) return 'exists'
    // Several processes may compete for the key of a conditional put, even after the object was deleted.
    if (onlyNew) {
      this.#contents.delete(key)
      this.#givers.delete(key)
    }
    const known = this.#contents.get(key)
    if (known !== undefined && known !== sum) this.#hooks.onMisuse?.(`${key} was given to two contents`)
    this.#contents.set(key, sum)
    if ((this.#givers.get(key) ?? giver) !== giver) this.#hooks.onMisuse?.(`${key} was given by two processes`)
    this.#givers.set(key, giver)
    this.#change(() => this.objects.set(key, { bytes, changedMs: this.#nowMs }))
    return 'stored'
  }

  #get(key: string, range: ObjectRange): { readonly bytes: Rope; readonly size: number } {
    const object = this.objects.get(key)
    if (object === undefined) throw new TidelogError('STORE_MISSING', `${key}: no such object`)
    const size = object.bytes.length
    const from = 'last' in range ? Math.max(0, size - range.last) : Math.min(range.from, size)
    const length = Math.min('last' in range ? range.last : range.length, size - from)
    this.readBytes += length
    return { bytes: ropeOf(this.#answer(key, object.bytes, from, length)), size }
  }

  #answer(key: string, bytes: Buffer, from: number, length: number): Buffer {
    const sound = bytes.subarray(from, from + length)
    const part = `${key} ${from + length === bytes.length ? 'end' : 'blocks'}`
    const soundLeft = this.#soundLeft.get(part) ?? 0
    const given = soundLeft > 0 ? Buffer.from(sound) : this.#damaged(bytes, from, length)
    this.#soundLeft.set(part, given.equals(sound) ? Math.max(0, soundLeft - 1) : soundAfterDamage)
    return given
  }

  /** Returns a possibly damaged copy of the range. The stored bytes stay intact. */
  #damaged(bytes: Buffer, from: number, length: number): Buffer {
    const { weather } = this
    const prng = this.#prng
    const isMisplaced = length > 0 && bytes.length > length && prng.chance(weather.misplaced)
    const at = isMisplaced ? prng.between(0, bytes.length - length) : from
    const copy = Buffer.from(bytes.subarray(at, at + length))
    if (length > 0 && prng.chance(weather.flipped)) {
      const place = prng.between(0, length)
      copy[place] = (copy[place] as number) ^ (1 << prng.between(0, 8))
    }
    return length > 0 && prng.chance(weather.cut) ? copy.subarray(0, prng.between(0, length)) : copy
  }

  #list(folder: string, start: ListStart): ObjectPage {
    const [pages, after = ''] = typeof start === 'string' ? [0, start] : start.token.split(' ')
    const isOld = !folder.includes('/m/') && this.#prng.chance(this.weather.oldList)
    const entries = [...(isOld ? this.#before : this.objects)]
      .filter(([key]) => key.startsWith(folder) && key > after)
      .map(([key, { bytes, changedMs }]): ObjectEntry => ({ key, size: bytes.length, changedMs }))
      .sort((a, b) => (a.key < b.key ? -1 : 1))
    const { shortPage } = this.weather
    const isShort = shortPage > 0 && this.#prng.chance(shortPage)
    const page = entries.slice(0, isShort ? this.#prng.pick([0, 0, 1, 2]) : listedMax)
    const storeTimeMs = this.#nowMs
    if (!isShort && page.length === entries.length) return { entries: page, isAll: true, storeTimeMs }
    const next = { token: `${Number(pages) + 1} ${page.at(-1)?.key ?? after}` }
    return { entries: page, isAll: false, next, storeTimeMs }
  }

  #remove(keys: readonly string[]): readonly string[] {
    const failed = keys.filter(() => this.#prng.chance(this.weather.notRemoved))
    this.#change(() => {
      for (const key of keys) if (!failed.includes(key)) this.objects.delete(key)
    })
    return failed
  }

  #change(change: () => void): void {
    if (this.weather.oldList > 0) this.#before = new Map(this.objects)
    change()
  }
}

interface Request<T> extends StoreRequest {
  readonly run: () => T
  /** Set for requests that may take effect long after the client has timed out. */
  readonly late?: () => unknown
}

function attempt<T>(run: () => T): { readonly value: T } | { readonly error: unknown } {
  try {
    return { value: run() }
  } catch (error) {
    return { error }
  }
}
