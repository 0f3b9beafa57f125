/**
 * The XML of S3: two responses and one request. Listings request URL-encoded keys, so no key needs an XML entity.
 * tidelog's own keys need no escaping.
 */
import { TidelogError } from '../../base/errors.ts'
import type { ObjectPage } from '../../io/object-store.ts'
import { each, reasonIn, textIn } from './xml.ts'

export function readList(xml: string): Omit<ObjectPage, 'storeTimeMs'> {
  const truncated = textIn(xml, 'IsTruncated')
  if (!/<ListBucketResult[\s>]/.test(xml) || truncated === null) throw notUnderstood('a list')
  const isEncoded = textIn(xml, 'EncodingType') === 'url'
  const entries = each(xml, 'Contents').map(content => {
    const key = textIn(content, 'Key')
    const size = Number(textIn(content, 'Size') ?? Number.NaN)
    const changedMs = Date.parse(textIn(content, 'LastModified') ?? '')
    if (key === null || !Number.isSafeInteger(size) || Number.isNaN(changedMs))
      throw notUnderstood('an entry of a list')
    return { key: isEncoded ? fromUrl(key) : key, size, changedMs }
  })
  const isAll = truncated !== 'true'
  const token = textIn(xml, 'NextContinuationToken')
  return isAll || !token ? { entries, isAll } : { entries, isAll, next: { token } }
}

function fromUrl(key: string): string {
  try {
    return decodeURIComponent(key.replaceAll('+', ' '))
  } catch {
    // Another program's key that the server has not encoded. tidelog's own keys always decode.
    return key
  }
}

/** The body of a bulk delete request. It does not use quiet mode, because only the full result shows delete markers. */
export function removalOf(keys: readonly string[]): string {
  const objects = keys.map(key => `<Object><Key>${key}</Key></Object>`).join('')
  return `<Delete xmlns="http://s3.amazonaws.com/doc/2006-03-01/">${objects}</Delete>`
}

export interface Removal {
  /** The keys that were not deleted, with the server's reason for each. */
  readonly failed: readonly { readonly key: string; readonly why: string }[]
  /** Whether a deleted object remains as a noncurrent version. Null if the result lists no deleted object. */
  readonly keptVersions: boolean | null
}

export function readRemoval(xml: string): Removal {
  if (!/<DeleteResult[\s/>]/.test(xml)) throw notUnderstood('the response to a delete request')
  const failed = each(xml, 'Error').flatMap(error => {
    const key = textIn(error, 'Key')
    if (key === null) throw notUnderstood('a failed removal')
    return textIn(error, 'Code') === 'NoSuchKey' ? [] : [{ key, why: reasonIn(error) }]
  })
  const deleted = each(xml, 'Deleted')
  // With versioning suspended, the delete marker has the version `null` and replaces the object, so nothing is kept.
  const isKept = (one: string) =>
    textIn(one, 'DeleteMarker') === 'true' && textIn(one, 'DeleteMarkerVersionId') !== 'null'
  return { failed, keptVersions: deleted.length === 0 ? null : deleted.some(isKept) }
}

function notUnderstood(what: string): TidelogError {
  return new TidelogError('STORE_UNFIT', `the store responded with ${what} that is not in S3's format`)
}
