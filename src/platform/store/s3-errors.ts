/**
 * Maps S3 failures to store errors. For an error response, the code in the body takes precedence over the HTTP status.
 * Also classifies requests that got no response.
 */
import { systemCode, TidelogError } from '../../base/errors.ts'
import { flattenRope } from '../../base/rope.ts'
import type { StoreErrorCode } from '../../io/object-store.ts'
import type { S3Response } from './s3-response.ts'
import { reasonIn, textIn } from './s3-xml.ts'

/**
 * S3 error codes whose HTTP status alone would be misleading. versitygw reports an unknown access key as
 * `XAdminUserNotFound`, with status 404.
 */
const meanings: Readonly<Record<string, StoreErrorCode>> = {
  NoSuchKey: 'STORE_MISSING',
  NoSuchBucket: 'STORE_UNFIT',
  ExpiredToken: 'STORE_DENIED',
  InvalidToken: 'STORE_DENIED',
  TokenRefreshRequired: 'STORE_DENIED',
  InvalidAccessKeyId: 'STORE_DENIED',
  XAdminUserNotFound: 'STORE_DENIED',
  SignatureDoesNotMatch: 'STORE_DENIED',
  RequestTimeTooSkewed: 'STORE_DENIED',
  // The data was corrupted in transit, so a retry may succeed.
  BadDigest: 'STORE_BUSY',
  XAmzContentChecksumMismatch: 'STORE_BUSY',
  IncompleteBody: 'STORE_BUSY',
  RequestTimeout: 'STORE_BUSY',
  OperationAborted: 'STORE_BUSY',
  ConditionalRequestConflict: 'STORE_BUSY',
  SlowDown: 'STORE_BUSY',
  QuotaExceeded: 'STORE_BUSY',
}

function meaningOf(status: number, code: string): StoreErrorCode {
  const meaning = Object.hasOwn(meanings, code) ? meanings[code] : undefined
  if (meaning !== undefined) return meaning
  if (status === 401 || status === 403) return 'STORE_DENIED'
  // These statuses are retriable, and so is every 5xx except 501, which means that the server does not implement the
  // request.
  if (status === 429 || status === 409 || status === 408 || status === 507) return 'STORE_BUSY'
  return status >= 500 && status !== 501 ? 'STORE_BUSY' : 'STORE_UNFIT'
}

export const isNotImplemented = ({ status, body }: S3Response): boolean =>
  status === 501 || (status === 400 && textIn(flattenRope(body).toString('utf8'), 'Code') === 'NotImplemented')

const wordsMax = 200

/**
 * Builds an error that quotes the store's own message. Secrets are redacted, because servers echo keys in their
 * messages.
 */
export function refusalOf(answer: S3Response, doing: string, secrets: readonly string[]): TidelogError {
  const text = flattenRope(answer.body).toString('utf8')
  const code = textIn(text, 'Code') ?? ''
  const region = answer.headers['x-amz-bucket-region']
  const isElsewhere = answer.status >= 300 && answer.status < 400
  const words = [reasonIn(text), isElsewhere && region ? `the bucket is in ${region}` : '']
  const shown = printable(words.filter(word => word !== '').join(': '), secrets)
  return new TidelogError(
    meaningOf(answer.status, code),
    `the store refused ${doing}: ${shown} (HTTP ${answer.status})`,
  )
}

/** Makes a server's error message safe to log: short, on one line and without secrets. */
export function printable(reason: string, secrets: readonly string[]): string {
  return (
    withoutSecrets(reason, secrets)
      .replaceAll(/[^\P{C}]+/gu, ' ')
      .slice(0, wordsMax) || 'no reason given'
  )
}

function withoutSecrets(text: string, secrets: readonly string[]): string {
  return secrets.reduce((rest, secret) => (secret === '' ? rest : rest.replaceAll(secret, '…')), text)
}

/** OpenSSL's codes for certificate errors. A retry would fail in the same way. */
const certificateCode = /CERT|^ERR_TLS|^ERR_SSL|SELF_SIGNED|UNABLE_TO/

/**
 * Builds the error for a request that got no complete response. `mayWantTls` is true if the request was sent without
 * TLS and nothing came back, which is how a TLS server reacts to plain HTTP.
 */
export function failureOf(error: unknown, isConnected: boolean, doing: string, mayWantTls = false): TidelogError {
  const { code = '', message } = error as NodeJS.ErrnoException
  const inner = error instanceof AggregateError ? (error.errors[0] as NodeJS.ErrnoException | undefined) : undefined
  const why = message || inner?.message || systemCode(error) || code
  if (certificateCode.test(code)) {
    const hint = /SELF_SIGNED|UNABLE_TO/.test(code)
      ? '; to trust a private CA, name its PEM file in NODE_EXTRA_CA_CERTS'
      : ''
    return new TidelogError('STORE_UNFIT', `the store's certificate is not trusted, ${doing}: ${why}${hint}`, error)
  }
  if (!isConnected) return new TidelogError('STORE_BUSY', `the store cannot be reached, ${doing}: ${why}`, error)
  const isCutOff = /^(?:ECONNRESET|EPIPE|HPE_INVALID_CONSTANT)$/.test(code)
  const hint = mayWantTls && isCutOff ? '; if the store uses TLS, its endpoint must begin with https://' : ''
  return new TidelogError('STORE_UNKNOWN', `the store did not respond, ${doing}: ${why}${hint}`, error)
}
