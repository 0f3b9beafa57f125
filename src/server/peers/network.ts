/**
 * The socket connections to the other nodes of the cluster. They carry one-way messages and RPCs in both directions
 * (`io/network.ts`), and show which nodes are reachable. The phases are:
 *
 *     listen ── ask: identify the other nodes (`founding.ts`) ── open: sessions with all nodes ── close
 *
 * An identity query is a handshake that only exchanges `NodeFacts`. This node responds to those from the start. An
 * unauthenticated connection has a short timeout and holds little memory. A peer that has not proved that it has the
 * cluster's secret learns nothing beyond `NodeFacts`.
 */
import * as net from 'node:net'
import { BufferPool } from '../../base/buffer-pool.ts'
import { TidelogError } from '../../base/errors.ts'
import type { DiskId, NodeId, TopicId } from '../../base/ids.ts'
import { invariant } from '../../base/invariant.ts'
import type { Rope } from '../../base/rope.ts'
import type { Clock, Timer } from '../../io/clock.ts'
import type { Calls, Channel, Network, StatelessFacts } from '../../io/network.ts'
import type { Random } from '../../io/random.ts'
import type { PeerMessage } from '../../node/peer-messages.ts'
import { type Address, addressText } from '../../platform/sockets/address.ts'
import { bind } from '../../platform/sockets/bind.ts'
import type { ArrivedFrame } from '../../wire/frame.ts'
import {
  AcceptorHandshake,
  type Agreement,
  DialerHandshake,
  type HandshakeOptions,
  hasGivenUp,
  lostDisksMax,
  type NodeFacts,
  namingLostDisk,
  nonceBytes,
  type PeerChannel,
  type Refusal,
} from '../../wire/peer-handshake.ts'
import { anyNode, type PeerAddress } from '../../wire/peer-join.ts'
import { ProtocolError } from '../../wire/protocol-error.ts'
import type { Logger } from '../logging/log.ts'
import { peersFirst } from '../tls/peer-priority.ts'
import { contactReconnector } from './contacts.ts'
import { PeerDialer } from './dialer.ts'
import { type HandshakeResult, runHandshake } from './handshake.ts'
import { Reconnector } from './reconnector.ts'
import { PeerRefusalLog } from './refusal-log.ts'
import { refusalText } from './refusal-text.ts'
import { HandshakeRejectionTracker } from './refusals.ts'
import { PeerRoutes } from './routes.ts'
import { PeerSession, sessionChannels } from './session.ts'
import { defaultTiming, type PeerSettings, type PeerTiming } from './settings.ts'
import type { PeerStream } from './stream.ts'
import {
  type DialledAddress,
  type PeerTransport,
  plainTransport,
  type ReadBufferSource,
  tlsHandshakeByte,
} from './transport.ts'
import type { Joiner, PeerCallHandler, PeerIdentity, PeerListener, PeerStatus } from './types.ts'

export type { PeerAddress }

export interface PeerDeps {
  readonly clock: Clock
  readonly random: Random
  readonly log: Logger
  readonly featureLevels: readonly [number, number]
  /**
   * This node's identity, as far as its data directory or its settings give it. It must be set before another node
   * first queries it. Otherwise nodes with empty data directories would assume that this node is new too, and create a
   * second cluster.
   */
  readonly self?: Partial<PeerIdentity & Pick<NodeFacts, 'stateless'>> | undefined
  readonly transport?: PeerTransport | undefined
  readonly timing?: Partial<PeerTiming>
  /** The buffer pool for large frames. Each process has one. */
  readonly memory?: BufferPool
}

const frameMemory = new BufferPool(16 << 20)

/** The limit on unauthenticated peer connections. At the limit, the oldest is closed. */
const strangersMax = 64

const isSameNode = (a: NodeFacts, b: NodeFacts) =>
  a.stateless?.era === b.stateless?.era &&
  (Object.keys(a) as (keyof NodeFacts)[]).every(name => name === 'stateless' || a[name] === b[name])

