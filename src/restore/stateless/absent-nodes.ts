/**
 * The controller of a stateless cluster removes nodes that stay down. They have no data that the object store lacks,
 * and may join again.
 */
import type { NodeId } from '../../base/ids.ts'
import { whyNotState } from '../../cluster/departures.ts'
import type { Node } from '../../node/node.ts'

export const absentMs = 300_000
const proposeMs = 5000

export class AbsentNodeRemover {
  /** Since when each node has been down, as this controller has observed it. A new controller starts counting again. */
  #downSinceMs = new Map<NodeId, number>()

  /**
   * Advances each overdue node by one step: first it is marked lost, then removed. A step that is not possible yet
   * waits for the next call.
   */
  check(node: Pick<Node, 'isLeader' | 'metadata' | 'request'>, monotonicMs: number, nowMs: number): void {
    const { isLeader, metadata } = node
    const down = isLeader ? [...metadata.nodes].filter(([, { isUp }]) => !isUp) : []
    this.#downSinceMs = new Map(down.map(([nodeId]) => [nodeId, this.#downSinceMs.get(nodeId) ?? monotonicMs]))
    for (const [nodeId, { state }] of down) {
      if (monotonicMs - (this.#downSinceMs.get(nodeId) as number) < absentMs) continue
      const change = {
        do: 'setNodeState',
        nodeId,
        state: state === 'lost' ? 'removed' : 'lost',
        acceptsDataLoss: false,
        nowMs,
      } as const
      if (whyNotState(metadata, change) === null) node.request(change, proposeMs, () => {})
    }
  }
}
