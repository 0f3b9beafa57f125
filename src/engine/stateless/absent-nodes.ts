/** The controller of a stateless cluster removes nodes that stay away. They have nothing that the object store lacks, and may join again. */
import type { NodeId } from '../../base/ids.ts'
import { whyNotState } from '../../cluster/departures.ts'
import type { Node } from '../../node/node.ts'

export const absentMs = 300_000
const proposeMs = 5000

export class AbsentNodes {
  /** As this controller has seen it; the next one counts anew. */
  #downSinceMs = new Map<NodeId, number>()

  /** Takes each overdue node one step further: first it is lost, then removed. A step that is not possible yet waits for the next call. */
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
