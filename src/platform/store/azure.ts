/** An object store backed by a container of Azure Blob Storage, or by a prefix within one. An object is a block blob. */
import { createHash } from 'node:crypto'
import { crc32c as crc32cOf } from '../../base/crc32c.ts'
import { TidelogError } from '../../base/errors.ts'
import type { Rope } from '../../base/rope.ts'
import type {
  ListStart,
  ObjectBytes,
  ObjectEntry,
  ObjectPage,
  ObjectStore,
  StoreErrorCode,
} from '../../io/object-store.ts'
import { Turns } from '../../io/turns.ts'
import { meaningOf, printable } from './failures.ts'
import { HttpStore, pageBytesMax, queryText } from './http-store.ts'
import { listedMax } from './keys.ts'
import { bodyTextOf, type StoreResponse } from './response.ts'
import { each, textIn } from './xml.ts'

/** Conflicts that last for hours, or until an operator acts. */
const lastingConflicts = [
  'BlobArchived',
  'BlobBeingRehydrated',
  'BlobImmutableDueToPolicy',
  'BlobImmutableDueToLegalHold',
  'SnapshotsPresent',
  'ContainerBeingDeleted',
  'ContainerDisabled',
]
/** Azure's error codes whose HTTP status alone would be misleading. */
const meanings: Readonly<Record<string, StoreErrorCode>> = {
  BlobNotFound: 'STORE_MISSING',
  // The data was corrupted in transit, so a retry may succeed.
  Md5Mismatch: 'STORE_BUSY',
  ...Object.fromEntries(lastingConflicts.map(code => [code, 'STORE_UNFIT'])),
}

const hashedBytesMax = 128 << 10
/** Hashing this many bytes counts as one item of work for `Turns`. It takes a few microseconds. */
const itemBytes = 2048

export class AzureStore extends HttpStore implements ObjectStore {
  #hasVersionIds = false
  #isDeleteSoft = false

  async put(
    key: string,
    body: Rope,
    crc32c: number,
    onlyNew: boolean,
    signal?: AbortSignal,
  ): Promise<'stored' | 'exists'> {
    const doing = `writing ${key}`
    const headers = {
      'x-ms-blob-type': 'BlockBlob',
      'content-md5': await this.#md5Of(body, crc32c),
      ...(onlyNew && { 'if-none-match': '*' }),
    }
    const request = { method: 'PUT', url: this.urlOf(key), headers, body, answerBytesMax: 0, signal, doing } as const
    const answer = await this.connection.ask(request)
    if (onlyNew && ['BlobAlreadyExists', 'ConditionNotMet'].includes(codeOf(answer))) return 'exists'
    // After an internal error or a timeout of the service, the blob may exist.
    if (answer.status === 500) throw new TidelogError('STORE_UNKNOWN', this.refusalOf(answer, doing).message)
    this.expectStored(answer, doing)
    this.#hasVersionIds = 'x-ms-version-id' in answer.headers
    this.traits.keepsVersions = this.#hasVersionIds || this.#isDeleteSoft
    return 'stored'
  }

  /**
   * Azure checks MD5, and not CRC-32C. A body that no longer matches its CRC-32C gets a wrong MD5, so the server refuses
   * it as an S3 server does, and `store check` can tell whether the server checks at all.
   */
  async #md5Of(body: Rope, crc32c: number): Promise<string> {
    const turns = new Turns(this.clock)
    const hash = createHash('md5')
    let found = 0
    for (const chunk of body.chunks) {
      for (let at = 0; at < chunk.length; at += hashedBytesMax) {
        const piece = chunk.subarray(at, at + hashedBytesMax)
        if (turns.isOver(Math.ceil(piece.length / itemBytes))) await turns.next()
        hash.update(piece)
        found = crc32cOf(piece, found)
      }
    }
    if (found !== crc32c) hash.update('corrupt')
    return hash.digest('base64')
  }

  /**
   * Azure has no suffix ranges. A read of the beginning gives the size, and all of a short object in one piece, which
   * matters for the heartbeat because it is overwritten.
   */
  protected async getEnd(key: string, length: number): Promise<ObjectBytes> {
    const first = await this.get(key, { from: 0, length })
    if (first.size <= length) return first
    const end = await this.get(key, { from: first.size - length, length })
    if (end.size !== first.size) throw new TidelogError('STORE_BUSY', `${key} was replaced while it was read`)
    return end
  }

  async list(folder: string, start: ListStart): Promise<ObjectPage> {
    const [after, marker] = typeof start === 'string' ? [start, ''] : (JSON.parse(start.token) as [string, string])
    const fields = { prefix: this.prefix + folder, startFrom: after && this.prefix + after, marker }
    // Empty parameters are left out, because Azure does not sign them as its documentation says.
    const query = new URLSearchParams(Object.entries(fields).filter(([, value]) => value !== ''))
    const answer = await this.ask({
      method: 'GET',
      url: `${this.url}?restype=container&comp=list&maxresults=${listedMax}${query.size > 0 ? '&' : ''}${queryText(query)}`,
      answerBytesMax: pageBytesMax,
      doing: `listing ${folder}`,
    })
    const xml = bodyTextOf(answer)
    if (!xml.includes('</EnumerationResults>')) throw notUnderstood()
    // `startFrom` includes its own name, and older emulators ignore it.
    const entries = each(xml, 'Blob')
      .map(blob => this.#entryOf(blob))
      .filter(({ key }) => key > after)
    const next = textIn(xml, 'NextMarker')
    const page = { entries, isAll: !next, storeTimeMs: this.storeTimeMsOf(answer) }
    return next ? { ...page, next: { token: JSON.stringify([after, next]) } } : page
  }

  #entryOf(blob: string): ObjectEntry {
    if (textIn(blob, 'ResourceType') === 'directory') {
      const what =
        'the storage account has a hierarchical namespace (Data Lake Storage), whose lists have another order'
      throw new TidelogError('STORE_UNFIT', `${what}: use an account without it`)
    }
    const name = textIn(blob, 'Name')
    const size = Number(textIn(blob, 'Content-Length') ?? Number.NaN)
    const changedMs = Date.parse(textIn(blob, 'Last-Modified') ?? '')
    if (name === null || !Number.isSafeInteger(size) || Number.isNaN(changedMs)) throw notUnderstood()
    return { key: name.slice(this.prefix.length), size, changedMs }
  }

  protected removeKeys(keys: readonly string[]): Promise<readonly string[]> {
    return this.removeEach(keys, ({ headers }) => {
      this.#isDeleteSoft = headers['x-ms-delete-type-permanent'] === 'false'
      this.traits.keepsVersions = this.#hasVersionIds || this.#isDeleteSoft
    })
  }

  protected refusalOf(answer: StoreResponse, doing: string): TidelogError {
    const xml = bodyTextOf(answer)
    const code = codeOf(answer)
    // Only the detail tells a wrong key from an expired token or a wrong clock. A message's later lines are IDs.
    const [reason] = (textIn(xml, 'AuthenticationErrorDetail') ?? textIn(xml, 'Message') ?? '').split('\n')
    const shown = printable([code, reason].filter(Boolean).join(': '), this.connection.secrets)
    return new TidelogError(
      meaningOf(answer.status, code, meanings),
      `the store refused ${doing}: ${shown} (HTTP ${answer.status})`,
    )
  }
}

const codeOf = (answer: StoreResponse): string =>
  String(answer.headers['x-ms-error-code'] ?? textIn(bodyTextOf(answer), 'Code') ?? '')

const notUnderstood = () =>
  new TidelogError('STORE_UNFIT', "the store responded with a list that is not in Azure's format")
