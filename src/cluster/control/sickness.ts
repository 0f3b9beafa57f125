/**
 * Decides from the nodes' reports which nodes are sick, and should not lead. The choice satisfies these rules, of which
 * an earlier one wins (decision 112):
 *
 * 1. Some node leads, because a sick leader is better than none.
 * 2. The nodes that lead can reach each other, because queues and transactions need every leader to reach every
 *    coordinator.
 * 3. A node that keeps crashing does not lead, as long as a third of the nodes are left.
 * 4. A node that is slower than the others does not lead, unless most nodes are slow. Load is not slowness.
 * 5. Every other node leads.
 *
 * The result does not depend on the order of the reports or on earlier choices, so all nodes reach the same one.
 */
import type { NodeId } from '../../base/ids.ts'

/** What a node has observed recently. A kind that a later release adds is ignored. */
export interface Symptom {
  /**
   * Symptoms of `nodeId` itself:
   * - `cpu`: its process stalls.
   * - `disk`: its writes are slow.
   * - `lease`: a default lease keeps expiring before it is renewed.
   * - `dns`: its name does not resolve to it yet.
   * - `load`: its traffic explains its lags. The controller adds this one.
   *
   * Symptoms of `peerId`, which may be the same node:
   * - `lag`: it keeps lagging behind another replica.
   * - `crashes`: its process keeps ending without notice.
   * - `breaks`: its connection keeps breaking.
   * - `silences`: its connection would keep breaking with the base timeout.
   * - `cut`: it counts as up but has no connection.
   */
  readonly kind: 'cpu' | 'disk' | 'lease' | 'dns' | 'load' | 'lag' | 'crashes' | 'breaks' | 'silences' | 'cut'
  readonly nodeId: NodeId
  readonly peerId: NodeId
}

export interface JudgedCluster {
  readonly count: number
  /** The nodes that are up, and whose role and state let them lead. */
  readonly able: readonly NodeId[]
}

/** For each node, the peers at the other ends of some of its paths. A path is the network between two nodes. */
export type Paths = Map<NodeId, Set<NodeId>>

/** The traffic above which a node can count as overloaded. Less cannot saturate a healthy path. */
const loadBytesPerSecondMin = 256 << 10

export function sickNodes(symptoms: readonly Symptom[], { count, able }: JudgedCluster): Set<NodeId> {
  const crashing = [...peersWith(symptoms, 'crashes')]
  const slow = [...(slowNodes(symptoms, count) ?? [])]
  const leavesEnough = (faulty: ReadonlySet<NodeId>) => 3 * faulty.size <= 2 * count && able.some(id => !faulty.has(id))
  const sick = [new Set([...crashing, ...slow]), new Set(crashing), new Set(slow)].find(leavesEnough) ?? new Set()
  const well = able.filter(nodeId => !sick.has(nodeId))
  return new Set([...sick, ...cutOff(well, cutPaths(symptoms))])
}

/** Adds the nodes that were sick recently, unless that would leave too few leaders or most nodes are slow. */
export function withRecentlySick(
  sick: ReadonlySet<NodeId>,
  recent: readonly NodeId[],
  symptoms: readonly Symptom[],
  { count, able }: JudgedCluster,
): ReadonlySet<NodeId> {
  const all = new Set([...sick, ...recent])
  return 2 * all.size <= count && able.some(id => !all.has(id)) && slowNodes(symptoms, count) !== null ? all : sick
}

/**
 * Returns the nodes to exclude so that all others can reach each other. Nodes with fewer cut paths are kept first, so
 * the larger of two zones leads. On a tie, the lowest id is kept.
 */
function cutOff(nodeIds: readonly NodeId[], cuts: Paths): NodeId[] {
  const undecided = new Set(nodeIds.filter(nodeId => cuts.has(nodeId)))
  const found: NodeId[] = []
  while (undecided.size > 0) {
    const [staying, lost] = [...undecided]
      .map(nodeId => [nodeId, [...(cuts.get(nodeId) ?? [])].filter(peerId => undecided.has(peerId))] as const)
      .reduce((best, next) => ((next[1].length - best[1].length || next[0] - best[0]) < 0 ? next : best))
    for (const nodeId of [staying, ...lost]) undecided.delete(nodeId)
    found.push(...lost)
  }
  return found
}

