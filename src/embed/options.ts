/** Validates the options of an embedded broker and converts them to the settings of a small node. */
import { isDate } from 'node:util/types'
import { TidelogError } from '../base/errors.ts'
import type { NodeId } from '../base/ids.ts'
import { parseBrokerConfigs } from '../config/configs.ts'
import { nearestName } from '../config/nearest-name.ts'
import { nodeLogSettings } from '../engine/settings.ts'
import type { LogManagerSettings } from '../log/log-manager.ts'
import { nodeClock } from '../platform/clock.ts'
import { openFilesLimit } from '../platform/open-files.ts'
import { logLevels } from '../server/settings/settings.ts'
import {
  type ConsoleMode,
  consoleModes,
  type ListenerPort,
  type LogLevel,
  type Settings,
} from '../server/settings/types.ts'
import { shown, withOptionNames, wrongOption, wrongUse } from './failure.ts'
import { MovableTime, timeMsMax } from './time/movable-time.ts'
import { type EmbeddedTls, embeddedTls, type TlsOptions } from './tls.ts'
import { checkUsers, type GivenUsers } from './users.ts'

/** Options of `startBroker`. All are optional. */
export interface BrokerStartOptions {
  /**
   * `'memory'` (the default) discards the data when the broker closes. `{ dir }` names a data directory, which is
   * created if necessary and kept afterwards.
   */
  readonly storage?: 'memory' | { readonly dir: string }
  /**
   * Like `--stateless`: all data is in an object store, so `wipe()` loses nothing. The store is a temporary folder that
   * `close()` deletes.
   */
  readonly stateless?: boolean
  /**
   * With `stateless`, like `--journal-store`: a folder for the journal, so that records are acknowledged before the
   * object store has them. It is kept after `close()`.
   */
  readonly journalStore?: string
  /**
   * Allows topics with `tidelog.table` (docs/tables.md). Their tables are in a temporary folder that `close()` deletes.
   * Not with a data directory.
   */
  readonly tables?: boolean
  /** The time at which the broker's `clock` starts, by default the real time. Not with a data directory. */
  readonly now?: Date | number
  /** The Kafka port on 127.0.0.1; 0, the default, takes a free one. */
  readonly port?: number
  /** The text protocol's port. Disabled if omitted or false; true or 0 picks a free port. */
  readonly text?: boolean | number
  /**
   * The port of the console, health, metrics and the JSON API. Disabled if omitted or false; true or 0 picks a free
   * port.
   */
  readonly http?: boolean | number
  /** With `http`, like `--console`. Defaults to `'on'`. */
  readonly console?: ConsoleMode
  /** Broker configs under Kafka's own names, as in `{ 'num.partitions': 3 }`; docs/configs.md has them all. */
  readonly configs?: Readonly<Record<string, string | number | boolean>>
  /** The capacity with `storage: 'memory'`, 1 GiB by default. Beyond it, producers get the error for a full disk. */
  readonly memoryBytesMax?: number
  /** How many of the latest requests `calls` keeps, 1000 by default. 0 disables recording. */
  readonly callsMax?: number
  /**
   * SASL users, as passwords by name. If there is any user, every client must authenticate. The first is a super user;
   * the others may do what ACLs allow (`addRule`).
   */
  readonly users?: Readonly<Record<string, string>>
  /**
   * Enables TLS on every listener. With `true`, the broker generates its own certificate, and client certificates
   * through `tlsFor`.
   */
  readonly tls?: boolean | TlsOptions
  /** The level of messages written to standard error. Silent by default. */
  readonly logLevel?: 'silent' | LogLevel
  /**
   * Called if the broker has stopped because of a disk failure or an internal error. Nothing is acknowledged
   * afterwards, and every call fails with that error.
   */
  readonly onFatal?: (error: Error) => void
}

export interface CheckedOptions {
  readonly dir: string | null
  /** Null with a data directory. */
  readonly time: MovableTime | null
  readonly hasTables: boolean
  readonly memoryBytesMax: number
  readonly callsMax: number
  readonly logLevel: 'silent' | LogLevel
  readonly users: GivenUsers
  readonly tls: EmbeddedTls | null
  readonly settings: Settings
  readonly sizes: LogManagerSettings
}

const mib = 1 << 20

/** Config defaults for an embedded broker. The usual ones assume a dedicated machine. */
const embeddedConfigs: Readonly<Record<string, string>> = {
  'tidelog.journal.bytes': String(64 * mib),
  'tidelog.log.cache.bytes': String(16 * mib),
  'tidelog.request.budget.bytes': String(32 * mib),
  // Cap the fetch wait so that consumers stop quickly. kafkajs waits for its last fetch before it disconnects, which
  // would take up to five seconds.
  'tidelog.fetch.wait.max.ms': '250',
  // Each partition slows the start a little, and one program has few groups.
  'offsets.topic.num.partitions': '1',
  // A test signs its own tokens, and the broker listens only on loopback.
  'sasl.oauthbearer.allow.unverified.audience': 'true',
  'sasl.oauthbearer.allow.unverified.issuer': 'true',
}
/**
 * Config defaults for a stateless embedded broker. It uploads after only 5 ms, because its object store is a temporary
 * folder and requests to it cost nothing.
 */
