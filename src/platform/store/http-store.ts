/** What the stores over HTTP share: ranged reads, single deletes, and the handling of error responses. */
import { forEachConcurrently } from '../../base/concurrently.ts'
import { TidelogError } from '../../base/errors.ts'
import { ropeOf } from '../../base/rope.ts'
import type { Clock } from '../../io/clock.ts'
import { isDenied, type ObjectBytes, type ObjectRange } from '../../io/object-store.ts'
import type { StoreConnection, StoreRequest } from './connection.ts'
import { checkKey, removedMax } from './keys.ts'
import { isSuccessStatus, type StoreResponse } from './response.ts'

/** The size limit of a response. A listing page of 1,000 keys needs less than half of it. */
export const pageBytesMax = 4 << 20
export const removing = 'removing objects'
const singleDeletesMax = 8

export abstract class HttpStore {
  readonly traits = { deleteError: null as string | null, keepsVersions: false }
  protected readonly connection: StoreConnection
  protected readonly clock: Clock
  /** The URL of the bucket or container, without a trailing slash. */
  protected readonly url: string
  protected readonly prefix: string

  constructor(connection: StoreConnection, url: string, prefix: string, clock: Clock) {
    this.connection = connection
    this.url = url
    this.prefix = prefix
    this.clock = clock
  }

  /** Builds the error for a response with an error status. */
  protected abstract refusalOf(answer: StoreResponse, doing: string): TidelogError
  /** Reads the last `length` bytes of an object, or all of a shorter one. `length` is above 0. */
  protected abstract getEnd(key: string, length: number): Promise<ObjectBytes>
  /** Returns the keys that were not deleted, and sets `traits`. */
  protected abstract removeKeys(keys: readonly string[]): Promise<readonly string[]>

  async get(key: string, range: ObjectRange): Promise<ObjectBytes> {
    if ('last' in range) return range.last === 0 ? this.#nothingOf(key) : this.getEnd(key, range.last)
    const { from, length, pieces } = range
    if (length === 0) return this.#nothingOf(key)
    const answer = await this.askRange(key, `${from}-${from + length - 1}`, length, pieces)
    // 416 means that the range has no bytes.
    return answer.status === 416 ? this.#nothingOf(key) : this.bytesIn(answer, key, range)
  }

  async #nothingOf(key: string): Promise<ObjectBytes> {
    const answer = await this.askRange(key, '0-0', 1)
    if (answer.status !== 416) this.expectGood(answer, `reading ${key}`)
    return { bytes: ropeOf(), size: answer.status === 416 ? 0 : placeOf(answer).size }
  }

  protected askRange(key: string, range: string, length: number, pieces?: readonly number[]): Promise<StoreResponse> {
    return this.connection.askTwice({
      method: 'GET',
      url: this.urlOf(key),
      headers: { range: `bytes=${range}` },
      answerBytesMax: length,
      ...(pieces === undefined ? {} : { pieces }),
      doing: `reading ${key}`,
    })
  }

  /** Throws unless the response has exactly the requested range. */
  protected bytesIn(answer: StoreResponse, key: string, range: ObjectRange): ObjectBytes {
    this.expectGood(answer, `reading ${key}`)
    const { from, size } = placeOf(answer)
    const [expected, wanted] =
      'last' in range ? [Math.max(0, size - range.last), range.last] : [range.from, range.length]
    if (from !== expected || answer.body.length !== Math.min(wanted, size - expected)) {
      throw new TidelogError(
        'STORE_BUSY',
        `the store responded with a different range than was requested, reading ${key}`,
      )
    }
    const { body: bytes, memory } = answer
    return memory === undefined ? { bytes, size } : { bytes, size, memory }
  }

  async remove(keys: readonly string[]): Promise<readonly string[]> {
    if (keys.length > removedMax) throw new TidelogError('STORE_UNFIT', `at most ${removedMax} objects at a time`)
    if (keys.length === 0) return []
    for (const key of keys) checkKey(key)
    try {
      return await this.removeKeys(keys)
    } catch (error) {
      if (isDenied(error)) this.traits.deleteError = error.message
      throw error
    }
  }

  /**
   * Deletes the keys one by one, and returns those that are left. An object that cannot be deleted, such as a locked
   * one, does not keep the others. A busy server is not recorded in `traits.deleteError`.
   */
  protected async removeEach(
    keys: readonly string[],
    onDeleted = (_: StoreResponse) => {},
  ): Promise<readonly string[]> {
    const left: string[] = []
    let deleteError: string | null = null
    await forEachConcurrently(singleDeletesMax, keys, async key => {
      const request = { method: 'DELETE', url: this.urlOf(key), answerBytesMax: pageBytesMax, doing: removing } as const
      const answer = await this.connection.askTwice(request)
      if (isSuccessStatus(answer.status)) return onDeleted(answer)
      const refusal = this.refusalOf(answer, removing)
      if (refusal.code === 'STORE_MISSING') return
      const isLocked = refusal.code === 'STORE_UNFIT' && (answer.status === 409 || answer.status === 412)
      if (isLocked) deleteError ??= refusal.message
      else if (refusal.code !== 'STORE_BUSY') throw refusal
      left.push(key)
    })
    this.traits.deleteError = deleteError
    return left
  }

  credentialsWarning(): string | null {
    return this.connection.credentialsWarning
  }

  async close(): Promise<void> {
    this.connection.close()
  }

  protected urlOf(key: string): string {
    checkKey(key)
    // `=` is the only character allowed in keys and prefixes that a signature encodes. The request URL must encode it
    // in the same way.
    return `${this.url}/${(this.prefix + key).replaceAll('=', '%3D')}`
  }

  /** Sends a request that is safe to repeat. Throws on an error status. */
  protected async ask(request: StoreRequest): Promise<StoreResponse> {
    const answer = await this.connection.askTwice(request)
    this.expectGood(answer, request.doing)
    return answer
  }

  protected expectGood(answer: StoreResponse, doing: string): void {
    if (!isSuccessStatus(answer.status)) throw this.refusalOf(answer, doing)
  }

  /**
   * Throws unless the put succeeded. `STORE_MISSING`, which callers never retry, becomes `STORE_BUSY`, because for a
   * put it only indicates a race in the server.
   */
  protected expectStored(answer: StoreResponse, doing: string): void {
    if (isSuccessStatus(answer.status)) return
    const refusal = this.refusalOf(answer, doing)
    throw refusal.code === 'STORE_MISSING' ? new TidelogError('STORE_BUSY', refusal.message) : refusal
  }

  /** The time of a response, by the store's clock. */
  protected storeTimeMsOf({ headers }: StoreResponse): number {
    const answeredMs = Date.parse(headers.date ?? '')
    return Number.isNaN(answeredMs) ? this.clock.nowMs() : answeredMs
  }
}

/** Encodes a space as `%20`, as signatures do. */
export const queryText = (query: URLSearchParams): string => query.toString().replaceAll('+', '%20')

/**
 * Returns the body's position in the object, and the object's size. A server may ignore the range and send all of a
 * short object. rclone sends a range with status 200, and MinIO calls the end of an empty object `0--1`.
 */
function placeOf({ status, headers, body }: StoreResponse): { readonly from: number; readonly size: number } {
  const range = headers['content-range']
  if (status !== 206 && range === undefined) return { from: 0, size: body.length }
  const [, from, size] = /^bytes (\d+)--?\d+\/(\d+)$/.exec(range ?? '') ?? []
  if (size === undefined) throw new TidelogError('STORE_UNFIT', 'the store does not say which range it sends')
  return { from: Number(from), size: Number(size) }
}
