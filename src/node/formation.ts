/**
 * Decides which cluster a node with an empty data directory belongs to. The node must know before it writes anything,
 * because everything that it writes carries the cluster id. So it repeatedly queries all nodes in `--peers`, and
 *
 * - joins the cluster of the nodes that have one, or of a node that connects to it (the nodes of `--peers` may all be
 *   empty or gone);
 * - founds a cluster if it has the lowest id, every other node has responded, and all are empty;
 * - otherwise waits, and reports what it is waiting for.
 *
 * A node whose disk was lost or not mounted therefore never founds a second cluster beside its own. Three rules
 * guarantee that:
 *
 * 1. Only one node may found the cluster: the nodes compare their lists of members, which must be equal.
 * 2. A founder reports its cluster once that is durable, and a joining node reports it at once. A node that is queried
 *    after either has forgotten nothing that others rely on.
 * 3. A round counts as a whole. If this node told the prospective founder in a round that it is empty, that round
 *    cannot end in joining: the statement must stay true for as long as the founder relies on it.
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
  /** `until` explains to the operator what has to happen. */
  | { readonly do: 'wait'; readonly until: string }

export class ClusterFormation {
  readonly #nodeId: NodeId
  readonly #members: readonly NodeId[]
  readonly #answers = new Map<NodeId, FormationResponse>()
  /** Clusters whose nodes have connected to this one. Unlike responses, these count in all later rounds. */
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

  /** Records that a node of a cluster has connected to this one, addressed it by its id and proved the secret. */
  called(from: NodeId, clusterId: TopicId): void {
    this.#calls.set(clusterId, from)
  }

  /** Records that this node has told another empty node that it is empty too. */
  told(asker: NodeId): void {
    if (asker === this.#members[0]) this.#hasToldFounder = true
  }

  /** Decides at the end of a round, when every node has responded or will not. */
  outcome(): FormationOutcome {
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
