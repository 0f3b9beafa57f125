/**
 * Inter-node messages about cluster membership (docs/formats/peer.md): the response to a node that wants to join, and
 * the addresses of the sender's connected peers. The join request is the handshake itself, on the channel `join`.
 */
import { type NodeId, noTopicId, type TopicId } from '../base/ids.ts'
import { ropeOf } from '../base/rope.ts'
import { readBody, writeBody } from './compile.ts'
import { enumIndexOf, enumValueAt } from './kinds.ts'
import {
  array,
  type Body,
  int8,
  int32,
  type Message,
  message,
  string,
  struct,
  type Type,
  tagged,
  uuid,
} from './messages/schema.ts'
import { connectionKinds, type PeerFrame, type ReceivedFrame, writePeerFrame } from './peer.ts'
import { ProtocolError } from './protocol-error.ts'
import { WireReader } from './reader.ts'

/** The placeholder id for a node that has no id yet, or that is known only by its address. */
export const anyNode = -1 as NodeId

/** A node, and its inter-node address. */
export interface PeerAddress {
  readonly nodeId: NodeId
  readonly host: string
  readonly port: number
}

export interface Admitted {
  readonly is: 'admitted'
  readonly clusterId: TopicId
  readonly nodeId: NodeId
  /** The other nodes of the cluster, with their inter-node addresses. */
  readonly nodes: readonly PeerAddress[]
  /** The URL of the cluster's object store. Omitted or '' if there is none. */
  readonly storeUrl?: string
}

/**
 * With `wait`, the joining node should retry. `unreachable` means that connecting back to the joining node failed.
 * `refused` is final.
 */
export type JoinResponse = Admitted | { readonly is: 'wait' | 'unreachable' | 'refused'; readonly why: string }

const outcomes = ['admitted', 'wait', 'unreachable', 'refused'] as const
/** These messages stay at version 0 and grow by tagged fields, as the handshake does. */
const forEver = { apiKey: -1, flexibleSince: 0, versions: [0, 0] } as const
const nodeId = int32 as Type<NodeId>
const nodes = array(struct({ nodeId, host: string, port: int32 }))

const joinSchema = message({
  name: 'JoinResponse',
  ...forEver,
  body: { outcome: int8, why: string, clusterId: uuid, nodeId, nodes, storeUrl: tagged(0, 0, string, '') },
})
const addressesSchema = message({ name: 'PeerAddresses', ...forEver, body: { nodes } })

export function writeJoinResponse(response: JoinResponse): PeerFrame {
  const outcome = enumIndexOf(outcomes, response.is)
  const body = { why: '', clusterId: noTopicId, nodeId: anyNode, nodes: [], ...response, outcome }
  return writePeerFrame(connectionKinds.joinResponse, to => writeBody(joinSchema, 0, to, body))
}

/** Throws `ProtocolError` for any other frame. */
export function readJoinResponse(frame: ReceivedFrame): JoinResponse {
  if (frame.kind !== connectionKinds.joinResponse) throw new ProtocolError('a node did not respond to a join')
  const { outcome, why, ...admitted } = read(joinSchema, frame)
  const is = enumValueAt(outcomes, outcome)
  return is === 'admitted' ? { is, ...admitted } : { is, why }
}

export function writeAddresses(nodes: readonly PeerAddress[]): PeerFrame {
  return writePeerFrame(connectionKinds.addresses, to => writeBody(addressesSchema, 0, to, { nodes }))
}

export function readAddresses(frame: ReceivedFrame): readonly PeerAddress[] {
  return read(addressesSchema, frame).nodes
}

function read<M extends Message>(schema: M, frame: ReceivedFrame): Body<M> {
  const from = new WireReader(ropeOf(frame.head))
  const body = readBody(schema, 0, from)
  from.finish()
  return body
}
