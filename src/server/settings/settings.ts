/**
 * Reads the settings from four sources. A flag overrides the environment, which overrides the file, which overrides the
 * default. Names are the same everywhere: `--data-dir`, `TIDELOG_DATA_DIR`, `data-dir` in the file. Broker configs have
 * Kafka's own names: `--set log.retention.ms=1000`, `TIDELOG_LOG_RETENTION_MS`, `log.retention.ms` in the file.
 *
 * An unknown name is an error, because a silently ignored setting would be discovered only in production. Variables
 * from other software, and settings that only Kafka has, cause a warning instead.
 */

import { TidelogError } from '../../base/errors.ts'
import { invariant } from '../../base/invariant.ts'
import { maskedMessage } from '../../base/secrets.ts'
import { readFailureOf } from '../../base/text-file.ts'
import type { NodeRole } from '../../cluster/state/record-schemas.ts'
import { brokerConfigNames } from '../../config/config-definitions.ts'
import { type BrokerConfigs, parseBrokerConfigs, unusedConfigs } from '../../config/configs.ts'
import { nearestName } from '../../config/nearest-name.ts'
import { type Address, isLoopback, parseAddress } from '../../platform/sockets/address.ts'
import { InvalidStoreLocation, parseStoreLocation, type StoreLocation } from '../../platform/store/location.ts'
import { isEveryAddress, parseNodeId, readCluster, secretBytesMin, secretIn } from './cluster-settings.ts'
import { parseConfigFile } from './config-file.ts'
import { isInImage, readEnvironment } from './environment.ts'
import { readFirstUser } from './first-user.ts'
import { type Findings, type GivenSetting, unknownName } from './given-setting.ts'
import { readJaasFile } from './jaas-file.ts'
import { jaasConfig, needsNoAcls, readJaasUsers } from './jaas-users.ts'
import { fromKafka } from './kafka-file.ts'
import { type ListenerConfig, listenerConfigs, readKafkaListeners } from './kafka-listeners.ts'
import { derivedListeners, withoutUnknownVariables } from './kafka-variables.ts'
import { checkListenerSettings, isOfListener, ownSettingsOf } from './listener-settings.ts'
import { dataDirFromLogDirs, isLogDirs } from './log-dirs.ts'
import { withinMemory } from './memory-limit.ts'
import { logLevels, type OptionDefinition, optionList } from './option-list.ts'
import { shardsMax } from './shards.ts'
import { statelessDefaults, statelessProblems } from './stateless.ts'
import { ownFiles, readTls, type TlsConfig, tlsConfigs } from './tls-settings.ts'
import { type ClusterName, consoleModes, httpWrites, type ListenerPort, type Settings } from './types.ts'

export { logLevels, type OptionDefinition, optionList }

export interface SettingSources {
  /** The flags that were given, by name without dashes; a switch has the value `true`. */
  readonly flags: ReadonlyMap<string, readonly string[]>
  readonly environment: Readonly<Record<string, string | undefined>>
  readFile(path: string): Uint8Array
  /** The process's memory limit, if it has one. */
  readonly memoryLimitBytes?: number
  /** With `--shards`, the number of processes that share the memory limit. */
  readonly shards?: number
}

export const settingsHelp = `
Every option can also be set in the environment (--data-dir as TIDELOG_DATA_DIR) and in the file given with --config
(data-dir). A flag overrides the environment, and the environment overrides the file. Broker configs work the same way:
  --set log.retention.hours=24    TIDELOG_LOG_RETENTION_HOURS=24    log.retention.hours=24 in the file
The file has one line name=value per setting (# starts a comment), or one JSON object of names and values. Kafka's
server.properties also works; a warning lists the settings that have no effect.
All configs are listed in docs/configs.md.`

type OptionName = (typeof optionList)[number]['name']
const optionNames: ReadonlySet<string> = new Set(optionList.map(option => option.name))

