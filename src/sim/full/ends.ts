/**
 * A client that asks every node for the latest offsets of the main topic's partitions. No node may report a lower
 * offset than any node reported earlier.
 */
import type { Feature, NodesCluster } from './cluster.ts'
import type { KafkaGateway } from './door.ts'

const pauseMs = 250

export class LatestOffsetChecker implements Feature {
  readonly #cluster: NodesCluster
  readonly #door: KafkaGateway
  /** The highest latest offset reported so far, by partition. */
  readonly #stated = new Map<number, number>()
  #isStopping = false

  constructor(cluster: NodesCluster, door: KafkaGateway) {
    this.#cluster = cluster
    this.#door = door
  }

  async begin(): Promise<void> {
    this.#turn()
  }

  async finish(): Promise<void> {
    this.#isStopping = true
  }

  #turn(): void {
    if (this.#isStopping) return
    const door = this.#door
    door.after(pauseMs, () => this.#turn())
    if (this.#cluster.isPaused) return
    const partition = door.prng.between(0, door.partitions)
    const before = this.#stated.get(partition) ?? 0
    for (const node of door.nodes) {
      door.findEnd(node, partition, end => {
        if (end === null) return
        this.#cluster.count('ends stated')
        if (end < before)
          this.#cluster.broken('end went back', `p${partition}: node ${node} says ${end} after ${before}`)
        this.#stated.set(partition, Math.max(end, this.#stated.get(partition) ?? 0))
      })
    }
  }
}
