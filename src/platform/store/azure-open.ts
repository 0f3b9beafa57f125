/** Opens a container of Azure Blob Storage, with the one source of credentials that the store's URL names. */
import { TidelogError } from '../../base/errors.ts'
import type { Clock } from '../../io/clock.ts'
import { AzureStore } from './azure.ts'
import { managedIdentity, workloadIdentity } from './azure-identities.ts'
import { type AzureCredentials, AzureSigner } from './azure-signer.ts'
import { StoreConnection } from './connection.ts'
import { type CredentialSource, type Environment, fixedCredentials, readVariable } from './credentials.ts'
import { type AzureLocation, containerUrlOf } from './location.ts'
import { proxyFor } from './proxy.ts'
import type { TimeLimits } from './time-limit.ts'

export function openAzure(
  place: AzureLocation,
  environment: Environment,
  clock: Clock,
  limits: TimeLimits,
): AzureStore {
  const signer = new AzureSigner(place.account, credentialsOf(place, environment, clock), clock)
  const url = new URL(containerUrlOf(place))
  const connection = new StoreConnection({ url, proxy: proxyFor(url, environment) }, signer, clock, limits)
  return new AzureStore(connection, url.href, place.prefix, clock)
}

const keyName = 'AZURE_STORAGE_KEY'
const sasName = 'AZURE_STORAGE_SAS_TOKEN'

function credentialsOf({ credentials }: AzureLocation, environment: Environment, clock: Clock): AzureCredentials {
  if (credentials === 'workload-identity') return { tokens: workloadIdentity(environment, clock) }
  if (credentials === 'managed-identity') return { tokens: managedIdentity(environment, clock) }
  // `az` prints JSON by default, so a key or a token from it has quotes.
  const unquoted = (name: string) => readVariable(environment, name).replace(/^(["'])(.*)\1$/s, '$2')
  const key = unquoted(keyName)
  const sas = unquoted(sasName)
  if (key !== '' && sas !== '') throw new TidelogError('CONFIG', `set only one of ${keyName} and ${sasName}`)
  if (key !== '') {
    if (/^[A-Za-z0-9+/]+={0,2}$/.test(key)) return { key: Buffer.from(key, 'base64') }
    const others = `of a connection string, give only its AccountKey, and put a SAS token into ${sasName}`
    throw new TidelogError('CONFIG', `${keyName} must be an account key in base64; ${others}`)
  }
  if (sas !== '') return { sas: sasIn(sas, clock) }
  const identities = "add credentials=workload-identity or credentials=managed-identity to the store's URL"
  throw new TidelogError(
    'CONFIG',
    `the store needs credentials: set ${keyName} or ${sasName} in the environment, or ${identities}`,
  )
}

/** Azure's tools print a token with or without a question mark, as a whole URL, or in a connection string. */
function sasIn(text: string, clock: Clock): CredentialSource<URLSearchParams> {
  const token = /(?:^|;)\s*SharedAccessSignature=([^;]*)/i.exec(text)?.[1] ?? text
  // A `+` in a signature is no space.
  const query = new URLSearchParams(token.slice(token.indexOf('?') + 1).replaceAll('+', '%2B'))
  if (!query.has('sig') || !query.has('sv'))
    throw new TidelogError('CONFIG', `${sasName} must be a whole SAS token, with sv= and sig=; quote it in a shell`)
  if (/["'\s\\]/.test(token))
    throw new TidelogError('CONFIG', `${sasName} has a stray quote, backslash or space, which no SAS token has`)
  const timeOf = (name: string) => Date.parse(query.get(name) ?? '')
  // A token that a user delegation key has signed also ends with that key. One with a stored access policy may name no end.
  const endMs = Math.min(...[timeOf('se'), timeOf('ske')].filter(Number.isFinite))
  return fixedCredentials(query, sasName, { startMs: timeOf('st'), endMs }, clock)
}
