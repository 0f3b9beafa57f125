/**
 * The core that settles the partitions of a node that was restored from a backup. Each has a state of its own:
 *
 *     checking ──► plan ─┬─ wait ─────► waiting ──► the next plan
 *                        ├─ change ───► restoreChain ──► checking
 *                        └─ settled ──► listing ─┬─ offers only listed replicas ───────────┬──► released
 *                                                └─ withdrawn ──► its version has risen ───┘
 *
 * Until its release, replication drops none of a partition's replicas here and answers no fence, so it gets no leader.
 * Every restored node settles the partitions that concern it, and their commands are conditional. A step that fails
 * leads back to `checking`. `settler-driver.ts` performs the actions.
 */
import type { NodeId, SegmentId } from '../../base/ids.ts'
import type { Replica } from '../../chain/segment.ts'
import { isReplica, type Partition, type PartitionId, type PartitionKey, partitionKey } from '../../chain/segment.ts'
import type { Metadata } from '../../cluster/metadata.ts'
import { type NodeProblem, nodesText } from '../../wire/internal/cluster-findings.ts'
import type { Change, Plan } from './plan.ts'

export type SettlerEvent =
  /** `partition` is the record on which the plan rests. */
  | { readonly type: 'planned'; readonly partition: Partition; readonly plan: Plan }
  | { readonly type: 'listed'; readonly offers: readonly { readonly id: SegmentId }[] }
  | { readonly type: 'versionRaised' | 'versionRefused' | 'topicDeleted' | 'failed' }

export type SettlerAction =
  | { readonly do: 'restoreChain'; readonly before: Partition; readonly change: Change }
  /** Only if the partition still has the version of `current`. */
  | { readonly do: 'raiseVersion'; readonly current: Partition }
  | { readonly do: 'listOffers' | 'release' }

/** What the node knows at the moment of an event. */
export interface Situation {
  readonly metadata: Pick<Metadata, 'nodes' | 'topics' | 'partition'>
  readonly self: Replica
  readonly monotonicMs: number
}

type State =
  | { readonly is: 'checking' | 'waiting' }
  /** The `planned` chain needs no change. Once `withdrawn`, this node no longer offers the replicas that it omits. */
  | { readonly is: 'listing' | 'withdrawn'; readonly planned: Partition }

interface Unsettled {
  readonly id: PartitionId
  state: State
  /** The number of the latest change of its chain, or 0. */
  lastChange: number
}

const checking: State = { is: 'checking' }
/** No plan is carried out without a node that counts as up, until the node has been silent for this long. */
const silentMsMax = 10_000
const namedMax = 3

export class Settler {
  /** A released partition has no entry. */
  #partitions = new Map<PartitionKey, Unsettled>()
  #holdsAll = false
  /** Since when each node has sent no inventory. */
  #absentSinceMs = new Map<NodeId, number>()
  #lastChange = 0
  #lastSavedChange = 0

  /** Until `begin` says which partitions concern this node, all count as unsettled. */
  holdAll(): void {
    this.#holdsAll = true
  }

  begin(ids: readonly PartitionId[]): void {
    this.#partitions = new Map(ids.map(id => [partitionKey(id), this.#entryOf(id)]))
    this.#holdsAll = false
  }

  get isDone(): boolean {
    return !this.#holdsAll && this.#partitions.size === 0
  }

