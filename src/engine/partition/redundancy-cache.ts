/**
 * Caches which replicas each partition has and lacks (`cluster/redundancy.ts`), until the partition's metadata or a
 * node changes. Metadata requests, metrics and health therefore take time proportional to the number of partitions, not
 * segments.
 */
import type { Partition } from '../../chain/segment.ts'
import type { Metadata } from '../../cluster/metadata.ts'
import { type NodeStates, type Redundancy, redundancyOf, sealSettlesMs } from '../../cluster/redundancy.ts'
import type { Clock } from '../../io/clock.ts'
import type { Node } from '../../node/node.ts'

export class ReplicationStatusCache {
  readonly #clock: Pick<Clock, 'nowMs'>
  readonly #node: () => Pick<Node, 'metadata' | 'peer'>
  #known = new WeakMap<Partition, Redundancy>()
  #nodes: NodeStates = new Map()
  /**
   * `#fingerprint` identifies the node states for which the cache `#known` was computed. `#seen` is the metadata
   * version at which those states were last checked.
   */
  #fingerprint = ''
  #seen: { readonly metadata: Metadata; readonly applied: number } | null = null

  constructor(clock: Pick<Clock, 'nowMs'>, node: () => Pick<Node, 'metadata' | 'peer'>) {
    this.#clock = clock
    this.#node = node
  }

  of(record: Partition): Redundancy {
    this.#followNodes()
    const known = this.#known.get(record)
    if (known?.untilMs === Number.POSITIVE_INFINITY) return known
    const nowMs = this.#clock.nowMs()
    // Use the cached value until it expires. An expiry too far ahead means that the clock was set back.
    if (known !== undefined && nowMs < known.untilMs && known.untilMs - nowMs < 2 * sealSettlesMs) return known
    const redundancy = redundancyOf(record, this.#nodes, nowMs)
    this.#known.set(record, redundancy)
    return redundancy
  }

  #followNodes(): void {
    const node = this.#node()
    const { metadata } = node
    if (this.#seen?.metadata === metadata && this.#seen.applied === metadata.applied) return
    this.#seen = { metadata, applied: metadata.applied }
    const nodes = new Map(metadata.nodes)
    // Use this node's actual disk id, because a node with a new disk replays a metadata log that still names its former
    // disk.
    const { nodeId, diskId } = node.peer
    const own = nodes.get(nodeId)
    if (own !== undefined) nodes.set(nodeId, { ...own, diskId })
    const fingerprint = Array.from(nodes, ([id, one]) => `${id} ${one.diskId} ${one.incarnation} ${one.isUp}`).join()
    if (fingerprint === this.#fingerprint) return
    this.#fingerprint = fingerprint
    this.#nodes = nodes
    this.#known = new WeakMap()
  }
}
