/**
 * What an S3 server's refusal means to whoever asked: the status, and before it the code in the answer's body. And what it means that no
 * answer came.
 */
import { systemCode, TidelogError } from '../../base/errors.ts'
import { flattenRope } from '../../base/rope.ts'
import type { StoreErrorCode } from '../../io/object-store.ts'
import type { S3Answer } from './s3-answer.ts'
import { reasonIn, textIn } from './s3-xml.ts'

/** Those whose status says something else. `XAdminUserNotFound` is versitygw's word for an unknown access key, with a 404. */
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
  // The bytes changed on their way: the next time they may not.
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
  // 501 is a request that the server does not know.
  if (status === 429 || status === 409 || status === 408 || status === 507) return 'STORE_BUSY'
  return status >= 500 && status !== 501 ? 'STORE_BUSY' : 'STORE_UNFIT'
}

export const isNotImplemented = ({ status, body }: S3Answer): boolean =>
  status === 501 || (status === 400 && textIn(flattenRope(body).toString('utf8'), 'Code') === 'NotImplemented')

const wordsMax = 200

/** The store's own words, without what is secret: servers repeat keys in them. */
export function refusalOf(answer: S3Answer, doing: string, secrets: readonly string[]): TidelogError {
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

/** A server's reason as it may be logged: short, on one line, without secrets. */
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

/** Certificates that do not fit will not fit the next time; their codes are OpenSSL's. */
const certificateCode = /CERT|^ERR_TLS|^ERR_SSL|SELF_SIGNED|UNABLE_TO/

/** `mayWantTls`: the request was sent without TLS, and nothing came back. A TLS server closes such a connection. */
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
