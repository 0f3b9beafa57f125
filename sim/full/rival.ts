/** A second stateless cluster on the same bucket. Its nodes have the ids of the first one's, and neither cluster can reach the other. */
import type { NodeId } from '../../src/base/ids.ts'
import type { ObjectStore } from '../../src/io/object-store.ts'
import type { SimulatedBucket } from '../../src/io/testing/object-store.ts'
import { InProcessNetwork } from '../../src/node/in-process-network.ts'
import type { NodesCluster } from './cluster.ts'
import type { Machine } from './machine.ts'

export class Rival implements Disposable {
  readonly machines: readonly Machine[]
  readonly #network: InProcessNetwork
  #frozen: PromiseWithResolvers<void> | null = null

  constructor(cluster: NodesCluster, nodes: number) {
    const nodeIds = Array.from({ length: nodes }, (_, i) => (i + 1) as NodeId)
    this.#network = new InProcessNetwork(nodeIds, cluster.network.carry, cluster.memory)
    const connect = (isAlive?: () => boolean) => this.#held((cluster.bucket as SimulatedBucket).connect(isAlive))
    const own = { network: this.#network, bucket: { connect }, onEvent: () => {} }
    this.machines = nodeIds.map(nodeId => cluster.newMachine(nodeId, own))
  }

  get isServing(): boolean {
    return this.machines.every(({ incarnation }) => incarnation?.isServing === true)
  }

  start(): void {
    for (const machine of this.machines) machine.start()
  }

  /**
   * Makes the rival's object store requests hang. With `isParted`, its nodes are also partitioned from each other, and
   * so resume without a controller.
   */
  freeze(isParted: boolean): void {
    this.#frozen = Promise.withResolvers()
    if (isParted) this.#network.part(this.machines.map(({ nodeId }) => [nodeId]))
  }

  /** Lets the hanging requests continue. `reconnect` may be called before or after this. */
  wake(): void {
    this.#frozen?.resolve()
    this.#frozen = null
  }

  reconnect(): void {
    this.#network.part([])
  }

  [Symbol.dispose](): void {
    for (const machine of this.machines) machine.kill()
  }

  #held(store: ObjectStore): ObjectStore {
    const later = <T>(ask: () => Promise<T>) => this.#frozen?.promise.then(ask) ?? ask()
    return {
      put: (...request) => later(() => store.put(...request)),
      get: (...request) => later(() => store.get(...request)),
      list: (...request) => later(() => store.list(...request)),
      remove: keys => later(() => store.remove(keys)),
      close: () => store.close(),
    }
  }
}
