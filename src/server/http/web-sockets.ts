/** Upgrades connections to WebSockets at registered paths. The library is loaded on the first upgrade. */
import type { IncomingMessage } from 'node:http'
import type { Duplex } from 'node:stream'
import type { WebSocket, WebSocketServer } from 'ws'
import { invariant } from '../../base/invariant.ts'
import { type Address, plainHost } from '../../platform/sockets/address.ts'
import type { ClientContext } from '../auth/caller.ts'
import type { RateLimitedLog } from '../logging/log.ts'
import { type Problem, problem } from './problem.ts'
import type { CommandRefusals } from './write-guard.ts'

export interface WebSocketRoute {
  /** A longer message closes its connection with code 1009 and a reason text. */
  readonly messageBytesMax: number
  /** Called with each new connection. From then on, this callback owns the socket. */
  readonly onConnection: (socket: WebSocket, remote: Address, client: WebSocketClient) => void
}

export interface WebSocketClient {
  readonly visitor: ClientContext
  /** The reasons why `HttpWriteGuard` denies this client certain text protocol commands. */
  readonly refusals: CommandRefusals
}

interface Mounted {
  readonly route: WebSocketRoute
  server: Promise<WebSocketServer> | null
}

export class WebSocketUpgrader {
  readonly #log: RateLimitedLog
  readonly #mounted = new Map<string, Mounted>()

  constructor(log: RateLimitedLog) {
    this.#log = log
  }

  mount(path: string, route: WebSocketRoute): void {
    invariant(!this.#mounted.has(path), 'a path has one owner')
    this.#mounted.set(path, { route, server: null })
  }

  has(path: string): boolean {
    return this.#mounted.has(path)
  }

  refusalOf(path: string): Problem | null {
    if (this.#mounted.has(path)) return null
    return problem('UNKNOWN_PATH', `there is no WebSocket at ${path.slice(0, 200)}`, 'see docs/http.md')
  }

  open(path: string, request: IncomingMessage, socket: Duplex, head: Buffer, client: WebSocketClient): void {
    const mounted = this.#mounted.get(path)
    invariant(mounted !== undefined, 'only paths that are mounted are opened')
    mounted.server ??= newServer(mounted.route)
    const { remoteAddress = '', remotePort = 0 } = request.socket
    mounted.server.then(
      server =>
        server.handleUpgrade(request, socket, head, webSocket => {
          // An error is always followed by `close`.
          webSocket.on('error', () => undefined)
          sayWhy(webSocket, mounted.route)
          mounted.route.onConnection(webSocket, { host: plainHost(remoteAddress), port: remotePort }, client)
        }),
      error => {
        mounted.server = null
        this.#log.error('websocket', { cause: String(error) }, 'WebSockets could not be loaded')
        socket.destroy()
      },
    )
  }
}

const messageTooLong = 1009

/**
 * Adds a reason text when a message is too long. The library sends only a close code, and a web page can show only the
 * reason.
 */
function sayWhy(webSocket: WebSocket, { messageBytesMax }: WebSocketRoute): void {
  const close = webSocket.close.bind(webSocket)
  const tooLong = `a message may have ${messageBytesMax} bytes`
  webSocket.close = (code, reason) => close(code, reason ?? (code === messageTooLong ? tooLong : undefined))
}

async function newServer({ messageBytesMax }: WebSocketRoute): Promise<WebSocketServer> {
  const { WebSocketServer } = await import('ws')
  return new WebSocketServer({
    noServer: true,
    clientTracking: false,
    maxPayload: messageBytesMax,
    // Each compressed connection would hold some 300 KB.
    perMessageDeflate: false,
    // There are no subprotocols. By default the library would accept the first one offered.
    handleProtocols: () => false,
  })
}
