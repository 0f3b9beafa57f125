/**
 * The commands that change the nodes' metadata, and the one that raises the feature level, which all nodes must
 * support.
 */

import { firstFeatureLevel, newestFeatureLevel, tooNew } from '../base/feature-levels.ts'
import type { NodeId, TopicId } from '../base/ids.ts'
import { isDiskless, isReplica, type Partition, type Segment } from '../chain/segment.ts'
import type { CommandOf } from './commands.ts'
import { dropReplicas } from './departures.ts'
import { holdingsOf, neededCount } from './holdings.ts'
import type { MetadataState } from './metadata-state.ts'
import { done, type Outcome, type Refused, refused } from './outcome.ts'
import { noDisk } from './peer-records.ts'
import type { Node } from './state/nodes.ts'

type Registration = CommandOf<'registerNode' | 'registerWithRole'>

/**
 * Registers a starting node. A node stores its incarnation as `attempted` before it registers, and as `confirmed`
 * afterwards. So after any crash, the incarnation in the metadata lies between the two. Any other value means an old
 * copy of the data directory, or a second process.
 */
export function registerNode(metadata: MetadataState, command: Registration, requestId: TopicId): Outcome {
  const { nodeId, diskId, incarnation } = command
  const known = metadata.nodes.get(nodeId)
  if (known?.registeredBy === requestId) return done()
  if (metadata.lostDisks.has(diskId)) return refused('STALE', `the cluster has given up this disk of node ${nodeId}`)
  const recorded = metadata.recordedIncarnation(nodeId)
  const refusal = known?.diskId === diskId ? whyNotSameDisk(command, recorded) : whyNotNewDisk(metadata, command, known)
  if (refusal !== null) return refusal
  if (incarnation <= recorded) return refused('INVALID', 'an incarnation is new')
  const featureLevel = command.featureLevel ?? firstFeatureLevel
  if (featureLevel < metadata.featureLevel) {
    return refused(
      'FEATURE',
      `the cluster is at feature level ${metadata.featureLevel}; this program is too old for it`,
    )
  }
  const role = command.do === 'registerWithRole' ? command.role : 'both'
  if (role === 'broker' && known?.role !== 'broker') {
    const isDrained = known?.state === 'draining' && neededCount(holdingsOf(metadata, nodeId)) === 0
    const misfit = whyNotBroker(metadata, command, isDrained)
    if (misfit !== null) return misfit
    if (isDrained) dropReplicas(metadata, nodeId)
  }
  metadata.removedNodes.delete(nodeId)
  metadata.departedNodes.delete(nodeId)
  metadata.nodes.set(nodeId, {
    // A drain survives restarts. A new disk under the id of a lost node is that node's replacement.
    state: known?.state === 'draining' ? 'draining' : 'active',
    role,
    diskId,
    incarnation,
    isUp: true,
    rack: command.rack ?? '',
    addresses: command.addresses ?? [],
    wasClean: command.wasClean ?? false,
    featureLevel,
    registeredBy: requestId,
  })
  if (command.do === 'registerNode' && command.resumes === true)
    metadata.resumeSegments({ nodeId, diskId, incarnation })
  return done()
}

/**
 * Refuses the broker-only role for a node whose replicas are still needed, because a broker-only node's disk may be
 * wiped at any time.
 */
function whyNotBroker({ topics }: MetadataState, node: Registration, isDrained: boolean): Refused | null {
  const { nodeId } = node
  const counts = (segment: Segment) => segment.state !== 'deleting' && !isDiskless(segment) && isReplica(segment, node)
  const isNeeded = ({ chain, assignment, movedFrom }: Partition) =>
    [...assignment, ...movedFrom].includes(nodeId) || (!isDrained && chain.some(counts))
  const topic = [...topics.values()].find(({ isDeleting, partitions }) => !isDeleting && partitions.some(isNeeded))
  if (topic === undefined) return null
  const advice = `start it with its former roles, and drain it first (tidelog cluster drain ${nodeId} --wait)`
  return refused(
    'INVALID',
    `node ${nodeId} has replicas of topic ${topic.name}, so it needs the storage role; ${advice}`,
  )
}

