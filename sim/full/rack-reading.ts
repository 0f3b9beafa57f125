/** Consumers in every rack read the transactional topic, with both isolation levels, and are compared with a reader of the leader. */
import type { TransactionOracle } from '../transactions/oracle.ts'
import { inputTopic } from '../transactions/workload.ts'
import type { Feature, NodesCluster } from './cluster.ts'
import { RackConsumer } from './rack-consumers.ts'

const racks = ['a', 'b', 'c']
const caughtUpLimitMs = 60_000

export class RackReading implements Feature {
  readonly #cluster: NodesCluster
  readonly #oracle: TransactionOracle
  readonly #consumers: RackConsumer[] = []
  /**
   * Whether consumers occasionally rewind. Rereading old segments exposes them to replicas that a fault has left
   * incomplete.
   */
  #rewinds = true
  #isStopping = false

  constructor(cluster: NodesCluster, oracle: TransactionOracle) {
    this.#cluster = cluster
    this.#oracle = oracle
    for (const [nodeId, machine] of cluster.machines) machine.rack = racks[(nodeId - 1) % racks.length]!
  }

  async begin(): Promise<void> {
    for (const rack of racks)
      for (const isCommitted of [false, true]) this.#consumers.push(this.#start(rack, isCommitted))
  }

  /** Must be called after the transactions have ended. */
  async finish(): Promise<void> {
    const cluster = this.#cluster
    this.#rewinds = false
    const ofLeader = [this.#start('', false), this.#start('', true)]
    const end = Math.max(...cluster.engines.map(one => one.topicByName(inputTopic)?.partitions[0]?.highWatermark ?? 0))
    const behind = () => [...this.#consumers, ...ofLeader].find(({ position }) => position < end)
    await cluster.poll(() => behind() === undefined, 50, caughtUpLimitMs)
    this.#isStopping = true
    if (cluster.isBroken) return
    const stuck = behind()
    if (stuck !== undefined) return cluster.broken('stuck consumer', `${stuck.name} is at ${stuck.position} of ${end}`)
    for (const { name, seen, subscription } of this.#consumers) {
      const expected = ofLeader[+subscription.isCommitted]!.seen
      const offset = [...seen.keys(), ...expected.keys()].find(at => at < end && seen.get(at) !== expected.get(at))
      if (offset !== undefined)
        cluster.broken('replicas differ', `${name} saw ${seen.get(offset)} at ${offset}, not ${expected.get(offset)}`)
    }
  }

  #start(rack: string, isCommitted: boolean): RackConsumer {
    const cluster = this.#cluster
    const consumer = new RackConsumer(cluster, { topic: inputTopic, partition: 0, rack, isCommitted })
    cluster.spawn(async prng => {
      while (!this.#isStopping && !cluster.isBroken) {
        const records = await consumer.poll()
        if (isCommitted) this.#oracle.read(`${inputTopic}-0`, records)
        if (this.#rewinds && prng.chance(0.05))
          consumer.position = Math.max(consumer.position - prng.between(1, 100), 0)
      }
    })
    return consumer
  }
}
