/**
 * The listeners of the text protocol: its own port, and the WebSocket at `/text` on the HTTP port. Both use the same
 * service, so their clients share the read positions of `GET`.
 */

import type { AssembledBroker } from '../../assembly/broker.ts'
import type { OpenConnection } from '../../broker/access/tenant-traffic.ts'
import type { ConnectionContext } from '../../broker/request/context.ts'
import type { Engine } from '../../engine/engine.ts'
import type { Clock } from '../../io/clock.ts'
import { addressText } from '../../platform/sockets/address.ts'
import type { Authenticator } from '../../security/authentication.ts'
import { anonymous } from '../../security/principal.ts'
import { isChange, isQueueCommand, parseCommand, type TextCommand } from '../../services/text/commands.ts'
import { type TextReply, TextService } from '../../services/text/text-service.ts'
import { type TextContent, type TextFrame, TextReader } from '../../wire/text.ts'
import { type Caller, type ClientContext, clientContextFrom, connectionOf } from '../auth/caller.ts'
import { PerClientGatewayCache } from '../auth/caller-gateways.ts'
import type { WebSocketRoute } from '../http/web-sockets.ts'
import type { CommandRefusals } from '../http/write-guard.ts'
import type { AuthenticationLog } from '../logging/authentication-log.ts'
import { type Logger, RateLimitedLog } from '../logging/log.ts'
import type { ConnectionLimits } from '../net/connection-limits.ts'
import { Listener } from '../net/listener.ts'
import { LongPolls } from '../net/long-polls.ts'
import type { TlsCredentials } from '../tls/credentials.ts'
import { TlsHandshaker } from '../tls/handshake.ts'
import { TextProtocolSession } from './authentication.ts'
import { commandsAtOnceMax, getsAtOnceMax } from './command-runner.ts'
import { textService, type WatchClient } from './connection.ts'
import { messageBytesLimit, TextWebSockets } from './web-sockets.ts'

export interface TextServerOptions {
  readonly host: string
  /** 0 selects any free port. */
  readonly port: number
  /** If true, this port serves clients only after `admit`. See `ListenerOptions.opensLater`. */
  readonly opensLater: boolean
  /** Returns the current broker and engine. Called for each command, because `Server.swap` may replace them. */
  readonly behind: () => { readonly broker: AssembledBroker; readonly engine: Engine }
  /** Runs a command at once, or delays it while `Server.swap` replaces the broker. */
  readonly pass?: <T>(work: () => Promise<T>) => Promise<T>
  readonly authenticator: Authenticator
  /** Null for plaintext. */
  readonly tls: TlsCredentials | null
  readonly limits: ConnectionLimits
  readonly requestBudgetBytesMax: number
  readonly connectionsMax: number
  readonly connectionsPerAddressMax: number
  readonly arrivalsPerSecondMax: number
  readonly clock: Clock
  readonly log: Logger
  readonly authenticationLog: AuthenticationLog
  /** Reports a command failure that is not the client's fault. */
  readonly onFault: (error: unknown) => void
}

export class TextServer {
  readonly #options: TextServerOptions
  readonly #sockets: TextWebSockets
  #listener: Listener<TextFrame> | null = null
  #service: { readonly broker: AssembledBroker; readonly text: TextService } | null = null
  readonly #gateways = new PerClientGatewayCache('text')
  readonly #waits = new LongPolls()

  private constructor(options: TextServerOptions) {
    this.#options = options
    const { limits, clock, log, onFault } = options
    this.#sockets = new TextWebSockets({ limits, clock, log: new RateLimitedLog(log, clock), onFault })
  }

