/**
 * The listeners for Kafka clients: one, or several with different addresses and security protocols. The limits on
 * memory and connections are shared by all of them.
 */

import { asError } from '../../base/errors.ts'
import { invariant } from '../../base/invariant.ts'
import type { ConnectionContext } from '../../broker/request/context.ts'
import type { ConnectionQuotas } from '../../config/dynamic-configs.ts'
import { nodeClock } from '../../platform/clock.ts'
import { type Address, addressText } from '../../platform/sockets/address.ts'
import type { ThreadSend } from '../../platform/sockets/thread-writes.ts'
import type { Authenticator } from '../../security/authentication.ts'
import { requestPrefixBytes } from '../../wire/headers.ts'
import type { AuthenticationLog } from '../logging/authentication-log.ts'
import { type Logger, RateLimitedLog } from '../logging/log.ts'
import { type ConnectionLimits, defaultLimits } from '../net/connection-limits.ts'
import { kafkaFraming } from '../net/framing.ts'
import { Listener, type SharedLimits } from '../net/listener.ts'
import type { Service } from '../net/service.ts'
import { isSaslProtocol, type KafkaListener, listenerText, usesTls } from '../settings/kafka-listeners.ts'
import type { TlsSettings } from '../settings/tls-settings.ts'
import type { Settings } from '../settings/types.ts'
import type { TlsCredentials } from '../tls/credentials.ts'
import { TlsHandshaker } from '../tls/handshake.ts'
import { KafkaSaslService } from './sasl.ts'

export interface KafkaListenersOptions {
  readonly service: Service
  /** If true, clients are served only after `admit`. See `ListenerOptions.opensLater`. */
  readonly opensLater: boolean
  /** See `ListenerOptions.threadSend`. */
  readonly threadSend: () => ThreadSend | null
  readonly settings: Settings
  readonly authenticator: Authenticator
  /** Loads a listener's certificate files. Listeners with the same TLS settings share the result. */
  readonly credentialsOf: (tls: TlsSettings) => Promise<TlsCredentials>
  /** Returns how long a new connection from this address is throttled. See `ListenerOptions.holdMs`. */
  readonly holdMs: (address: string) => number
  /** See `KafkaSaslServiceOptions.admit`. */
  readonly admit: (connection: ConnectionContext) => string | null
  readonly currentQuotas: () => ConnectionQuotas
  readonly log: Logger
  readonly authenticationLog: AuthenticationLog
  readonly onFatal: (error: Error) => void
}

/** An open listener, with the port that it was bound to. */
export interface BoundKafkaListener extends KafkaListener {
  readonly listener: Listener
}

/** The settings that a Kafka client needs to connect to this node. */
export interface ClientSettings {
  readonly createsTopics: boolean
  readonly listeners: readonly {
    readonly name: string
    /** The host to connect to. Null if the listener is bound to all interfaces and has no advertised address. */
    readonly host: string | null
    readonly port: number
    readonly tls: boolean
    readonly clientCertificate: boolean
    readonly mechanisms: readonly string[]
  }[]
}

/**
 * The alias of each node's first listener, which is the same on all nodes of a cluster. It is also that listener's real
 * name, unless `listeners` configures one.
 */
const firstName = 'kafka'

export class KafkaListeners {
  readonly #listeners: readonly BoundKafkaListener[]

  private constructor(listeners: readonly BoundKafkaListener[]) {
    this.#listeners = listeners
  }

  /** Throws `LISTEN` if any address cannot be bound, after closing the listeners that were already open. */
  static async open(options: KafkaListenersOptions): Promise<KafkaListeners> {
    const { settings, log } = options
    const listeners: BoundKafkaListener[] = []
    try {
      for (const wanted of settings.listeners ?? [shortWay(settings)]) {
        if (wanted.advertise !== null) log.info(`clients are told to connect to ${addressText(wanted.advertise)}`)
        const listener = await openListener(wanted, listeners[0]?.listener ?? null, options)
        listeners.push({ ...wanted, port: listener.port, listener })
      }
    } catch (error) {
      await Promise.all(listeners.map(({ listener }) => listener.close(0)))
      throw error
    }
    return new KafkaListeners(listeners)
  }

  /** The address of the first listener. */
  get address(): Address {
    const { host, port } = this.#first
    return { host, port }
  }

  get port(): number {
    return this.#first.port
  }

