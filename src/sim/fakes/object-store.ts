/**
 * An object store that a run controls: strict by default, and with everything that goes wrong with real ones from a seed.
 *
 * A bucket outlives the processes that use it. What a process asked for goes on after its death, as requests on a wire do: a put may
 * be done by then, or minutes later, or twice.
 */
import { TidelogError } from '../../base/errors.ts'
import type { Prng } from '../../base/prng.ts'
import { crc32cOfRope, flattenRope, type Rope, ropeOf } from '../../base/rope.ts'
import type { Clock } from '../../io/clock.ts'
import type {
  ListStart,
  ObjectEntry,
  ObjectPage,
  ObjectRange,
  ObjectStore,
  StoreErrorCode,
} from '../../io/object-store.ts'

/** How often things go wrong, from 0 to 1. */
export interface StoreWeather {
  /** Refused, and nothing is done. */
  readonly busy: number
  /** Done, and the answer is lost. */
  readonly answerLost: number
  /** A put without an answer that is done up to `lateMsMax` later, and perhaps once more after that. */
  readonly late: number
  /** A get with a flipped byte; with the beginning only; with bytes from elsewhere in the object. */
  readonly flipped: number
  readonly cut: number
  readonly misplaced: number
  /** A list of a folder other than the metadata's as it was before the last changes. */
  readonly oldList: number
  /** A truncated page with few keys or none, as S3 may send at any time. Only its token leads on. */
  readonly shortPage: number
  /** Each key of a removal may be left behind. */
  readonly notRemoved: number
}

export const fairWeather: StoreWeather = {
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

/** For as long as somebody sets it, every request ends so. */
export type StoreTrouble = 'STORE_BUSY' | 'STORE_DENIED' | 'STORE_UNFIT' | 'silent'

export interface StoredObject {
  readonly bytes: Buffer
  readonly changedMs: number
}

export interface BucketHooks {
  /** A request reached the store: `put`, `get`, `list` or `remove`. */
  readonly onRequest?: (kind: string, key: string, bytes: number) => void
  /** What no correct client does: a name that was taken is given to other bytes, or by another process. */
  readonly onMisuse?: (what: string) => void
}

export interface StoreRequest {
  readonly kind: string
  readonly key: string
  readonly bytes: number
}

/** A request hangs before it reaches the store, or its response does. */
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
  trouble: StoreTrouble | null = null
  /** The same for single nodes, by their ids. */
  readonly troubleOf = new Map<number, StoreTrouble>()
  /** Of the store's clock against the node's. */
  clockAheadMs = 0
  /** Virtual milliseconds that a request takes at least, and at most beside slow ones. */
  latencyMs: readonly [number, number] = [1, 30]
  /** It ignores "only if new", as some servers do. */
  overwrites = false
  /** Sees every request as it is made, and may hold it. */
  intercept: ((request: StoreRequest) => Hold | null) | null = null
  readonly objects = new Map<string, StoredObject>()
  /** Taken away by somebody who has nothing to do with the nodes. */
  readonly lost = new Map<string, StoredObject>()
  readonly #clock: Clock
  readonly #prng: Prng
  readonly #hooks: BucketHooks
  /** For each key that ever was its checksum: a name has one content, even when it is gone. */
  readonly #contents = new Map<string, number>()
  /** Who gave each key its name. Two processes never give the same, even where the bytes happen to be equal. */
  readonly #givers = new Map<string, object>()
  /** After a damaged answer so many of the same part of an object are sound, since what is read again may be right. */
  readonly #soundLeft = new Map<string, number>()
  /** The keys before the last change. */
  #before: ReadonlyMap<string, StoredObject> = new Map()

  constructor(clock: Clock, prng: Prng, hooks: BucketHooks = {}) {
    this.#clock = clock
    this.#prng = prng
    this.#hooks = hooks
  }

  /** From here on it does what it is asked. What was under way may still come late. */
  heal(): void {
    this.weather = fairWeather
    this.trouble = null
    this.troubleOf.clear()
  }

  lose(key: string): void {
    const object = this.objects.get(key)
    if (object === undefined) return
    this.lost.set(key, object)
    this.objects.delete(key)
  }

  /** As who keeps older versions of his objects can do. */
  giveBack(): void {
    for (const [key, object] of this.lost) this.objects.set(key, object)
    this.lost.clear()
  }

  /** The bucket as one process sees it, whose requests are never answered after its death. */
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
        const put = () => this.#put(key, bytes, crc32c, onlyNew, giver)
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
    // Several processes may try for such a name, also after the object was deleted.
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

  /** The store's own bytes stay as they are. */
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
  /** Of requests that may be done long after their answer was given up. */
  readonly late?: () => unknown
}

function attempt<T>(run: () => T): { readonly value: T } | { readonly error: unknown } {
  try {
    return { value: run() }
  } catch (error) {
    return { error }
  }
}