const statelessConfigs = { 'tidelog.flush': 'store', 'tidelog.store.ack.ms': '5' }
/** Clients stamp records by their own clocks, which may be years ahead of `now`. */
const movedConfigs = { 'log.message.timestamp.after.max.ms': '9223372036854775807' }
const journalFileBytes = 4 * mib
const memoryBytesDefault = 1024 * mib
const callsDefault = 1000
/**
 * A broker's files may use one eighth of the process's file descriptor limit, which it shares with other brokers and
 * with sockets.
 */
const openFilesShare = 8

const optionNames: ReadonlySet<string> = new Set([
  'storage',
  'stateless',
  'journalStore',
  'tables',
  'now',
  'port',
  'text',
  'http',
  'console',
  'configs',
  'memoryBytesMax',
  'callsMax',
  'users',
  'tls',
  'logLevel',
  'onFatal',
] satisfies (keyof BrokerStartOptions)[])

/** Throws `CONFIG` for an invalid option. */
export function checkOptions(options: BrokerStartOptions): CheckedOptions {
  checkNames(options, optionNames, 'A broker')
  const { logLevel = 'silent', memoryBytesMax = memoryBytesDefault, callsMax = callsDefault, onFatal } = options
  if (logLevel !== 'silent' && !logLevels.includes(logLevel)) {
    throw wrongOption(`logLevel must be silent or one of ${logLevels.join(', ')}, not ${shown(logLevel)}.`)
  }
  if (onFatal !== undefined && typeof onFatal !== 'function') throw wrongOption('onFatal must be a function.')
  const { console: mode } = options
  if (mode !== undefined && !consoleModes.includes(mode)) {
    throw wrongOption(`console must be one of ${consoleModes.join(', ')}, not ${shown(mode)}.`)
  }
  const dir = directoryOf(options.storage ?? 'memory')
  const { stateless: isStateless = false } = options
  if (typeof isStateless !== 'boolean') throw wrongOption(`stateless must be true or false, not ${shown(isStateless)}.`)
  if (isStateless && dir !== null)
    throw wrongOption('stateless has a temporary store, so it keeps no directory: leave out storage.')
  const { journalStore } = options
  if (journalStore !== undefined && (typeof journalStore !== 'string' || journalStore === '' || !isStateless))
    throw wrongOption('journalStore must be the path of a folder, and needs stateless: true.')
  const { tables: hasTables = false } = options
  if (typeof hasTables !== 'boolean') throw wrongOption(`tables must be true or false, not ${shown(hasTables)}.`)
  if (hasTables && dir !== null)
    throw wrongOption('tables has a temporary store, so it keeps no directory: leave out storage.')
  const startMs = options.now === undefined ? null : timeOf(options.now)
  if (startMs !== null && dir !== null)
    throw wrongOption('A broker with a data directory keeps real time, to protect its records: leave out now.')
  const { nodeId, configs } = splitNodeId(options.configs ?? {})
  const broker = checkConfigs(configs, {
    ...embeddedConfigs,
    ...(isStateless && statelessConfigs),
    ...(startMs !== null && movedConfigs),
  })
  if (isStateless && broker.given.get('tidelog.flush') !== 'store')
    throw wrongOption('stateless allows only diskless topics: leave out tidelog.flush.')
  const users = checkUsers(options.users)
  const [first] = users
  const tls = embeddedTls(options.tls, nodeClock.nowMs())
  return {
    dir,
    time: dir === null ? new MovableTime(startMs) : null,
    hasTables,
    memoryBytesMax: wholeOption('memoryBytesMax', memoryBytesMax, 16 * mib),
    callsMax: wholeOption('callsMax', callsMax, 0, 1_000_000),
    logLevel,
    users,
    tls,
    sizes: sizesFor(broker),
    settings: {
      dataDir: dir ?? 'memory',
      nodeId,
      cluster: null,
      shards: 1,
      host: '127.0.0.1',
      advertise: null,
      listeners: null,
      tls: tls?.settings ?? null,
      port: portOption('port', options.port ?? 0),
      textPort: listenerOption('text', options.text),
      httpPort: listenerOption('http', options.http),
      httpNames: [],
      ...(mode !== undefined && { console: mode }),
      makesCertificate: false,
      firstUser: first === undefined ? null : { name: first[0], password: first[1] },
      insecureListen: false,
      acceptDataLoss: false,
      store: null,
      restore: false,
      takeOver: false,
      ...(isStateless && { isStateless, journalStore }),
      logLevel: logLevel === 'silent' ? 'fatal' : logLevel,
      broker,
    },
  }
}

