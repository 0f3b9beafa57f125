/**
 * Reads the variables that configure Kafka's container images, so that a compose file written for one of them also
 * starts tidelog. In Apache's and Confluent's images, KAFKA_LOG_RETENTION_MS is `log.retention.ms`. Two underscores
 * stand for one underscore, and three for a hyphen. Bitnami's image uses the prefix KAFKA_CFG_.
 */

import { nearestName } from '../../config/nearest-name.ts'
import { type Findings, type GivenSetting, unknownName, withoutQuotes } from './given-setting.ts'
import { jaasPathIn } from './jaas-file.ts'
import { isOfListener, listenerSettingIn } from './listener-settings.ts'

const prefix = 'KAFKA_'
const bitnamiPrefix = 'KAFKA_CFG_'
/** Variables for the JVM and Kafka's start scripts, which are not configs. */
const ofItsScripts =
  /^KAFKA_(VERSION|HOME|HEAP_OPTS|OPTS|JMX_\w+|JVM_PERFORMANCE_OPTS|GC_LOG_OPTS|(TOOLS_)?LOG4J_\w+|CLUSTER_ID|SSL_\w+_CREDENTIALS)$/

/** Variables that the images' scripts turn into a config, with the config's name and a prefix for the value. */
const aliases: ReadonlyMap<string, readonly [name: string, before: string]> = new Map([
  ['KAFKA_SSL_KEYSTORE_FILENAME', ['ssl.keystore.location', '/etc/kafka/secrets/']],
  ['KAFKA_SSL_TRUSTSTORE_FILENAME', ['ssl.truststore.location', '/etc/kafka/secrets/']],
  ['KAFKA_TLS_CLIENT_AUTH', ['ssl.client.auth', '']],
  ['KAFKA_TLS_TYPE', ['ssl.keystore.type', '']],
])

const usersVariable = 'KAFKA_CLIENT_USERS'
const passwordsVariable = 'KAFKA_CLIENT_PASSWORDS'

/** Returns the settings, lowest precedence first. Variables for the JVM and the scripts are added to `foreign`. */
export function kafkaVariables(
  environment: readonly (readonly [string, string | undefined])[],
  foreign: string[],
  { errors }: Findings,
): GivenSetting[] {
  const given = new Map(
    environment
      .map(([variable, text = '']) => [variable, withoutQuotes(text)] as const)
      .filter(([variable, text]) => variable.startsWith(prefix) && text.trim() !== ''),
  )
  const settings = [...given].flatMap(([place, text]): GivenSetting[] => {
    if (place === usersVariable || place === passwordsVariable) return []
    if (place === 'KAFKA_OPTS' && jaasPathIn(text) !== undefined) return []
    if (ofItsScripts.test(place)) {
      foreign.push(place)
      return []
    }
    const [name, before] = aliases.get(place) ?? [settingName(place), '']
    return [{ name, text: before + text, place }]
  })
  const strength = ({ place }: GivenSetting) => (aliases.has(place) ? 0 : place.startsWith(bitnamiPrefix) ? 2 : 1)
  return [...bitnamiUsers(given, errors), ...settings.sort((a, b) => strength(a) - strength(b))]
}

const separators: Readonly<Record<string, string>> = { _: '.', __: '_', ___: '-' }

function settingName(variable: string): string {
  const bare = variable.slice((variable.startsWith(bitnamiPrefix) ? bitnamiPrefix : prefix).length)
  // A listener's name may contain underscores, as in SASL_SSL, and compose files do not always escape them as double
  // underscores.
  const ofListener = listenerSettingIn(bare.replaceAll('___', '-').replaceAll('__', '_'))
  return ofListener ?? bare.toLowerCase().replaceAll(/_{1,3}/g, underscores => separators[underscores] as string)
}

/** Turns Bitnami's user and password variables into the JAAS config that its image would generate. */
function bitnamiUsers(given: ReadonlyMap<string, string>, errors: string[]): GivenSetting[] {
  const listIn = (variable: string) => given.get(variable)?.match(/[^\s,;]+/g) ?? []
  const users = listIn(usersVariable)
  const passwords = listIn(passwordsVariable)
  if (users.length !== passwords.length)
    errors.push(`${passwordsVariable} must have one password for each user in ${usersVariable}.`)
  if (users.length === 0 || users.length !== passwords.length) return []
  const options = users.map((user, i) => `user_${user}="${passwords[i]?.replaceAll(/["\\]/g, '\\$&')}"`)
  const text = `PlainLoginModule required ${options.join(' ')};`
  return [{ name: 'sasl.jaas.config', text, place: usersVariable, isKafkas: true }]
}

/**
 * Drops Kafka variables that name no setting. Kafka ignores those, so they only cause a warning. A misspelled security
 * setting is an error, because the operator relies on it.
 */
export function withoutUnknownVariables(
  settings: readonly GivenSetting[],
  names: readonly string[],
  { errors, warnings }: Findings,
): GivenSetting[] {
  const ignored: string[] = []
  const known = settings.filter(({ name, place }) => {
    if (!place.startsWith(prefix) || names.includes(name) || isOfListener(name)) return true
    const nearest = nearestName(name, names)
    if (/^(ssl|sasl|authorizer)\./.test(nearest ?? '')) errors.push(unknownName(place, nearest))
    else ignored.push(nearest === null ? place : `${place} (did you mean ${nearest}?)`)
    return false
  })
  if (ignored.length > 0) warnings.push(`variables that are not broker configs are ignored: ${ignored.join(', ')}`)
  return known
}

/**
 * Derives listeners from KAFKA_ADVERTISED_LISTENERS. Without `listeners`, the images of Apache and Confluent listen on
 * every advertised port. `given` has the settings from all sources, lowest precedence first.
 *
 * A single advertised listener only sets the port of tidelog's default listener, because that one requires TLS and SASL
 * as soon as there are a certificate and users, which a named PLAINTEXT listener never does. The exception is an SSL or
 * SASL listener when neither a first user nor `tls-cert` is set: only its protocol then protects the broker.
 */
export function derivedListeners(given: readonly GivenSetting[]): GivenSetting[] {
  const find = (name: string) => given.findLast(setting => setting.name === name)
  const advertised = find('advertised.listeners')
  if (advertised?.place !== 'KAFKA_ADVERTISED_LISTENERS' || find('listeners') !== undefined) return []
  const { text, place } = advertised
  const [, only, port] = /^\s*([\w.-]+):\/\/[^,]*:(\d+)\s*$/.exec(text.toUpperCase()) ?? []
  const mapped = (find('listener.security.protocol.map')?.text ?? '').toUpperCase().replaceAll(/\s/g, '').split(',')
  const protocol = mapped.find(each => each.startsWith(`${only}:`))?.split(':')[1] ?? only ?? ''
  const isProtected = ['first-user', 'first-user-file', 'tls-cert'].some(name => find(name) !== undefined)
  if (port !== undefined && (isProtected || !/^(SSL|SASL_PLAINTEXT|SASL_SSL)$/.test(protocol)))
    return find('port') === undefined ? [{ name: 'port', text: port, place }] : []
  return [{ name: 'listeners', text: text.replaceAll(/:\/\/[^,]*:/g, '://0.0.0.0:'), place }]
}
