/**
 * A client that asks every node for the latest offsets of the main topic's partitions. No node may report a lower
 * offset than any node reported earlier.
 */
import type { Feature, NodesCluster } from './cluster.ts'
import type { KafkaGateway } from './kafka-gateway.ts'

const pauseMs = 250

export class LatestOffsetChecker implements Feature {
  readonly #cluster: NodesCluster
  readonly #gateway: KafkaGateway
  /** The highest latest offset reported so far, by partition. */
  readonly #stated = new Map<number, number>()
  #isStopping = false

  constructor(cluster: NodesCluster, gateway: KafkaGateway) {
    this.#cluster = cluster
    this.#gateway = gateway
  }

  async begin(): Promise<void> {
    this.#turn()
  }

  async finish(): Promise<void> {
    this.#isStopping = true
  }

  #turn(): void {
    if (this.#isStopping) return
    const gateway = this.#gateway
    gateway.after(pauseMs, () => this.#turn())
    if (this.#cluster.isPaused) return
    const partition = gateway.prng.between(0, gateway.partitions)
    const before = this.#stated.get(partition) ?? 0
    for (const node of gateway.nodes) {
      gateway.findEnd(node, partition, end => {
        if (end === null) return
        this.#cluster.count('ends stated')
        if (end < before)
          this.#cluster.broken('end went back', `p${partition}: node ${node} says ${end} after ${before}`)
        this.#stated.set(partition, Math.max(end, this.#stated.get(partition) ?? 0))
      })
    }
  }
}
