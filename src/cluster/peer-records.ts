/**
 * The metadata of a node apart from its registration: the disk that was assigned its id, and its inter-node address.
 * This entry is created before a joining node registers, and stays after the node is removed.
 */
import type { DiskId, NodeId } from '../base/ids.ts'
import { anyNode } from '../wire/peer-join.ts'
import type { CommandOf } from './commands.ts'
import { done, type Outcome, type Refused, refused } from './outcome.ts'
import type { Membership, PeerRecord } from './state/nodes.ts'

const nodeIdMax = 2 ** 31 - 1
/**
 * The disk id of a node whose disk is lost and not replaced yet. No replica and no Raft member has this id, so a lost
 * disk is treated exactly like a replaced one.
 */
export const noDisk = '0'.repeat(32) as DiskId

const noRecord = (): PeerRecord => ({ diskId: noDisk, host: '', port: 0 })

/**
 * Assigns a node id to a disk, and returns the id as the outcome. A disk that asks again gets the same id. An id is
 * reused for a second disk only if an operator requests it.
 */
export function takeNodeId(metadata: Membership, command: CommandOf<'takeNodeId'>): Outcome {
  const { diskId, wanted, known } = command
  const { peers, nodes, removedNodes } = metadata
  const refusal = whyNoId(metadata, diskId, wanted)
  if (refusal !== null) return refusal
  const given = [...peers].find(([, record]) => record.diskId === diskId)?.[0]
  // Include `known`, because it is the only list with founding nodes that have never registered.
  const used = [...nodes.keys(), ...removedNodes.keys(), ...peers.keys(), ...known.map(({ nodeId }) => nodeId)]
  const nodeId = wanted === anyNode ? (given ?? ((Math.max(0, ...used) + 1) as NodeId)) : wanted
  if (nodeId > nodeIdMax) return refused('INVALID', 'the highest node id is in use; choose a free one with --node-id')
  // Store the peer addresses that the proposing node knows. A founding node that is down cannot store its own address,
  // and the new node has no other way to learn it.
  for (const { nodeId, host, port } of known) {
    if (!peers.has(nodeId) && !removedNodes.has(nodeId)) peers.set(nodeId, { ...noRecord(), host, port })
  }
  if (given !== undefined && given !== nodeId) peers.set(given, noRecord())
  peers.set(nodeId, { ...(peers.get(nodeId) ?? noRecord()), diskId })
  return done(nodeId)
}

/** Returns why the disk cannot be assigned the node id `wanted` (or a new id), or null if it can. */
export function whyNoId({ nodes, lostDisks }: Membership, diskId: DiskId, wanted: NodeId): Refused | null {
  if (diskId === noDisk || wanted < anyNode) return refused('INVALID', 'a disk and a node have ids')
  if (lostDisks.has(diskId))
    return refused('INVALID', 'the cluster has given up this data directory; give the node a new one')
  const node = nodes.get(wanted)
  return node?.isUp === true && node.diskId !== diskId ? refused('EXISTS', `node ${wanted} is up`) : null
}

/** Only the node's currently registered incarnation may set its address. */
export function setPeerAddress(metadata: Membership, command: CommandOf<'setPeerAddress'>): Outcome {
  const { nodeId, incarnation, host, port } = command
  const node = metadata.nodes.get(nodeId)
  if (node === undefined) return refused('UNKNOWN', 'there is no such node')
  if (node.incarnation !== incarnation) return refused('STALE', `node ${nodeId} is at incarnation ${node.incarnation}`)
  metadata.peers.set(nodeId, { ...(metadata.peers.get(nodeId) ?? noRecord()), host, port })
  return done()
}

/**
 * Clears all inter-node addresses, because a restored cluster must not connect to the nodes of the original, which may
 * still run. Running nodes store their addresses again.
 */
export function forgetPeerAddresses({ peers }: Membership): void {
  for (const [nodeId, { diskId }] of peers) peers.set(nodeId, { ...noRecord(), diskId })
}