function whyNotSameDisk({ nodeId, confirmed, attempted }: Registration, recorded: number): Refused | null {
  if (confirmed <= recorded && recorded <= attempted) return null
  return refused('STALE', `node ${nodeId} has started since this data directory was copied: it is an older copy`)
}

/**
 * Checks the registration of a disk that was never registered: a node's first disk, or the replacement of a lost one.
 * The `attempted` incarnation is ignored, because an earlier failed attempt must not lock the disk out.
 */
function whyNotNewDisk(
  metadata: MetadataState,
  { nodeId, confirmed }: Registration,
  known: Node | undefined,
): Refused | null {
  if (known === undefined && !metadata.removedNodes.has(nodeId)) {
    return confirmed === 0 ? null : refused('STALE', `node ${nodeId} is not known here`)
  }
  if (known === undefined && confirmed !== 0) return refused('STALE', `node ${nodeId} was removed`)
  if (confirmed !== 0) return refused('STALE', `node ${nodeId} was last seen with another disk`)
  // Refuse a new disk while the node is up. Otherwise a process that was started with a running node's id would push
  // that node out.
  if (known?.isUp === true) return refused('STALE', `node ${nodeId} is up, with another disk`)
  return null
}

export function setNodeUp(metadata: MetadataState, { nodeId, incarnation, isUp }: CommandOf<'setNodeUp'>): Outcome {
  const node = metadata.nodes.get(nodeId)
  if (node === undefined) return refused('UNKNOWN', 'there is no such node')
  if (node.incarnation !== incarnation) return refused('STALE', `node ${nodeId} is at incarnation ${node.incarnation}`)
  // A new controller grants a lease to every node, even a lost one, and may then propose to mark it as up.
  if (isUp && node.diskId === noDisk) return refused('STALE', `node ${nodeId} is lost`)
  metadata.nodes.set(nodeId, { ...node, isUp })
  return done()
}

/**
 * Finalizes a feature level. Its commands may follow at once, so every node must support it, except lost nodes and
 * those in `passedOver`.
 */
export function setFeatureLevel(metadata: MetadataState, level: number, passedOver: readonly NodeId[] = []): Outcome {
  if (level <= metadata.featureLevel) return refused('STALE', `the feature level is ${metadata.featureLevel}`)
  for (const [nodeId, node] of metadata.nodes) {
    if (node.diskId === noDisk || passedOver.includes(nodeId)) continue
    if (node.featureLevel < level) return refused('FEATURE', `node ${nodeId} knows level ${node.featureLevel} only`)
  }
  if (level > newestFeatureLevel) {
    throw tooNew(`the cluster is at feature level ${level} now`)
  }
  metadata.featureLevel = level
  return done()
}

/**
 * The length of leases, which grows when renewals keep coming too late (decision 112). It is part of the metadata, so
 * that every controller and queue leader knows the longest lease that may still run.
 *
 *     default ──► long leases are granted ──► none is granted, some still run ──(waited out)──► default
 */
export interface LeaseLength {
  readonly version: number
  /** The length of new leases; 0 for the default. */
  readonly newMs: number
  /** The longest lease that may still run; 0 for the default. */
  readonly longestMs: number
}

export const defaultLeaseLength: LeaseLength = { version: 0, newMs: 0, longestMs: 0 }

/** Sets the length of new leases. Setting the same `newMs` again declares that all longer leases have ended. */
export function setLeaseLength(
  metadata: { leaseLength: LeaseLength },
  { version, newMs }: CommandOf<'setLeaseLength'>,
): Outcome {
  const before = metadata.leaseLength
  if (version !== before.version) return refused('STALE', 'the length of leases has changed since')
  const longestMs = newMs === before.newMs ? newMs : Math.max(newMs, before.longestMs)
  metadata.leaseLength = { version: version + 1, newMs, longestMs }
  return done()
}
