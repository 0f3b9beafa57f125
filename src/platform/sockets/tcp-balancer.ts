/**
 * A TCP load balancer that gives the nodes of a local cluster one address. Connections go round-robin to the next node
 * that accepts them.
 */
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net'
import type { Address } from './address.ts'
import { bind, type WantedPort } from './bind.ts'

/** Half-open connections are allowed, because a client may close its sending side and still read its responses. */
const socketOptions = { allowHalfOpen: true, noDelay: true } as const

export class TcpBalancer implements AsyncDisposable {
  /**
   * Returns the node addresses, and is called for each new connection. The client is disconnected if no node accepts.
   */
  targets: () => readonly Address[] = () => []
  readonly #sockets = new Set<Socket>()
  #servers: readonly Server[] = []
  #port = 0
  #connections = 0

  /** Throws `LISTEN` if the port is not available. */
  static async open(wanted: WantedPort): Promise<TcpBalancer> {
    const balancer = new TcpBalancer()
    const server = () => createServer(socketOptions, client => balancer.#accept(client))
    balancer.#servers = await bind({ ...wanted, server })
    // A failed accept, for example when file descriptors run out, affects only that client.
    for (const each of balancer.#servers) each.on('error', () => {})
    balancer.#port = (balancer.#servers[0]!.address() as AddressInfo).port
    return balancer
  }

  get port(): number {
    return this.#port
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const closed = this.#servers.map(server => new Promise(resolve => server.close(resolve)))
    for (const socket of this.#sockets) socket.destroy()
    await Promise.all(closed)
  }

  #accept(client: Socket): void {
    const targets = this.targets()
    const first = this.#connections++ % targets.length
    this.#connect(this.#track(client), [...targets.slice(first), ...targets.slice(0, first)])
  }

  #connect(client: Socket, [target, ...rest]: readonly Address[]): void {
    if (target === undefined || client.destroyed) return void client.destroy()
    const node = this.#track(connect({ ...target, ...socketOptions }))
    const tryNext = () => this.#connect(client, rest)
    node.once('close', tryNext).once('connect', () => {
      if (client.destroyed) return void node.destroy()
      node.off('close', tryNext)
      // When one side closes, data already read from it is still written to the other side.
      client.once('close', () => node.destroySoon()).pipe(node)
      node.once('close', () => client.destroySoon()).pipe(client)
    })
  }

  #track(socket: Socket): Socket {
    this.#sockets.add(socket)
    return socket.on('error', () => {}).once('close', () => this.#sockets.delete(socket))
  }
}
