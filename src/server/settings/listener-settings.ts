/**
 * Per-listener settings in Kafka's syntax, such as `listener.name.outside.ssl.keystore.location`. They override the
 * broker-wide settings. A listener's own keystore or truststore replaces the broker-wide one entirely.
 */
import { parseBrokerConfigs } from '../../config/configs.ts'
import type { SaslMechanism } from '../../security/authentication.ts'
import type { Findings, GivenSetting } from './given-setting.ts'
import { readTls, type TlsConfig, type TlsOption, type TlsSettings, tlsConfigs } from './tls-settings.ts'

export interface OwnSettings {
  /** Null if the listener has no certificate. */
  readonly tls: TlsSettings | null
  /** Whether `ssl.client.auth` is set for this listener specifically. */
  readonly hasOwnClientAuth: boolean
  /** The listener's SASL mechanisms. Null to use the broker-wide ones. */
  readonly mechanisms: readonly SaslMechanism[] | null
}

type Find = (name: string) => GivenSetting | undefined

const prefix = 'listener.name.'
const mechanismsConfig = 'sasl.enabled.mechanisms'
const jaasConfigs = ['plain', 'scram-sha-256', 'scram-sha-512', 'oauthbearer'].map(each => `${each}.sasl.jaas.config`)
const suffixes: readonly string[] = [...tlsConfigs, mechanismsConfig, ...jaasConfigs]

/**
 * The settings that make up a keystore, and those of a truststore. Within a group, per-listener and broker-wide values
 * are never mixed.
 */
const together: readonly (readonly (TlsOption | TlsConfig)[])[] = [
  [
    'tls-cert',
    'tls-key',
    'ssl.keystore.location',
    'ssl.keystore.certificate.chain',
    'ssl.keystore.key',
    'ssl.key.password',
  ],
  ['tls-ca', 'ssl.truststore.location', 'ssl.truststore.certificates'],
]

export const isOfListener = (name: string): boolean => name.startsWith(prefix)
const asVariable = (name: string) => name.toUpperCase().replaceAll(/[.-]/g, '_')

/**
 * Converts a variable such as LISTENER_NAME_OUTSIDE_SSL_CLIENT_AUTH to its setting's name. Returns undefined for any
 * other variable.
 */
export function listenerSettingIn(variable: string): string | undefined {
  const begin = asVariable(prefix)
  const suffix = suffixes.find(each => asVariable(variable).endsWith(`_${asVariable(each)}`))
  if (suffix === undefined || !variable.startsWith(begin)) return undefined
  const listener = variable.slice(begin.length, -suffix.length - 1)
  return listener === '' ? undefined : `${prefix}${listener.toLowerCase()}.${suffix}`
}

/**
 * Adds an error for each setting that cannot be set per listener. Settings for a listener that is not among `opened`,
 * such as that of Kafka's controllers, only cause a warning.
 */
export function checkListenerSettings(
  settings: readonly GivenSetting[],
  opened: readonly string[],
  { errors, warnings }: Findings,
): void {
  const closed = new Set<string>()
  for (const { name, place } of settings.filter(({ name }) => isOfListener(name))) {
    const rest = name.slice(prefix.length)
    const [, listener = '', config = ''] = /^([^.]+)\.(.+)$/.exec(rest) ?? []
    // A variable's name does not show where the listener's name ends.
    const isOpened = opened.some(each => asVariable(rest).startsWith(asVariable(`${each}.`)))
    const isNamed = listener !== '' && !suffixes.includes(rest)
    if (suffixes.includes(config) ? !opened.includes(listener.toUpperCase()) : isNamed && !isOpened)
      closed.add(listener.toUpperCase())
    else if (!suffixes.includes(config))
      errors.push(
        `${place}: ${name} is not known: single listeners have ssl.*, ${mechanismsConfig} and MECHANISM.sasl.jaas.config of their own, and no more.`,
      )
  }
  for (const name of closed)
    warnings.push(`settings for the listener ${name} have no effect: 'listeners' does not open it`)
}

/**
 * Reads one listener's TLS and SASL settings. `tls` has the broker-wide TLS settings, which apply if the listener has
 * none.
 */
export function ownSettingsOf(listener: string, find: Find, tls: TlsSettings | null, errors: string[]): OwnSettings {
  const own = (name: string) => find(`${prefix}${listener.toLowerCase()}.${name}`)
  const isReplaced = (name: string) =>
    together.some(group => group.some(each => each === name) && group.some(each => own(each) !== undefined))
  const hasOwnTls = tlsConfigs.some(name => own(name) !== undefined)
  const nearest = (name: string) => own(name) ?? (isReplaced(name) ? undefined : find(name))
  const mechanisms = own(mechanismsConfig)
  return {
    tls: hasOwnTls ? readTls(nearest, errors) : tls,
    hasOwnClientAuth: own('ssl.client.auth') !== undefined,
    mechanisms: mechanisms === undefined ? null : readMechanisms(mechanisms, errors),
  }
}

function readMechanisms({ text, place }: GivenSetting, errors: string[]): readonly SaslMechanism[] | null {
  const parsed = parseBrokerConfigs([[mechanismsConfig, text]])
  if (parsed.ok) return parsed.value.settings.saslMechanisms
  errors.push(...parsed.errors.map(error => `${place}: ${error}`))
  return null
}
