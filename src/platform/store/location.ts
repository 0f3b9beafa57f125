/**
 * The location of the object store, as users write it:
 *
 *     s3://bucket/prefix?region=eu-west-1            Amazon S3
 *     s3://bucket?endpoint=http://127.0.0.1:7070     another S3-compatible server
 *     azure://account/container/prefix               Azure Blob Storage
 *     ./folder                                       a local folder or a mounted volume
 *     off                                            no store, although one was configured before
 *
 * `credentials=` selects a source of credentials other than the environment (`credentials.ts`).
 *
 * Credentials do not belong in the URL, but users put them there anyway. So an error names the faulty part of the URL,
 * and never quotes a part that could hold a secret.
 */
import { resolve, sep } from 'node:path'
import { azureForm, azureVariables, holdsStore, whyNotFolder } from './mistaken-folder.ts'

export type StoreLocation = { readonly kind: 'off' } | FolderLocation | S3Location | AzureLocation

export interface FolderLocation {
  readonly kind: 'folder'
  readonly path: string
}

export interface S3Location {
  readonly kind: 's3'
  readonly bucket: string
  /** The prefix of all object keys. Either empty, or ends with a slash. */
  readonly prefix: string
  readonly region: string
  /** Scheme, host and port. Null for Amazon S3. */
  readonly endpoint: string | null
  /** Whether the bucket name goes into the host name or into the path. Undefined if the URL does not specify it. */
  readonly addressing?: 'virtual' | 'path'
  /**
   * The URL's `provider` parameter, if any. `gcs` declares the endpoint to be Google Cloud Storage (see `isGoogle`).
   */
  readonly provider?: 'gcs'
  /** Asks the store to encrypt with KMS. A null key means Amazon's own key for S3. */
  readonly kms?: { readonly key: string | null }
  readonly credentials: CredentialsFrom
}

const credentialSources = [
  'environment',
  'file',
  'web-identity',
  'container',
  'instance',
  'sso',
  'google-file',
  'google-metadata',
] as const
export type CredentialsFrom = (typeof credentialSources)[number]

export interface AzureLocation {
  readonly kind: 'azure'
  readonly account: string
  readonly container: string
  /** The prefix of all blob names. Either empty, or ends with a slash. */
  readonly prefix: string
  /** The URL of the account's blob service, without a trailing slash. Null for Azure's public cloud. */
  readonly endpoint: string | null
  readonly credentials: (typeof azureSources)[number]
}

const azureSources = ['environment', 'workload-identity', 'managed-identity'] as const
const googleOrigin = 'https://storage.googleapis.com'

/** Why a text is not a valid store location, phrased as the end of a sentence. */
export class InvalidStoreLocation {
  readonly sentence: string
  constructor(sentence: string) {
    this.sentence = sentence
  }
}

const bucketPattern = /^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$/
/** Google also allows underscores, and longer names. */
const otherBucketPattern = /^[a-z0-9][a-z0-9._-]{1,220}[a-z0-9]$/
export const regionPattern = /^[a-z0-9-]{1,40}$/
/** S3 allows 1024 bytes for a key. This limit leaves half of them for the part that tidelog generates. */
const prefixBytesMax = 512
const parameters = ['region', 'endpoint', 'addressing', 'provider', 'credentials', 'sse', 'kmsKey']

export function parseStoreLocation(text: string): StoreLocation | InvalidStoreLocation {
  const trimmed = text.trim()
  if (trimmed === '') return new InvalidStoreLocation('names no store')
  if (trimmed === 'off') return { kind: 'off' }
  if (/^s3:/i.test(trimmed)) return parseS3(trimmed)
  if (/^azure:/i.test(trimmed)) return parseAzure(trimmed)
  if (/^file:/i.test(trimmed))
    return new InvalidStoreLocation('must be a plain path where it is a folder, as in ./folder')
  const scheme = /^([a-z][a-z0-9+.-]*):\/\//i.exec(trimmed)?.[1]
  if (scheme !== undefined) {
    const isAzure = /^(?:az|azblob|abfss?|wasbs?):|\.blob\.core\./i.test(trimmed)
    const googleHint = /^gc?s$/i.test(scheme) ? `; for Google write s3://BUCKET?endpoint=${googleOrigin}` : ''
    const serverHint = /^https?$/i.test(scheme) ? '; for a server write s3://BUCKET?endpoint=URL' : googleHint
    const hint = isAzure ? `; for Azure write ${azureForm}` : serverHint
    return new InvalidStoreLocation(`must begin with s3:// or azure://, or be a folder, not ${scheme}://${hint}`)
  }
  if (/^[^/]*(?::\/|\/\/).*:.*@/.test(trimmed)) return credentialsInside('the part before @')
  return trimmed.includes('\0') ? new InvalidStoreLocation('is not a folder') : parseFolder(trimmed)
}

