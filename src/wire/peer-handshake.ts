/**
 * The handshake between two nodes, which precedes all other traffic on a connection (docs/formats/peer.md):
 *
 *     dialer                                   acceptor
 *       │ hello: identity, versions, a nonce ────► │
 *       │ ◄─────── welcome: the acceptor's hello   │   or a refusal
 *       │ proof ─────────────────────────────────► │   or a refusal
 *       │ ◄──────────────────────── verdict: proof │   or a refusal
 *
 * A proof is an HMAC of the hello and the welcome. Only a holder of the cluster's secret can compute it, and it reveals
 * nothing about the secret. The dialer proves first, because any host can open a connection. Hello and welcome stay at
 * version 0 forever and grow only by tagged fields, so that any two releases can detect that they are incompatible.
 *
 * This file is pure: the secret, the nonces and the decision on which nodes may connect are arguments.
 */
import { type DiskId, type NodeId, noTopicId, type TopicId } from '../base/ids.ts'
import { ropeOf } from '../base/rope.ts'
import { type StatelessFacts, statelessPhases } from '../io/network.ts'
import { readBody, writeBody } from './compile.ts'
import { peerVersions } from './kinds.ts'
import {
  array,
  type Body,
  bool,
  bytes,
  int8,
  int16,
  int32,
  int64,
  type Message,
  message,
  string,
  struct,
  type Type,
  tagged,
  uint32,
  uuid,
} from './messages/schema.ts'
import { connectionKinds, headFrom, type PeerFrame, type ReceivedFrame, writePeerFrame } from './peer.ts'
import { anyNode } from './peer-join.ts'
import { ProtocolError } from './protocol-error.ts'
import { WireReader } from './reader.ts'

/**
 * The purpose of a connection. `ask` only queries the peer's identity, and `join` requests a node id (`peer-join.ts`).
 */
export const peerChannels = ['ask', 'control', 'data', 'calls', 'join'] as const
export type PeerChannel = (typeof peerChannels)[number]

/** The reasons for refusing a handshake. The index is the wire value, so new reasons must be appended. */
export const refusals = [
  'none',
  /** The peer is not a tidelog node, or the data is corrupt. */
  'garbage',
  /** The nodes have no protocol version or no feature level in common. */
  'version',
  'other cluster',
  /** The acceptor is not the node that the dialer wanted. */
  'other node',
  /** Another node already uses the dialer's id. */
  'id in use',
  'no secret',
  'wrong secret',
  /** The acceptor cannot take the connection yet, for example because it has no cluster. The dialer should retry. */
  'not ready',
  /** The cluster has declared the disk of one of the two nodes lost. */
  'lost disk',
  /** Only one of the two nodes is stateless. */
  'other mode',
] as const
export type Refusal = Exclude<(typeof refusals)[number], 'none'>

/** The identity and state that a node announces in the handshake. */
export interface NodeFacts {
  /** Null if the node's data directory is empty and it is still searching for a cluster. */
  readonly clusterId: TopicId | null
  readonly nodeId: NodeId
  /** Null if the node has no cluster yet. */
  readonly diskId: DiskId | null
  /** Counts the starts of the node. */
  readonly incarnation: number
  /** The lowest and highest feature level of the metadata that this build supports. */
  readonly featureLevels: readonly [number, number]
  /** The ids of the nodes in this node's `--peers` list, including itself, sorted. */
  readonly members: readonly NodeId[]
  /** The disks that the node's cluster most recently declared lost, at most `lostDisksMax`. */
  readonly lostDisks: readonly DiskId[]
  /** The node's inter-node address, from its own settings. Null if it names none. */
  readonly address: { readonly host: string; readonly port: number } | null
  /**
   * Whether the node's data directory has lost acknowledged data, or the node was restored from a backup or rejoining
   * the cluster when it started. Defaults to false.
   */
  readonly hasLostState?: boolean
  /** Whether the node was started with a new `--rolled-back`, and has not acted on it yet. Defaults to false. */
  readonly awaitsRollback?: boolean
  /** Omitted unless the node is stateless. */
  readonly stateless?: StatelessFacts
}

/** Signs and verifies proofs with the cluster's shared secret, which has several values during a rotation. */
export interface Secret {
  /** Returns one proof for each value. */
  sign(message: Buffer): readonly Buffer[]
  /** Whether any proof matches any value. Compares in constant time. */
  verify(message: Buffer, proofs: readonly Buffer[]): boolean
}

