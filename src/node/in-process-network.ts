/**
 * Replaces sockets between the nodes of a cluster that runs in one process. Messages are encoded and decoded as between
 * machines, so that no node sees another's memory, and they arrive in order. A connection breaks when one of its nodes
 * ends, or when a network partition separates them. Both nodes are notified, and messages in flight are lost.
 *
 * Nothing is queued here. The code that runs the nodes delivers each message (`Carry`), and the receiver handles it
 * synchronously on arrival.
 */
import type { BufferPool } from '../base/buffer-pool.ts'
import { TidelogError } from '../base/errors.ts'
import type { DiskId, NodeId, TopicId } from '../base/ids.ts'
import { emptyRope, type Rope, ropeOf, sliceRope } from '../base/rope.ts'
import type { Peer } from '../chain/messages.ts'
import type { Clock } from '../io/clock.ts'
import type { Calls, Channel, Neighbor, Neighbors, Network, StatelessFacts } from '../io/network.ts'
import { type ArrivedFrame, frameLengthBytes } from '../wire/frame.ts'
import { peerVersions } from '../wire/kinds.ts'
import { readPeerFrame } from '../wire/peer.ts'
import { decodePeerMessage, encodePeerMessage } from './peer-codec.ts'
import type { PeerMessage } from './peer-messages.ts'

const [, version] = peerVersions

/**
 * Schedules `arrive` to run soon at the receiving node. Deliveries from one node to another keep the order of the
 * calls.
 */
export type Carry = (from: NodeId, to: NodeId, arrive: () => void) => void

/** Implemented by a node (`node.ts`). */
export interface NodeListener {
  gainPeer(peer: Peer): void
  losePeer(nodeId: NodeId): void
  receive(from: Peer, message: PeerMessage): void
}

/** Executes a request at a node's broker. Resolves to null if the request expects no response. */
export type NodeCallHandler = (
  from: Peer,
  frame: ArrivedFrame,
) => Promise<(Rope & { readonly release?: () => void }) | null>

/** What an open endpoint has: the node's identity and its handlers for messages and calls. */
interface Self {
  readonly peer: Peer
  readonly listener: NodeListener
  readonly answerCall: NodeCallHandler
}

/** A connection between two nodes: opening, up, and then permanently down. */
interface Connection {
  state: 'opening' | 'up' | 'down'
  readonly whenDown: Set<() => void>
}

export class InProcessNetwork {
  readonly carry: Carry
  /** The pool for frames in flight, as used for sockets. If null, each frame gets its own buffer. */
  readonly memory: BufferPool | null
  /** The nodes that the cluster begins with. */
  readonly founders: readonly NodeId[]
  readonly #nodeIds: Set<NodeId>
  readonly #endpoints = new Map<NodeId, InProcessEndpoint>()
  /**
   * Whether one node knows the other's address. A connection opens if either knows the other's. Call `meet` when the
   * result changes.
   */
  finds: (from: NodeId, to: NodeId) => boolean = () => true
  /** Called with the size of every message, call and response. */
  onBytes: (from: NodeId, to: NodeId, bytes: number) => void = () => {}
  /** The current network partition. Nodes on different sides cannot reach each other. */
  #sides: ReadonlyMap<NodeId, number> = new Map()
  /** A pair of nodes that cannot reach each other, in addition to the network partition. The next `part` resets it. */
  #separated: readonly NodeId[] = []

  constructor(nodeIds: readonly NodeId[], carry: Carry, memory: BufferPool | null = null) {
    this.founders = nodeIds
    this.#nodeIds = new Set(nodeIds)
    this.carry = carry
    this.memory = memory
  }

  /** All nodes that have run so far, or that the cluster begins with. */
  get nodeIds(): ReadonlySet<NodeId> {
    return this.#nodeIds
  }

  /**
   * Creates the in-process network endpoint for one incarnation of a node, which need not be one of the initial nodes.
   */
  endpointOf(nodeId: NodeId, clock: Clock): InProcessEndpoint {
    const others = this.founders.filter(other => other !== nodeId)
    this.#nodeIds.add(nodeId)
    const endpoint = new InProcessEndpoint(this, nodeId, others, clock)
    this.#endpoints.set(nodeId, endpoint)
    return endpoint
  }

  /** Partitions the network into these groups. All nodes that are in no group form one more side. */
  part(groups: readonly (readonly NodeId[])[]): void {
    this.#sides = new Map(groups.flatMap((group, side) => group.map(nodeId => [nodeId, side + 1] as const)))
    this.separate([])
  }