export class PeerNetwork implements Network<PeerMessage>, Calls {
  /** Called after an identity query from a node that belongs, or may belong, to this cluster. */
  onAsked: ((asker: NodeFacts) => void) | null = null
  onJoin: ((joiner: Joiner) => void) | null = null
  readonly complaints: PeerRefusalLog
  /** Counts the incoming handshakes that named this node's own disk, as its connections to itself do. */
  ownDiskHandshakes = 0
  readonly #settings: PeerSettings
  readonly #deps: PeerDeps
  readonly #timing: PeerTiming
  readonly #transport: PeerTransport
  readonly #memory: BufferPool
  #facts: NodeFacts
  #factsFor = (_peer: NodeFacts | null) => this.#facts
  #listener: PeerListener | null = null
  #answerCall: PeerCallHandler = async () => null
  #servers: readonly net.Server[] = []
  /** Unauthenticated incoming connections, oldest first. */
  readonly #strangers = new Set<PeerStream>()
  readonly #sessions = new Map<NodeId, PeerSession>()
  readonly #reaches = new Map<NodeId, Reconnector>()
  readonly #routes: PeerRoutes
  readonly #contacts: Reconnector
  /** The `NodeFacts` that each session's peer sent about itself in the handshake. */
  readonly #factsOf = new WeakMap<PeerSession, NodeFacts>()
  /** Outgoing handshakes in progress. */
  readonly #dialled = new Set<PeerStream>()
  readonly #refusals: HandshakeRejectionTracker
  readonly #dialer: PeerDialer
  #sweeper: Timer | null = null
  #isClosed = false