/** Throws `CONFIG` with all errors on one line. */
export function readSettings(sources: SettingSources): { readonly settings: Settings; readonly warnings: string[] } {
  const findings: Findings = { errors: [], warnings: [] }
  const ignored: string[] = []
  const names = [...optionNames, ...brokerConfigNames()]
  const flags = givenByFlags(sources.flags)
  const variables = fromKafka(readEnvironment(sources.environment, names, findings), ignored)
  const environment = withoutUnknownVariables(
    variables.filter(one => !isLogDirs(one)),
    names,
    findings,
  )
  const path = [...environment, ...flags].findLast(({ name }) => name === 'config')?.text
  const wholeFile = path === undefined ? [] : fromKafka(readConfigFile(path, sources, findings), ignored)
  const file = wholeFile.filter(one => !isLogDirs(one))
  const known = new Set(names.filter(name => name !== 'config'))
  const isKnown = (name: string) => known.has(name) || isOfListener(name)
  for (const { name, place } of file) {
    if (isKnown(name)) continue
    const nearest = nearestName(name, known)
    // Quote the name only if it looks like that of a setting. Anything else may be the rest of a password.
    const isName = nearest !== null || optionNames.has(name) || /^[a-z]*[._-][a-z\d._-]+$/.test(name)
    findings.errors.push(unknownName(isName ? place : `the name${place.slice(name.length)}`, nearest))
  }
  const knownInFile = file.filter(({ name }) => isKnown(name))
  const derived = derivedListeners([...knownInFile, ...environment, ...flags].map(asOption))
  const places = [
    dataDirFromLogDirs(wholeFile, [...variables, ...flags], sources, findings),
    flags,
    [...derived, ...environment],
    knownInFile,
    withinMemory(sources.memoryLimitBytes ?? 0, sources.shards),
  ].map(given => given.map(asOption))
  const javaOptions = isInImage(sources.environment) ? (sources.environment['KAFKA_OPTS'] ?? '') : ''
  const settings = interpret(places, findings, path => sources.readFile(path), javaOptions)
  const texts = places.flat().map(({ text }) => text)
  const masked = (message: string) => maskedMessage(message, texts)
  if (settings === null) throw new TidelogError('CONFIG', findings.errors.map(masked).join(' '))
  const unused = unusedConfigs(settings.broker)
  if (ignored.length > 0) unused.set('tidelog has no such feature', ignored)
  if (unused.size > 0) {
    const reasons = [...unused].map(([reason, names]) => `${names.join(', ')} (${reason})`)
    findings.warnings.push(`settings without effect: ${reasons.join('; ')}`)
  }
  return { settings, warnings: findings.warnings.map(masked) }
}

/** The broker config that is an alias for `--store`. Admin tools show the store under this name. */
const storeConfig = 'tidelog.store.url'
/**
 * Broker configs that say where and how this process listens. They are interpreted here, and admin tools see their
 * effective values.
 */
const ownConfigs: ReadonlySet<string> = new Set([storeConfig, jaasConfig, ...listenerConfigs, ...tlsConfigs])
const isOwn = (name: string) => ownConfigs.has(name) || isOfListener(name)

function asOption(setting: GivenSetting): GivenSetting {
  const [, ofSet = '', text = ''] = (setting.name === 'set' && /^\s*([^\s=]+)\s*=(.*)$/s.exec(setting.text)) || []
  if (setting.name === 'rack') return { ...setting, name: 'broker.rack' }
  const own = isOwn(ofSet) ? { ...setting, name: ofSet, text: text.trim() } : setting
  return own.name === storeConfig ? { ...own, name: 'store' } : own
}

function givenByFlags(flags: ReadonlyMap<string, readonly string[]>): GivenSetting[] {
  return [...flags].flatMap(([name, texts]) => {
    invariant(optionNames.has(name), 'the command line lets only known flags through')
    return texts.map(text => ({ name, text, place: `--${name}` }))
  })
}

function readConfigFile(path: string, { readFile }: SettingSources, findings: Findings): GivenSetting[] {
  try {
    return parseConfigFile(path, readFile(path), findings)
  } catch (error) {
    findings.errors.push(`config file ${path}: cannot be read (${(error as Error).message}).`)
    return []
  }
}

// Interpreting the settings.

/**
 * `places` has the sources, highest precedence first. Returns null if there are errors, which are added to `findings`.
 */
