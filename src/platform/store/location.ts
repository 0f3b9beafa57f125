/**
 * The location of the object store, as users write it:
 *
 *     s3://bucket/prefix?region=eu-west-1            Amazon S3
 *     s3://bucket?endpoint=http://127.0.0.1:7070     another S3-compatible server
 *     ./folder                                       a local folder or a mounted volume
 *     off                                            no store, although one was configured before
 *
 * `credentials=file`, `=web-identity` or `=container` selects a source of credentials other than the environment
 * (`credentials.ts`).
 *
 * Credentials do not belong in the URL, but users put them there anyway. So an error names the faulty part of the URL,
 * and never quotes a part that could hold a secret.
 */
import { resolve, sep } from 'node:path'

export type StoreLocation = { readonly kind: 'off' } | FolderLocation | S3Location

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
  readonly credentials: CredentialsFrom
}

const credentialSources = ['environment', 'file', 'web-identity', 'container'] as const
export type CredentialsFrom = (typeof credentialSources)[number]

/** Why a text is not a valid store location, phrased as the end of a sentence. */
export class InvalidStoreLocation {
  readonly sentence: string
  constructor(sentence: string) {
    this.sentence = sentence
  }
}

const bucketPattern = /^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$/
export const regionPattern = /^[a-z0-9-]{1,40}$/
/** S3 allows 1024 bytes for a key. This limit leaves half of them for the part that tidelog generates. */
const prefixBytesMax = 512
const parameters: ReadonlySet<string> = new Set(['region', 'endpoint', 'addressing', 'provider', 'credentials'])

export function parseStoreLocation(text: string): StoreLocation | InvalidStoreLocation {
  const trimmed = text.trim()
  if (trimmed === '') return new InvalidStoreLocation('names no store')
  if (trimmed === 'off') return { kind: 'off' }
  if (/^s3:/i.test(trimmed)) return parseS3(trimmed)
  if (/^file:/i.test(trimmed))
    return new InvalidStoreLocation('must be a plain path where it is a folder, as in ./folder')
  const scheme = /^([a-z][a-z0-9+.-]*):\/\//i.exec(trimmed)?.[1]
  if (scheme !== undefined) {
    const hint = /^https?$/i.test(scheme) ? '; for a server write s3://BUCKET?endpoint=URL' : ''
    return new InvalidStoreLocation(`must begin with s3:// or be a folder, not ${scheme}://${hint}`)
  }
  return trimmed.includes('\0') ? new InvalidStoreLocation('is not a folder') : { kind: 'folder', path: trimmed }
}

/** Whether the store is `folder` or lies below it. */
export function liesIn(place: StoreLocation | null, folder: string): boolean {
  return place?.kind === 'folder' && `${resolve(place.path)}${sep}`.startsWith(`${resolve(folder)}${sep}`)
}

function parseS3(text: string): S3Location | InvalidStoreLocation {
  const [, authority, path = '', query = ''] = /^s3:\/\/([^/?#]*)(\/[^?#]*)?(?:\?([^#]*))?$/i.exec(text) ?? []
  if (authority === undefined) return new InvalidStoreLocation('must have the form s3://BUCKET/PREFIX?region=REGION')
  if (authority.includes('@')) return credentialsInside('the part before @')
  if (!bucketPattern.test(authority)) {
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
    if (/key|secret|token|password|user/i.test(name)) return credentialsInside(`the parameter ${shownName(name)}`)
    if (!parameters.has(name)) {
      return new InvalidStoreLocation(
        `has an unknown parameter ${shownName(name)}; there are region, endpoint, addressing, provider and credentials`,
      )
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
  const place: S3Location = { kind: 's3', bucket, prefix, region, endpoint, credentials, ...(provider && { provider }) }
  const addressing = given.get('addressing')
  if (addressing === undefined) return place
  if (addressing !== 'virtual' && addressing !== 'path')
    return new InvalidStoreLocation('has addressing= without virtual or path')
  if (addressing === 'virtual' && endpoint !== null && /^\[|^[\d.]+$/.test(new URL(endpoint).hostname))
    return new InvalidStoreLocation('has addressing=virtual, which needs a host name in endpoint=, not an IP address')
  return { ...place, addressing }
}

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

function credentialsInside(where: string): InvalidStoreLocation {
  return new InvalidStoreLocation(
    `holds credentials (${where}), which others can read there: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY in the environment`,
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
  const { bucket, prefix, region, endpoint, addressing, provider, credentials } = place
  const where = endpoint === null ? `region=${region}` : `region=${region}&endpoint=${endpoint}`
  const style = addressing === undefined ? '' : `&addressing=${addressing}`
  const from = credentials === 'environment' ? '' : `&credentials=${credentials}`
  return `s3://${bucket}/${prefix.slice(0, -1)}?${where}${style}${provider === undefined ? '' : `&provider=${provider}`}${from}`
}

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

export function amazonOrigin(service: 's3' | 'sts', region: string): string {
  return `https://${service}.${region}.amazonaws.com${region.startsWith('cn-') ? '.cn' : ''}`
}