  /** The addresses of the other listeners, by name. */
  get more(): ReadonlyMap<string, Address> {
    return new Map(this.#listeners.slice(1).map(({ name, host, port }) => [name, { host, port }]))
  }

  get connectionCount(): number {
    return this.#listeners.reduce((sum, { listener }) => sum + listener.connectionCount, 0)
  }

  /** Bytes of requests that are arriving or in flight. */
  get requestBytes(): number {
    return this.#first.listener.requestBytes
  }

  get sharedLimits(): SharedLimits {
    return this.#first.listener.sharedLimits
  }

  /**
   * The listener configs that admin tools see. Without `listeners` there is a single listener, named after its protocol
   * as in Kafka.
   */
  get facts(): ReadonlyMap<string, string> {
    const listeners = this.#listeners.map(listener => ({
      ...listener,
      name: listener.name === firstName ? listener.protocol : listener.name,
    }))
    return new Map([
      ['listeners', listeners.map(listenerText).join(',')],
      ['listener.security.protocol.map', listeners.map(({ name, protocol }) => `${name}:${protocol}`).join(',')],
    ])
  }

  clientSettings(settings: Settings, authenticator: Authenticator): ClientSettings {
    const { saslMechanisms, autoCreateTopics: createsTopics } = settings.broker.settings
    const listeners = this.#listeners.map(({ name, protocol, host, port, advertise, tls, clientAuth, mechanisms }) => {
      const clientCertificate = tls !== null && clientAuth === 'required'
      const usesSasl =
        isSaslProtocol(protocol) ||
        (settings.listeners === null && authenticator.mechanisms !== null && !clientCertificate)
      const isEverywhere = host === '0.0.0.0' || host === '::'
      return {
        name,
        ...(advertise ?? { host: isEverywhere ? null : host, port }),
        tls: tls !== null,
        clientCertificate,
        mechanisms: usesSasl ? (mechanisms ?? saslMechanisms) : [],
      }
    })
    return { createsTopics, listeners }
  }

  /**
   * This node's advertised listeners, which other nodes pass on to clients. The first listener also appears under the
   * alias `kafka`. A listener without an advertised address uses `ownHost`, the host at which other nodes reach this
   * node.
   */
  addresses(ownHost: string): readonly (Address & { readonly name: string })[] {
    const addressOf = ({ advertise, port }: BoundKafkaListener) => advertise ?? { host: ownHost, port }
    const named = this.#listeners.filter(({ name }) => name !== firstName)
    return [
      { name: firstName, ...addressOf(this.#first) },
      ...named.map(listener => ({ name: listener.name, ...addressOf(listener) })),
    ]
  }

  async admit(): Promise<void> {
    await Promise.all(this.#listeners.map(({ listener }) => listener.admit()))
  }

  /** Closes the connections whose credentials are no longer valid, on every listener. */
  endLogins(): void {
    for (const { listener } of this.#listeners) listener.endLogins()
  }

  dropConnections(): void {
    for (const { listener } of this.#listeners) listener.dropConnections()
  }

  /** Calls `Listener.part` on every listener, to disconnect clients safely before a shutdown. */
  async part(mayDropRecords: (connection: ConnectionContext) => boolean): Promise<void> {
    await Promise.all(this.#listeners.map(({ listener }) => listener.part(mayDropRecords)))
  }

  async close(graceMs: number): Promise<void> {
    await Promise.all(this.#listeners.map(({ listener }) => listener.close(graceMs)))
  }

  get #first(): BoundKafkaListener {
    return this.#listeners[0] as BoundKafkaListener
  }
}

function shortWay({ host, port, advertise, tls }: Settings): KafkaListener {
  const clientAuth = tls?.clientAuth ?? 'none'
  const protocol = tls === null ? 'PLAINTEXT' : 'SSL'
  return { name: firstName, protocol, host, port, advertise, tls, clientAuth, mechanisms: null }
}

async function openListener(
  { name, protocol, host, port, advertise, tls, clientAuth, mechanisms }: KafkaListener,
  beside: Listener | null,
  {
    service: broker,
    opensLater,
    threadSend,
    settings,
    authenticator,
    credentialsOf,
    holdMs,
    admit,
    currentQuotas,
    log,
    authenticationLog,
    onFatal,
  }: KafkaListenersOptions,
): Promise<Listener> {
  const { requestBudgetBytesMax, connectionsMax, connectionsPerAddressMax, arrivalsPerSecondMax } =
    settings.broker.settings
  invariant(tls !== null || !usesTls(protocol), 'listeners with TLS have a certificate')
  const isShortWay = settings.listeners === null
  const service = new KafkaSaslService({
    service: broker,
    authenticator,
    mechanisms: mechanisms ?? settings.broker.settings.saslMechanisms,
    isAlwaysAsked: isSaslProtocol(protocol),
    isEncrypted: usesTls(protocol),
    sessionMsMax: settings.broker.settings.sessionMsMax,
    admit,
    clock: nodeClock,
    log: authenticationLog,
  })
  const audience = isSaslProtocol(protocol) ? 'SASL clients' : 'clients'
  return Listener.open({
    name,
    tls:
      tls === null
        ? null
        : new TlsHandshaker(
            await credentialsOf(tls),
            new RateLimitedLog(log, nodeClock),
            authenticationLog,
            clientAuth,
            audience,
          ),
    host,
    port,
    portOption: 'port',
    advertise,
    beside,
    // An explicitly configured listener uses SASL only if its security protocol says so.
    service: isShortWay || isSaslProtocol(protocol) ? service : broker,
    opensLater,
    threadSend,
    framing: kafkaFraming,
    limits: limitsOf(settings),
    requestBudgetBytesMax,
    connectionsMax,
    connectionsPerAddressMax,
    arrivalsPerSecondMax,
    currentQuotas,
    asksLogin: () => isSaslProtocol(protocol) || (isShortWay && authenticator.mechanisms !== null),
    holdMs,
    clock: nodeClock,
    log,
    authenticationLog,
    // Only fatal errors get this far. The broker turns all others into responses.
    onFault: error => onFatal(asError(error)),
  })
}

function limitsOf({ broker: { settings } }: Settings): ConnectionLimits {
  return {
    ...defaultLimits,
    frameBytesMin: requestPrefixBytes,
    frameBytesMax: settings.requestBytesMax,
    idleMsMax: settings.connectionIdleMsMax,
  }
}
