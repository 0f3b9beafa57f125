/**
 * Conditional puts to Google Cloud Storage. It takes S3's requests, but ignores `If-None-Match` on a put. Its own header is refused beside any
 * header that begins with `x-amz-`, which S3's signature needs. So such a put is signed in Google's variant of that signature, with the same key.
 */
import { createHash, createHmac } from 'node:crypto'
import type { Credentials } from './credentials.ts'

/** No object has the generation 0. */
export const onlyNewAtGoogle = (checksum: string) => ({
  'x-goog-if-generation-match': '0',
  'x-goog-hash': `crc32c=${checksum}`,
})

const algorithm = 'GOOG4-HMAC-SHA256'
const unsigned = 'UNSIGNED-PAYLOAD'

/** The headers to send. `url` has no query, and `datetime` is like 20270101T000000Z. */
export function signForGoogle(
  { method, url, headers }: { method: string; url: URL; headers: Readonly<Record<string, string>> },
  { accessKeyId, secretAccessKey }: Credentials,
  datetime: string,
): Record<string, string> {
  const sent = { ...headers, 'x-goog-content-sha256': unsigned, 'x-goog-date': datetime }
  const signed = Object.entries({ ...sent, host: url.host }).sort(([a], [b]) => (a < b ? -1 : 1))
  const names = signed.map(([name]) => name).join(';')
  const request = [method, url.pathname, '', ...signed.map(pair => pair.join(':')), '', names, unsigned].join('\n')
  const scope = [datetime.slice(0, 8), 'auto', 'storage', 'goog4_request']
  const text = [algorithm, datetime, scope.join('/'), createHash('sha256').update(request).digest('hex')].join('\n')
  const signature = [...scope, text].reduce(
    (key, part) => createHmac('sha256', key).update(part).digest(),
    Buffer.from(`GOOG4${secretAccessKey}`),
  )
  const credential = [accessKeyId, ...scope].join('/')
  const authorization = `${algorithm} Credential=${credential}, SignedHeaders=${names}, Signature=${signature.toString('hex')}`
  return { ...sent, authorization }
}