function interpret(
  places: readonly (readonly GivenSetting[])[],
  findings: Findings,
  readFile: SettingSources['readFile'],
  javaOptions: string,
): Settings | null {
  const { errors } = findings
  const findAny = (name: string) =>
    places.map(settings => settings.findLast(setting => setting.name === name)).find(Boolean)
  const find: (name: OptionName | ListenerConfig | TlsConfig) => GivenSetting | undefined = findAny
  const read = <T>(name: OptionName, parse: (text: string, isGiven: boolean) => T | InvalidSetting): T | undefined => {
    const definition: OptionDefinition | undefined = optionList.find(option => option.name === name)
    const given = find(name)
    const text = given?.text ?? definition?.default ?? undefined
    if (text === undefined) return undefined
    const value = parse(text, given !== undefined)
    if (!(value instanceof InvalidSetting)) return value
    // Do not quote the path of a secret file, because it may be the secret itself by mistake.
    const shown = name.endsWith('secret-file') ? 'the file' : `'${text}'`
    errors.push(`${given?.place ?? name}: ${shown} ${value.sentence}.`)
    return undefined
  }
  const host = read('host', parseHost)
  const insecureListen = read('insecure-listen', parseSwitch)
  /**
   * Returns the value of an option such as `--port`. Returns null if the option is not given, or if the matching Kafka
   * config, such as `listeners`, comes from a source with higher precedence.
   */
  const beside = <T>(kafkas: ListenerConfig, name: OptionName, value: T | undefined): T | null => {
    const rankOf = (name: string) => places.findIndex(place => place.some(setting => setting.name === name))
    const isWeaker = rankOf(kafkas) >= 0 && rankOf(name) > rankOf(kafkas)
    return rankOf(name) < 0 || isWeaker ? null : (value ?? null)
  }
  const own = ownCertificateOf(find, read('data-dir', parsePath) ?? '', readFile)
  const makesCertificate = own !== null && host !== undefined && !isLoopback(host) && insecureListen === false
  const tls = readTls(name => (makesCertificate && own.find(each => each.name === name)) || find(name), errors)
  const portOption = read('port', parsePort)
  const kafka = readKafkaListeners({
    find,
    host: beside('listeners', 'host', host),
    port: beside('listeners', 'port', portOption),
    advertise: beside('advertised.listeners', 'advertise', read('advertise', parseAdvertised)),
    insecureListen: insecureListen ?? false,
    ownOf: listener => ownSettingsOf(listener, findAny, tls, errors),
  })
  checkListenerSettings(places.flat(), kafka.listeners?.map(({ name }) => name) ?? [], findings)
  errors.push(...kafka.errors)
  findings.warnings.push(...kafka.warnings)
  const port = kafka.listeners?.[0]?.port ?? portOption
  const nodeId = read(
    'node-id',
    text => parseNodeId(text) ?? new InvalidSetting('must be a number from 0 to 2147483647'),
  )
  const given = {
    nodeId: nodeId ?? null,
    host: kafka.listeners?.[0]?.host ?? host ?? 'localhost',
    port: port ?? 0,
    peerHost: read('peer-host', parseHost) ?? null,
    peerPort: read('peer-port', parsePeerPort) ?? null,
    peerAdvertise: read('peer-advertise', parsePeerAdvertised) ?? null,
    advertisedHost: kafka.advertise?.host ?? null,
    secret: read('cluster-secret-file', path => parseSecret(path, readFile)) ?? null,
  }
  const cluster = readCluster({ peers: find('peers'), join: find('join') }, given, findings)
  const oldSecret = read('old-cluster-secret-file', path => parseSecret(path, readFile))
  if (oldSecret && !find('cluster-secret-file')) errors.push('--old-cluster-secret-file needs --cluster-secret-file.')
  const service = read('peer-service', parsePeerAdvertised)
  const shards = read('shards', parseShards)
  if (cluster !== null && cluster.join === undefined && (shards ?? 1) > 1)
    errors.push(`--shards are all nodes of their cluster, and ${otherNodesBy(find)}; leave out one of them.`)
  const role = read('roles', parseRoles) ?? 'both'
  if (role !== 'both' && cluster === null)
    errors.push(`--roles ${role} needs other nodes that have the other role; add --peers or --join, or leave it out.`)
  const settings = {
    ...(role === 'both' ? {} : { role }),
    dataDir: read('data-dir', parsePath),
    ...(find('journal-dir') && { journalDir: read('journal-dir', parsePath) }),
    nodeId: nodeId === undefined ? null : { nodeId, isRequired: cluster !== null || !find('node-id')?.isKafkas },
    ...(given.secret && { secretFile: find('cluster-secret-file')?.text }),
    ...(oldSecret && { oldSecret }),
    ...(find('machine') && { machine: read('machine', parseMachine) }),
    cluster: cluster && service ? { ...cluster, service } : cluster,
    shards,
    host,
    advertise: kafka.advertise,
    port,
    listeners: kafka.listeners,
    tls,
    makesCertificate,
    textPort: read('text-port', parseListenerPort),
    httpPort: read('http-port', parseListenerPort),
    ...(find('metrics-port') && { metricsPort: read('metrics-port', parseListenerPort) }),
    httpNames: read('http-names', parseNames) ?? [],
    ...(find('http-writes') && { httpWrites: read('http-writes', oneOf(httpWrites)) }),
    ...(find('console') && { console: read('console', oneOf(consoleModes)) }),
    firstUser: readFirstUser(find('first-user'), find('first-user-file'), readFile, errors),
    insecureListen,
    acceptDataLoss: read('accept-data-loss', parseSwitch),
    store: readStore(find('store'), errors),
    restore: read('restore', parseRestore) ?? false,
    takeOver: read('take-over', parseSwitch),
    ...(find('rolled-back') && { rolledBack: read('rolled-back', parseRollbackName) }),
    ...(find('journal-store') && { journalStore: read('journal-store', parsePath) }),
    ...(read('stateless', parseSwitch) === true && { isStateless: true }),
    logLevel: read('log-level', oneOf(logLevels)),
  }
  if (insecureListen === false) {
    if (host !== undefined && !isLoopback(host) && tls === null) errors.push(openToAll(host, cluster !== null))
    const isOpenToNodes = tls === null || tls.authorities === null
    if (cluster !== null && !isLoopback(cluster.listen.host) && isOpenToNodes) {
      errors.push(
        `the inter-node host ${cluster.listen.host} can be reached from other machines; add --tls-cert, --tls-key and --tls-ca, so ` +
          'that only nodes can connect, or --insecure-listen.',
      )
    }
  }
  if (cluster?.join !== undefined && settings.restore !== false)
    errors.push('--restore brings a cluster back, and --join needs one that runs; leave out one of them.')
  // Without the secret, a joining node's certificate could not be distinguished from a client's.
  if (cluster?.join !== undefined && cluster.secret === null && tls?.authorities != null && errors.length === 0)
    errors.push("--join with TLS needs the cluster's secret; add --cluster-secret-file FILE.")
  const hasStore = settings.store !== null && settings.store.kind !== 'off'
  const ofStore =
    settings.restore !== false ? 'restore' : settings.takeOver ? 'take-over' : find('journal-store') && 'journal-store'
  if (ofStore !== undefined && !hasStore && errors.length === 0)
    errors.push(`${ofStore} needs the store of the cluster: add --store URL.`)
  const withDefaults = settings.isStateless === true ? [...places, statelessDefaults] : places
  const configs = readBrokerConfigs(withDefaults, errors)
  if (configs === null) return null
  if (settings.isStateless === true && errors.length === 0) errors.push(...statelessProblems(settings, configs))
  if (configs.topicDefaults.get('tidelog.flush')?.value === 'store' && !hasStore && errors.length === 0)
    errors.push('tidelog.flush=store needs an object store: add --store URL.')
  const givenJaas = {
    settings: places.toReversed().flat(),
    listeners: kafka.listeners ?? [],
    hasFirstUser: settings.firstUser !== null,
    configs: configs.given,
  }
  const jaas = readJaasUsers(givenJaas, findings)
  const jaasFile = readJaasFile(javaOptions, readFile, givenJaas, findings)
  const broker = jaas.configs.length === 0 ? configs : readBrokerConfigs([...withDefaults, jaas.configs], errors)
  if (errors.length > 0 || broker === null) return null
  // Also if the file is unusable now, because its users are stored and must keep their rights.
  const isOpenWithJaasFile = jaasFile !== null && !givenJaas.hasFirstUser && needsNoAcls(configs.given)
  const access = { ...broker.settings.access, isOpenWithJaasFile }
  return {
    ...(settings as Omit<Settings, 'broker'>),
    broker: isOpenWithJaasFile ? { ...broker, settings: { ...broker.settings, access } } : broker,
    ...(jaas.users.length > 0 && { jaasUsers: jaas.users }),
    ...(jaasFile && { jaasFile }),
  }
}

