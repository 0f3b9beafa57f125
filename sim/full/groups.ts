/** Consumer groups on whole nodes, with the clients of `sim/single/group-clients.ts` and the oracle of `sim/single/group-oracle.ts`. */
import type { Prng } from '../../src/base/prng.ts'
import { offsetsTopicName } from '../../src/config/topic-names.ts'
import { groupMember, simpleCommitter } from '../single/group-clients.ts'
import { GroupOracle } from '../single/group-oracle.ts'
import { consumedTopic, type GroupContext, type GroupProcess, GroupWorkload } from '../single/group-workload.ts'
import type { Answer } from '../single/world.ts'
import { type Feature, type NodesCluster, startLimitMs } from './cluster.ts'

/** How long a client waits for a response. */
const answerMs = 4_000
const againMs = 100

export class Groups implements Feature {
  readonly #cluster: NodesCluster
  readonly #prng: Prng
  readonly #workload: GroupWorkload<GroupContext>
  #isStopping = false

  constructor(cluster: NodesCluster) {
    this.#cluster = cluster
    this.#prng = cluster.prng.fork()
    const prng = this.#prng
    this.#workload = new GroupWorkload(this.#ground(), {
      members: [prng.between(1, 3)],
      simple: 1,
      partitions: prng.between(1, 5),
      commitsMax: 1000,
      metadataBytesMax: 20,
      sessionMs: 1000,
      rebalanceMs: 600,
      pauseMs: 200,
      isStatic: prng.chance(0.3),
      replacesTopic: false,
    })
  }

  async begin(): Promise<void> {
    const cluster = this.#cluster
    const groups = this.#workload
    await cluster.createTopic(consumedTopic, 1, {})
    if (cluster.isBroken) return
    if ((await cluster.complete(this.#prepare(), startLimitMs)) === null) {
      return cluster.broken('no start', 'groups have no coordinator')
    }
    for (const [index, members] of groups.plan.members.entries()) {
      for (let i = 0; i < members; i++)
        cluster.spawn(prng => groupMember(groups, prng, `group-${index}`, `client-${i}`))
    }
    cluster.spawn(prng => simpleCommitter(groups, prng, 'simple'))
  }

  /** Creates the offsets topic with tiny segments, so that committed offsets also end up in sealed segments. */
  async #prepare(): Promise<void> {
    await this.#workload.makeTopic()
    const { storage } = (await this.#coordinator('simple')).node
    const topic = storage.topicByName(offsetsTopicName)
    if (topic === undefined) return
    await storage.configureTopic(topic.id, topic.version, new Map(topic.configs).set('tidelog.segment.records', '40'))
  }

  async finish(): Promise<void> {
    const cluster = this.#cluster
    const groups = this.#workload
    this.#isStopping = true
    const fetchAll = async () => {
      for (const group of groups.groups) {
        while ((await groups.fetch(await this.#coordinator(group), group)) === null) await cluster.sleep(againMs)
      }
    }
    if ((await cluster.complete(fetchAll(), startLimitMs)) === null && !cluster.isBroken) {
      cluster.broken('stuck', 'committed offsets cannot be fetched when all is well')
    }
  }

  #ground(): GroupContext {
    const cluster = this.#cluster
    const broken = (kind: string, text: string) => cluster.broken(kind, text)
    const oracle = new GroupOracle({ damageReported: false, syncFailed: false, report: broken })
    cluster.onRestore.push(() => oracle.take({ type: 'cluster restored' }))
    const isStopping = () => this.#isStopping
    return {
      get stopping() {
        return isStopping()
      },
      acceptsClients: true,
      open: new Map(),
      admitted: group => this.#coordinator(group),
      world: {
        sleep: ms => cluster.sleep(ms),
        count: what => cluster.count(`groups: ${what}`),
        broken,
        record: event => oracle.take(event),
        ask: (process, request) => cluster.unlessPaused(() => this.#ask(process, request)),
      },
    }
  }

  /** Finds a node that claims to be the group's coordinator. It may be a stale coordinator in a network partition. */
  async #coordinator(group = 'simple'): Promise<GroupProcess> {
    const cluster = this.#cluster
    for (; ; await cluster.sleep(againMs)) {
      const first = this.#prng.between(0, cluster.nodeIds.length)
      for (const nodeId of [...cluster.nodeIds.slice(first), ...cluster.nodeIds.slice(0, first)]) {
        const incarnation = cluster.machines.get(nodeId)?.incarnation
        if (incarnation?.isServing !== true || incarnation.broker === null || incarnation.engine === null) continue
        const process = {
          get alive() {
            return incarnation.isServing
          },
          node: { groups: incarnation.broker.groups, storage: incarnation.engine },
        }
        const found = await this.#ask(process, () => process.node.groups.find(group))
        if (found.kind === 'answered' && found.value === 'NONE') return process
      }
    }
  }

  #ask<T>(process: GroupProcess, request: () => Promise<T> | T): Promise<Answer<T>> {
    if (!process.alive) return Promise.resolve({ kind: 'dead' })
    return new Promise(resolve => {
      const timer = this.#cluster.scheduler.after(answerMs, () => resolve({ kind: 'dead' }))
      const settle = (answer: Answer<T>) => {
        timer.cancel()
        resolve(process.alive ? answer : { kind: 'dead' })
      }
      new Promise<T>(give => give(request())).then(
        value => settle({ kind: 'answered', value }),
        error => settle({ kind: 'failed', error: error as Error }),
      )
    })
  }
}
