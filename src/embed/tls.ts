/**
 * TLS for the listeners of an embedded broker, with the program's own certificate or one from a certificate authority
 * generated for this broker.
 */
import { createPrivateKey } from 'node:crypto'
import { TidelogError } from '../base/errors.ts'
import { readTls, type TlsConfig, type TlsSettings } from '../server/settings/tls-settings.ts'
import { issue, issueAuthority } from '../server/tls/certificate.ts'
import { shown, wrongOption } from './failure.ts'

/**
 * PEM strings. Without `cert` and `key`, the broker generates its own certificate and a certificate authority that also
 * signs client certificates.
 */
export interface TlsOptions {
  readonly cert?: string
  readonly key?: string
  /** The certificate authority that signs client certificates. */
  readonly ca?: string
  /** Whether clients must present a certificate. Defaults to `'none'`. */
  readonly clientAuth?: 'none' | 'requested' | 'required'
}

/** A client's TLS options, in the form that Node and Kafka clients accept: `new Kafka({ ssl: broker.tlsFor() })`. */
export interface ClientTls {
  readonly ca?: string
  readonly cert?: string
  readonly key?: string
}

export interface EmbeddedTls {
  readonly settings: TlsSettings
  /** Returns a client's TLS options. With `user`, they include a client certificate for that user. */
  readonly clientOf: (user?: string) => ClientTls
}

/** Throws `REFUSED` if TLS is not enabled. */
export function clientTls(tls: EmbeddedTls | null, user: string | undefined): ClientTls {
  if (tls === null) throw new TidelogError('REFUSED', 'TLS is not enabled; start with tls: true.')
  return tls.clientOf(user)
}

const hosts = ['localhost', '127.0.0.1', '::1']
const yearMs = 365 * 24 * 60 * 60 * 1000
const authorityName = 'tidelog inside a program'
const optionNames: ReadonlySet<string> = new Set(['cert', 'key', 'ca', 'clientAuth'] satisfies (keyof TlsOptions)[])

/**
 * Validates the `tls` option and builds the TLS settings, generating certificates if none are given. Throws `CONFIG`
 * for an invalid option.
 */
export function embeddedTls(given: boolean | TlsOptions | undefined, nowMs: number): EmbeddedTls | null {
  if (given === undefined || given === false) return null
  const options = given === true ? {} : given
  if (typeof options !== 'object' || options === null) throw wrongOption('tls must be true or an object with options.')
  for (const [name, value] of Object.entries(options)) {
    if (!optionNames.has(name)) throw wrongOption(`tls has no option ${shown(name)}.`)
    if (value !== undefined && typeof value !== 'string') throw wrongOption(`tls.${name} must be a string.`)
  }
  if (options.cert !== undefined || options.key !== undefined) {
    const { ca } = options
    return { settings: settingsOf(options), clientOf: user => ofStranger(user, ca) }
  }
  if (options.ca !== undefined)
    throw wrongOption('tls.ca is for a broker with a certificate; add tls.cert and tls.key.')
  const lasting = { fromMs: nowMs - yearMs, toMs: nowMs + 10 * yearMs }
  const made = issueAuthority({ name: authorityName, ...lasting })
  const authority = { name: authorityName, key: createPrivateKey(made.key) }
  const own = issue({ name: 'localhost', hosts, ...lasting }, authority)
  const ca = made.certificate
  return {
    settings: settingsOf({ ...options, cert: own.certificate, key: own.key, ca }, 'RULE:CN=(.*)/$1/'),
    clientOf(user) {
      if (user === undefined) return { ca }
      const { certificate: cert, key } = issue({ name: user, ...lasting }, authority)
      return { ca, cert, key }
    },
  }
}

/** Translates the options to the broker's `ssl.*` configs and parses those. */
function settingsOf({ cert, key, ca, clientAuth }: TlsOptions, names?: string): TlsSettings {
  const texts: Partial<Record<TlsConfig, string | undefined>> = {
    'ssl.keystore.certificate.chain': cert,
    'ssl.keystore.key': key,
    'ssl.truststore.certificates': ca,
    'ssl.client.auth': clientAuth,
    'ssl.principal.mapping.rules': names,
  }
  const errors: string[] = []
  const settings = readTls(name => {
    const text = texts[name as TlsConfig]
    return text === undefined ? undefined : { name, text, place: `tls (${name})` }
  }, errors)
  if (settings === null || errors.length > 0) throw wrongOption(errors.join(' '))
  return settings
}

function ofStranger(user: string | undefined, ca: string | undefined): ClientTls {
  if (user !== undefined) {
    throw new TidelogError(
      'REFUSED',
      'Client certificates can be created only if the broker created its own, with tls: true.',
    )
  }
  return ca === undefined ? {} : { ca }
}