/** The nodes that are slower than the others. Null if most of the `count` nodes are slow, so that no move would help. */
export function slowNodes(symptoms: readonly Symptom[], count: number): Set<NodeId> | null {
  const slowDisks = nodesWith(symptoms, 'disk')
  const overloaded = nodesWith(symptoms, 'load')
  const withoutLags = worstConnected(symptoms.filter(({ kind }) => kind !== 'lag'))
  const slow = new Set([
    ...[...peersWith(symptoms, 'lag')].filter(nodeId => slowDisks.has(nodeId)),
    ...worstConnected(symptoms).filter(nodeId => !overloaded.has(nodeId) || withoutLags.includes(nodeId)),
  ])
  return 2 * new Set([...slow, ...nodesWith(symptoms, 'cpu', 'disk')]).size > count ? null : slow
}

/**
 * The nodes that have bad paths but serve more traffic than any node with better paths, so that another node might do
 * no better. `traffic` has each node's bytes per second. A node that is missing there keeps its status from `before`.
 */
export function overloadedNodes(
  symptoms: readonly Symptom[],
  traffic: ReadonlyMap<NodeId, number>,
  before: ReadonlySet<NodeId>,
): NodeId[] {
  const suspects = worstConnected(symptoms)
  const ofOthers = [...traffic].flatMap(([nodeId, bytes]) => (suspects.includes(nodeId) ? [] : bytes))
  const provenBytes = Math.max(loadBytesPerSecondMin, ...ofOthers)
  return suspects.filter(nodeId => (traffic.has(nodeId) ? traffic.get(nodeId)! > provenBytes : before.has(nodeId)))
}

/**
 * The nodes that have more bad paths than at least two of the peers on those paths. One bad path does not show which
 * node is at fault, because both ends blame each other.
 */
function worstConnected(symptoms: readonly Symptom[]): NodeId[] {
  const paths = badPaths(symptoms)
  const isWorse = (peers: Set<NodeId>) => [...peers].filter(id => (paths.get(id)?.size ?? 0) < peers.size).length >= 2
  return [...paths].flatMap(([nodeId, peers]) => (isWorse(peers) ? nodeId : []))
}

/** The paths that are slow, keep breaking or are cut. Ignores lags due to a slow disk, and silences due to a stall. */
export function badPaths(symptoms: readonly Symptom[]): Paths {
  const slowDisks = nodesWith(symptoms, 'disk')
  const stalling = nodesWith(symptoms, 'cpu')
  const paths = cutPaths(symptoms)
  for (const symptom of symptoms) {
    const { kind, nodeId, peerId } = symptom
    const lags = kind === 'lag' && peerId !== nodeId && !slowDisks.has(peerId)
    const isSilent = kind === 'silences' && !stalling.has(nodeId) && !stalling.has(peerId)
    if (kind === 'breaks' || lags || isSilent) addPath(paths, symptom)
  }
  return paths
}

/** A path is cut only if both ends report it. Nodes whose DNS name does not resolve yet are ignored. */
export function cutPaths(symptoms: readonly Symptom[]): Paths {
  const unresolved = nodesWith(symptoms, 'dns')
  const cuts = symptoms.filter(({ kind, nodeId }) => kind === 'cut' && !unresolved.has(nodeId))
  const reported = new Set(cuts.map(({ nodeId, peerId }) => `${nodeId} ${peerId}`))
  const paths: Paths = new Map()
  for (const cut of cuts) if (reported.has(`${cut.peerId} ${cut.nodeId}`)) addPath(paths, cut)
  return paths
}

function addPath(paths: Paths, { nodeId, peerId }: Symptom): void {
  paths.set(nodeId, (paths.get(nodeId) ?? new Set<NodeId>()).add(peerId))
  paths.set(peerId, (paths.get(peerId) ?? new Set<NodeId>()).add(nodeId))
}

export const nodesWith = (symptoms: readonly Symptom[], ...kinds: Symptom['kind'][]): Set<NodeId> =>
  new Set(symptoms.filter(({ kind }) => kinds.includes(kind)).map(({ nodeId }) => nodeId))

export const peersWith = (symptoms: readonly Symptom[], ...kinds: Symptom['kind'][]): Set<NodeId> =>
  new Set(symptoms.filter(({ kind }) => kinds.includes(kind)).map(({ peerId }) => peerId))

/** Leaves out the sick nodes, unless no other is left: a sick leader is better than none. */
export function withoutSick<Node>(nodes: readonly Node[], isSick: (node: Node) => boolean): readonly Node[] {
  const well = nodes.filter(node => !isSick(node))
  return well.length > 0 ? well : nodes
}
