/**
 * The other nodes of the cluster, over sockets: messages and calls to them and from them (`io/network.ts`), and who of them is
 * there. Of a node's life:
 *
 *     listen ── ask: who are you? (founding, `founding.ts`) ── open: sessions with everybody ── close
 *
 * It answers who asks from the start. Strangers are heard for a short time and hold little memory; one who has not proved that he
 * has the cluster's secret learns nothing but what `NodeFacts` says.
 */
import * as net from 'node:net'
import { BufferPool } from '../../base/buffer-pool.ts'
import { TidelogError } from '../../base/errors.ts'
import type { DiskId, NodeId, TopicId } from '../../base/ids.ts'
import { invariant } from '../../base/invariant.ts'
import type { Rope } from '../../base/rope.ts'
import type { Peer } from '../../chain/messages.ts'
import { elastic } from '../../cluster/commands.ts'
import type { Clock, Timer } from '../../io/clock.ts'
import type { Calls, Channel, Network, StatelessFacts } from '../../io/network.ts'
import type { Random } from '../../io/random.ts'
import type { PeerMessage } from '../../node/peer-messages.ts'
import { type Address, addressText } from '../../platform/sockets/address.ts'
import { bind } from '../../platform/sockets/bind.ts'
import type { ArrivedFrame } from '../../wire/frame.ts'
import { keepAliveTiming } from '../../wire/keep-alive.ts'
import {
  AcceptorHandshake,
  type Agreement,
  DialerHandshake,
  hasGivenUp,
  type Introduction,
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
import { peersFirst } from '../tls/peers-first.ts'
import type { SentRope } from './calls.ts'
import { Complaints } from './complaints.ts'
import { reachForContacts } from './contacts.ts'
import { factsOf, type Greeting, greet } from './greeting.ts'
import { Reach } from './reach.ts'
import { refusalText } from './refusal-text.ts'
import { Refusals } from './refusals.ts'
import { Routes } from './routes.ts'
import { secretOf } from './secret.ts'
import { Session, sessionChannels } from './session.ts'
import type { PeerStream } from './stream.ts'
import { type PeerTransport, plainTransport, type Room, tlsHandshakeByte } from './transport.ts'

export type { PeerAddress }

export interface PeerSettings {
  readonly nodeId: NodeId
  readonly listen: Address
  /** Where the others reach this node; it tells them in each handshake. */
  readonly address?: Address | undefined
  /** The other nodes of `--peers`. */
  readonly peers: readonly PeerAddress[]
  /** The addresses of `--join`: they are asked while no node is connected. */
  readonly contacts?: readonly Address[] | undefined
  /** Whoever has it may connect. Null: everybody who reaches the port. */
  readonly secret: Buffer | null
}

export interface PeerParts {
  readonly clock: Clock
  readonly random: Random
  readonly log: Logger
  readonly featureLevels: readonly [number, number]
  /**
   * Who this node is, as far as its disk or its start says it. Known before anybody can ask: nodes with empty directories that hear of one
   * more found a cluster of their own.
   */
  readonly self?: Partial<PeerIdentity & Pick<NodeFacts, 'stateless'>> | undefined
  readonly transport?: PeerTransport | undefined
  readonly timing?: Partial<PeerTiming>
  /** For large frames; each process has one. */
  readonly memory?: BufferPool
}

const frameMemory = new BufferPool(16 << 20)

export interface PeerTiming {
  /** A node that has nothing to say says so this often. */
  readonly aliveMs: number
  /** Who says nothing for so long is taken for dead. */
  readonly silentMsMax: number
  /** A connection without messages for so long is idle, and has one sign of life in that time. */
  readonly idleMs: number
  /** For a handshake that this node begins. The wait doubles each time that it was too short. */
  readonly greetingMs: number
  /** The longest that it grows to, and what a node that connects to this one has. */
  readonly greetingMsMax: number
  /** Nodes start together or one after the other: only who is not there after so long is worth a line of the log. */
  readonly absentMsMax: number
  /** Who is refused by all others for longer than this is not one of them. */
  readonly refusedMsMax: number
}

const defaultTiming: PeerTiming = {
  ...keepAliveTiming,
  greetingMs: 2_000,
  greetingMsMax: 20_000,
  absentMsMax: 3_000,
  refusedMsMax: 5_000,
}

/** Connections of those who have not proved who they are. At the bound the longest there makes room. */
const strangersMax = 64

/** Who this node is, once it belongs to a cluster. */
export type PeerIdentity = Pick<NodeFacts, 'incarnation' | 'hasLostState'> & {
  readonly [Name in 'clusterId' | 'diskId']: NonNullable<NodeFacts[Name]>
}

/** Who hears the others: a node (`node/node.ts`). */
export interface PeerListener {
  /** Messages of this boot of a node come from now on, and reach it. `version`: of the protocol that both speak. */
  gainPeer(peer: Peer, version: number): void
  losePeer(nodeId: NodeId): void
  /** The memory of its batches is used again when this returns, unless it is held (`StoredBatch`). */
  receive(from: Peer, message: PeerMessage): void
}

/**
 * Carries out a request of another node to this one's broker. Null: it wants no answer. Whoever is done with the frame's memory may
 * release it.
 */
export type AnswerCall = (from: Peer, frame: ArrivedFrame) => Promise<SentRope | null>

/** For people: how it stands with another node. */
export interface PeerStatus extends PeerAddress {
  readonly isUp: boolean
  /** Why not, as far as that is known. */
  readonly why: string | null
}

/** A node that has proved the secret and wants an id. */
export interface Joiner {
  readonly peer: NodeFacts
  /** For the response; the receiver closes it. */
  readonly stream: PeerStream
  /** False: its certificate does not name its address. */
  readonly isVouchedFor: boolean
}

const isSameNode = (a: NodeFacts, b: NodeFacts) =>
  a.stateless?.era === b.stateless?.era &&
  (Object.keys(a) as (keyof NodeFacts)[]).every(name => name === 'stateless' || a[name] === b[name])

export class Peers implements Network<PeerMessage>, Calls {
  /** Somebody was told who this node is, and is somebody of the cluster, or may be. */
  onAsked: ((asker: NodeFacts) => void) | null = null
  onJoin: ((joiner: Joiner) => void) | null = null
  readonly complaints: Complaints
  readonly #settings: PeerSettings
  readonly #parts: PeerParts
  readonly #timing: PeerTiming
  readonly #transport: PeerTransport
  readonly #memory: BufferPool
  readonly #secret: Introduction['secret']
  #facts: NodeFacts
  #factsFor = (_peer: NodeFacts | null) => this.#facts
  #listener: PeerListener | null = null
  #answerCall: AnswerCall = async () => null
  #servers: readonly net.Server[] = []
  /** Those who have not proved who they are; the longest there first. */
  readonly #strangers = new Set<PeerStream>()
  readonly #sessions = new Map<NodeId, Session>()
  readonly #reaches = new Map<NodeId, Reach>()
  readonly #routes: Routes
  readonly #contacts: Reach
  /** What the node behind a session said of itself. */
  readonly #factsOf = new WeakMap<Session, NodeFacts>()
  /** Handshakes that this node has begun. */
  readonly #dialled = new Set<PeerStream>()
  readonly #troubles = new Map<NodeId, string>()
  readonly #absentSinceMs = new Map<NodeId, number>()
  readonly #refusals: Refusals
  #sweeper: Timer | null = null
  #isClosed = false

  private constructor(settings: PeerSettings, parts: PeerParts) {
    const { nodeId, peers, secret } = settings
    const others = peers.map(peer => peer.nodeId)
    this.#settings = settings
    this.#parts = parts
    this.#timing = { ...defaultTiming, ...parts.timing }
    this.#routes = new Routes(peers, this.#timing.greetingMs, this.#timing.greetingMsMax)
    this.#contacts = reachForContacts(settings.contacts ?? [], {
      clock: parts.clock,
      self: () => this.#facts,
      isCutOff: () => settings.contacts !== undefined && this.#sessions.size === 0 && !this.#isClosed,
      ask: contact => this.greetAt(contact, 'ask'),
      onFound: (peer, contact) => this.#foundAt(peer, contact),
      onForeign: sentence => this.#refusals.noteForeignContact(sentence),
    })
    this.#transport = parts.transport ?? plainTransport
    this.#memory = parts.memory ?? frameMemory
    this.complaints = new Complaints(parts.log, parts.clock, nodeId => this.#routes.to(nodeId) !== undefined)
    this.#refusals = new Refusals(parts.clock, () => [...this.#routes.known.keys()], this.#timing.refusedMsMax)
    this.#secret = secret === null ? null : secretOf(secret)
    const members = [...new Set([nodeId, ...others])].sort((a, b) => a - b)
    const { featureLevels } = parts
    this.#facts = {
      clusterId: null,
      diskId: null,
      incarnation: 0,
      ...parts.self,
      nodeId,
      featureLevels,
      members,
      lostDisks: [],
      address: settings.address ?? null,
    }
  }

  static async listen(settings: PeerSettings, parts: PeerParts): Promise<Peers> {
    const peers = new Peers(settings, parts)
    const server = () => net.createServer({ noDelay: true, pauseOnConnect: true }, socket => peers.#admit(socket))
    peers.#servers = await bind({ ...settings.listen, portOption: 'peer-port', server })
    // Out of descriptors, most likely; the kernel keeps who comes waiting.
    for (const one of peers.#servers) one.on('error', error => peers.complaints.say(null, 'accept', error.message))
    return peers
  }

  get port(): number {
    const [server] = this.#servers as readonly [net.Server]
    return (server.address() as net.AddressInfo).port
  }

  /** As it introduces itself. */
  get facts(): NodeFacts {
    return this.#facts
  }

  /** The other nodes of the cluster, as far as this one knows them. */
  get addresses(): readonly PeerAddress[] {
    return [...this.#routes.known.values()]
  }

  /** From now on these are the other nodes: by the current metadata, or by what the disk has kept of earlier metadata. */
  follow(nodes: readonly PeerAddress[], source: 'disk' | 'metadata'): void {
    const isFirst = !this.#routes.areRecorded
    for (const nodeId of this.#routes.follow(nodes, source)) this.#wake(nodeId)
    if (isFirst) for (const session of this.#sessions.values()) this.#tellAddresses(session)
  }

  /** Says from now on that this node belongs to a cluster, though nothing of that is durable yet. */
  joins(clusterId: TopicId): void {
    this.#facts = { ...this.#facts, clusterId }
  }

  /** Says from now on who this node is: its identity is durable. */
  introduce({ clusterId, diskId, incarnation, hasLostState = false }: PeerIdentity): void {
    this.#facts = { ...this.#facts, clusterId, diskId, incarnation, hasLostState }
  }

  describe(stateless: StatelessFacts): void {
    this.#facts = { ...this.#facts, stateless }
  }

  /** Nodes with these disks are refused from now on, and told why. */
  refuseDisks(diskIds: ReadonlySet<DiskId>): void {
    const lostDisks = [...diskIds].slice(-lostDisksMax)
    if (lostDisks.join() === this.#facts.lostDisks.join()) return
    this.#facts = { ...this.#facts, lostDisks }
    this.#factsFor = peer => namingLostDisk(this.#facts, diskIds, peer)
    for (const session of [...this.#sessions.values()]) {
      if (diskIds.has(session.peer.diskId)) session.close('its disk was given up')
    }
  }

  /** Connects with everybody. Again, when the node goes on as another boot. */
  open(identity: PeerIdentity, listener: PeerListener, answerCall: AnswerCall): void {
    this.introduce(identity)
    this.#listener = listener
    this.#answerCall = answerCall
    for (const session of [...this.#sessions.values()]) session.close('this node has restarted')
    for (const nodeId of this.#routes.nodeIds) this.#wake(nodeId)
    this.#contacts.wake()
    this.#sweeper ??= this.#sweepLater()
  }

  /** Who is there now; null, and a line in the log, where nobody answers, or nobody who fits. */
  async ask(peer: PeerAddress, timeoutMs?: number): Promise<NodeFacts | null> {
    const greeting = await this.#dial(peer.nodeId, 'ask', timeoutMs)
    if (greeting.is !== 'agreed') {
      this.#note(peer.nodeId, greeting)
      return null
    }
    greeting.stream.destroy()
    this.#refusals.forget(peer.nodeId)
    return greeting.agreement.peer
  }

  /** One handshake with the node at an address. The caller closes the stream of one that is agreed. Never rejects. */
  greetAt(
    address: Address,
    channel: PeerChannel,
    wanted = anyNode,
    timeoutMs = this.#timing.greetingMsMax,
  ): Promise<Greeting> {
    const { clock } = this.#parts
    const handshake = new DialerHandshake(this.#introduction(), channel, wanted)
    let ended = () => {}
    // Not before the other side has answered: clients must not be slowed for a node that hangs.
    const makeSocket = (room: Room) =>
      this.#transport.connect(address, room).once('secureConnect', () => {
        if (this.#dialled.has(stream)) ended = peersFirst.peer()
      })
    const { promise, resolve } = Promise.withResolvers<Greeting>()
    const stream: PeerStream = greet({ makeSocket, handshake, clock, timeoutMs, memory: this.#memory }, greeting => {
      ended()
      this.#dialled.delete(stream)
      resolve(greeting)
    })
    this.#dialled.add(stream)
    return promise
  }

  send(to: NodeId, channel: Channel, message: PeerMessage): void {
    this.#sessions.get(to)?.send(channel, message)
  }

  /** Also rejects with `OVERLOADED`, and then the request was not sent. */
  call(to: NodeId, frame: Rope, timeoutMs: number): Promise<ArrivedFrame> {
    const calls = this.#sessions.get(to)?.calls ?? null
    if (calls !== null) return calls.call(frame, timeoutMs)
    return Promise.reject(new TidelogError('OVERLOADED', `there is no connection to node ${to}`))
  }

  /** Rejects with `CONFIG` when all others have refused this node for good, with the sentence that says what to do. */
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
        why: isUp ? null : (this.#troubles.get(peer.nodeId) ?? null),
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

  // Connecting.

  /** Dials a node now, and again until it is connected. */
  #wake(nodeId: NodeId): void {
    if (this.#listener === null || this.#isClosed || this.#routes.to(nodeId) === undefined) return
    const isWanted = () => !this.#sessions.has(nodeId) && !this.#isClosed && this.#routes.to(nodeId) !== undefined
    const attempt = () => (this.#facts.nodeId > nodeId ? this.#connect(nodeId) : this.#knock(nodeId))
    const reach = this.#reaches.get(nodeId) ?? new Reach(this.#parts.clock, isWanted, attempt)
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

  /** Whoever is asked connects. */
  async #knock(nodeId: NodeId): Promise<void> {
    const greeting = await this.#dial(nodeId, 'ask')
    if (greeting.is !== 'agreed') return this.#note(nodeId, greeting)
    greeting.stream.destroy()
    this.#endIfGivenUp(greeting.agreement.peer, this.#whereIs(nodeId))
    const why = this.#judge(greeting.agreement.peer, 'control')
    if (why === null) this.#refusals.forget(nodeId)
    else this.#note(nodeId, { is: 'refused', send: null, why, peer: greeting.agreement.peer, versions: null })
  }

  /** Lost nodes that return together are a majority of the old cluster, and would serve clients beside the new one. */
  #endIfGivenUp(peer: NodeFacts, where: string): void {
    const self = this.#factsFor(peer)
    // Two parts that were each recovered without the other both go on.
    if (!hasGivenUp(peer, self) || hasGivenUp(self, peer)) return
    const why = 'lost disk'
    this.#refusals.end(refusalText({ why, self, peer, where, versions: null, dialer: 'self' }), why)
  }

  async #connect(nodeId: NodeId): Promise<void> {
    const [first, ...others] = sessionChannels
    const greeting = await this.#dial(nodeId, first as PeerChannel)
    // A refusal proves nothing. A question does: that this node is to stop, or to an empty node that it has a cluster.
    const isUnproved = greeting.is === 'refused' && (greeting.why === 'lost disk' || greeting.peer?.clusterId === null)
    if (isUnproved) return this.#knock(nodeId)
    if (greeting.is !== 'agreed') return this.#note(nodeId, greeting)
    const session = this.#begin(greeting.agreement, greeting.stream)
    const more = await Promise.all(others.map(channel => this.#dial(nodeId, channel)))
    for (const one of more) {
      if (one.is === 'agreed') session.add(one.agreement, one.stream)
      else {
        this.#note(nodeId, one)
        session.close('not all of its connections were established')
      }
    }
  }

  /** Never rejects. */
  async #dial(nodeId: NodeId, channel: PeerChannel, timeoutMs?: number): Promise<Greeting> {
    const route = this.#routes.to(nodeId)
    if (route === undefined) return { is: 'failed', error: new Error('it has left the cluster') }
    const dialAt = async (at: Address) => {
      const [beganMs, waitMs] = [this.#parts.clock.monotonicMs(), timeoutMs ?? route.waitMs]
      const greeting = await this.greetAt(at, channel, nodeId, waitMs)
      const tookMs = this.#parts.clock.monotonicMs() - beganMs
      if (greeting.is === 'failed' && greeting.wasTooSlow) route.timedOut(waitMs)
      else if (greeting.is === 'agreed' && !this.#isForeign(greeting.agreement.peer))
        route.answered(at, greeting.agreement.peer.address, tookMs)
      return greeting
    }
    // Only what was announced before this attempt: the node may just have come back at its known address.
    const { address, alternatives } = route
    const greeting = await dialAt(address)
    const found = factsOf(greeting)
    if (found?.nodeId === nodeId && !this.#isForeign(found)) return greeting
    // Nodes that have exchanged their addresses have no other way to find each other. The next handshake proves it.
    if (found !== null && this.#hasMoved(greeting) && this.#routes.to(found.nodeId) !== undefined) {
      this.#routes.learn({ nodeId: found.nodeId, ...address })
    }
    for (const alternative of alternatives) {
      if (this.#isClosed) break
      const second = await dialAt(alternative)
      // A node that was removed learns it from this refusal.
      if (second.is !== 'agreed' && (second.is !== 'refused' || second.why !== 'lost disk')) continue
      if (greeting.is === 'agreed') greeting.stream.destroy()
      if (route.address !== alternative) return second
      const fields = { component: 'peers', node: nodeId, from: addressText(address), to: addressText(alternative) }
      const advice = this.#routes.areRecorded ? '' : '; correct --peers before this node is restarted'
      this.#parts.log.info(fields, `another node has a new address${advice}`)
      return second
    }
    return greeting
  }

  #isForeign({ clusterId }: NodeFacts): boolean {
    return clusterId !== null && this.#facts.clusterId !== null && clusterId !== this.#facts.clusterId
  }

  /** Another node of the cluster is at the dialled address. Where addresses are recorded, that is no mistake in `--peers`. */
  #hasMoved(greeting: Greeting): boolean {
    if (!this.#routes.areRecorded || greeting.is !== 'refused' || greeting.why !== 'other node') return false
    return greeting.peer !== null && !this.#isForeign(greeting.peer)
  }

  #whereIs(nodeId: NodeId): string {
    const route = this.#routes.to(nodeId)
    return route === undefined ? 'its former address' : addressText(route.address)
  }

  // Being connected to.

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
    const { clock } = this.#parts
    const makeSocket = (room: Room) => this.#transport.accept(accepted, room)
    const handshake = new AcceptorHandshake(this.#introduction())
    const timeoutMs = this.#timing.greetingMsMax
    const ended = peersFirst.peer()
    const stream: PeerStream = greet({ makeSocket, handshake, clock, timeoutMs, memory: this.#memory }, greeting => {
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
    })
    this.#strangers.add(stream)
    const [longest] = this.#strangers
    if (this.#strangers.size > strangersMax) longest?.destroy()
  }

  /** A connection that ends or times out is no news: nodes give up attempts, and probes open ports. */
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

  #noteRefused(greeting: Extract<Greeting, { readonly is: 'refused' }>, where: string): void {
    const { why, peer, versions } = greeting
    if (why === 'not ready' || this.#hasMoved(greeting) || this.#facts.nodeId === anyNode) return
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
    const mayBeDialled = isMember || (!this.#isForeign(peer) && this.#routes.to(nodeId) !== undefined)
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

  #introduction(): Introduction {
    const self = this.#facts
    return {
      self,
      selfFor: peer => this.#factsFor(peer),
      secret: this.#secret,
      nonce: this.#parts.random.bytes(nonceBytes),
      judge: (peer, channel) => this.#judge(peer, channel),
      // The phase of a stateless node is only a hint, and changes too often to repeat handshakes for it.
      isCurrent: () => isSameNode(self, this.#facts),
    }
  }

  #judge(peer: NodeFacts, channel: PeerChannel): Refusal | null {
    const { clusterId, nodeId, diskId } = peer
    // Of the two sides of a join, the one without a cluster has nothing to judge by.
    if (channel === 'join' && clusterId !== null && this.#facts.clusterId === null) return null
    const [era, ownEra] = [peer.stateless?.era, this.#facts.stateless?.era]
    if (channel !== 'ask' && (era === undefined) !== (ownEra === undefined)) return 'other mode'
    // The node of the earlier era empties its directory, and comes back.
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
   * Whoever starts again takes the place of his last life when that is over. For as long as that lives, he has its id, or a copy of its
   * directory.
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

  #begin({ peer: facts, channel, version }: Agreement, stream: PeerStream): Session {
    const { nodeId, diskId, incarnation } = facts
    invariant(diskId !== null && this.#listener !== null, 'only nodes of a cluster have sessions')
    const listener = this.#listener
    const { clock, log } = this.#parts
    const session: Session = new Session({ nodeId, diskId, incarnation }, version, {
      clock,
      timing: this.#timing,
      handleCall: this.#answerCall,
      onMessage: (from, message) => listener.receive(from, message),
      onAddresses: nodes => {
        for (const node of nodes) this.#learn(node)
      },
      onUp: () => {
        this.complaints.forget(nodeId)
        this.#troubles.delete(nodeId)
        this.#absentSinceMs.delete(nodeId)
        this.#refusals.letIn(nodeId)
        log.info({ component: 'peers', node: nodeId, start: incarnation }, 'connected with another node')
        this.#tellAddresses(session)
        listener.gainPeer(session.peer, version)
      },
      onOver: (why, wasUp) => {
        if (this.#sessions.get(nodeId) === session) this.#sessions.delete(nodeId)
        this.#troubles.set(nodeId, why)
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
   * Of two nodes that are connected with this one, the later one learns where the other is. So nodes find each other without a
   * controller, and a node with old metadata finds a controller that it has never heard of.
   */
  #tellAddresses(to: Session): void {
    if (!this.#routes.areRecorded || (this.#factsOf.get(to)?.featureLevels[1] ?? 0) < elastic) return
    const nodes = [...this.#sessions.values()].flatMap(session => {
      const address = session.isUp && session !== to ? (this.#factsOf.get(session)?.address ?? null) : null
      return address === null ? [] : [{ nodeId: session.peer.nodeId, ...address }]
    })
    to.sendAddresses(nodes)
  }

  #sweepLater(): Timer {
    return this.#parts.clock.setTimer(this.#timing.aliveMs, () => {
      for (const session of this.#sessions.values()) session.sweep()
      this.#sweeper = this.#sweepLater()
    })
  }

  // Troubles.

  #note(nodeId: NodeId, greeting: Exclude<Greeting, { readonly is: 'agreed' }>): void {
    const sentence = this.#troubleOf(nodeId, greeting)
    this.#troubles.set(nodeId, sentence)
    const kind = greeting.is === 'refused' && !this.#hasMoved(greeting) ? greeting.why : 'no answer'
    const isAbsentForLong = kind === 'no answer' && this.#isAbsentForLong(nodeId)
    if (kind === 'not ready' || (kind === 'no answer' && !isAbsentForLong)) return
    if (this.#routes.forgetIfUnknown(nodeId) || this.#routes.to(nodeId) === undefined) {
      this.#absentSinceMs.delete(nodeId)
      return
    }
    if (kind !== 'no answer') this.#refusals.note(nodeId, kind, sentence)
    if (!this.#isClosed) this.complaints.say(nodeId, kind, sentence)
  }

  #isAbsentForLong(nodeId: NodeId): boolean {
    const nowMs = this.#parts.clock.monotonicMs()
    const sinceMs = this.#absentSinceMs.get(nodeId) ?? nowMs
    this.#absentSinceMs.set(nodeId, sinceMs)
    return nowMs - sinceMs >= this.#timing.absentMsMax
  }

  #troubleOf(nodeId: NodeId, greeting: Exclude<Greeting, { readonly is: 'agreed' }>): string {
    const where = this.#whereIs(nodeId)
    if (greeting.is === 'failed') return `node ${nodeId} at ${where} does not respond: ${greeting.error.message}`
    if (this.#hasMoved(greeting)) return `node ${nodeId} does not respond: another node has its address ${where}`
    return refusalText({ ...greeting, self: this.#facts, where, dialer: 'self' })
  }
}
