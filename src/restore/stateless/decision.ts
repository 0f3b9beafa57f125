/**
 * Decides what a stateless node without a controller does: join the nodes that have one, restart the cluster from the
 * object store, or wait.
 *
 * A restart fences every older era, so a wrong decision costs a pause but loses no record. The logic only has to make
 * restarts rare, and allow one whenever a majority of the founders (the nodes in `--peers`) can reach each other and no
 * controller writes to the store. Founders that the cluster has removed are not waited for.
 */
import type { NodeId } from '../../base/ids.ts'
import type { Neighbor, StatelessFacts } from '../../io/network.ts'
import type { ClusterId } from '../../objects/keys.ts'
import { nodesText } from '../recover/quorum-loss-detector.ts'

/** Without a controller for this long, a node is overdue: no election takes that long. */
export const overdueMs = 10_000
/**
 * How long a node waits before it restarts the cluster. Running nodes that are not in `--peers` connect within this
 * time, and report whether they have a controller.
 */
export const listenMs = 2000

/** The newest era of the cluster in the store. */
export interface StoredCluster {
  readonly clusterId: ClusterId
  readonly era: number
}

export interface Situation {
  readonly nodeId: NodeId
  readonly self: StatelessFacts
  /** How long this node has been without a controller. */
  readonly waitedMs: number
  /** The nodes of `--peers`; only they restart a cluster. */
  readonly founders: readonly NodeId[]
  /** The nodes that the cluster has removed, as far as this node has read that from the store. */
  readonly removed: readonly NodeId[]
  /** The other nodes that respond. */
  readonly neighbors: readonly Neighbor[]
  /** Null for an empty store. */
  readonly stored: StoredCluster | null
  /**
   * Whether the stored cluster's heartbeat in the object store has stopped (`objects/heartbeat.ts`), or the operator
   * has chosen not to wait for that.
   */
  readonly isSilent: boolean
}

export type Decision =
  | { readonly do: 'join'; readonly cluster: StoredCluster }
  /** Restart the cluster from the object store. If the store is empty, this founds a new cluster. */
  | { readonly do: 'restart' }
  | { readonly do: 'wait'; readonly until: string }
  | { readonly do: 'refuse'; readonly why: string }

export function decide(situation: Situation): Decision {
  const { neighbors, stored } = situation
  const others = neighbors.flatMap(({ stateless, ...rest }) => (stateless === null ? [] : [{ ...rest, ...stateless }]))
  const ordinary = neighbors.find(({ stateless, clusterId }) => stateless === null && clusterId !== null)
  if (ordinary !== undefined && others.length === 0) {
    return refuse(
      `node ${ordinary.nodeId} belongs to a cluster that is not stateless; start this node without --stateless`,
    )
  }
  for (const { nodeId, phase, clusterId, era } of others) {
    if (phase !== 'led') continue
    if (stored?.clusterId !== clusterId || era > stored.era) {
      return refuse(`the object store does not have the cluster of node ${nodeId}; give all nodes the same --store`)
    }
    if (era === stored.era) return { do: 'join', cluster: stored }
  }
  const restoring = others.find(({ phase }) => phase === 'restoring')
  if (restoring !== undefined) return wait(`node ${restoring.nodeId} is starting the cluster from the object store`)
  return restartOrWait(situation, others)
}

type Other = StatelessFacts & { readonly nodeId: NodeId }

const wayOut = 'start the nodes that are left with --node-id and a --peers list of just those nodes'

/**
 * Whether enough founders (nodes in `--peers`) are present to restart the cluster. A majority of the founders that were
 * not removed is enough. Exactly half of them is enough if, with removed founders that have returned, a majority of all
 * founders is present. Any two such groups share a node, so two sides of a network partition cannot both restart the
 * cluster.
 */
function hasQuorum(founders: readonly NodeId[], left: readonly NodeId[], absent: readonly NodeId[]): boolean {
  const absentLeft = absent.filter(id => left.includes(id)).length
  return absentLeft * 2 < left.length || (absentLeft * 2 === left.length && absent.length * 2 < founders.length)
}

function restartOrWait(situation: Situation, others: readonly Other[]): Decision {
  const { nodeId, self, waitedMs, founders, removed, stored, isSilent } = situation
  if (!founders.includes(nodeId)) {
    const until = 'a node of the cluster must have a controller'
    return wait(self.isOverdue ? `${until}; if all nodes with --peers are gone for good, ${wayOut}` : until)
  }
  const present = [{ nodeId, ...self }, ...others].filter(one => founders.includes(one.nodeId))
  const absent = founders.filter(id => !present.some(one => one.nodeId === id))
  // An absent node may be founding a cluster in the same store.
  if (absent.length > 0 && stored === null) {
    return wait(`${nodesText(absent)} must respond before a new cluster can be formed`)
  }
  const left = founders.filter(id => !removed.includes(id))
  if (!hasQuorum(founders, left, absent)) {
    const needed = left.length === 0 ? absent : absent.filter(id => left.includes(id))
    const until = `a majority of --peers must respond, but ${nodesText(needed)} cannot be reached`
    return wait(self.isOverdue ? `${until}; if that is for good, ${wayOut}` : until)
  }
  const isElecting = ({ phase, isOverdue }: StatelessFacts) => phase === 'led' || (phase === 'leaderless' && !isOverdue)
  const mayElect = [self, ...others].some(isElecting) || (absent.length > 0 && !present.some(one => one.isOverdue))
  if (mayElect || (stored !== null && waitedMs < listenMs))
    return wait('the other nodes may still have or elect a controller')
  // A fenced node never restarts the cluster, or two clusters that share an object store would keep taking over the
  // store from each other.
  const candidates = present.filter(({ phase }) => phase !== 'fenced').map(one => one.nodeId)
  if (candidates.length === 0) return wait(steppingDown)
  const first = Math.min(...candidates)
  if (first !== nodeId) return wait(`node ${first} is about to start the cluster`)
  return isSilent || stored === null ? { do: 'restart' } : wait(watchingStore)
}

export const watchingStore = 'checking that no other cluster writes to the object store'
export const steppingDown =
  'this cluster has continued from its object store on nodes that cannot be reached, so this node stands down; ' +
  'to continue here instead, stop those nodes and restart this one, or restart it once with --take-over'

const wait = (until: string): Decision => ({ do: 'wait', until })
const refuse = (why: string): Decision => ({ do: 'refuse', why })
