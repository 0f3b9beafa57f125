/**
 * The settings for this node's certificate and its trusted CAs: `--tls-cert`, `--tls-key`, `--tls-ca`, or Kafka's
 * equivalents (`ssl.keystore.*` and `ssl.truststore.*` with PEM). Only the settings are validated here.
 * `server/tls/credentials.ts` reads the files.
 */
import { join } from 'node:path'
import { type NameMapping, parseMappingRules } from '../../security/certificate-names.ts'
import type { GivenSetting } from './given-setting.ts'

/** PEM data, either in a file that may change or inline. */
export type Pem = { readonly file: string } | { readonly text: string }

export type ClientAuth = 'none' | 'requested' | 'required'

export interface TlsSettings {
  /** The certificate, followed by any intermediate certificates. */
  readonly certificate: Pem
  readonly key: Pem
  readonly keyPassword: string | null
  /** The CAs that sign the certificates of clients and other nodes. If null, no such certificate is trusted. */
  readonly authorities: Pem | null
  /** Whether clients present a certificate too. */
  readonly clientAuth: ClientAuth
  readonly nameOf: NameMapping
  readonly versions: { readonly min: TlsVersion; readonly max: TlsVersion }
}

export type TlsVersion = 'TLSv1.2' | 'TLSv1.3'

export const tlsConfigs = [
  'ssl.client.auth',
  'ssl.enabled.protocols',
  'ssl.key.password',
  'ssl.keystore.certificate.chain',
  'ssl.keystore.key',
  'ssl.keystore.location',
  'ssl.keystore.type',
  'ssl.principal.mapping.rules',
  'ssl.truststore.certificates',
  'ssl.truststore.location',
  'ssl.truststore.type',
] as const
export type TlsOption = 'tls-cert' | 'tls-key' | 'tls-ca'
export type TlsConfig = (typeof tlsConfigs)[number]

/** Returns null if no certificate is configured. Adds problems to `errors`, without ever quoting keys or passwords. */
export function readTls(
  find: (name: TlsOption | TlsConfig) => GivenSetting | undefined,
  errors: string[],
): TlsSettings | null {
  const text = (name: TlsOption | TlsConfig) => find(name)?.text
  const wrong = (name: TlsOption | TlsConfig, sentence: string) => void errors.push(`${find(name)?.place} ${sentence}.`)
  for (const name of ['ssl.keystore.type', 'ssl.truststore.type'] as const) {
    const type = text(name)
    if (type !== undefined && type.toUpperCase() !== 'PEM') {
      wrong(
        name,
        `is '${type}', but only PEM is supported; convert PKCS12 with 'openssl pkcs12 -in STORE -nodes -out FILE'`,
      )
    }
  }
  const store = pemOf(text('ssl.keystore.location'), undefined)
  const certificate = pemOf(text('tls-cert'), text('ssl.keystore.certificate.chain')) ?? store
  const key = pemOf(text('tls-key'), text('ssl.keystore.key')) ?? store
  const authorities = pemOf(text('tls-ca') ?? text('ssl.truststore.location'), text('ssl.truststore.certificates'))
  const clientAuth = (['none', 'requested', 'required'] as const).find(
    each => each === (text('ssl.client.auth') ?? 'none'),
  )
  if (clientAuth === undefined) wrong('ssl.client.auth', 'must be none, requested or required')
  else if (clientAuth !== 'none' && authorities === null) {
    wrong('ssl.client.auth', 'requests client certificates; give their CA with --tls-ca FILE')
  }
  const nameOf = parseMappingRules(text('ssl.principal.mapping.rules') ?? '')
  if (typeof nameOf === 'string') wrong('ssl.principal.mapping.rules', nameOf)
  const versions = (text('ssl.enabled.protocols') ?? 'TLSv1.2,TLSv1.3').split(',').map(version => version.trim())
  const known = (['TLSv1.2', 'TLSv1.3'] as const).filter(version => versions.includes(version))
  if (known.length < versions.length) wrong('ssl.enabled.protocols', 'must be TLSv1.2, TLSv1.3 or both')
  if (certificate === null && key === null) {
    if (authorities !== null)
      errors.push('There is a CA for TLS, but no certificate for this node; add --tls-cert and --tls-key.')
    return null
  }
  if (certificate === null) errors.push('There is a key for TLS and no certificate; add --tls-cert FILE.')
  if (key === null) errors.push('There is a certificate for TLS and no key for it; add --tls-key FILE.')
  if (certificate === null || key === null || clientAuth === undefined || typeof nameOf === 'string') return null
  return {
    certificate,
    key,
    keyPassword: text('ssl.key.password') ?? null,
    authorities,
    clientAuth,
    nameOf,
    versions: { min: known[0] ?? 'TLSv1.2', max: known.at(-1) ?? 'TLSv1.3' },
  }
}

/** The paths of a self-generated certificate, in the data directory. */
export function ownFiles(dataDir: string) {
  const of = (name: string) => join(dataDir, 'tls', name)
  return { 'tls-cert': of('node.pem'), 'tls-key': of('node.key'), authority: of('authority.pem') }
}

function pemOf(file: string | undefined, text: string | undefined): Pem | null {
  if (file !== undefined) return { file }
  return text === undefined ? null : { text: pemFrom(text) }
}

/**
 * Restores the line breaks of inline PEM. A setting has only one line, so the breaks were replaced by spaces or `\n`,
 * or removed.
 */
export function pemFrom(text: string): string {
  const blocks = text.replaceAll('\\n', '\n').matchAll(/-----BEGIN ([^-]+)-----([^-]*)-----END \1-----/g)
  return [...blocks]
    .map(([, label, body = '']) => {
      const lines = body.replaceAll(/\s/g, '').match(/.{1,64}/g) ?? []
      return [`-----BEGIN ${label}-----`, ...lines, `-----END ${label}-----`, ''].join('\n')
    })
    .join('')
}