  /** Cuts the connection between two nodes, and no other. */
  separate(pair: readonly NodeId[]): void {
    this.#separated = pair
    this.meet()
  }

  meet(): void {
    for (const endpoint of this.#endpoints.values()) endpoint.meet()
  }

  /** Closes a node's endpoint when its process ends. All connected nodes are notified. */
  cut(nodeId: NodeId): void {
    void this.#endpoints.get(nodeId)?.close()
  }

  areTogether(a: NodeId, b: NodeId): boolean {
    if (this.#separated.includes(a) && this.#separated.includes(b)) return false
    return (this.#sides.get(a) ?? 0) === (this.#sides.get(b) ?? 0)
  }

  at(nodeId: NodeId): InProcessEndpoint | undefined {
    return this.#endpoints.get(nodeId)
  }
}

export class InProcessEndpoint implements Network<PeerMessage>, Calls, Neighbors {
  /** The cluster's other initial nodes, with placeholder addresses that cannot be connected to. */
  readonly addresses: readonly { readonly nodeId: NodeId; readonly host: string; readonly port: number }[]
  /** Never resolves, because nodes in one process all know each other and never refuse a connection. */
  readonly whenRefused = new Promise<never>(() => {})
  readonly nodeId: NodeId
  readonly #network: InProcessNetwork
  readonly #clock: Clock
  readonly #connections = new Map<NodeId, Connection>()
  /** This node's identity and handlers. Null until the endpoint is opened, and once it is closed. */
  #self: Self | null = null
  /** What a running `--stateless` node reports about itself to other nodes. Null for any other node. */
  #stateless: StatelessFacts | null = null
  #clusterId: TopicId | null = null
  #lostDisks: readonly DiskId[] = []

  constructor(network: InProcessNetwork, nodeId: NodeId, others: readonly NodeId[], clock: Clock) {
    this.#network = network
    this.nodeId = nodeId
    this.#clock = clock
    this.addresses = others.map(other => ({ nodeId: other, host: 'here', port: 0 }))
  }

  get founders(): readonly NodeId[] {
    return this.#network.founders
  }

  describe(facts: StatelessFacts): void {
    this.#stateless = facts
  }

  refuseDisks(diskIds: ReadonlySet<DiskId>): void {
    this.#lostDisks = [...diskIds]
  }

  async survey(): Promise<readonly Neighbor[]> {
    return this.heard()
  }

  heard(): readonly Neighbor[] {
    return [...this.#network.nodeIds].flatMap(nodeId => {
      const other = this.#network.at(nodeId)
      if (other === undefined || other === this || other.#stateless === null) return []
      const neighbor = { nodeId, clusterId: other.#clusterId, stateless: other.#stateless, lostDisks: other.#lostDisks }
      return this.#network.areTogether(this.nodeId, nodeId) ? [neighbor] : []
    })
  }

  open(
    self: Omit<Peer, 'nodeId'> & { readonly clusterId?: TopicId },
    listener: NodeListener,
    answerCall: NodeCallHandler,
  ): void {
    this.#clusterId = self.clusterId ?? null
    this.#disconnect()
    const { diskId, incarnation } = self
    this.#self = { peer: { nodeId: this.nodeId, diskId, incarnation }, listener, answerCall }
    this.meet()
  }

  async close(): Promise<void> {
    this.#self = null
    this.#stateless = null
    this.#disconnect()
  }

  /** Connects to every reachable node, and disconnects from all others. */
  meet(): void {
    const { nodeIds, finds } = this.#network
    for (const nodeId of nodeIds) {
      if (nodeId === this.nodeId) continue
      const other = this.#network.at(nodeId)
      const canReach =
        other !== undefined &&
        this.#self !== null &&
        other.self !== null &&
        other.#stateless?.era === this.#stateless?.era &&
        this.#network.areTogether(this.nodeId, nodeId)
      const connection = this.#connections.get(nodeId)
      if (!canReach) this.#leave(nodeId)
      else if (connection === undefined && (finds(this.nodeId, nodeId) || finds(nodeId, this.nodeId)))
        this.#connect(other)
    }
  }

  send(to: NodeId, _channel: Channel, message: PeerMessage): void {
    const connection = this.#connections.get(to)
    const sender = this.#self?.peer
    if (connection?.state !== 'up' || sender === undefined) return
    const frame = copyOf(encodePeerMessage(message, version), this.#network.memory)
    this.#network.onBytes(this.nodeId, to, frame.length)
    this.#network.carry(this.nodeId, to, () => {
      if (connection.state === 'up') {
        const arrived = readPeerFrame({ ...frame, ...sliceRope(frame, frameLengthBytes, frame.length) })
        this.#network.at(to)?.self?.listener.receive(sender, decodePeerMessage(arrived, version))
      }
      frame.release?.()
    })
  }

  call(to: NodeId, request: Rope, timeoutMs: number): Promise<ArrivedFrame> {
    const connection = this.#connections.get(to)
    const sender = this.#self?.peer
    if (connection?.state !== 'up' || sender === undefined) {
      return Promise.reject(new TidelogError('OVERLOADED', `there is no connection to node ${to}`))
    }
    const { memory } = this.#network
    const frame = copyOf(request, memory)
    this.#network.onBytes(this.nodeId, to, frame.length)
    return new Promise((resolve, reject) => {
      const fail = (why: string) => {
        timer.cancel()
        connection.whenDown.delete(broke)
        reject(new TidelogError('TIMED_OUT', why))
      }
      const broke = () => fail('the connection to another node broke before it responded')
      const timer = this.#clock.setTimer(timeoutMs, () => fail(`another node did not respond within ${timeoutMs} ms`))
      connection.whenDown.add(broke)
      const answered = (answer: ArrivedFrame) => {
        if (connection.state !== 'up') return
        timer.cancel()
        connection.whenDown.delete(broke)
        resolve(answer)
      }
      this.#network.carry(this.nodeId, to, () => {
        const called = connection.state === 'up' ? this.#network.at(to)?.self : null
        called?.answerCall(sender, frame).then(
          answer => {
            const copy = answer === null ? emptyRope : copyOf(answer, memory)
            answer?.release?.()
            this.#network.onBytes(to, this.nodeId, copy.length)
            this.#network.carry(to, this.nodeId, () => answered(copy))
          },
          () => this.#network.carry(to, this.nodeId, () => fail('another node failed to respond')),
        )
      })
    })
  }

  get self(): Self | null {
    return this.#self
  }

  forget(nodeId: NodeId): void {
    this.#connections.delete(nodeId)
  }

  #connect(other: InProcessEndpoint): void {
    const connection: Connection = { state: 'opening', whenDown: new Set() }
    this.#connections.set(other.nodeId, connection)
    other.#connections.set(this.nodeId, connection)
    const self = this.#self
    const peer = other.#self
    // Deliver the connect and the disconnect in the same direction, so that no node is notified of a disconnect after
    // the next connect.
    const [low, high] = this.nodeId < other.nodeId ? [this.nodeId, other.nodeId] : [other.nodeId, this.nodeId]
    this.#network.carry(low, high, () => {
      if (connection.state !== 'opening' || self === null || peer === null) return
      connection.state = 'up'
      connection.whenDown.add(() => {
        this.#network.carry(low, high, () => {
          if (this.#self === self) self.listener.losePeer(other.nodeId)
          if (other.#self === peer) peer.listener.losePeer(this.nodeId)
        })
      })
      self.listener.gainPeer(peer.peer)
      peer.listener.gainPeer(self.peer)
    })
  }

  #disconnect(): void {
    for (const nodeId of [...this.#connections.keys()]) this.#leave(nodeId)
  }

  #leave(nodeId: NodeId): void {
    const connection = this.#connections.get(nodeId)
    if (connection === undefined) return
    this.#connections.delete(nodeId)
    this.#network.at(nodeId)?.forget(this.nodeId)
    connection.state = 'down'
    for (const tell of [...connection.whenDown]) tell()
  }
}

/** Copies a frame, so that it does not matter when the sender reuses its memory. */
function copyOf(rope: Rope, memory: BufferPool | null): ArrivedFrame {
  return memory === null ? ropeOf(Buffer.concat(rope.chunks as Buffer[], rope.length)) : copyIn(memory, rope)
}

export function copyIn(memory: BufferPool, rope: Rope): ArrivedFrame {
  const lent = memory.take(rope.length)
  let at = 0
  for (const chunk of rope.chunks) at += chunk.copy(lent.bytes, at)
  return { ...ropeOf(lent.bytes.subarray(0, at)), release: () => lent.release() }
}