  private constructor(settings: PeerSettings, deps: PeerDeps) {
    const { nodeId, peers } = settings
    const others = peers.map(peer => peer.nodeId)
    this.#settings = settings
    this.#deps = deps
    this.#timing = { ...defaultTiming, ...deps.timing }
    this.#routes = new PeerRoutes(peers, this.#timing.greetingMs, this.#timing.greetingMsMax)
    this.#contacts = contactReconnector(settings.contacts ?? [], {
      clock: deps.clock,
      self: () => this.#facts,
      isCutOff: () => settings.contacts !== undefined && this.#sessions.size === 0 && !this.#isClosed,
      ask: contact => this.greetAt(contact, 'ask'),
      onFound: (peer, contact) => this.#foundAt(peer, contact),
      onForeign: sentence => this.#refusals.noteForeignContact(sentence),
    })
    this.#transport = deps.transport ?? plainTransport
    this.#memory = deps.memory ?? frameMemory
    this.complaints = new PeerRefusalLog(deps.log, deps.clock, nodeId => this.#routes.to(nodeId) !== undefined)
    this.#refusals = new HandshakeRejectionTracker(
      deps.clock,
      () => [...this.#routes.known.keys()],
      this.#timing.refusedMsMax,
    )
    this.#dialer = new PeerDialer({
      clock: deps.clock,
      log: deps.log,
      routes: this.#routes,
      refusals: this.#refusals,
      complaints: this.complaints,
      absentMsMax: this.#timing.absentMsMax,
      self: () => this.#facts,
      isClosed: () => this.#isClosed,
      greetAt: (...dial) => this.greetAt(...dial),
    })
    const members = [...new Set([nodeId, ...others])].sort((a, b) => a - b)
    const { featureLevels } = deps
    this.#facts = {
      clusterId: null,
      diskId: null,
      incarnation: 0,
      ...deps.self,
      nodeId,
      featureLevels,
      members,
      lostDisks: [],
      address: settings.address ?? null,
    }
  }

  static async listen(settings: PeerSettings, deps: PeerDeps): Promise<PeerNetwork> {
    const peers = new PeerNetwork(settings, deps)
    const server = () => net.createServer({ noDelay: true, pauseOnConnect: true }, socket => peers.#admit(socket))
    peers.#servers = await bind({ ...settings.listen, portOption: 'peer-port', server })
    // The likely cause is a lack of file descriptors. The kernel keeps the connection queued.
    for (const one of peers.#servers) one.on('error', error => peers.complaints.say(null, 'accept', error.message))
    return peers
  }

  get port(): number {
    const [server] = this.#servers as readonly [net.Server]
    return (server.address() as net.AddressInfo).port
  }

  /** The identity and feature levels that this node reports in handshakes. */
  get facts(): NodeFacts {
    return this.#facts
  }

  /** The other nodes of the cluster, as far as this one knows them. */
  get addresses(): readonly PeerAddress[] {
    return [...this.#routes.known.values()]
  }

  /** Replaces the list of other nodes, either from the current metadata or from the list that was saved on disk. */
  follow(nodes: readonly PeerAddress[], source: 'disk' | 'metadata'): void {
    const isFirst = !this.#routes.areRecorded
    for (const nodeId of this.#routes.follow(nodes, source)) this.#wake(nodeId)
    if (isFirst) for (const session of this.#sessions.values()) this.#tellAddresses(session)
  }

  /** Starts announcing this cluster id in handshakes, before the id is durable on disk. */
  joins(clusterId: TopicId): void {
    this.#facts = { ...this.#facts, clusterId }
  }

  /** Starts announcing this node's identity, which is now durable. */
  introduce({ clusterId, diskId, incarnation, hasLostState = false }: PeerIdentity): void {
    this.#facts = { ...this.#facts, clusterId, diskId, incarnation, hasLostState }
  }

  /**
   * Called when the cluster has registered this node. Until then, a node that has lost state must not pass for an intact
   * one: the others would rejoin as new disks, and might leave no majority to accept them.
   */
  noteRegistered(): void {
    this.#facts = { ...this.#facts, hasLostState: false }
  }

  noteRolledBack(): void {
    this.#facts = { ...this.#facts, awaitsRollback: false }
  }

  describe(stateless: StatelessFacts): void {
    this.#facts = { ...this.#facts, stateless }
  }

  /**
   * From now on, refuses connections from nodes with these disk ids, which the cluster has declared lost, and sends
   * them the reason.
   */
  refuseDisks(diskIds: ReadonlySet<DiskId>): void {
    const lostDisks = [...diskIds].slice(-lostDisksMax)
    if (lostDisks.join() === this.#facts.lostDisks.join()) return
    this.#facts = { ...this.#facts, lostDisks }
    this.#factsFor = peer => namingLostDisk(this.#facts, diskIds, peer)
    for (const session of [...this.#sessions.values()]) {
      if (diskIds.has(session.peer.diskId)) session.close('its disk was given up')
    }
  }

  /** Connects to all other nodes. Called again when the node continues as a new incarnation. */
  open(identity: PeerIdentity, listener: PeerListener, answerCall: PeerCallHandler): void {
    this.introduce({ ...identity, hasLostState: this.#facts.hasLostState === true })
    this.#listener = listener
    this.#answerCall = answerCall
    for (const session of [...this.#sessions.values()]) session.close('this node has restarted')
    for (const nodeId of this.#routes.nodeIds) this.#wake(nodeId)
    this.#contacts.wake()
    this.#sweeper ??= this.#sweepLater()
  }

  /**
   * Queries the identity of a node. Returns null, and logs the problem, if it does not respond or the handshake is
   * refused.
   */
  async ask(peer: PeerAddress, timeoutMs?: number): Promise<NodeFacts | null> {
    const greeting = await this.#dialer.dial(peer.nodeId, 'ask', timeoutMs)
    if (greeting.is !== 'agreed') {
      this.#dialer.note(peer.nodeId, greeting)
      return null
    }
    greeting.stream.destroy()
    this.#refusals.forget(peer.nodeId)
    return greeting.agreement.peer
  }

  /**
   * Runs one handshake with the node at an address. If it succeeds, the caller must close the stream. Never rejects.
   */
  greetAt(
    address: DialledAddress,
    channel: PeerChannel,
    wanted = anyNode,
    timeoutMs = this.#timing.greetingMsMax,
  ): Promise<HandshakeResult> {
    const { clock } = this.#deps
    const handshake = new DialerHandshake(this.#introduction(), channel, wanted)
    let ended = () => {}
    // Give this TLS handshake priority over the handshakes of clients only once the peer has responded. Otherwise a
    // hung node would slow down clients.
    const makeSocket = (room: ReadBufferSource) =>
      this.#transport.connect(address, room).once('secureConnect', () => {
        if (this.#dialled.has(stream)) ended = peersFirst.peer()
      })
    const { promise, resolve } = Promise.withResolvers<HandshakeResult>()
    const stream: PeerStream = runHandshake(
      { makeSocket, handshake, clock, timeoutMs, memory: this.#memory },
      greeting => {
        ended()
        this.#dialled.delete(stream)
        resolve(greeting)
      },
    )
    this.#dialled.add(stream)
    return promise
  }

  send(to: NodeId, channel: Channel, message: PeerMessage): void {
    this.#sessions.get(to)?.send(channel, message)
  }

  /** Sends a request to another node. Rejects with `OVERLOADED` if the request could not be sent at all. */
  call(to: NodeId, frame: Rope, timeoutMs: number): Promise<ArrivedFrame> {
    const calls = this.#sessions.get(to)?.calls ?? null
    if (calls !== null) return calls.call(frame, timeoutMs)
    return Promise.reject(new TidelogError('OVERLOADED', `there is no connection to node ${to}`))
  }

  /** Rejects with `CONFIG` when all other nodes have permanently refused this one. The message says what to do. */
  get whenRefused(): Promise<never> {
    return this.#refusals.final
  }

  status(): PeerStatus[] {
    return this.addresses.map(peer => {
      const isUp = this.#sessions.get(peer.nodeId)?.isUp ?? false
      return {
        ...peer,
        ...this.#routes.to(peer.nodeId)?.address,
        isUp,
        why: isUp ? null : (this.#dialer.troubles.get(peer.nodeId) ?? null),
      }
    })
  }

  async close(): Promise<void> {
    this.#isClosed = true
    this.#sweeper?.cancel()
    for (const reach of this.#reaches.values()) reach.close()
    this.#contacts.close()
    for (const session of [...this.#sessions.values()]) session.close('this node is stopping')
    for (const stream of [...this.#strangers, ...this.#dialled]) stream.destroy()
    await Promise.all(this.#servers.map(server => new Promise(resolve => server.close(resolve))))
  }

  // Outgoing connections.

  /** Dials a node now, and keeps retrying until it is connected. */
  #wake(nodeId: NodeId): void {
    if (this.#listener === null || this.#isClosed || this.#routes.to(nodeId) === undefined) return
    const isWanted = () => !this.#sessions.has(nodeId) && !this.#isClosed && this.#routes.to(nodeId) !== undefined
    const attempt = () => (this.#facts.nodeId > nodeId ? this.#connect(nodeId) : this.#knock(nodeId))
    const reach = this.#reaches.get(nodeId) ?? new Reconnector(this.#deps.clock, isWanted, attempt)
    this.#reaches.set(nodeId, reach)
    reach.wake()
  }

  #learn(peer: PeerAddress): void {
    if (peer.nodeId === this.#facts.nodeId) return
    this.#routes.learn(peer)
    this.#wake(peer.nodeId)
  }

  #foundAt(peer: NodeFacts, contact: Address): void {
    this.#endIfGivenUp(peer, addressText(contact))
    if (!hasGivenUp(this.#factsFor(peer), peer)) this.#learn({ nodeId: peer.nodeId, ...(peer.address ?? contact) })
  }

  /** Sends an identity query to a node with a higher id, which prompts that node to connect to this one. */
  async #knock(nodeId: NodeId): Promise<void> {
    const greeting = await this.#dialer.dial(nodeId, 'ask')
    if (greeting.is !== 'agreed') return this.#dialer.note(nodeId, greeting)
    greeting.stream.destroy()
    this.#endIfGivenUp(greeting.agreement.peer, this.#dialer.whereIs(nodeId))
    const why = this.#judge(greeting.agreement.peer, 'control')
    if (why === null) this.#refusals.forget(nodeId)
    else this.#dialer.note(nodeId, { is: 'refused', send: null, why, peer: greeting.agreement.peer, versions: null })
  }

  /**
   * Stops this node if the peer reports that the cluster has declared this node's disk lost. Otherwise lost nodes that
   * return together could form a majority of the old cluster, and serve clients beside the recovered cluster (split
   * brain).
   */
  #endIfGivenUp(peer: NodeFacts, where: string): void {
    const self = this.#factsFor(peer)
    // If each of the two nodes has declared the other's disk lost in its own `cluster recover`, both keep running.
    if (!hasGivenUp(peer, self) || hasGivenUp(self, peer)) return
    const why = 'lost disk'
    this.#refusals.end(refusalText({ why, self, peer, where, versions: null, dialer: 'self' }), why)
  }

  async #connect(nodeId: NodeId): Promise<void> {
    const [first, ...others] = sessionChannels
    const { incarnation } = this.#facts
    const greeting = await this.#dialer.dial(nodeId, first as PeerChannel)
    // A refusal is not authenticated, so follow up with an identity query, which is. The query proves either to this
    // node that its disk was declared lost, or to a peer with an empty data directory that a cluster exists.
    const isUnproved = greeting.is === 'refused' && (greeting.why === 'lost disk' || greeting.peer?.clusterId === null)
    if (isUnproved) return this.#knock(nodeId)
    if (greeting.is !== 'agreed') return this.#dialer.note(nodeId, greeting)
    // The peer would know this node by its old incarnation for the whole session, so dial again.
    if (incarnation !== this.#facts.incarnation) return greeting.stream.destroy()
    const session = this.#begin(greeting.agreement, greeting.stream)
    const more = await Promise.all(others.map(channel => this.#dialer.dial(nodeId, channel)))
    for (const one of more) {
      if (one.is === 'agreed') session.add(one.agreement, one.stream)
      else {
        this.#dialer.note(nodeId, one)
        session.close('not all of its connections were established')
      }
    }
  }

  // Incoming connections.

  #admit(accepted: net.Socket): void {
    const accept = (admitted: net.Socket) => {
      if (this.#isClosed) admitted.destroy()
      else this.#accept(admitted)
    }
    if (this.#transport.admit === undefined) accept(accepted)
    else this.#transport.admit(accepted, accept)
  }

  #accept(accepted: net.Socket): void {
    const where = addressText({ host: accepted.remoteAddress ?? 'unknown', port: accepted.remotePort ?? 0 })
    const { clock } = this.#deps
    const makeSocket = (room: ReadBufferSource) => this.#transport.accept(accepted, room)
    const handshake = new AcceptorHandshake(this.#introduction())
    const timeoutMs = this.#timing.greetingMsMax
    const ended = peersFirst.peer()
    const stream: PeerStream = runHandshake(
      { makeSocket, handshake, clock, timeoutMs, memory: this.#memory },
      greeting => {
        ended()
        this.#strangers.delete(stream)
        this.complaints.noteCaller(greeting, this.#facts, accepted.remoteAddress ?? 'unknown')
        if (greeting.is === 'failed') this.#noteStranger(greeting.error, stream.firstByte, where)
        else if (greeting.is === 'refused') this.#noteRefused(greeting, where)
        else {
          const { agreement } = greeting
          const isVouchedFor = this.#transport.vouchesFor?.(accepted, agreement.peer.address) ?? true
          if (agreement.channel === 'join') this.onJoin?.({ peer: agreement.peer, stream, isVouchedFor })
          else if (isVouchedFor) this.#welcome(agreement, stream)
          else stream.destroy()
        }
      },
    )
    this.#strangers.add(stream)
    const [longest] = this.#strangers
    if (this.#strangers.size > strangersMax) longest?.destroy()
  }

  /**
   * Logs a failed incoming handshake, but only for a protocol error. Closed or timed-out connections are normal, since
   * nodes abandon attempts and health probes test the port.
   */
  #noteStranger(error: Error, firstByte: number | null, where: string): void {
    if (!(error instanceof ProtocolError)) return
    if (firstByte === tlsHandshakeByte) {
      this.complaints.say(
        null,
        'tls',
        `a connection from ${where} uses TLS, and this node does not: give all nodes --tls-cert, --tls-key and --tls-ca, or none`,
      )
      return
    }
    const stranger = { self: this.#facts, peer: null, where, versions: null, dialer: 'peer' } as const
    this.complaints.say(null, 'garbage', refusalText({ why: 'garbage', ...stranger }))
  }

  #noteRefused(greeting: Extract<HandshakeResult, { readonly is: 'refused' }>, where: string): void {
    const { why, peer, versions } = greeting
    if (peer?.diskId === this.#facts.diskId) this.ownDiskHandshakes++
    if (why === 'not ready' || this.#dialer.hasMoved(greeting) || this.#facts.nodeId === anyNode) return
    // An address of `--join` may lead back to this node.
    if (peer?.diskId === this.#facts.diskId && peer.incarnation === this.#facts.incarnation && this.#settings.contacts)
      return
    const sentence = refusalText({ why, self: this.#factsFor(peer), peer, where, versions, dialer: 'peer' })
    this.complaints.say(peer?.nodeId ?? null, why, sentence)
  }

  #welcome(agreement: Agreement, stream: PeerStream): void {
    const { peer } = agreement
    const { nodeId, clusterId, address } = peer
    const isMember = clusterId !== null && clusterId === this.#facts.clusterId
    const mayBeDialled = isMember || (!this.#dialer.isForeign(peer) && this.#routes.to(nodeId) !== undefined)
    if (address !== null && mayBeDialled && !hasGivenUp(this.#factsFor(peer), peer))
      this.#routes.learn({ nodeId, ...address })
    if (agreement.channel === 'ask') {
      stream.end()
      this.onAsked?.(peer)
      this.#wake(nodeId)
    } else if (agreement.channel === 'control') this.#begin(agreement, stream)
    else if (this.#sessions.has(nodeId)) this.#sessions.get(nodeId)?.add(agreement, stream)
    else stream.destroy()
  }

  #introduction(): HandshakeOptions {
    const self = this.#facts
    return {
      self,
      selfFor: peer => this.#factsFor(peer),
      secret: this.#settings.secret,
      nonce: this.#deps.random.bytes(nonceBytes),
      judge: (peer, channel) => this.#judge(peer, channel),
      // The handshake is repeated if this node's identity changes meanwhile. The startup phase of a stateless node is
      // ignored, because it is only a hint and changes too often.
      isCurrent: () => isSameNode(self, this.#facts),
    }
  }

  #judge(peer: NodeFacts, channel: PeerChannel): Refusal | null {
    const { clusterId, nodeId, diskId } = peer
    // A joining node has no cluster yet, so it has no basis for refusing the node that it contacts.
    if (channel === 'join' && clusterId !== null && this.#facts.clusterId === null) return null
    const era = peer.stateless?.era
    const ownEra = this.#facts.stateless?.era
    if (channel !== 'ask' && (era === undefined) !== (ownEra === undefined)) return 'other mode'
    // The nodes are in different eras of a stateless cluster. The one in the earlier era will empty its data directory
    // and reconnect.
    if (channel !== 'ask' && era !== ownEra) return 'not ready'
    if (channel === 'join' && this.onJoin === null) return 'not ready'
    if (nodeId === this.#facts.nodeId) return 'id in use'
    if (channel === 'join') return this.#judgeRival(peer)
    if (hasGivenUp(this.#factsFor(peer), peer)) return channel === 'ask' ? null : 'lost disk'
    if (channel !== 'ask') {
      if (this.#listener === null || clusterId === null || diskId === null) return 'not ready'
      if (clusterId !== this.#facts.clusterId) return 'other cluster'
    }
    return this.#judgeRival(peer)
  }

  /**
   * Decides whether to refuse a peer that claims the id of an already connected node. A restarted node is accepted once
   * the session of its previous incarnation has ended. If that session stays alive, the new peer has a duplicate node
   * id or a copy of the connected node's data directory.
   */
  #judgeRival({ nodeId, diskId, incarnation }: NodeFacts): Refusal | null {
    const session = this.#sessions.get(nodeId)
    if (session === undefined || !session.isUp) return null
    const { peer } = session
    const isSameDisk = diskId === peer.diskId
    if (isSameDisk && incarnation === peer.incarnation) return null
    if (isSameDisk && incarnation < peer.incarnation) return 'id in use'
    return session.outlivesRival(2 * this.#timing.aliveMs) ? 'id in use' : 'not ready'
  }

  // Sessions.

  #begin({ peer: facts, channel, version }: Agreement, stream: PeerStream): PeerSession {
    const { nodeId, diskId, incarnation } = facts
    invariant(diskId !== null && this.#listener !== null, 'only nodes of a cluster have sessions')
    const listener = this.#listener
    const { clock, log } = this.#deps
    const session: PeerSession = new PeerSession({ nodeId, diskId, incarnation }, version, {
      clock,
      timing: this.#timing,
      slowdown: () => listener.conditions?.slowdownFor(nodeId),
      slowdownMin: listener.conditions?.slowdownMin,
      onSilence: () => listener.conditions?.noteSilence(nodeId),
      handleCall: this.#answerCall,
      onMessage: (from, message) => listener.receive(from, message),
      onAddresses: nodes => {
        for (const node of nodes) this.#learn(node)
      },
      onUp: () => {
        this.complaints.forget(nodeId)
        this.#dialer.forget(nodeId)
        this.#refusals.letIn(nodeId)
        log.info({ component: 'peers', node: nodeId, start: incarnation }, 'connected with another node')
        this.#tellAddresses(session)
        listener.gainPeer(session.peer)
      },
      onOver: (why, wasUp) => {
        if (this.#sessions.get(nodeId) === session) this.#sessions.delete(nodeId)
        this.#dialer.troubles.set(nodeId, why)
        if (wasUp) {
          log.info({ component: 'peers', node: nodeId, why }, 'lost the connection with another node')
          listener.losePeer(nodeId)
        }
        this.#wake(nodeId)
        this.#contacts.wake()
      },
      onFault: error => log.error({ component: 'peers', err: error }, 'a request of another node failed'),
    })
    const before = this.#sessions.get(nodeId)
    this.#sessions.set(nodeId, session)
    this.#factsOf.set(session, facts)
    before?.close('it has reconnected')
    clock.setTimer(this.#timing.greetingMsMax, () => {
      if (!session.isUp) session.close('not all of its connections were established')
    })
    session.add({ peer: facts, channel, version }, stream)
    return session
  }

  /**
   * Sends a newly connected node the addresses of all other connected nodes. Nodes can thus find each other without a
   * controller, and a node with old metadata can find a controller that it does not know.
   */
  #tellAddresses(to: PeerSession): void {
    if (!this.#routes.areRecorded) return
    const nodes = [...this.#sessions.values()].flatMap(session => {
      const address = session.isUp && session !== to ? (this.#factsOf.get(session)?.address ?? null) : null
      return address === null ? [] : [{ nodeId: session.peer.nodeId, ...address }]
    })
    to.sendAddresses(nodes)
  }

  #sweepLater(): Timer {
    return this.#deps.clock.setTimer(this.#timing.aliveMs, () => {
      for (const session of this.#sessions.values()) session.sweep()
      this.#sweeper = this.#sweepLater()
    })
  }
}
