/**
 * Parses listeners in Kafka's syntax: `listeners=INSIDE://:9092,OUTSIDE://0.0.0.0:9094`, their protocols
 * (`listener.security.protocol.map`), and their advertised addresses (`advertised.listeners`). The options `--host`,
 * `--port` and `--advertise` are a shorthand, and override a config file's values for the first listener.
 */

import { type Address, addressText, isLoopback } from '../../platform/sockets/address.ts'
import type { SaslMechanism } from '../../security/authentication.ts'
import type { GivenSetting } from './given-setting.ts'
import type { OwnSettings } from './listener-settings.ts'
import type { ClientAuth, TlsSettings } from './tls-settings.ts'

export const securityProtocols = ['PLAINTEXT', 'SSL', 'SASL_PLAINTEXT', 'SASL_SSL'] as const
export type SecurityProtocol = (typeof securityProtocols)[number]

export interface KafkaListener {
  /**
   * In uppercase, as in Kafka. A client's metadata lists each node's address for the listener name through which the
   * client connected.
   */
  readonly name: string
  readonly protocol: SecurityProtocol
  readonly host: string
  /** 0 selects any free port. */
  readonly port: number
  /** The advertised address. Null to advertise the address that each client connected to. */
  readonly advertise: Address | null
  /** Null for plaintext. */
  readonly tls: TlsSettings | null
  /**
   * Whether clients present certificates. As in Kafka, a SASL listener requests none unless that is configured for this
   * very listener.
   */
  readonly clientAuth: ClientAuth
  /** The enabled SASL mechanisms. Null to use the broker-wide ones. */
  readonly mechanisms: readonly SaslMechanism[] | null
}

export const usesTls = (protocol: SecurityProtocol) => protocol === 'SSL' || protocol === 'SASL_SSL'
export const isSaslProtocol = (protocol: SecurityProtocol) => protocol === 'SASL_PLAINTEXT' || protocol === 'SASL_SSL'

/** The broker configs that define listeners. None of them is a command-line option. */
export const listenerConfigs = [
  'listeners',
  'advertised.listeners',
  'listener.security.protocol.map',
  'controller.listener.names',
] as const
export type ListenerConfig = (typeof listenerConfigs)[number]

export interface GivenListeners {
  readonly find: (name: ListenerConfig) => GivenSetting | undefined
  /**
   * The values of `--host`, `--port` and `--advertise`. Each is null if it is not given, or if `listeners` or
   * `advertised.listeners` overrides it from a source with higher precedence.
   */
  readonly host: string | null
  readonly port: number | null
  readonly advertise: Address | null
  /** `--insecure-listen`: any client that reaches this machine may connect. */
  readonly insecureListen: boolean
  readonly ownOf: (listener: string) => OwnSettings
}

export interface ReadListeners {
  /** Null if `listeners` is not set, so that only `--host` and `--port` apply. */
  readonly listeners: readonly KafkaListener[] | null
  /** The advertised address of the first listener. */
  readonly advertise: Address | null
  readonly errors: readonly string[]
  readonly warnings: readonly string[]
}

export function readKafkaListeners(given: GivenListeners): ReadListeners {
  const { find } = given
  const errors: string[] = []
  const warnings: string[] = []
  const controllers = items(find('controller.listener.names')?.text ?? 'CONTROLLER').map(upper)
  const advertised = readAdvertised(find('advertised.listeners'), controllers, errors)
  const setting = find('listeners')
  if (setting === undefined) {
    const [first = null] = advertised.values()
    return { listeners: null, advertise: given.advertise ?? first, errors, warnings }
  }
  const { place } = setting
  const listed = parseListeners(setting.text)
  if (typeof listed === 'string') {
    return { listeners: null, advertise: null, errors: [...errors, `${place}: ${listed}.`], warnings }
  }
  const protocols = readProtocols(find('listener.security.protocol.map'), errors)
  const ofClients = listed.filter(({ name }) => !controllers.includes(name))
  if (ofClients.length === 0) errors.push(`${place}: '${setting.text}' has no listener for clients.`)

  const spoken = ofClients.flatMap(({ name, host, port }) => {
    const protocol = protocols.get(name) ?? securityProtocols.find(each => each === name)
    if (protocol !== undefined) return [{ name, host, port, protocol, own: given.ownOf(name) }]
    errors.push(
      `${place}: the security protocol of ${name} is not known; add ${name}:SASL_SSL to listener.security.protocol.map.`,
    )
    return []
  })
  const open = spoken.filter(({ protocol, own }) => own.tls !== null || !usesTls(protocol))
  const closed = spoken.filter(each => !open.includes(each)).map(({ name }) => name)
  if (closed.length > 0) {
    const what = `${closed.join(', ')} needs a certificate: --tls-cert and --tls-key, or ssl.keystore.location`
    if (open.length > 0) warnings.push(`${place}: ${what}; it stays closed`)
    else errors.push(`${place}: ${what}.`)
  }
  const listeners = open.map(({ name, protocol, own, ...where }, index): KafkaListener => {
    const isFirst = index === 0
    const port = (isFirst ? given.port : null) ?? where.port
    const tls = usesTls(protocol) ? own.tls : null
    const clientAuth = isSaslProtocol(protocol) && !own.hasOwnClientAuth ? 'none' : (tls?.clientAuth ?? 'none')
    const isClosed = isSaslProtocol(protocol) || clientAuth === 'required'
    const host = (isFirst ? given.host : null) ?? hostOf(where, isClosed || given.insecureListen)
    if (host === null) {
      warnings.push(
        `${place}: only the port ${port} is used; to accept other machines, use --host with --insecure-listen`,
      )
    }
    const told = toldAt(advertised.get(name) ?? null, where.port, port)
    const advertise = (isFirst ? given.advertise : null) ?? told
    return { name, protocol, port, host: host ?? 'localhost', advertise, tls, clientAuth, mechanisms: own.mechanisms }
  })
  const twice = listeners.find(({ port }, index) => port !== 0 && listeners.slice(0, index).some(o => o.port === port))
  if (twice !== undefined)
    errors.push(`${place}: port ${twice.port} is there twice; give each listener one of its own.`)
  return { listeners, advertise: listeners[0]?.advertise ?? null, errors, warnings }
}