/** The error for a node that would be open to any client, with the ways to secure it. */
export function openToAll(host: string, isInCluster: boolean): string {
  const how = isInCluster
    ? "--tls-cert FILE, --tls-key FILE and --tls-ca FILE ('tidelog certs node HOST' creates them), and --first-user-file FILE with NAME:PASSWORD."
    : '--first-user-file FILE with NAME:PASSWORD, so that all clients must authenticate. Connections then use ' +
      'TLS, with a certificate that the node generates or with yours (--tls-cert FILE and --tls-key FILE).'
  return (
    `host ${host} can be reached from other machines, and anyone there could read and write all data. To secure it, ` +
    `add ${how} Or add --insecure-listen if everyone who can reach it may read and write.`
  )
}

/**
 * Returns the settings for the paths of a self-generated certificate, for a standalone node that has users but no
 * configured certificate. Returns null for all other nodes.
 */
function ownCertificateOf(
  find: (name: OptionName | ListenerConfig | TlsConfig) => GivenSetting | undefined,
  dataDir: string,
  readFile: SettingSources['readFile'],
): readonly GivenSetting[] | null {
  const excluding = [
    'tls-cert',
    'tls-key',
    'tls-ca',
    'peers',
    'join',
    'listeners',
    ...tlsConfigs.filter(isOfFiles),
  ] as const
  if (excluding.some(name => find(name) !== undefined)) return null
  const files = ownFiles(dataDir)
  if (!find('first-user') && !find('first-user-file') && !isThere(files['tls-cert'], readFile)) return null
  return (['tls-cert', 'tls-key'] as const).map(name => ({ name, text: files[name], place: `--${name}` }))
}

