/** Access tokens for Google Cloud Storage, for `credentials=google-metadata` and `credentials=google-file`. */
import { createPrivateKey, type KeyObject } from 'node:crypto'
import { SignJWT } from 'jose'
import { TidelogError } from '../../base/errors.ts'
import type { Clock } from '../../io/clock.ts'
import type { RequestSigner, SignedRequest, StoreRequest } from './connection.ts'
import {
  type BearerToken,
  type CredentialSource,
  type Environment,
  fieldsOf,
  RefreshingCredentialSource,
  readSecretFile,
  readVariable,
  requireVariables,
} from './credentials.ts'
import { CredentialsEndpoint, type CredentialsResponse, reasonInJson } from './credentials-endpoint.ts'
import { isSafeForTokens } from './location.ts'

type Fields = Readonly<Record<string, unknown>>
type Exchange = () => Promise<BearerToken>
/** Returns the service whose URL the file has in that field. */
type ServiceAt = (field: string) => CredentialsEndpoint

const storageScope = 'https://www.googleapis.com/auth/devstorage.read_write'
const impersonationScope = 'https://www.googleapis.com/auth/cloud-platform'
const asForm = { 'content-type': 'application/x-www-form-urlencoded' }

export class TokenSigner implements RequestSigner {
  secrets: readonly string[] = []
  readonly source: CredentialSource<BearerToken>
  readonly #clock: Clock

  constructor(tokens: CredentialSource<BearerToken>, clock: Clock) {
    this.source = tokens
    this.#clock = clock
  }

  async sign({ url, headers }: StoreRequest): Promise<SignedRequest> {
    const { token } = await this.source.current()
    this.secrets = [token]
    const date = new Date(this.#clock.nowMs()).toUTCString()
    return { url: new URL(url), headers: { ...headers, date, authorization: `Bearer ${token}` } }
  }
}

/** The workload identity of a GKE pod, or the service account of a VM or of Cloud Run. */
export function tokensOfMetadata(environment: Environment, clock: Clock): CredentialSource<BearerToken> {
  // An address instead of metadata.google.internal, which not every DNS server knows.
  const host = readVariable(environment, 'GCE_METADATA_HOST') || '169.254.169.254'
  const url = URL.parse(`http://${host}/computeMetadata/v1/instance/service-accounts/default/token`)
  if (url === null || host.includes('/'))
    throw new TidelogError('CONFIG', 'GCE_METADATA_HOST must be HOST or HOST:PORT')
  const service = new CredentialsEndpoint(url, environment, clock)
  return new RefreshingCredentialSource(async () => {
    const { status, text } = await service.request({ 'metadata-flavor': 'Google' })
    // GKE's server does not know a pod in its first seconds.
    if (status === 404) throw new TidelogError('STORE_BUSY', service.refusal(status, reasonInJson(text), '').message)
    return tokenIn(service, { status, text }, '', clock)
  }, clock)
}

/** Reads the file again for each token, so that a key can be replaced. Rejects with `CONFIG` if it is unusable now. */
export async function tokensOfFile(environment: Environment, clock: Clock): Promise<CredentialSource<BearerToken>> {
  const name = 'GOOGLE_APPLICATION_CREDENTIALS'
  const path = requireVariables(environment, [name], 'credentials=google-file')[name]
  const read = async () => {
    const file = fieldsOf(await readSecretFile(path, name))
    try {
      return exchangeFor(file, environment, clock)
    } catch (error) {
      throw new Error(`${path}: ${(error as Error).message}`)
    }
  }
  await read().catch(error => {
    throw new TidelogError('CONFIG', `the store's credentials: ${error.message}`)
  })
  return new RefreshingCredentialSource(async () => (await read())(), clock)
}

function exchangeFor(file: Fields, environment: Environment, clock: Clock): Exchange {
  const serviceAt: ServiceAt = field => {
    const url = URL.parse(String(file[field]))
    if (url === null || !isSafeForTokens(url)) throw new Error(`${field} must be an https URL`)
    return new CredentialsEndpoint(url, environment, clock)
  }
  if (file['type'] === 'service_account') return keyExchange(file, serviceAt, clock)
  if (file['type'] === 'external_account') return federation(file, serviceAt, clock)
  throw new Error("this is neither a service account's key nor a configuration of workload identity federation")
}

/** Cloud Storage does not take a signed JWT with a scope directly, so the token service exchanges it. */
function keyExchange(file: Fields, serviceAt: ServiceAt, clock: Clock): Exchange {
  const service = serviceAt('token_uri')
  const key = privateKeyOf(file)
  return async () => {
    const iat = Math.floor(clock.nowMs() / 1000)
    const claims = { iss: String(file['client_email']), aud: String(file['token_uri']), scope: storageScope }
    const assertion = await new SignJWT({ ...claims, iat, exp: iat + 3600 })
      .setProtectedHeader({ alg: 'RS256', typ: 'JWT', kid: String(file['private_key_id'] ?? '') })
      .sign(key)
    const form = new URLSearchParams({ grant_type: 'urn:ietf:params:oauth:grant-type:jwt-bearer', assertion })
    return tokenIn(service, await service.request(asForm, `${form}`), assertion, clock)
  }
}

function privateKeyOf(file: Fields): KeyObject {
  try {
    return createPrivateKey(String(file['private_key']))
  } catch {
    throw new Error('private_key is damaged')
  }
}

/** Exchanges the token of another platform, such as a Kubernetes service account's, and may then act as a service account. */
function federation(file: Fields, serviceAt: ServiceAt, clock: Clock): Exchange {
  const source = file['credential_source'] as { file?: string; format?: { subject_token_field_name?: string } } | null
  const path = source?.file
  const field = source?.format?.subject_token_field_name
  if (typeof path !== 'string') throw new Error('tidelog takes the token of a credential_source only from a file')
  const sts = serviceAt('token_url')
  const iam = file['service_account_impersonation_url'] ? serviceAt('service_account_impersonation_url') : null
  return async () => {
    const content = await readSecretFile(path, 'credential_source.file')
    const subject = field === undefined ? content : String(fieldsOf(content)[field] ?? '')
    const form = new URLSearchParams({
      grant_type: 'urn:ietf:params:oauth:grant-type:token-exchange',
      requested_token_type: 'urn:ietf:params:oauth:token-type:access_token',
      audience: String(file['audience']),
      scope: iam === null ? storageScope : impersonationScope,
      subject_token: subject,
      subject_token_type: String(file['subject_token_type']),
    })
    const federated = tokenIn(sts, await sts.request(asForm, `${form}`), subject, clock)
    if (iam === null) return federated
    const headers = { 'content-type': 'application/json', authorization: `Bearer ${federated.token}` }
    return tokenIn(iam, await iam.request(headers, JSON.stringify({ scope: [storageScope] })), federated.token, clock)
  }
}

/** Reads the response of an OAuth service, or of IAM, which has other names. Throws if it has no token. */
function tokenIn(
  service: CredentialsEndpoint,
  { status, text }: CredentialsResponse,
  sent: string,
  clock: Clock,
): BearerToken {
  const { access_token, accessToken, expires_in, expireTime } = fieldsOf(text)
  const token = access_token ?? accessToken
  const endMs = expireTime === undefined ? clock.nowMs() + Number(expires_in) * 1000 : Date.parse(String(expireTime))
  if (status === 200 && typeof token === 'string' && Number.isFinite(endMs)) return { token, endMs }
  throw service.refusal(status, reasonInJson(text), sent)
}