/**
 * Returns the host to bind, or null if that would admit other machines without authentication. A `listeners` line
 * copied from Kafka's default config must not expose the broker.
 */
function hostOf({ host }: Address, mayBeReached: boolean): string | null {
  if (isLoopback(host)) return host
  return mayBeReached ? host || '0.0.0.0' : null
}

function readProtocols(setting: GivenSetting | undefined, errors: string[]): ReadonlyMap<string, SecurityProtocol> {
  const protocols = new Map<string, SecurityProtocol>()
  for (const item of items(setting?.text ?? '')) {
    const [name = '', given = ''] = item.split(':').map(upper)
    const protocol = securityProtocols.find(each => each === given)
    if (protocol !== undefined) protocols.set(name, protocol)
    else
      errors.push(
        `${setting?.place}: '${item}' must have the form NAME:PROTOCOL with one of ${securityProtocols.join(', ')}.`,
      )
  }
  return protocols
}

/**
 * Returns a listener's advertised address as configured, even a loopback one, which may belong to a tunnel or a proxy.
 * Returns null for a loopback address with the port from `listeners`, if `--port` has moved the listener or the system
 * picks its port. Nothing would listen at that address.
 */
function toldAt(advertised: Address | null, listedPort: number, port: number): Address | null {
  const isOwn = advertised !== null && isLoopback(advertised.host) && advertised.port === listedPort
  return isOwn && (port !== listedPort || port === 0) ? null : advertised
}

/** Returns the advertised addresses by listener name. */
function readAdvertised(
  setting: GivenSetting | undefined,
  controllers: readonly string[],
  errors: string[],
): ReadonlyMap<string, Address> {
  const listed = setting === undefined ? [] : parseListeners(setting.text)
  if (typeof listed === 'string') errors.push(`${setting?.place}: ${listed}.`)
  const ofClients = typeof listed === 'string' ? [] : listed.filter(({ name }) => !controllers.includes(name))
  const known = ofClients.filter(({ host }) => host !== '')
  return new Map(known.map(({ name, host, port }) => [name, { host, port }]))
}

/**
 * Parses a comma-separated list of `NAME://HOST:PORT`. For an invalid list, returns an error text to append to the
 * setting's name.
 */
function parseListeners(text: string): readonly (Address & { readonly name: string })[] | string {
  const matches = items(text).map(item => /^([\w.-]+):\/\/(.*):(\d{1,5})$/.exec(item))
  const listeners = matches.flatMap(match => {
    const [, name = '', host = '', port] = match ?? []
    return match === null ? [] : [{ name: upper(name), host: host.replace(/^\[(.*)\]$/, '$1'), port: Number(port) }]
  })
  const isGood = listeners.length === matches.length && listeners.every(({ port }) => port <= 65_535)
  if (!isGood || listeners.length === 0) return `'${text}' must have the form PLAINTEXT://HOST:PORT`
  if (new Set(listeners.map(({ name }) => name)).size < listeners.length) return `'${text}' has a name twice`
  return listeners
}

/** Formats a listener as admin tools see it in the broker's configs. */
export function listenerText({ name, host, port }: Pick<KafkaListener, 'name' | 'host' | 'port'>): string {
  return `${name}://${addressText({ host, port })}`
}

const upper = (text: string) => text.trim().toUpperCase()

function items(text: string): string[] {
  return text.split(',').flatMap(item => (item.trim() === '' ? [] : [item.trim()]))
}
