/** Several brokers over one engine (`scripted-cluster.ts`), each with a client, and the calls between them. */

import type { AssembledBroker } from '../../assembly/broker.ts'
import { assembleBroker } from '../../assembly/broker.ts'
import { TidelogError } from '../../base/errors.ts'
import type { NodeId } from '../../base/ids.ts'
import { Prng } from '../../base/prng.ts'
import type { Rope } from '../../base/rope.ts'
import { brokerConfigs } from '../../config/configs.ts'
import { sleep } from '../../io/clock.ts'
import type { Calls } from '../../io/network.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import { ScriptedCluster, type ScriptedNode } from './scripted-cluster.ts'
import { clientOf, noCompute, type TestClient } from './test-broker.ts'

export interface TestNode extends TestClient {
  readonly broker: AssembledBroker
  readonly storage: ScriptedNode
  readonly clock: ManualClock
}

export class ScriptedBrokers {
  readonly clock: ManualClock
  readonly cluster: ScriptedCluster
  readonly faults: unknown[] = []
  /** Frames between nodes that are lost: the request, or the answer to what was done. */
  loses: 'nothing' | 'requests' | 'answers' = 'nothing'
  /** How many calls there were to each node. */
  readonly called = new Map<number, number>()
  readonly #set: Record<string, string>
  readonly #nodes = new Map<number, TestNode>()
  #starts = 0

  private constructor(clock: ManualClock, cluster: ScriptedCluster, set: Record<string, string>) {
    this.clock = clock
    this.cluster = cluster
    this.#set = set
    for (const id of cluster.nodes.keys()) this.start(id)
  }

  static async open(count: number, set: Record<string, string> = {}): Promise<ScriptedBrokers> {
    const clock = new ManualClock()
    return new ScriptedBrokers(clock, await ScriptedCluster.open(clock, brokerConfigs(set), count), set)
  }

  node(id: number): TestNode {
    const node = this.#nodes.get(id)
    if (node === undefined) throw new Error(`node ${id} does not run`)
    return node
  }

  /** A new process for a node of the cluster. */
  start(id: number): TestNode {
    const storage = this.cluster.node(id)
    storage.incarnation++
    const broker = assembleBroker({
      storage,
      clock: this.clock,
      random: new Prng(++this.#starts),
      compute: noCompute,
      configs: brokerConfigs(this.#set),
      calls: this.#calls(),
      onFault: error => this.faults.push(error),
      onFatal: error => this.faults.push(error),
    })
    const node = { broker, storage, clock: this.clock, ...clientOf(broker) }
    this.#nodes.set(id, node)
    return node
  }

  /** Its process is gone, and nobody has noticed yet; `cluster.down` is when they do. */
  kill(id: number): void {
    this.#nodes.delete(id)
  }

  async close(): Promise<void> {
    await Promise.all([...this.#nodes.values()].map(({ broker }) => broker.close()))
  }

  #calls(): Calls {
    return {
      call: async (to: NodeId, frame: Rope, timeoutMs: number) => {
        this.called.set(to, (this.called.get(to) ?? 0) + 1)
        const node = this.#nodes.get(to)
        const isLost = this.loses !== 'nothing'
        const answer = node === undefined || this.loses === 'requests' ? null : await node.broker.handlePeer(frame)
        if (answer !== null && !isLost) return answer
        await sleep(this.clock, timeoutMs)
        throw new TidelogError('TIMED_OUT', `node ${to} does not answer`)
      },
    }
  }
}

/** The answer, while time goes on. */
export async function passing<T>({ clock }: ScriptedBrokers, asked: Promise<T>, msMax = 40_000): Promise<T> {
  let isOver = false
  const mark = () => {
    isOver = true
  }
  asked.then(mark, mark)
  for (let ms = 0; ms < msMax && !isOver; ms += 10) await clock.run(10)
  if (!isOver) throw new Error(`not answered in ${msMax} ms`)
  return asked
}
