/**
 * How a node with an empty data directory comes to a cluster. It must know before it writes anything, as everything that it writes
 * says which cluster it belongs to. So it asks all the nodes that it was told of, again and again, and
 *
 *   - joins the cluster of those who have one, or of a node that calls it: the nodes of `--peers` may all be empty or gone;
 *   - founds one, if it has the lowest id of all, every other one has answered, and all are empty;
 *   - waits otherwise, and says for what.
 *
 * So a node whose disk was lost or not mounted never founds a second cluster beside its own. What makes that certain:
 *
 *   1. Only one node may found: the lists of nodes are compared, and must be the same.
 *   2. A founder says that it has a cluster when that is durable; one who joins says so at once. Who is asked after either has
 *      forgotten nothing that others rely on.
 *   3. A round counts as a whole. One in which this node told the founder-to-be that it is empty cannot end in joining: that
 *      must stay true for as long as the founder goes by it.
 */
import { type NodeId, type TopicId, topicIdText } from '../base/ids.ts'

/** What another node says of itself. */
export interface FormationAnswer {
  /** Null: its data directory is empty, too. */
  readonly clusterId: TopicId | null
  /** All nodes that it was told of, itself among them, in order. */
  readonly members: readonly NodeId[]
}

export type FormationOutcome =
  | { readonly do: 'found' }
  | { readonly do: 'join'; readonly clusterId: TopicId }
  /** For people: what has to happen. */
  | { readonly do: 'wait'; readonly until: string }

export class Formation {
  readonly #nodeId: NodeId
  readonly #members: readonly NodeId[]
  readonly #answers = new Map<NodeId, FormationAnswer>()
  /** A call counts in all later rounds. */
  readonly #calls = new Map<TopicId, NodeId>()
  #hasToldFounder = false

  /** `members`: all nodes, this one among them, in order. */
  constructor(nodeId: NodeId, members: readonly NodeId[]) {
    this.#nodeId = nodeId
    this.#members = members
  }

  /** All others are asked anew; what they said before counts no more. */
  beginRound(): void {
    this.#answers.clear()
    this.#hasToldFounder = false
  }

  /** An answer to a question of this round. */
  heard(from: NodeId, answer: FormationAnswer): void {
    this.#answers.set(from, answer)
  }

  /** A node of a cluster has called this one by its id, and has proved the secret. */
  called(from: NodeId, clusterId: TopicId): void {
    this.#calls.set(clusterId, from)
  }

  /** This node has answered an empty one that it is empty, too. */
  told(asker: NodeId): void {
    if (asker === this.#members[0]) this.#hasToldFounder = true
  }

  /** At the end of a round: everybody has answered, or will not. */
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

  /** Each cluster that somebody belongs to, with the first who does. */
  #clusters(): (readonly [TopicId, NodeId])[] {
    const clusters = new Map<TopicId, NodeId>()
    for (const [nodeId, { clusterId }] of this.#answers) {
      if (clusterId !== null && !clusters.has(clusterId)) clusters.set(clusterId, nodeId)
    }
    // What `--peers` names goes first: an address may have been another cluster's before.
    return [...(clusters.size > 0 ? clusters : this.#calls)]
  }
}

const wait = (until: string): FormationOutcome => ({ do: 'wait', until })

function nodesText(nodeIds: readonly NodeId[]): string {
  const last = nodeIds.at(-1)
  return nodeIds.length < 2 ? `node ${last}` : `nodes ${nodeIds.slice(0, -1).join(', ')} and ${last}`
}
