/** For tests: nodes that talk over real sockets, all in one process, and a wire between two of them that can fail. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import * as net from 'node:net'
import { Writable } from 'node:stream'
import { pino } from 'pino'
import { BufferPool } from '../../../base/buffer-pool.ts'
import { floorLevel, newestFeatureLevel } from '../../../base/feature-levels.ts'
import type { DiskId, NodeId, TopicId } from '../../../base/ids.ts'
import type { Peer } from '../../../chain/messages.ts'
import type { PeerMessage } from '../../../node/peer-messages.ts'
import { nodeClock } from '../../../platform/clock.ts'
import { nodeRandom } from '../../../platform/random.ts'
import type { ArrivedFrame } from '../../../wire/frame.ts'
import type { ClusterSettings } from '../../settings/cluster-settings.ts'
import type { SentRope } from '../calls.ts'
import { type PeerAddress, PeerNetwork } from '../network.ts'
import { secretOf } from '../secret.ts'
import type { PeerTiming } from '../settings.ts'
import type { PeerTransport } from '../transport.ts'
import type { PeerIdentity, PeerListener } from '../types.ts'

export const clusterId = 'c1'.repeat(16) as TopicId
export const diskOf = (nodeId: number) => `d${nodeId}`.repeat(16) as DiskId

export interface TestNodeOptions {
  readonly secret?: string | null
  readonly timing?: Partial<PeerTiming>
  readonly identity?: Partial<PeerIdentity>
  readonly transport?: PeerTransport
  /** Whether it runs a release below the floor. */
  readonly isOld?: boolean
}

/** Whatever happens at a node, in order: `up 2`, `down 2`, `leaving from 2`. */
export class TestNode implements PeerListener {
  readonly peers: PeerNetwork
  readonly events: string[] = []
  readonly messages: PeerMessage[] = []
  readonly logged: string[]
  onMessage: (from: Peer, message: PeerMessage) => void = () => {}
  onCall: (from: Peer, frame: ArrivedFrame) => Promise<SentRope | null> = async () => null
  readonly conditions = {
    slowdownFor: () => 1,
    slowdownMin: 1,
    noteSilence: (nodeId: NodeId) => this.#note(`silent ${nodeId}`),
  }
  readonly #wakes = new Set<() => void>()

  constructor(peers: PeerNetwork, logged: string[]) {
    this.peers = peers
    this.logged = logged
  }

  gainPeer(peer: Peer): void {
    this.#note(`up ${peer.nodeId}${peer.incarnation === 1 ? '' : ` again`}`)
  }

  losePeer(nodeId: NodeId): void {
    this.#note(`down ${nodeId}`)
  }

  receive(from: Peer, message: PeerMessage): void {
    this.messages.push(message)
    this.onMessage(from, message)
    this.#note(`${message.type} from ${from.nodeId}`)
  }

  open(identity: PeerIdentity): void {
    this.peers.open(identity, this, (from, frame) => this.onCall(from, frame))
  }

  /** Resolves when `isSo`; asked after each event. */
  async until(isSo: () => boolean): Promise<void> {
    while (!isSo()) await new Promise<void>(resolve => this.#wakes.add(resolve))
  }

  async heard(event: string, times = 1): Promise<void> {
    await this.until(() => this.events.filter(one => one === event).length >= times)
  }

  #note(event: string): void {
    this.events.push(event)
    for (const wake of this.#wakes) wake()
    this.#wakes.clear()
  }
}

export class PeerCluster {
  /** What all nodes go by. */
  readonly #addresses: { nodeId: NodeId; host: string; port: number }[] = []
  /** Keep the ports of nodes that did not start yet. */
  readonly #keepers = new Map<number, net.Server>()
  readonly #memory = new BufferPool(4 << 20, true)
  readonly #open = new Set<{ close(): Promise<void> }>()

  static async of(...nodeIds: number[]): Promise<PeerCluster> {
    const cluster = new PeerCluster()
    for (const nodeId of nodeIds) {
      const keeper = net.createServer(socket => socket.destroy())
      await once(keeper.listen(0, '127.0.0.1'), 'listening')
      cluster.#keepers.set(nodeId, keeper)
      const { port } = keeper.address() as net.AddressInfo
      cluster.#addresses.push({ nodeId: nodeId as NodeId, host: '127.0.0.1', port })
    }
    return cluster
  }

  /** A node that somebody else started. */
  add(nodeId: NodeId, port: number): void {
    this.#addresses.push({ nodeId, host: '127.0.0.1', port })
  }

  /** The others as `nodeId` sees them. */
  peersOf(nodeId: number): PeerAddress[] {
    return this.#addresses.filter(address => address.nodeId !== nodeId)
  }

  /** What a whole process would be told of the cluster; its port is free from now on. */
  async settingsOf(nodeId: number): Promise<ClusterSettings> {
    await this.#stopKeeping(nodeId)
    const nodes = this.#addresses.map(({ nodeId, ...address }) => ({ nodeId, address }))
    const { host, port } = this.#addressOf(nodeId)
    return { nodeId: nodeId as NodeId, nodes, listen: { host, port }, secret: null }
  }