const isOfFiles = (name: string) => /^ssl\.(?:key|trust)store\./.test(name)

function isThere(path: string, readFile: SettingSources['readFile']): boolean {
  try {
    readFile(path)
    return true
  } catch {
    return false
  }
}

/** Parses `--store`. Unlike other errors, an error here does not quote the value, because the URL may hold a secret. */
function readStore(given: GivenSetting | undefined, errors: string[]): StoreLocation | null {
  if (given === undefined) return null
  const place = parseStoreLocation(given.text)
  if (!(place instanceof InvalidStoreLocation)) return place
  errors.push(`${given.place}: the store's URL ${place.sentence}.`)
  return null
}

function otherNodesBy(find: (name: OptionName) => GivenSetting | undefined): string {
  return find('peers') ? '--peers names others' : '--peer-port lets others join'
}

function parseRoles(text: string): NodeRole | InvalidSetting {
  const roles = new Set(text.split(',').map(role => role.trim()))
  if ([...roles].some(role => role !== 'broker' && role !== 'storage'))
    return new InvalidSetting('must be broker, storage or broker,storage')
  return roles.size === 2 ? 'both' : roles.has('broker') ? 'broker' : 'storage'
}

function readBrokerConfigs(places: readonly (readonly GivenSetting[])[], errors: string[]): BrokerConfigs | null {
  const configs = places
    .toReversed()
    .flat()
    .filter(({ name }) => name === 'set' || !(optionNames.has(name) || isOwn(name)))
    .flatMap(setting => (setting.name === 'set' ? assignment(setting, errors) : [setting]))
  const all = parseBrokerConfigs(configs.map(({ name, text }) => [name, text]))
  if (all.ok) return all.value
  // Parse the configs again one by one, to report the origin of each error. If none fails alone, the error is in their
  // combination. A config that needs another fails alone for that reason too, which is no error.
  const single = configs.flatMap(({ name, text, place }) => {
    const one = parseBrokerConfigs([[name, text]])
    return one.ok ? [] : one.errors.filter(error => all.errors.includes(error)).map(error => `${place}: ${error}`)
  })
  errors.push(...(single.length > 0 ? single : all.errors))
  return null
}