/** The inputs that each side needs for a handshake. */
export interface HandshakeOptions {
  readonly self: NodeFacts
  readonly secret: Secret | null
  /** Random, and never used twice. */
  readonly nonce: Buffer
  /**
   * Returns the reason to refuse this peer, or null to accept it. It is called before the peer has proved that it has
   * the cluster secret.
   */
  readonly judge: (peer: NodeFacts, channel: PeerChannel) => Refusal | null
  /**
   * Returns this node's identity as it is sent to one particular connecting node, so that `lostDisks` can name that
   * node's disk. Defaults to `self`.
   */
  readonly selfFor?: (peer: NodeFacts) => NodeFacts
  /**
   * Whether `self` still describes this node. It is checked before the last handshake message is sent, because the
   * connecting node may rely on `self` from then on.
   */
  readonly isCurrent: () => boolean
}

export interface Agreement {
  readonly peer: NodeFacts
  readonly channel: PeerChannel
  readonly version: number
}

export type HandshakeStep =
  | { readonly is: 'under way'; readonly send: PeerFrame }
  | { readonly is: 'agreed'; readonly send: PeerFrame | null; readonly agreement: Agreement }
  | {
      readonly is: 'refused'
      /** A frame to send before closing the connection, if any. */
      readonly send: PeerFrame | null
      readonly why: Refusal
      /** Null if the peer has not identified itself. */
      readonly peer: NodeFacts | null
      readonly versions: readonly [number, number] | null
    }

export const nonceBytes = 32
/** The most ids of lost disks that a node lists in one handshake message, which has a size limit. */
export const lostDisksMax = 64
/** Limit on the size of a frame from a peer that is not yet authenticated. */
export const handshakeBytesMax = 4096

export const hasGivenUp = ({ lostDisks }: NodeFacts, { diskId }: NodeFacts): boolean =>
  diskId !== null && lostDisks.includes(diskId)

/**
 * Returns this node's handshake identity with the peer's disk in `lostDisks`, if the cluster has ever declared that
 * disk lost (`all`). `lostDisks` holds only the most recent ones, so the peer's disk may have to replace the oldest
 * entry.
 */
export function namingLostDisk(self: NodeFacts, all: ReadonlySet<DiskId>, peer: NodeFacts | null): NodeFacts {
  if (peer?.diskId == null || !all.has(peer.diskId) || hasGivenUp(self, peer)) return self
  return { ...self, lostDisks: [peer.diskId, ...self.lostDisks.slice(1)] }
}

const magic = 0x7469_6465
const forEver = { apiKey: -1, flexibleSince: 0, versions: [0, 0] } as const

const facts = struct({
  clusterId: uuid,
  nodeId: int32 as Type<NodeId>,
  diskId: uuid,
  incarnation: int64,
  featureFrom: int16,
  featureTo: int16,
  members: array(int32 as Type<NodeId>),
  lostDisks: tagged(0, 0, array(uuid as unknown as Type<DiskId>), []),
  host: tagged(1, 0, string, ''),
  port: tagged(2, 0, int32, 0),
  hasLostState: tagged(3, 0, bool, false),
  awaitsRollback: tagged(4, 0, bool, false),
  era: tagged(14, 0, int64, -1),
  phase: tagged(15, 0, int8, 0),
  isOverdue: tagged(16, 0, bool, false),
})

const introduction = { magic: uint32, from: int16, to: int16, facts, hasSecret: bool, nonce: bytes }
const hello = message({
  name: 'PeerHello',
  ...forEver,
  /** `wanted` is the node id that the dialer's settings expect at this address, or -1 for any. */
  body: { ...introduction, channel: int8, wanted: int32 as Type<NodeId> },
})
const welcome = message({ name: 'PeerWelcome', ...forEver, body: { ...introduction, refusal: int8 } })
const proof = message({
  name: 'PeerProof',
  ...forEver,
  body: { proof: bytes, refusal: int8, otherProofs: tagged(0, 0, array(bytes), []) },
})

type Hello = Body<typeof hello>
type Welcome = Body<typeof welcome>

/** The state after hello and welcome have been exchanged. */
interface Greeted {
  readonly agreement: Agreement
  readonly transcript: Buffer
}

const noProof = Buffer.alloc(0)

/** The handshake of the node that opened the connection. */
export class DialerHandshake {
  readonly #own: HandshakeOptions
  readonly #channel: PeerChannel
  readonly #wanted: NodeId
  #hello: Buffer | null = null
  #greeted: Greeted | null = null

  constructor(own: HandshakeOptions, channel: PeerChannel, wanted: NodeId) {
    this.#own = own
    this.#channel = channel
    this.#wanted = wanted
  }