function parseFolder(path: string): FolderLocation | InvalidStoreLocation {
  const mistake = whyNotFolder(path)
  if (mistake === null) return { kind: 'folder', path }
  if (!holdsStore(path)) return new InvalidStoreLocation(mistake)
  return new InvalidStoreLocation(
    'looks like a bucket, but is a folder on this machine that has data: begin it with ./ to use that folder, or stop all nodes and copy it into the bucket before you name that',
  )
}

/** Whether the store is `folder` or lies below it. */
export function liesIn(place: StoreLocation | null, folder: string): boolean {
  return place?.kind === 'folder' && `${resolve(place.path)}${sep}`.startsWith(`${resolve(folder)}${sep}`)
}

function parseS3(text: string): S3Location | InvalidStoreLocation {
  const [, authority, path = '', query = ''] = /^s3:\/\/([^/?#]*)(\/[^?#]*)?(?:\?([^#]*))?$/i.exec(text) ?? []
  if (authority === undefined) return new InvalidStoreLocation('must have the form s3://BUCKET/PREFIX?region=REGION')
  if (authority.includes('@')) return credentialsInside('the part before @')
  if (!(new URLSearchParams(query).has('endpoint') ? otherBucketPattern : bucketPattern).test(authority)) {
    return new InvalidStoreLocation('names no bucket after s3:// (3 to 63 lowercase letters, digits, dots and hyphens)')
  }
  const prefix = decoded(path.replace(/^\/+|\/+$/g, ''))
  if (prefix === null || !isPrefix(prefix)) {
    return new InvalidStoreLocation(
      'has a prefix with empty or odd parts; letters, digits and -_.= with single slashes are fine',
    )
  }
  const given = new Map<string, string>()
  for (const [name, value] of new URLSearchParams(query)) {
    if (!parameters.includes(name)) {
      if (/^(?!kms).*(?:key|secret|token|password|user)/i.test(name))
        return credentialsInside(`the parameter ${shownName(name)}`)
      return new InvalidStoreLocation(`has an unknown parameter ${shownName(name)}; there are ${parameters.join(', ')}`)
    }
    if (given.has(name)) return new InvalidStoreLocation(`has the parameter ${name} twice`)
    given.set(name, value)
  }
  return withParameters({ bucket: authority, prefix: prefix === '' ? '' : `${prefix}/` }, given)
}

function withParameters(
  { bucket, prefix }: Pick<S3Location, 'bucket' | 'prefix'>,
  given: ReadonlyMap<string, string>,
): S3Location | InvalidStoreLocation {
  const named = given.get('credentials') ?? 'environment'
  const credentials = credentialSources.find(source => source === named)
  // Do not quote the value: the user may have put a key there.
  if (credentials === undefined)
    return new InvalidStoreLocation(`has credentials= without one of ${credentialSources.join(', ')}`)
  const endpoint = given.has('endpoint') ? parseEndpoint(given.get('endpoint') ?? '') : null
  if (endpoint instanceof InvalidStoreLocation) return endpoint
  const region = given.get('region') ?? (endpoint === null ? undefined : 'us-east-1')
  if (region === undefined)
    return new InvalidStoreLocation('lacks its region: add ?region=eu-west-1, or whichever the bucket is in')
  if (!regionPattern.test(region))
    return new InvalidStoreLocation('has an invalid region; a region looks like eu-west-1')
  const provider = given.get('provider')
  if (provider !== undefined && (provider !== 'gcs' || endpoint === null))
    return new InvalidStoreLocation('has provider= without gcs, or without endpoint=')
  const plain: S3Location = { kind: 's3', bucket, prefix, region, endpoint, credentials, ...(provider && { provider }) }
  // A bearer token is sent only to Google, because any server that receives it could use it.
  if (credentials.startsWith('google-') && !(isGoogle(plain) && isSafeForTokens(new URL(endpoint ?? ''))))
    return new InvalidStoreLocation(`has credentials=${credentials}, which needs endpoint=${googleOrigin}`)
  const place = withEncryption(plain, given)
  if (place instanceof InvalidStoreLocation) return place
  const addressing = given.get('addressing')
  if (addressing === undefined) return place
  if (addressing !== 'virtual' && addressing !== 'path')
    return new InvalidStoreLocation('has addressing= without virtual or path')
  if (addressing === 'virtual' && endpoint !== null && /^\[|^[\d.]+$/.test(new URL(endpoint).hostname))
    return new InvalidStoreLocation('has addressing=virtual, which needs a host name in endpoint=, not an IP address')
  return { ...place, addressing }
}

function withEncryption(place: S3Location, given: ReadonlyMap<string, string>): S3Location | InvalidStoreLocation {
  const sse = given.get('sse')
  const key = given.get('kmsKey') ?? null
  if (sse === undefined) return key === null ? place : new InvalidStoreLocation('has kmsKey= without sse=kms')
  if (sse !== 'kms') return new InvalidStoreLocation('has sse= without kms')
  if (key === null && isGoogle(place)) return new InvalidStoreLocation('has sse=kms, which needs kmsKey= at Google')
  if (key !== null && !/^[\w:/.-]{1,512}$/.test(key))
    return new InvalidStoreLocation("has an invalid kmsKey; it is the key's ARN, or its resource name at Google")
  return { ...place, kms: { key } }
}

function parseAzure(text: string): AzureLocation | InvalidStoreLocation {
  const [, account, container = '', path = '', query = ''] =
    /^azure:\/\/([^/?#]*)(?:\/([^/?#]*))?([^?#]*)(?:\?([^#]*))?$/i.exec(text) ?? []
  const invalid = (what: string) => new InvalidStoreLocation(`${what}; the form is ${azureForm}`)
  if (account === undefined || !/^[a-z0-9]{3,24}$/.test(account))
    return invalid('names no storage account (3 to 24 lowercase letters and digits)')
  if (!/^(?=.{3,63}$)[a-z0-9]+(?:-[a-z0-9]+)*$/.test(container))
    return invalid('names no container (3 to 63 lowercase letters, digits and single hyphens)')
  const prefix = decoded(path.replace(/^\/+|\/+$/g, ''))
  // Azure does not keep a dot at the end of a part of a name.
  if (prefix === null || !isPrefix(prefix) || /\.(?:\/|$)/.test(prefix))
    return invalid(
      'has a prefix with empty or odd parts (letters, digits and -_.= are fine, but no part may end with a dot)',
    )
  if (/(?:^|[?&])(?:sig|[^=&]*(?:key|secret|token|sas)[^=&]*)=/i.test(query))
    return credentialsInside('a parameter', azureVariables)
  const given = new URLSearchParams(query)
  for (const name of given.keys()) {
    if (name !== 'endpoint' && name !== 'credentials')
      return new InvalidStoreLocation(`has an unknown parameter ${shownName(name)}; there are endpoint and credentials`)
    if (given.getAll(name).length > 1) return new InvalidStoreLocation(`has the parameter ${name} twice`)
  }
  const credentials = azureSources.find(source => source === (given.get('credentials') ?? 'environment'))
  if (credentials === undefined)
    return new InvalidStoreLocation(`has credentials= without one of ${azureSources.join(', ')}`)
  const place = { kind: 'azure', account, container, prefix: prefix === '' ? '' : `${prefix}/`, credentials } as const
  if (!given.has('endpoint')) return { ...place, endpoint: null }
  const url = URL.parse(given.get('endpoint') ?? '')
  const endpoint = url?.href.replace(/\/$/, '')
  // An emulator has the account's name in its path.
  if (
    url === null ||
    !/^https?:$/.test(url.protocol) ||
    (endpoint !== url.origin && endpoint !== `${url.origin}/${account}`)
  )
    return new InvalidStoreLocation(
      `has an invalid endpoint; an endpoint looks like https://HOST or http://127.0.0.1:10000/${account}`,
    )
  if (credentials !== 'environment' && !isSafeForTokens(url))
    return new InvalidStoreLocation(`has credentials=${credentials}, whose tokens need an https endpoint`)
  return { ...place, endpoint }
}

/** Whether nobody on the network can read a token that is sent to this URL. */
export const isSafeForTokens = ({ protocol, hostname }: URL): boolean =>
  protocol === 'https:' || (protocol === 'http:' && /^(?:localhost|\[::1\]|127\.[\d.]+)$/.test(hostname))

function parseEndpoint(text: string): string | InvalidStoreLocation {
  const url = URL.parse(text)
  if (url === null || !/^https?:$/.test(url.protocol)) {
    return new InvalidStoreLocation('has an invalid endpoint; an endpoint looks like http://127.0.0.1:7070')
  }
  if (url.username !== '' || url.password !== '') return credentialsInside('the endpoint')
  if (url.pathname !== '/' || url.search !== '' || url.hash !== '') {
    return new InvalidStoreLocation('has an endpoint with more than scheme, host and port')
  }
  return url.origin
}

function credentialsInside(
  where: string,
  variables = 'AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY',
): InvalidStoreLocation {
  return new InvalidStoreLocation(
    `holds credentials (${where}), which others can read there: set ${variables} in the environment`,
  )
}

/** Hides a long or unusual parameter name, which may itself be a secret. */
const shownName = (name: string) => (/^[a-z_-]{1,24}$/i.test(name) ? name : '(not shown)')

function decoded(text: string): string | null {
  try {
    return decodeURIComponent(text)
  } catch {
    return null
  }
}

/** Validates a key prefix. Allows only characters that need no escaping in URLs, signatures and XML. */
function isPrefix(prefix: string): boolean {
  if (prefix === '') return true
  const isPlain = (part: string) => /^[\w.=-]+$/.test(part) && part !== '.' && part !== '..'
  return prefix.length <= prefixBytesMax && prefix.split('/').every(isPlain)
}

/** Formats the location for display and storage. The result never contains a secret. */
export function storeText(place: StoreLocation): string {
  if (place.kind === 'off') return 'off'
  if (place.kind === 'folder') return place.path
  if (place.kind === 'azure') return azureText(place)
  const { bucket, prefix, region, endpoint, addressing, provider, kms, credentials } = place
  const where = endpoint === null ? `region=${region}` : `region=${region}&endpoint=${endpoint}`
  const style = addressing === undefined ? '' : `&addressing=${addressing}`
  const from = credentials === 'environment' ? '' : `&credentials=${credentials}`
  const sse = kms === undefined ? '' : `&sse=kms${kms.key === null ? '' : `&kmsKey=${kms.key}`}`
  return `s3://${bucket}/${prefix.slice(0, -1)}?${where}${style}${provider === undefined ? '' : `&provider=${provider}`}${sse}${from}`
}

/** The URL prefix under which Iceberg readers find a key. It is not percent-encoded, because they fail on that. */
export function readerUrlOf(place: StoreLocation): string {
  if (place.kind === 'off') return ''
  if (place.kind === 'folder') return `file:///${resolve(place.path).replaceAll(sep, '/').replace(/^\//, '')}/`
  if (place.kind === 's3') return `${isGoogle(place) ? 'gs' : 's3'}://${place.bucket}/${place.prefix}`
  const host = /^https:\/\/([^./]+\.blob\.[^/]+)$/.exec(place.endpoint ?? '')?.[1]?.replace('.blob.', '.dfs.')
  return `abfss://${place.container}@${host ?? `${place.account}.dfs.core.windows.net`}/${place.prefix}`
}

function azureText({ account, container, prefix, endpoint, credentials }: AzureLocation): string {
  const query = [
    endpoint !== null && `endpoint=${endpoint}`,
    credentials !== 'environment' && `credentials=${credentials}`,
  ]
    .filter(Boolean)
    .join('&')
  return `azure://${account}/${container}/${prefix}`.slice(0, -1) + (query && `?${query}`)
}

/** The URL of the container, without a trailing slash. */
export const containerUrlOf = ({ account, container, endpoint }: AzureLocation): string =>
  `${endpoint ?? `https://${account}.blob.core.windows.net`}/${container}`

/**
 * The URL of the bucket, without a trailing slash. By default the bucket goes into the host name only for Amazon S3,
 * and only if it has no dots. Amazon's wildcard certificates do not cover bucket names with dots.
 */
export function bucketUrlOf({ bucket, region, endpoint, addressing }: S3Location): string {
  const origin = endpoint ?? amazonOrigin('s3', region)
  const style = addressing ?? (endpoint === null && !bucket.includes('.') ? 'virtual' : 'path')
  return style === 'virtual' ? origin.replace('://', `://${bucket}.`) : `${origin}/${bucket}`
}

/** Whether the store is Google Cloud Storage: either at a Google host name, or declared with `provider=gcs`. */
export function isGoogle({ endpoint, provider }: S3Location): boolean {
  return provider === 'gcs' || (endpoint !== null && new URL(endpoint).hostname.endsWith('.googleapis.com'))
}

/** The domains of Amazon's separate clouds, by the beginning of their regions' names. */
const amazonDomains = {
  'cn-': 'amazonaws.com.cn',
  'eusc-': 'amazonaws.eu',
  'us-iso-': 'c2s.ic.gov',
  'us-isob-': 'sc2s.sgov.gov',
  'us-isof-': 'csp.hci.ic.gov',
  'eu-isoe-': 'cloud.adc-e.uk',
}

export function amazonOrigin(service: 's3' | 'sts', region: string): string {
  const [, domain = 'amazonaws.com'] = Object.entries(amazonDomains).find(([start]) => region.startsWith(start)) ?? []
  return `https://${service}.${region}.${domain}`
}