  /** Throws `LISTEN` if the port cannot be bound. */
  static async open(options: TextServerOptions): Promise<TextServer> {
    const server = new TextServer(options)
    const { tls, limits, log, clock } = options
    const clientOf = (connection: ConnectionContext) =>
      server.#clientOf(connection, clientContextFrom(connection, tls !== null))
    server.#listener = await Listener.open({
      ...options,
      tls: tls === null ? null : new TlsHandshaker(tls, new RateLimitedLog(log, clock), options.authenticationLog),
      limits: { ...limits, pendingMax: { ...limits.pendingMax, small: commandsAtOnceMax, medium: getsAtOnceMax } },
      name: 'text',
      portOption: 'text-port',
      advertise: null,
      service: textService(clientOf),
      framing: () => new TextReader(limits.frameBytesMax),
      respondsAfterEnd: true,
      asksLogin: () => options.authenticator.mechanisms !== null,
      holdMs: address => options.behind().broker.holdMs(address),
      currentQuotas: () => options.behind().broker.connectionQuotas,
    })
    return server
  }

  /** Starts serving clients on the text port. */
  async admit(): Promise<void> {
    await this.#listener?.admit()
  }

  get port(): number {
    return this.#listener?.port ?? 0
  }

  get connectionCount(): number {
    return (this.#listener?.connectionCount ?? 0) + this.#sockets.size
  }

  /** Closes the connections whose credentials are no longer valid. */
  endLogins(): void {
    this.#listener?.endLogins()
    this.#sockets.endLogins()
  }

  /** The route to mount on the HTTP port. */
  get webSocketRoute(): WebSocketRoute {
    return {
      messageBytesMax: Math.min(this.#options.limits.frameBytesMax, messageBytesLimit),
      onConnection: (socket, remote, { visitor, refusals }) =>
        this.#sockets.accept(socket, remote, this.#clientOf(connectionOf(socket), visitor, refusals)),
    }
  }

  /**
   * Gives commands in flight `graceMs` to finish, and commits the read positions of `GET` for the records that were
   * sent.
   */
  async close(graceMs: number): Promise<void> {
    this.#waits.stop()
    await Promise.all([this.#listener?.close(graceMs), this.#sockets.close(graceMs)])
    await this.#service?.text.close()
  }

  /** Closes every connection, even with commands in flight, and commits no read positions. */
  async abandon(): Promise<void> {
    await Promise.all([this.#listener?.close(0), this.#sockets.close(0)])
  }

  /**
   * Creates the handler of one client's commands. `refusals` is set for a WebSocket client, and says which commands the
   * HTTP port denies.
   */
  #clientOf(connection: OpenConnection, visitor: ClientContext, refusals?: CommandRefusals): TextProtocolSession {
    const { authenticator, pass = work => work() } = this.#options
    const run = async (content: TextContent, caller: Caller, watch: WatchClient, count: number) => {
      if (!('text' in content)) return { text: content.fault }
      const command = parseCommand(content.text)
      const refusal = isQueueCommand(command) ? refusals?.queues : isChange(command) && refusals?.changes
      if (refusal) return { text: `ERR ${refusal.message}` }
      return pass(() => this.#run(command, caller, watch, count))
    }
    const admit = (caller: Caller) => this.#options.behind().broker.tenantTraffic.admit(caller, connection)
    return new TextProtocolSession(visitor, { authenticator, admit, run })
  }

  #run(command: TextCommand, caller: Caller, watch: WatchClient, count: number): Promise<TextReply> {
    const { text, broker } = this.#current()
    const gateway = this.#gateways.of(broker, caller)
    if (command.do !== 'take') return text.run(command, gateway, undefined, count)
    const wait = this.#waits.begin()
    const unwatch = watch(() => wait.abort())
    return text.run(command, gateway, wait.signal).finally(() => {
      unwatch()
      this.#waits.end(wait)
    })
  }

  #current() {
    const { broker, engine } = this.#options.behind()
    if (this.#service?.broker === broker) return this.#service
    // The old service belongs to the previous broker, which is closed by now.
    void this.#service?.text.close()
    const { host, clock } = this.#options
    const text = new TextService({
      gateway: broker.ownGateway(anonymous),
      clock,
      nodeId: engine.nodeId,
      clusterId: engine.clusterId,
      raft: () => engine.raft,
      address: () => addressText({ host, port: this.port }),
    })
    this.#service = { broker, text }
    return this.#service
  }
}
