/**
 * Decides which cluster a node with an empty data directory belongs to. The node must know before it writes anything,
 * because everything that it writes carries the cluster id. So it queries all nodes in `--peers` in repeated rounds,
 * and
 *
 * - joins the cluster of the nodes that have one, or of a node that connects to it (the nodes of `--peers` may all be
 *   empty or gone);
 * - founds a cluster if it has the lowest id, every other node has responded, and all are empty;
 * - otherwise waits, and reports what it is waiting for.
 *
 * A node whose disk was lost or not mounted therefore never founds a second cluster beside its own. Three rules
 * guarantee that:
 *
 * - Only one node may found the cluster: the nodes compare their lists of members, which must be equal.
 * - A founder reports its cluster id once that is durable, and a joining node reports it at once. So a later query
 *   never finds a node that has forgotten a cluster on which others rely.
 * - A node that has reported itself empty to the prospective founder does not join a cluster in the same round. Its
 *   report must stay true for as long as the founder relies on it.
 */
import { type NodeId, type TopicId, topicIdText } from '../base/ids.ts'

/** Another node's response about itself. */
export interface FormationResponse {
  /** Null if its data directory is empty too. */
  readonly clusterId: TopicId | null
  /** All nodes in its `--peers`, including itself, sorted. */
  readonly members: readonly NodeId[]
}

export type FormationOutcome =
  | { readonly do: 'found' }
  | { readonly do: 'join'; readonly clusterId: TopicId }
  /** `until` explains to the operator what the node is waiting for. */
  | { readonly do: 'wait'; readonly until: string }

export class ClusterFormation {
  readonly #nodeId: NodeId
  readonly #members: readonly NodeId[]
  readonly #answers = new Map<NodeId, FormationResponse>()
  /**
   * Existing clusters whose nodes have connected to this node. Unlike query responses, these are kept across rounds.
   */
  readonly #calls = new Map<TopicId, NodeId>()
  #hasToldFounder = false

  /** `members` lists all nodes, including this one, sorted. */
  constructor(nodeId: NodeId, members: readonly NodeId[]) {
    this.#nodeId = nodeId
    this.#members = members
  }

  /** Starts a round in which all other nodes are queried again. Their earlier responses no longer count. */
  beginRound(): void {
    this.#answers.clear()
    this.#hasToldFounder = false
  }

  /** Records a response to a query of this round. */
  heard(from: NodeId, answer: FormationResponse): void {
    this.#answers.set(from, answer)
  }

  /**
   * Records that a member of an existing cluster has proved the cluster secret, and has either addressed this node by its
   * id or responded at `--peer-service`.
   */
  called(from: NodeId, clusterId: TopicId): void {
    this.#calls.set(clusterId, from)
  }

  /** Records that this node has reported its empty data directory to `asker`, another empty node. */
  told(asker: NodeId): void {
    if (asker === this.#members[0]) this.#hasToldFounder = true
  }

  /**
   * Decides whether to found a cluster, join one or wait. Called when each query of the round has been answered or has
   * failed. `doubt` says why a cluster may exist beyond the members.
   */
  outcome(doubt: string | null = null): FormationOutcome {
    const found = this.#clusters()
    const [first, second] = found
    if (first !== undefined && second !== undefined) {
      const clusters = found.map(([clusterId, nodeId]) => `node ${nodeId} to ${topicIdText(clusterId)}`).join(', ')
      return wait(`the nodes of --peers belong to different clusters (${clusters}): correct --peers`)
    }
    if (first !== undefined) {
      return this.#hasToldFounder ? wait('asking once more') : { do: 'join', clusterId: first[0] }
    }
    const silent = this.#members.filter(nodeId => nodeId !== this.#nodeId && !this.#answers.has(nodeId))
    if (silent.length > 0) return wait(`${nodesText(silent)} must respond before a new cluster can be formed`)
    for (const [nodeId, { members }] of this.#answers) {
      if (members.join() !== this.#members.join()) {
        const lists = `node ${nodeId} knows of ${nodesText(members)}, this one of ${nodesText(this.#members)}`
        return wait(`${lists}: give all nodes the same --peers`)
      }
    }
    if (doubt !== null) return wait(doubt)
    const founder = this.#members[0] as NodeId
    return founder === this.#nodeId ? { do: 'found' } : wait(`node ${founder} is about to form the cluster`)
  }

  /** Each cluster that a known node belongs to, with the first such node. */
  #clusters(): (readonly [TopicId, NodeId])[] {
    const clusters = new Map<TopicId, NodeId>()
    for (const [nodeId, { clusterId }] of this.#answers) {
      if (clusterId !== null && !clusters.has(clusterId)) clusters.set(clusterId, nodeId)
    }
    // Responses from `--peers` take precedence over incoming connections, because this address may have belonged to
    // another cluster before.
    return [...(clusters.size > 0 ? clusters : this.#calls)]
  }
}

const wait = (until: string): FormationOutcome => ({ do: 'wait', until })

function nodesText(nodeIds: readonly NodeId[]): string {
  const last = nodeIds.at(-1)
  return nodeIds.length < 2 ? `node ${last}` : `nodes ${nodeIds.slice(0, -1).join(', ')} and ${last}`
}