/** A broker config as `name=value`. */
function assignment({ text, place }: GivenSetting, errors: string[]): GivenSetting[] {
  const equals = text.indexOf('=')
  if (equals > 0) return [{ name: text.slice(0, equals).trim(), text: text.slice(equals + 1).trim(), place }]
  errors.push(`${place}: '${text}' must have the form name=value.`)
  return []
}

/** Why a text is not a valid value for its setting. `sentence` follows the quoted text in the error message. */
class InvalidSetting {
  readonly sentence: string
  constructor(sentence: string) {
    this.sentence = sentence
  }
}

const parsePath = (text: string) => (text.trim() === '' ? new InvalidSetting('is not a folder') : text)

function parseHost(text: string): string | InvalidSetting {
  const host = text.startsWith('[') && text.endsWith(']') ? text.slice(1, -1) : text
  return /^[^\s[\]/@]+$/.test(host) ? host : new InvalidSetting('is not a host name or address')
}

function parsePort(text: string): number | InvalidSetting {
  const port = /^\d{1,5}$/.test(text) ? Number(text) : Number.NaN
  return port <= 65_535 ? port : new InvalidSetting('must be a port from 0 to 65535')
}

function parseShards(text: string): number | InvalidSetting {
  const shards = /^\d{1,3}$/.test(text) ? Number(text) : 0
  return shards >= 1 && shards <= shardsMax ? shards : new InvalidSetting(`must be a number from 1 to ${shardsMax}`)
}

function parsePeerPort(text: string): number | InvalidSetting {
  const port = parsePort(text)
  return port === 0 ? new InvalidSetting('must be a port that the other nodes know') : port
}

const parseMachine = (text: string) =>
  /^\S{1,255}$/.test(text) ? text : new InvalidSetting('must be a name of at most 255 characters, without spaces')

function parseSecret(path: string, readFile: SettingSources['readFile']): Buffer | InvalidSetting {
  try {
    const secret = secretIn(readFile(path))
    if (secret !== null) return secret
    return new InvalidSetting(`must hold at least ${secretBytesMin} characters, as 'openssl rand -hex 32' writes them`)
  } catch (error) {
    return new InvalidSetting(`cannot be read (${readFailureOf(error)})`)
  }
}

function parseListenerPort(text: string, isGiven: boolean): ListenerPort | null | InvalidSetting {
  if (text === 'off') return null
  const port = parsePort(text)
  return port instanceof InvalidSetting ? new InvalidSetting(`${port.sentence}, or off`) : { port, isGiven }
}

function parseNames(text: string): readonly string[] | InvalidSetting {
  const names = text.split(',').map(name => name.trim().toLowerCase())
  const isName = (name: string) => /^[a-z0-9_]([a-z0-9_.-]*[a-z0-9_])?$/.test(name)
  return names.every(isName) ? names : new InvalidSetting('must be host names separated by commas, without ports')
}

function parseAdvertised(text: string): Address | InvalidSetting {
  return (
    parseAddress(text) ?? new InvalidSetting('must have the form HOST:PORT, as in broker.example:9092 or [::1]:9092')
  )
}

function parsePeerAdvertised(text: string): Address | InvalidSetting {
  const address = parseAddress(text)
  if (address === null) return new InvalidSetting('must have the form HOST:PORT, as in d.example:9093')
  return isEveryAddress(address.host) ? new InvalidSetting('is no address that other nodes can connect to') : address
}

function parseSwitch(text: string): boolean | InvalidSetting {
  if (text === 'true' || text === '1') return true
  return text === 'false' || text === '0' ? false : new InvalidSetting('must be true or false')
}

function parseRestore(text: string): boolean | ClusterName | InvalidSetting {
  const isOn = parseSwitch(text)
  if (!(isOn instanceof InvalidSetting)) return isOn
  return /^[\w-]{1,64}$/.test(text) ? text : new InvalidSetting('must be true, false or the id of a cluster')
}

const parseRollbackName = (text: string) =>
  /^[\w.:-]{1,64}$/.test(text) && parseSwitch(text) instanceof InvalidSetting
    ? text
    : new InvalidSetting('must be a name for this rollback, such as 2027-01-03-a: up to 64 letters, digits and _.:-')

function oneOf<Word extends string>(words: readonly Word[]): (text: string) => Word | InvalidSetting {
  return text => words.find(word => word === text) ?? new InvalidSetting(`must be one of ${words.join(', ')}`)
}