  begin(): PeerFrame {
    const body = { ...introduce(this.#own), channel: peerChannels.indexOf(this.#channel), wanted: this.#wanted }
    const frame = write(connectionKinds.hello, hello, body)
    this.#hello = headOf(frame)
    return frame
  }

  /** Handles the acceptor's next frame. Throws `ProtocolError` if it is not the expected response. */
  take(frame: ReceivedFrame): HandshakeStep {
    return this.#greeted === null ? this.#onWelcome(frame) : this.#onVerdict(frame, this.#greeted)
  }

  #onWelcome(frame: ReceivedFrame): HandshakeStep {
    const theirs = readIntroduction(frame, connectionKinds.welcome, welcome)
    const peer = toFacts(theirs.facts)
    const refused = refusalOf(theirs.refusal)
    if (refused !== null) return { is: 'refused', send: null, why: refused, peer, versions: [theirs.from, theirs.to] }
    const version = commonVersion(theirs)
    const why = isWanted(peer, this.#wanted) ? misfit(this.#own, theirs, peer, this.#channel) : 'other node'
    if (why !== null) {
      const send = write(connectionKinds.proof, proof, { proof: noProof, refusal: refusals.indexOf(why) })
      return { is: 'refused', send, why, peer, versions: [theirs.from, theirs.to] }
    }
    const transcript = Buffer.concat([this.#hello as Buffer, frame.head])
    this.#greeted = { agreement: { peer, channel: this.#channel, version }, transcript }
    return { is: 'under way', send: prove(connectionKinds.proof, this.#own.secret, 'dialer', transcript) }
  }

  #onVerdict(frame: ReceivedFrame, { agreement, transcript }: Greeted): HandshakeStep {
    const { secret } = this.#own
    const theirs = read(frame, connectionKinds.verdict, proof)
    const isProved = secret === null || secret.verify(statement('acceptor', transcript), proofsIn(theirs))
    const why = refusalOf(theirs.refusal) ?? (isProved ? null : 'wrong secret')
    if (why !== null) return { is: 'refused', send: null, why, peer: agreement.peer, versions: null }
    return { is: 'agreed', send: null, agreement }
  }
}

/** The handshake of the node that accepted the connection. */
export class AcceptorHandshake {
  readonly #own: HandshakeOptions
  #greeted: Greeted | null = null

  constructor(own: HandshakeOptions) {
    this.#own = own
  }

  /** Handles the dialer's next frame. Throws `ProtocolError` if it is not the expected one. */
  take(frame: ReceivedFrame): HandshakeStep {
    return this.#greeted === null ? this.#onHello(frame) : this.#onProof(frame, this.#greeted)
  }

  #onHello(frame: ReceivedFrame): HandshakeStep {
    const theirs = readIntroduction(frame, connectionKinds.hello, hello)
    const peer = toFacts(theirs.facts)
    const channel = peerChannels[theirs.channel]
    const why = channel === undefined ? 'version' : this.#judge(theirs, peer, channel)
    const refusal = why === null ? 0 : refusals.indexOf(why)
    const self = this.#own.selfFor?.(peer) ?? this.#own.self
    const send = write(connectionKinds.welcome, welcome, { ...introduce({ ...this.#own, self }), refusal })
    if (why !== null || channel === undefined) {
      return { is: 'refused', send, why: why ?? 'version', peer, versions: [theirs.from, theirs.to] }
    }
    const agreement = { peer, channel, version: commonVersion(theirs) }
    this.#greeted = { agreement, transcript: Buffer.concat([frame.head, headOf(send)]) }
    return { is: 'under way', send }
  }

  #judge(theirs: Hello, peer: NodeFacts, channel: PeerChannel): Refusal | null {
    return isWanted(this.#own.self, theirs.wanted) ? misfit(this.#own, theirs, peer, channel) : 'other node'
  }

  #onProof(frame: ReceivedFrame, { agreement, transcript }: Greeted): HandshakeStep {
    const { secret, isCurrent } = this.#own
    const { peer } = agreement
    const theirs = read(frame, connectionKinds.proof, proof)
    const refused = refusalOf(theirs.refusal)
    if (refused !== null) return { is: 'refused', send: null, why: refused, peer, versions: null }
    const isProved = secret === null || secret.verify(statement('dialer', transcript), proofsIn(theirs))
    if (isProved && isCurrent()) {
      return { is: 'agreed', send: prove(connectionKinds.verdict, secret, 'acceptor', transcript), agreement }
    }
    const why = isProved ? 'not ready' : 'wrong secret'
    const body = { proof: noProof, refusal: refusals.indexOf(why) }
    return { is: 'refused', send: write(connectionKinds.verdict, proof, body), why, peer, versions: null }
  }
}

const isWanted = ({ nodeId }: NodeFacts, wanted: NodeId) => wanted === anyNode || wanted === nodeId

function introduce({ self, secret, nonce }: HandshakeOptions) {
  const { clusterId, nodeId, diskId, incarnation, featureLevels, members, lostDisks, address } = self
  const [featureFrom, featureTo] = featureLevels
  const row = { clusterId: clusterId ?? noTopicId, nodeId, diskId: toUuid(diskId), incarnation, members }
  const facts = { ...row, featureFrom, featureTo, lostDisks, host: address?.host ?? '', port: address?.port ?? 0 }
  const { era = -1, phase = 'empty', isOverdue = false } = self.stateless ?? {}
  const stateless = { era, phase: statelessPhases.indexOf(phase), isOverdue }
  return {
    magic,
    from: peerVersions[0],
    to: peerVersions[1],
    facts: {
      ...facts,
      ...stateless,
      hasLostState: self.hasLostState === true,
      awaitsRollback: self.awaitsRollback === true,
    },
    hasSecret: secret !== null,
    nonce,
  }
}

const toUuid = (id: DiskId | null) => (id ?? noTopicId) as string as TopicId

function toFacts(row: Hello['facts']): NodeFacts {
  const { clusterId, diskId, featureFrom, featureTo, host, port, era, phase, isOverdue, ...others } = row
  const { hasLostState, awaitsRollback, ...rest } = others
  return {
    ...rest,
    ...(hasLostState && { hasLostState }),
    ...(awaitsRollback && { awaitsRollback }),
    ...(era >= 0 && { stateless: { era, phase: statelessPhases[phase] ?? 'fenced', isOverdue } }),
    clusterId: clusterId === noTopicId ? null : clusterId,
    diskId: diskId === noTopicId ? null : (diskId as string as DiskId),
    featureLevels: [featureFrom, featureTo],
    address: host !== '' && port > 0 && port <= 0xffff ? { host, port } : null,
  }
}

/** Returns why the two nodes are incompatible, or null if they are not. Both sides run this check. */
function misfit(own: HandshakeOptions, theirs: Hello | Welcome, peer: NodeFacts, channel: PeerChannel): Refusal | null {
  const [lowest, highest] = own.self.featureLevels
  const [theirLowest, theirHighest] = peer.featureLevels
  if (commonVersion(theirs) < 0 || lowest > theirHighest || theirLowest > highest) return 'version'
  if (theirs.hasSecret !== (own.secret !== null)) return 'no secret'
  return own.judge(peer, channel)
}

/** The highest protocol version that both nodes support, or -1 if there is none. */
function commonVersion({ from, to }: { readonly from: number; readonly to: number }): number {
  const version = Math.min(to, peerVersions[1])
  return version >= Math.max(from, peerVersions[0]) ? version : -1
}

function readIntroduction<M extends typeof hello | typeof welcome>(
  frame: ReceivedFrame,
  kind: number,
  schema: M,
): Body<M> {
  const body = read(frame, kind, schema) as Hello | Welcome
  if (body.magic !== magic) throw new ProtocolError('the peer is not a tidelog node')
  if (body.nonce.length !== nonceBytes) throw new ProtocolError('a node introduced itself without a nonce')
  return body as Body<M>
}

function refusalOf(place: number): Refusal | null {
  if (place === 0) return null
  const why = refusals[place]
  // A newer release may send reasons that this one does not know.
  return why === undefined || why === 'none' ? 'version' : why
}

type Role = 'dialer' | 'acceptor'

/** The bytes to sign. They include the role, so that one side's proof cannot be replayed as the other's. */
const statement = (role: Role, transcript: Buffer) => Buffer.concat([Buffer.from(`tidelog ${role} `), transcript])

function prove(kind: number, secret: Secret | null, role: Role, transcript: Buffer): PeerFrame {
  const [first = noProof, ...otherProofs] = secret?.sign(statement(role, transcript)) ?? []
  return write(kind, proof, { proof: first, refusal: 0, otherProofs })
}

const proofsIn = (body: Body<typeof proof>) => [body.proof, ...body.otherProofs]

const headOf = ({ chunks }: PeerFrame): Buffer => (chunks[0] as Buffer).subarray(headFrom)

function write<M extends Message>(kind: number, schema: M, body: Parameters<typeof writeBody<M>>[3]): PeerFrame {
  return writePeerFrame(kind, to => writeBody(schema, 0, to, body))
}

function read<M extends Message>(frame: ReceivedFrame, kind: number, schema: M): Body<M> {
  if (frame.kind !== kind) throw new ProtocolError('a node did not introduce itself')
  const from = new WireReader(ropeOf(frame.head))
  const body = readBody(schema, 0, from)
  from.finish()
  return body
}
