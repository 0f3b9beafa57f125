/** Signs requests to an S3 server with Amazon's Signature Version 4, through `aws4fetch`. */
import { AwsV4Signer } from 'aws4fetch'
import { TidelogError } from '../../base/errors.ts'
import type { Clock } from '../../io/clock.ts'
import type { RequestSigner, SignedRequest, StoreRequest } from './connection.ts'
import type { CredentialSource, Credentials } from './credentials.ts'
import { signForGoogle } from './google.ts'

export class S3Signer implements RequestSigner {
  readonly source: CredentialSource
  readonly #region: string
  readonly #clock: Clock
  #last: Credentials | null = null
  /** The cache of signing keys. A key is valid for one day. */
  readonly #signingKeys = new Map<string, ArrayBuffer>()

  constructor(credentials: CredentialSource, region: string, clock: Clock) {
    this.source = credentials
    this.#region = region
    this.#clock = clock
  }

  get secrets(): readonly string[] {
    const { accessKeyId = '', secretAccessKey = '', sessionToken = null } = this.#last ?? {}
    return [secretAccessKey, sessionToken ?? '', accessKeyId]
  }

  async sign({ method, url, headers = {} }: StoreRequest): Promise<SignedRequest> {
    this.#last = await this.source.current()
    // The library's error for an invalid header would quote it.
    if (/[^ -~]/.test(this.#last.accessKeyId + (this.#last.sessionToken ?? ''))) {
      const what = /[^ -~]/.test(this.#last.accessKeyId) ? 'access key id' : 'session token'
      throw new TidelogError('STORE_DENIED', `the store's ${what} has a line break or another stray character`)
    }
    const datetime = new Date(this.#clock.nowMs()).toISOString().replace(/[:-]|\.\d{3}/g, '')
    // Google refuses its own headers together with those of Amazon's signature.
    if (Object.keys(headers).some(name => name.startsWith('x-goog-')))
      return { url: new URL(url), headers: signForGoogle({ method, url: new URL(url), headers }, this.#last, datetime) }
    const { accessKeyId, secretAccessKey, sessionToken } = this.#last
    if (this.#signingKeys.size > 2) this.#signingKeys.clear()
    const signer = new AwsV4Signer({
      method,
      url,
      headers: { ...headers },
      accessKeyId,
      secretAccessKey,
      ...(sessionToken === null ? {} : { sessionToken }),
      service: 's3',
      region: this.#region,
      cache: this.#signingKeys,
      datetime,
    })
    const signed = await signer.sign()
    return { url: signed.url, headers: Object.fromEntries(signed.headers) }
  }
}
