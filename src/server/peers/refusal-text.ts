/** Explains why two nodes refuse to connect, and what to do about it. Both nodes log the same explanation. */
import { floorLevel } from '../../base/feature-levels.ts'
import { topicIdText } from '../../base/ids.ts'
import { peerVersions } from '../../wire/kinds.ts'
import type { NodeFacts, Refusal } from '../../wire/peer-handshake.ts'
import { anyNode } from '../../wire/peer-join.ts'

export interface Refused {
  readonly why: Refusal
  readonly self: NodeFacts
  readonly peer: NodeFacts | null
  /** The address of the other side. */
  readonly where: string
  /** The range of protocol versions that the other side supports. */
  readonly versions: readonly [number, number] | null
  readonly dialer: 'self' | 'peer'
}

/** The oldest release whose nodes can be in one cluster with this one. Its highest feature level is `floorLevel`. */
export const floorRelease = '0.9.0'

export const isOldRelease = (peer: NodeFacts | null): boolean => peer !== null && peer.featureLevels[1] < floorLevel

export function refusalText({ why, self, peer, where, versions, dialer }: Refused): string {
  const name = peer === null ? 'the peer' : peer.nodeId === anyNode ? 'a joining node' : `node ${peer.nodeId}`
  const other = `${name} at ${where}`
  switch (why) {
    case 'garbage':
      return `${other} is not a tidelog node: --peers needs the inter-node ports, not the client ports`
    case 'version': {
      if (isOldRelease(peer))
        return `${other} runs a release before ${floorRelease}, and cannot be in one cluster with this node: upgrade it, with its data directory`
      const spoken = areApart(versions ?? [0, 0], peerVersions)
        ? rangesText('protocol', versions ?? [0, 0], peerVersions)
        : rangesText('feature level', peer?.featureLevels ?? [0, 0], self.featureLevels)
      return `${other} has a version too far from this one (${spoken}): upgrade the older of the two, one release at a time`
    }
    case 'other cluster':
      return `${other} belongs to cluster ${clusterText(peer)}, this node to ${clusterText(self)}: correct --peers, or give the node that is to join the other's cluster a new --data-dir, and keep its old one`
    case 'other node':
      return `${other} is not the node that --peers names there: give each node its own --node-id, and the same --peers to all`
    case 'id in use': {
      const id = dialer === 'self' ? self.nodeId : peer?.nodeId
      return `node id ${id} is used by two processes (seen at ${where}): give each node its own --node-id and its own data directory`
    }
    case 'no secret':
      return `of this node and ${other} only one has a cluster secret: start both with the same --cluster-secret-file`
    case 'wrong secret':
      return `${other} has another cluster secret: write the same one to the --cluster-secret-file of all nodes, which needs no restart`
    case 'lost disk': {
      const how = 'was removed or replaced, or `tidelog cluster recover` gave up its disk'
      if (peer?.diskId != null && self.lostDisks.includes(peer.diskId))
        return `${other} is refused, as that node ${how}; its own log says what to do`
      return `${other} says that the cluster continued without this data directory: this node ${how}`
    }
    case 'other mode':
      return `of this node and ${other} only one is stateless: start all nodes of a cluster with --stateless, or none`
    case 'not ready':
      return `${other} has no cluster yet`
  }
}

type Range = readonly [number, number]

const areApart = ([from, to]: Range, own: Range) => from > own[1] || own[0] > to
const rangesText = (what: string, [from, to]: Range, own: Range) =>
  `${what} ${from} to ${to}, this node ${own[0]} to ${own[1]}`

function clusterText(facts: NodeFacts | null): string {
  const id = facts?.clusterId ?? null
  return id === null ? 'none' : topicIdText(id)
}