/** Throws `CONFIG` for an unknown option name. */
export function checkNames(options: object, known: ReadonlySet<string>, of: string): void {
  if (typeof options !== 'object' || options === null) throw wrongOption(`${of} takes an object with options.`)
  const [problem] = unknownNames(options, known, of)
  if (problem !== undefined) throw wrongOption(problem)
}

/** A sentence for each unknown option name. */
export function* unknownNames(options: object, known: ReadonlySet<string>, of: string): Generator<string> {
  for (const name of Object.keys(options)) {
    if (known.has(name)) continue
    const nearest = nearestName(name, known) ?? [...known].find(other => wordsOf(other) === wordsOf(name)) ?? null
    yield `${of} has no option ${shown(name)}${nearest === null ? '' : `; did you mean ${nearest}?`}`
  }
}

/** The same for `faultsMax`, `maxFaults` and `max_faults`. */
function wordsOf(name: string): string {
  return name
    .split(/_|(?=[A-Z])/)
    .map(word => word.toLowerCase())
    .sort()
    .join()
}

/** Takes the broker's id out of the configs, where the server does not accept it. The default id counts as not given. */
function splitNodeId(given: NonNullable<BrokerStartOptions['configs']>) {
  if (typeof given !== 'object') return { nodeId: null, configs: given }
  const { 'node.id': named, 'broker.id': formerly, ...configs } = given
  const text = String(named ?? formerly ?? 1).trim()
  if (formerly !== undefined && String(formerly).trim() !== text)
    throw wrongOption('node.id and broker.id are two names of one config: leave out one of them.')
  if (!/^\d+$/.test(text)) throw wrongOption(`node.id must be a whole number from 0 on, not ${shown(text)}.`)
  const nodeId = wholeOption('node.id', Number(text), 0, 2 ** 31 - 1) as NodeId
  return { nodeId: nodeId === 1 ? null : { nodeId, isRequired: true }, configs }
}

export function checkConfigs(
  configs: Readonly<Record<string, string | number | boolean>>,
  defaults: Readonly<Record<string, string>>,
): Settings['broker'] {
  if (typeof configs !== 'object' || configs === null)
    throw wrongOption('configs must be an object of names and values.')
  const given = Object.entries(configs).map(([name, value]) => {
    const isPlain = typeof value === 'string' || typeof value === 'number' || typeof value === 'boolean'
    if (!isPlain)
      throw wrongOption(`The config ${name} must be a string, a number, true or false, not ${shown(value)}.`)
    return [name, String(value)] as const
  })
  const parsed = parseBrokerConfigs([...Object.entries(defaults), ...given])
  if (!parsed.ok) throw new TidelogError('CONFIG', withOptionNames(parsed.errors.join(' ')))
  return parsed.value
}

/** Uses small journal files, so that many brokers fit into one process. */
export function sizesFor({ settings }: Settings['broker']): LogManagerSettings {
  const sizes = nodeLogSettings({
    journalBytes: settings.journalBytesMax,
    cacheBytes: settings.logCacheBytesMax,
    openFilesMax: Math.max(64, Math.floor(openFilesLimit() / openFilesShare)),
    acceptDataLoss: false,
    clusterWritesOnce: settings.clusterWritesOnce,
  })
  const fileBytes = Math.min(sizes.journal.fileBytes, journalFileBytes)
  return { ...sizes, journal: { ...sizes.journal, fileBytes, firstFileBytes: fileBytes } }
}

function timeOf(now: Date | number): number {
  const ms = isDate(now) ? now.getTime() : now
  if (typeof ms === 'number' && ms >= 0 && ms < timeMsMax) return Math.floor(ms)
  throw wrongUse(`now must be a Date or milliseconds, from the year 1970 to 2999, not ${shown(ms)}.`)
}

function directoryOf(storage: NonNullable<BrokerStartOptions['storage']>): string | null {
  if (storage === 'memory') return null
  const dir: unknown = typeof storage === 'object' && storage !== null ? storage.dir : undefined
  if (typeof dir === 'string' && dir.trim() !== '') return dir
  throw wrongOption(`storage must be 'memory' or { dir: 'a folder' }, not ${shown(storage)}.`)
}

export function listenerOption(name: string, listener: boolean | number | undefined): ListenerPort | null {
  if (listener === undefined || listener === false) return null
  return { port: portOption(name, listener === true ? 0 : listener), isGiven: true }
}

function portOption(name: string, port: number): number {
  return wholeOption(name, port, 0, 65_535)
}

export function wholeOption(name: string, value: number, min: number, max = Number.MAX_SAFE_INTEGER): number {
  if (Number.isSafeInteger(value) && value >= min && value <= max) return value
  const range = max === Number.MAX_SAFE_INTEGER ? `from ${min} on` : `from ${min} to ${max}`
  throw wrongOption(`${name} must be a whole number ${range}, not ${shown(value)}.`)
}
