/** Authorizes requests to Azure Blob Storage: with a Shared Key signature, a SAS token or an identity's access token. */
import { createHmac } from 'node:crypto'
import type { Clock } from '../../io/clock.ts'
import type { RequestSigner, SignedRequest, StoreRequest } from './connection.ts'
import type { BearerToken, CredentialSource } from './credentials.ts'

export type AzureCredentials =
  | { readonly key: Buffer }
  | { readonly sas: CredentialSource<URLSearchParams> }
  | { readonly tokens: CredentialSource<BearerToken> }

/** The first version of the API in which a list can start at a name. */
const apiVersion = '2026-02-06'
/** The standard headers that a Shared Key signature covers, in its order. */
const signedNames = [
  ...['content-encoding', 'content-language', 'content-length', 'content-md5', 'content-type', 'date'],
  ...['if-modified-since', 'if-match', 'if-none-match', 'if-unmodified-since', 'range'],
]

export class AzureSigner implements RequestSigner {
  readonly #account: string
  readonly #credentials: AzureCredentials
  readonly #clock: Clock
  secrets: readonly string[] = []

  constructor(account: string, credentials: AzureCredentials, clock: Clock) {
    this.#account = account
    this.#credentials = credentials
    this.#clock = clock
  }

  get source(): CredentialSource<unknown> | null {
    const credentials = this.#credentials
    return 'sas' in credentials ? credentials.sas : 'tokens' in credentials ? credentials.tokens : null
  }

  async sign(request: StoreRequest): Promise<SignedRequest> {
    const credentials = this.#credentials
    const token = 'tokens' in credentials ? (await credentials.tokens.current()).token : ''
    if (token !== '') this.secrets = [token]
    const url = new URL(request.url)
    const headers = {
      ...request.headers,
      'x-ms-date': new Date(this.#clock.nowMs()).toUTCString(),
      'x-ms-version': apiVersion,
    }
    if ('sas' in credentials) {
      const sas = await credentials.sas.current()
      const signature = sas.get('sig') ?? ''
      this.secrets = [signature, encodeURIComponent(signature)]
      url.search += `${url.search === '' ? '' : '&'}${sas}`
      return { url, headers }
    }
    if ('tokens' in credentials) return { url, headers: { ...headers, authorization: `Bearer ${token}` } }
    const signature = createHmac('sha256', credentials.key)
      .update(this.#textToSign(request, url, headers))
      .digest('base64')
    return { url, headers: { ...headers, authorization: `SharedKey ${this.#account}:${signature}` } }
  }

  #textToSign({ method, body }: StoreRequest, url: URL, headers: SignedRequest['headers']): string {
    // A length of zero is signed as an empty line.
    const all: SignedRequest['headers'] = { ...headers, 'content-length': String(body?.length || '') }
    const own = Object.keys(headers).filter(name => name.startsWith('x-ms-'))
    const query = [...url.searchParams].map(([name, value]) => `${name.toLowerCase()}:${value}`)
    return [
      method,
      ...signedNames.map(name => all[name] ?? ''),
      ...own.sort().map(name => `${name}:${all[name]}`),
      `/${this.#account}${url.pathname}`,
      ...query.sort(),
    ].join('\n')
  }
}