  get unsettled(): PartitionId[] {
    return [...this.#partitions.values()].map(({ id }) => id)
  }

  isUnsettled(id: PartitionId): boolean {
    // Replication asks for each message, so the usual case builds no key.
    return !this.isDone && (this.#holdsAll || this.#partitions.has(partitionKey(id)))
  }

  /** Whether this node offers replicas that the metadata does not list, and so must keep them. */
  offersUnlisted(id: PartitionId): boolean {
    return this.isUnsettled(id) && this.#entryOf(id).state.is !== 'withdrawn'
  }

  get absent(): NodeId[] {
    return [...this.#absentSinceMs.keys()]
  }

  /** Notes the nodes that have not responded to the latest request for inventories. */
  noteAbsent(nodeIds: readonly NodeId[], monotonicMs: number): void {
    this.#absentSinceMs = new Map(nodeIds.map(nodeId => [nodeId, this.#absentSinceMs.get(nodeId) ?? monotonicMs]))
  }

  /**
   * Notes that some node's `restoreChain` was applied. The partition is not released before a metadata snapshot has the
   * change. A start from older metadata would drop the replicas of a fallback, or find them sealed at another end.
   */
  noteChange(id: PartitionId): void {
    const entry = this.#entryOf(id)
    entry.lastChange = ++this.#lastChange
    if (this.#holdsAll) this.#partitions.set(partitionKey(id), entry)
  }

  get lastChange(): number {
    return this.#lastChange
  }

  get hasUnsavedChange(): boolean {
    return this.#lastChange > this.#lastSavedChange
  }

  /** `lastChange` is the value from before the snapshot was taken. */
  noteSaved(lastChange: number): void {
    this.#lastSavedChange = lastChange
  }

  /** Returns null if the partition needs nothing more in this round. */
  step(id: PartitionId, event: SettlerEvent, situation: Situation): SettlerAction | null {
    const entry = this.#entryOf(id)
    const { state } = entry
    entry.state = checking
    if (event.type === 'planned') return this.#planned(entry, event.partition, event.plan, situation)
    if (event.type === 'topicDeleted') return this.#release(entry)
    if (state.is === 'listing' && event.type === 'listed') {
      const listed = new Set(state.planned.chain.filter(one => isReplica(one, situation.self)).map(one => one.id))
      const keepsAll = event.offers.every(offer => listed.has(offer.id))
      return keepsAll ? this.#release(entry) : withdraw(entry, state.planned, situation)
    }
    if (state.is === 'withdrawn' && event.type === 'versionRaised') return this.#release(entry)
    if (state.is === 'withdrawn' && event.type === 'versionRefused') return withdraw(entry, state.planned, situation)
    return null
  }

  /** What health reports until `isDone`. */
  problem({ metadata, self }: Situation): NodeProblem {
    const waiting = [...this.#partitions.values()].filter(({ state }) => state.is === 'waiting')
    const absent = this.absent.sort((a, b) => a - b)
    if (waiting.length === 0 || absent.length === 0) {
      const message = `node ${self.nodeId} is still checking the replicas in its backup`
      return { code: 'CATCHING_UP', message, places: [], total: 0 }
    }
    const commands = absent.map(nodeId => `tidelog cluster remove ${nodeId} --dead --accept-data-loss`).join(' and ')
    const message = `the restore at node ${self.nodeId} waits for ${nodesText(absent)}, whose backup may have missing records. Restore and start it, or give it up with ${commands}`
    const places = waiting.slice(0, namedMax).map(({ id }) => placeOf(metadata, id))
    return { code: 'RESTORE_WAITING', message, places, total: waiting.length }
  }

  #planned(entry: Unsettled, partition: Partition, plan: Plan, situation: Situation): SettlerAction | null {
    if (plan.kind === 'change')
      return this.#expectsNode(situation) ? null : { do: 'restoreChain', before: partition, change: plan }
    if (plan.kind === 'wait') {
      entry.state = { is: 'waiting' }
      return null
    }
    if (entry.lastChange > this.#lastSavedChange) return null
    entry.state = { is: 'listing', planned: partition }
    return { do: 'listOffers' }
  }

  #expectsNode({ metadata, monotonicMs }: Situation): boolean {
    return [...this.#absentSinceMs].some(
      ([nodeId, sinceMs]) => metadata.nodes.get(nodeId)?.isUp === true && monotonicMs - sinceMs < silentMsMax,
    )
  }

  #release({ id, lastChange }: Unsettled): SettlerAction | null {
    if (lastChange > this.#lastSavedChange) return null
    this.#partitions.delete(partitionKey(id))
    return { do: 'release' }
  }

  #entryOf(id: PartitionId): Unsettled {
    return this.#partitions.get(partitionKey(id)) ?? { id, state: checking, lastChange: 0 }
  }
}

/**
 * Before this node drops a replica, it stops offering it, and then raises the partition's version. Another node, which
 * has not heard from the same nodes, may be about to choose that replica, and its command is then refused.
 */
function withdraw(entry: Unsettled, planned: Partition, { metadata }: Situation): SettlerAction | null {
  const current = metadata.partition(entry.id)
  if (current?.chain !== planned.chain) return null
  entry.state = { is: 'withdrawn', planned }
  return { do: 'raiseVersion', current }
}

export function placeOf({ topics }: Situation['metadata'], { topicId, index }: PartitionId) {
  const topic = topics.get(topicId)?.name ?? ''
  return { topic, text: `${topic}-${index}` }
}
