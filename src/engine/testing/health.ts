/** Real engines in virtual time, and what an operator does with them and asks of them. */
import assert from 'node:assert/strict'
import type { NodeId } from '../../base/ids.ts'
import { EngineCluster } from '../../broker/testing/engine-cluster.ts'
import { batchOf, errorIn } from '../../broker/testing/test-broker.ts'
import { sleep } from '../../io/clock.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import { apis } from '../../wire/api-keys.ts'
import type { BrokerEvent } from '../api/events.ts'
import type { PartitionApi, Topic } from '../api/storage.ts'
import { type ClusterView, viewCluster, viewCurrentCluster } from '../health/cluster-view.ts'

export class OperatedCluster implements AsyncDisposable {
  readonly events: (BrokerEvent & { readonly at: number })[] = []
  cluster!: EngineCluster
  readonly #time = new ManualClock()
  #passing: Promise<void> = Promise.resolve()
  #isOver = false

  static async start(count: number, set: Record<string, string> = {}): Promise<OperatedCluster> {
    const world = new OperatedCluster()
    world.#passing = (async () => {
      while (!world.#isOver) await world.#time.run(50)
    })()
    world.cluster = await EngineCluster.start(count, {
      set: { 'offsets.topic.num.partitions': '1', 'transaction.state.log.num.partitions': '1', ...set },
      clockOf: () => world.#time,
      onEvent: (at, event) => world.events.push({ ...event, at }),
    })
    await world.untilHealthy()
    return world
  }

  /** The first that runs. */
  get any() {
    return this.cluster.node(this.cluster.running[0] as number)
  }

  topic(name: string, at = this.any.engine.nodeId as number): Topic {
    return this.cluster.node(at).engine.topicByName(name) as Topic
  }

  partition(name: string, at?: number): PartitionApi {
    return this.topic(name, at).partitions[0] as PartitionApi
  }

  view(at = this.any.engine.nodeId as number): ClusterView {
    const { engine } = this.cluster.node(at)
    return viewCluster(engine, engine.topics(), 10)
  }

  /** As HTTP gives it. */
  health(at = this.any.engine.nodeId as number): Promise<ClusterView> {
    const { engine } = this.cluster.node(at)
    return viewCurrentCluster(engine, () => engine.topics(), 10)
  }

  wait(ms: number): Promise<void> {
    return sleep(this.#time, ms)
  }

  async until(what: string, isSo: () => boolean | Promise<boolean>): Promise<void> {
    for (let tries = 0; !(await isSo()); tries++) {
      if (tries === 2000) assert.fail(`waited in vain: ${what}; ${JSON.stringify(this.view().problems)}`)
      await this.wait(20)
    }
  }

  untilHealthy(): Promise<void> {
    return this.until('all say healthy', () => this.cluster.running.every(id => this.view(id).status === 'healthy'))
  }

  async create(name: string, replicas: number | readonly number[], configs: Record<string, string> = {}) {
    const placed =
      typeof replicas === 'number'
        ? { replicationFactor: replicas }
        : { replicationFactor: replicas.length, assignments: [replicas as NodeId[]] }
    const spec = { name, partitions: 1, ...placed, configs: new Map(Object.entries(configs)) }
    assert.equal((await this.any.engine.createTopic(spec)).error, 'NONE')
    await this.leaderOf(name)
  }

  /** When it takes requests. */
  async leaderOf(name: string) {
    const leads = (id: number) => this.topic(name, id) !== undefined && this.partition(name, id).isReady
    await this.until(`${name} has a leader`, () => this.cluster.running.some(leads))
    return this.cluster.node(this.cluster.running.find(leads) as number)
  }

  /** With acks=all, once; the error. */
  async produce(name: string, values: readonly string[]) {
    const { ask } = await this.leaderOf(name)
    const topicData = [{ name, partitionData: [{ index: 0, records: batchOf(values) }] }]
    const { responses } = await ask(apis.produce, 9, { acks: -1, timeoutMs: 5000, topicData })
    return errorIn(responses[0]?.partitionResponses[0])
  }

  async seal(name: string): Promise<void> {
    await (await this.leaderOf(name)).engine.seal(this.topic(name).id, 0)
  }

  /** A sealed segment for each list. */
  async write(name: string, ...segments: readonly (readonly string[])[]): Promise<void> {
    for (const values of segments) {
      assert.equal(await this.produce(name, values), 'NONE')
      await this.seal(name)
    }
  }

  /** While they are held, no sealed segment is copied. */
  holdCopies(areHeld: boolean): void {
    this.cluster.drops = (_to, message) =>
      areHeld && message.type === 'chain' && message.message.type === 'read' && message.message.epoch === null
  }

  /** Resolves at the moment in which the node is registered with an empty disk. */
  async replaceDisk(id: number): Promise<void> {
    await this.cluster.stop(id)
    await this.cluster.replaceDisk(id)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.cluster[Symbol.asyncDispose]()
    this.#isOver = true
    await this.#passing
  }
}
