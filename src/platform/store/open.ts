/** Opens the object store at a given location. Missing credentials are reported before any request is sent. */
import { TidelogError } from '../../base/errors.ts'
import type { Clock } from '../../io/clock.ts'
import type { ObjectStore } from '../../io/object-store.ts'
import type { Volume } from '../../io/volume.ts'
import { nodeClock } from '../clock.ts'
import type { RequestSigner } from './connection.ts'
import { type CredentialSource, credentialsIn, type Environment } from './credentials.ts'
import {
  bucketUrlOf,
  InvalidStoreLocation,
  parseStoreLocation,
  type S3Location,
  type StoreLocation,
} from './location.ts'
import { defaultTimeLimits, type TimeLimits } from './time-limit.ts'

export interface StoreOptions {
  readonly clock?: Clock
  readonly limits?: TimeLimits
  /**
   * True if the store may already hold objects. A missing folder then counts as unavailable, like an unmounted volume,
   * and is not created.
   */
  readonly isKnown?: boolean
}

/**
 * Returns null for `off`. Rejects with `CONFIG` if the location or the credentials are invalid. Sends no request to a
 * server yet.
 */
export async function openStore(
  url: string | StoreLocation,
  environment: Environment,
  { clock = nodeClock, limits = defaultTimeLimits, isKnown = false }: StoreOptions = {},
): Promise<ObjectStore | null> {
  const place = typeof url === 'string' ? parseStoreLocation(url) : url
  if (place instanceof InvalidStoreLocation) throw new TidelogError('CONFIG', `the store's URL ${place.sentence}`)
  if (place.kind === 'off') return null
  if (place.kind === 'folder') {
    const { FolderStore } = await import('./folder.ts')
    const store = await FolderStore.open(place.path, clock, limits)
    if (!isKnown) await store.found()
    return store
  }
  if (place.kind === 'azure') return (await import('./azure-open.ts')).openAzure(place, environment, clock, limits)
  const signer = await signerFor(place, environment, clock)
  const [{ S3Store }, { proxyFor }] = await Promise.all([import('./s3.ts'), import('./proxy.ts')])
  return new S3Store(place, signer, proxyFor(new URL(bucketUrlOf(place)), environment), clock, limits)
}

/**
 * Opens the folder that `--journal-store` names, which holds journal objects. Returns null if the option is not set.
 */
export async function volumeOf(path: string | undefined, clock: Clock): Promise<Volume | null> {
  return path === undefined ? null : new (await import('./volume.ts')).FolderJournalVolume(path, clock)
}

/** Loads only the source of credentials that the URL names. A configuration error is reported before any request. */
async function signerFor(
  { credentials, region }: S3Location,
  environment: Environment,
  clock: Clock,
): Promise<RequestSigner> {
  const withKeys = async (source: CredentialSource) =>
    new (await import('./s3-signer.ts')).S3Signer(source, region, clock)
  switch (credentials) {
    case 'environment':
      return withKeys(credentialsIn(environment, clock))
    case 'file':
      return withKeys(await (await import('./credentials-file.ts')).credentialsOfFile(environment, clock))
    case 'web-identity':
      return withKeys((await import('./web-identity.ts')).credentialsOfIdentity(environment, region, clock))
    case 'container':
      return withKeys((await import('./container-credentials.ts')).credentialsOfContainer(environment, clock))
    case 'instance':
      return withKeys((await import('./instance-role.ts')).credentialsOfInstance(environment, clock))
    case 'sso':
      return withKeys((await import('./sso-profile.ts')).credentialsOfSso(environment, clock))
    case 'google-file':
    case 'google-metadata': {
      const { TokenSigner, tokensOfFile, tokensOfMetadata } = await import('./google-tokens.ts')
      const tokensOf = credentials === 'google-file' ? tokensOfFile : tokensOfMetadata
      return new TokenSigner(await tokensOf(environment, clock), clock)
    }
  }
}
