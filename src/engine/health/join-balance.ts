/** Logs one event when a node that joined a cluster with partitions has received its share of them. */
import type { BalanceStatus } from '../../cluster/control/load-reports.ts'
import { loadOf } from '../../cluster/node-load.ts'
import type { Node } from '../../node/node.ts'
import type { ClusterEvent } from '../api/events.ts'

export class JoinBalanceReporter {
  readonly #onEvent: (event: ClusterEvent) => void
  #isOver = false

  constructor(onEvent: (event: ClusterEvent) => void) {
    this.#onEvent = onEvent
  }

  /** Used only during the first run of a node that joined an existing cluster. */
  update({ metadata, peer }: Pick<Node, 'metadata' | 'peer'>, { isSettled }: BalanceStatus): void {
    if (this.#isOver || !isSettled) return
    this.#isOver = true
    const partitions = metadata.allPartitions().length
    const { writers } = loadOf(metadata.loads, peer.nodeId)
    if (partitions > 0) this.#onEvent({ event: 'share', node: peer.nodeId, writes: writers, partitions })
  }
}
