/**
 * Records what happened to the cluster's nodes while this node was running. The metadata has only their current state,
 * so each node records the changes that it observes, and the timeline merges the events of all nodes.
 */
import type { NodeId } from '../../base/ids.ts'
import type { NodeState } from '../../cluster/state/nodes.ts'

export const nodeEventKinds = [
  'joined',
  'started',
  'down',
  'controller',
  'draining',
  'undrained',
  'lost',
  'removed',
  'returned',
] as const

export interface NodeEvent {
  readonly kind: (typeof nodeEventKinds)[number]
  readonly nodeId: NodeId
  /** The Raft term for a `controller` event, otherwise the node's incarnation. */
  readonly epoch: number
  readonly atMs: number
}

export interface Members {
  readonly nodes: ReadonlyMap<
    NodeId,
    { readonly isUp: boolean; readonly incarnation: number; readonly state: NodeState }
  >
  /** -1 if there is no controller. */
  readonly controller: NodeId
  readonly term: number
}

/** Maximum number of stored events. The oldest are dropped first. */
export const eventsMax = 200

const stateEvents = { active: 'undrained', draining: 'draining', lost: 'lost' } as const

export class NodeEventLog {
  readonly #events: NodeEvent[] = []
  readonly #self: NodeId
  #nodes: Members['nodes']
  #term: number

  /** The initial state of the other nodes produces no events, because the times of earlier changes are unknown. */
  constructor(self: NodeId, { nodes, term }: Members, nowMs: number) {
    this.#self = self
    this.#nodes = new Map(nodes)
    this.#term = term
    const epoch = nodes.get(self)?.incarnation ?? 0
    this.#events.push({ kind: epoch === 1 && nodes.size > 1 ? 'joined' : 'started', nodeId: self, epoch, atMs: nowMs })
  }

  /** All events, oldest first. */
  get all(): readonly NodeEvent[] {
    return this.#events
  }

  update({ nodes, controller, term }: Members, atMs: number): void {
    const note = (kind: NodeEvent['kind'], nodeId: NodeId, epoch: number) => {
      if (this.#events.push({ kind, nodeId, epoch, atMs }) > eventsMax) this.#events.shift()
    }
    for (const [nodeId, { isUp, incarnation, state }] of nodes) {
      const before = this.#nodes.get(nodeId)
      if (before === undefined) note('joined', nodeId, incarnation)
      else if (incarnation !== before.incarnation) note('started', nodeId, incarnation)
      // Record down and returned events only for other nodes: a stalled node learns only afterwards that it was marked
      // down.
      if (before !== undefined && nodeId !== this.#self) {
        if (!isUp && before.isUp) note('down', nodeId, incarnation)
        if (isUp && !before.isUp && incarnation === before.incarnation) note('returned', nodeId, incarnation)
      }
      if (before !== undefined && state !== before.state) note(stateEvents[state], nodeId, incarnation)
    }
    for (const [nodeId, { incarnation }] of this.#nodes) if (!nodes.has(nodeId)) note('removed', nodeId, incarnation)
    this.#nodes = new Map(nodes)
    if (controller < 0 || term <= this.#term) return
    this.#term = term
    note('controller', controller, term)
  }
}

/** Observations within this interval count as one event, because nodes see a change at slightly different times. */
const sameEventMs = 30_000

/**
 * Returns each event once, oldest first, with the earliest time at which a node observed it. Events from the same
 * observer are never merged, because a node can be drained twice in a minute.
 */
export function mergeEvents(byNode: readonly (readonly NodeEvent[])[]): NodeEvent[] {
  const notes = byNode.flatMap((events, witness) => events.map(event => ({ event, witness })))
  const merged: NodeEvent[] = []
  const latest = new Map<string, { readonly atMs: number; readonly witnesses: Set<number> }>()
  for (const { event, witness } of notes.sort((a, b) => a.event.atMs - b.event.atMs)) {
    const key = `${event.kind === 'joined' ? 'started' : event.kind} ${event.nodeId} ${event.epoch}`
    const known = latest.get(key)
    if (known !== undefined && event.atMs - known.atMs < sameEventMs && !known.witnesses.has(witness)) {
      known.witnesses.add(witness)
      continue
    }
    latest.set(key, { atMs: event.atMs, witnesses: new Set([witness]) })
    merged.push(event)
  }
  return merged
}
