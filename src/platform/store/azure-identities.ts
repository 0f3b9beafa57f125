/** Access tokens for Azure Storage, for `credentials=workload-identity` and `credentials=managed-identity`. */
import { TidelogError } from '../../base/errors.ts'
import type { Clock } from '../../io/clock.ts'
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
import { CredentialsEndpoint, reasonInJson } from './credentials-endpoint.ts'
import { isSafeForTokens } from './location.ts'

/** The audience of tokens for storage accounts, in all of Azure's clouds. */
const resource = 'https://storage.azure.com/'

/** Microsoft Entra ID exchanges the token of a Kubernetes service account. AKS sets the variables. */
export function workloadIdentity(environment: Environment, clock: Clock): CredentialSource<BearerToken> {
  const names = ['AZURE_CLIENT_ID', 'AZURE_TENANT_ID', 'AZURE_FEDERATED_TOKEN_FILE', 'AZURE_AUTHORITY_HOST'] as const
  const given = requireVariables(environment, names, 'credentials=workload-identity')
  const url = URL.parse(`${given.AZURE_AUTHORITY_HOST.replace(/\/$/, '')}/${given.AZURE_TENANT_ID}/oauth2/v2.0/token`)
  if (url === null || !isSafeForTokens(url))
    throw new TidelogError('CONFIG', 'AZURE_AUTHORITY_HOST must be a URL such as https://login.microsoftonline.com')
  const endpoint = new CredentialsEndpoint(url, environment, clock)
  return new RefreshingCredentialSource(async () => {
    const assertion = await readSecretFile(given.AZURE_FEDERATED_TOKEN_FILE, 'AZURE_FEDERATED_TOKEN_FILE')
    const form = new URLSearchParams({
      grant_type: 'client_credentials',
      client_id: given.AZURE_CLIENT_ID,
      scope: `${resource}.default`,
      client_assertion_type: 'urn:ietf:params:oauth:client-assertion-type:jwt-bearer',
      client_assertion: assertion,
    })
    const { status, text } = await endpoint.request({ 'content-type': 'application/x-www-form-urlencoded' }, `${form}`)
    const token = tokenIn(status, text, clock)
    if (token === null) throw endpoint.refusal(status, reasonInJson(text), assertion)
    return token
  }, clock)
}

/** An agent on the host supplies the token. `AZURE_CLIENT_ID` selects a user-assigned identity. */
export function managedIdentity(environment: Environment, clock: Clock): CredentialSource<BearerToken> {
  const { url, secret } = identityAgentOf(environment)
  const endpoint = new CredentialsEndpoint(url, environment, clock)
  return new RefreshingCredentialSource(async () => {
    const { status, text } = await endpoint.request(
      secret === '' ? { metadata: 'true' } : { 'x-identity-header': secret },
    )
    const token = tokenIn(status, text, clock)
    if (token !== null) return token
    const refusal = endpoint.refusal(status, reasonInJson(text), secret)
    // The instance metadata service responds with these while it is being updated.
    throw status === 404 || status === 410 ? new TidelogError('STORE_BUSY', refusal.message) : refusal
  }, clock)
}

/** The agent of Container Apps and App Service if they name one, and otherwise the instance metadata service. */
export function identityAgentOf(environment: Environment): { readonly url: URL; readonly secret: string } {
  const read = (name: string) => readVariable(environment, name)
  const isApp = read('IDENTITY_ENDPOINT') !== ''
  const secret = isApp ? requireVariables(environment, ['IDENTITY_HEADER'], 'IDENTITY_ENDPOINT').IDENTITY_HEADER : ''
  const host = read('AZURE_POD_IDENTITY_AUTHORITY_HOST').replace(/\/$/, '') || 'http://169.254.169.254'
  const url = URL.parse(isApp ? read('IDENTITY_ENDPOINT') : `${host}/metadata/identity/oauth2/token`)
  if (url === null || !/^https?:$/.test(url.protocol))
    throw new TidelogError(
      'CONFIG',
      `${isApp ? 'IDENTITY_ENDPOINT' : 'AZURE_POD_IDENTITY_AUTHORITY_HOST'} must be an http or https URL`,
    )
  url.searchParams.set('api-version', isApp ? '2019-08-01' : '2018-02-01')
  url.searchParams.set('resource', resource)
  if (read('AZURE_CLIENT_ID') !== '') url.searchParams.set('client_id', read('AZURE_CLIENT_ID'))
  return { url, secret }
}

/** Takes the earlier expiry: a cached token may keep its first `expires_in`, and some agents send only `expires_on`. */
function tokenIn(status: number, text: string, clock: Clock): BearerToken | null {
  const { access_token: token, expires_in, expires_on, refresh_in } = fieldsOf(text)
  const ends = [clock.nowMs() + Number(expires_in) * 1000, Number(expires_on) * 1000].filter(Number.isFinite)
  if (status !== 200 || typeof token !== 'string' || ends.length === 0) return null
  const refreshMs = Number(refresh_in) * 1000
  return { token, endMs: Math.min(...ends), ...(refreshMs > 0 && { renewAtMs: clock.nowMs() + refreshMs }) }
}