  /** A node that listens and has no cluster yet. */
  async listen(
    nodeId: number,
    { secret = null, timing = {}, transport, isOld }: TestNodeOptions = {},
  ): Promise<TestNode> {
    const logged: string[] = []
    const write = (line: Buffer, _encoding: string, done: () => void) => {
      const { level, msg } = JSON.parse(String(line)) as { level: number; msg: string }
      if (level >= 40) logged.push(msg)
      done()
    }
    const { host, port } = this.#addressOf(nodeId)
    await this.#stopKeeping(nodeId)
    const peers = await PeerNetwork.listen(
      {
        nodeId: nodeId as NodeId,
        listen: { host: '127.0.0.1', port },
        address: { host, port },
        peers: this.peersOf(nodeId),
        secret: secret === null ? null : secretOf([Buffer.from(secret)]),
      },
      {
        clock: nodeClock,
        random: nodeRandom,
        log: pino(new Writable({ write })),
        featureLevels: isOld ? [1, floorLevel - 1] : [floorLevel, newestFeatureLevel],
        timing,
        memory: this.#memory,
        ...(transport !== undefined && { transport }),
      },
    )
    this.#open.add(peers)
    return new TestNode(peers, logged)
  }

  async start(nodeId: number, options: TestNodeOptions = {}): Promise<TestNode> {
    const node = await this.listen(nodeId, options)
    node.open({ clusterId, diskId: diskOf(nodeId), incarnation: 1, ...options.identity })
    return node
  }

  /** Gives a node another address. Only nodes that start from now on know it. */
  async move(nodeId: number, host = '127.0.0.1'): Promise<void> {
    await this.#stopKeeping(nodeId)
    const keeper = net.createServer(socket => socket.destroy())
    await once(keeper.listen(0, '127.0.0.1'), 'listening')
    this.#keepers.set(nodeId, keeper)
    const { port } = keeper.address() as net.AddressInfo
    this.#addresses[this.#addresses.indexOf(this.#addressOf(nodeId))] = { nodeId: nodeId as NodeId, host, port }
  }

  /** Exchanges the addresses of two nodes that have not started. Only nodes that start from now on know that. */
  swap(a: number, b: number): void {
    const first = this.#addressOf(a)
    const second = this.#addressOf(b)
    this.#addresses[this.#addresses.indexOf(first)] = { ...second, nodeId: first.nodeId }
    this.#addresses[this.#addresses.indexOf(second)] = { ...first, nodeId: second.nodeId }
    const keepers = [this.#keepers.get(a), this.#keepers.get(b)] as [net.Server, net.Server]
    this.#keepers.set(a, keepers[1]).set(b, keepers[0])
  }

  /** Puts a wire between a node and all who look for it from now on. */
  async wireTo(nodeId: number): Promise<Wire> {
    const address = this.#addressOf(nodeId)
    const wire = await Wire.to(address.port)
    this.#open.add(wire)
    address.port = wire.port
    return wire
  }

  async close(): Promise<void> {
    await Promise.all([...this.#open].map(one => one.close()))
    for (const nodeId of [...this.#keepers.keys()]) await this.#stopKeeping(nodeId)
  }

  #addressOf(nodeId: number) {
    const address = this.#addresses.find(one => one.nodeId === nodeId)
    assert.ok(address !== undefined, `the cluster has no node ${nodeId}`)
    return address
  }

  async #stopKeeping(nodeId: number): Promise<void> {
    const keeper = this.#keepers.get(nodeId)
    this.#keepers.delete(nodeId)
    if (keeper !== undefined) await new Promise(resolve => keeper.close(resolve))
  }
}

/** Carries connections to a port, and can fail like a cable or a switch. */
export class Wire {
  readonly #server: net.Server
  readonly #sockets = new Set<net.Socket>()
  #isCut = false
  delayMs = 0

  private constructor(server: net.Server) {
    this.#server = server
  }

  static async to(port: number): Promise<Wire> {
    const server = net.createServer({ allowHalfOpen: true })
    const wire = new Wire(server)
    server.on('connection', near => wire.#carry(near, net.connect({ port, host: '127.0.0.1', allowHalfOpen: true })))
    await once(server.listen(0, '127.0.0.1'), 'listening')
    return wire
  }

  get port(): number {
    return (this.#server.address() as net.AddressInfo).port
  }

  /** Nothing arrives any more, and nobody is told. */
  cut(): void {
    this.#isCut = true
  }

  heal(): void {
    this.#isCut = false
  }

  /** Takes nothing any more, as a stopped process. */
  pause(): void {
    for (const socket of this.#sockets) socket.pause()
  }

  resume(): void {
    for (const socket of this.#sockets) socket.resume()
  }

  /** Every connection breaks at once, and both ends are told. */
  reset(): void {
    for (const socket of this.#sockets) socket.resetAndDestroy()
  }

  /** One direction of every connection ends. */
  halfClose(): void {
    for (const socket of this.#sockets) socket.end()
  }

  async close(): Promise<void> {
    for (const socket of this.#sockets) socket.destroy()
    await new Promise(resolve => this.#server.close(resolve))
  }

  #carry(near: net.Socket, far: net.Socket): void {
    for (const [from, to] of [
      [near, far],
      [far, near],
    ] as const) {
      this.#sockets.add(from)
      from.on('error', () => to.destroy())
      from.on('close', () => {
        this.#sockets.delete(from)
        if (!this.#isCut) to.destroy()
      })
      const late = (task: () => void) => (this.delayMs === 0 ? task() : setTimeout(task, this.delayMs))
      from.on('data', chunk => {
        if (!this.#isCut) late(() => to.write(chunk))
      })
      from.on('end', () => {
        if (!this.#isCut) late(() => to.end())
      })
    }
  }
}
