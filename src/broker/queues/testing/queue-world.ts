/** Brokers in memory with a topic `jobs` and a group `workers`, for tests of queues. Time passes only while a call is awaited. */

import assert from 'node:assert/strict'
import type { AssembledBroker } from '../../../assembly/broker.ts'
import { assembleBroker, type BrokerOptions } from '../../../assembly/broker.ts'
import type { NodeId, Offset } from '../../../base/ids.ts'
import { Prng } from '../../../base/prng.ts'
import { ropeOf } from '../../../base/rope.ts'
import { brokerConfigs } from '../../../config/configs.ts'
import { offsetsTopicName } from '../../../config/topic-names.ts'
import { type GroupConfigValues, setGroupConfigs } from '../../../engine/api/group-configs.ts'
import type { Done } from '../../../engine/api/refusals.ts'
import { ManualClock } from '../../../io/testing/clock.ts'
import type { Acknowledgement, QueueCounts, TakenRecord, TakeRequest } from '../../../services/queues/model/api.ts'
import { type QueueService, queuesOf } from '../../../services/queues/service.ts'
import { type BatchOptions, buildBatch, type RecordDraft } from '../../../wire/build-batch.ts'
import { readBatchHeader } from '../../../wire/record-batch.ts'
import { inlineCompute } from '../../testing/inline-compute.ts'
import { ScriptedCluster } from '../../testing/scripted-cluster.ts'
import type { TestPartition } from '../../testing/test-storage.ts'

export const groupId = 'workers'
export const topic = 'jobs'

export interface WorldOptions extends Pick<BrokerOptions, 'access' | 'queueBytesMax'> {
  /** With one, it has no calls to other nodes. */
  readonly nodes?: number
  readonly partitions?: number
  readonly topicConfigs?: Readonly<Record<string, string>>
  readonly group?: GroupConfigValues
  readonly set?: Readonly<Record<string, string>>
}

export class QueueWorld implements AsyncDisposable {
  readonly clock: ManualClock
  readonly cluster: ScriptedCluster
  readonly reports: string[] = []
  /** Requests between nodes, by API key. */
  readonly calls = new Map<number, number>()
  /** Nodes whose requests and responses are lost. */
  readonly silent = new Set<number>()
  decompressions = 0
  readonly #brokers = new Map<number, AssembledBroker>()
  readonly #faults: unknown[] = []
  readonly #options: WorldOptions
  readonly #configs: BrokerOptions['configs']
  #starts = 0

  private constructor(options: WorldOptions, clock: ManualClock, cluster: ScriptedCluster) {
    this.#options = options
    this.#configs = cluster.configs
    this.clock = clock
    this.cluster = cluster
    for (const id of cluster.nodes.keys()) this.#start(id)
  }

  static async start(options: WorldOptions = {}): Promise<QueueWorld> {
    const clock = new ManualClock()
    const configs = brokerConfigs({ 'offsets.topic.num.partitions': '1', ...options.set })
    const world = new QueueWorld(options, clock, await ScriptedCluster.open(clock, configs, options.nodes ?? 1))
    await world.createTopic(topic, options.partitions, options.topicConfigs)
    await world.until(world.broker().groups.find(groupId))
    if (options.group !== undefined) await world.configure(options.group)
    return world
  }

  broker(node = 1): AssembledBroker {
    return this.#brokers.get(node) as AssembledBroker
  }

  queues(node = 1): QueueService {
    return queuesOf(this.broker(node).gateway('User:ada'))
  }

  partition(index = 0, name = topic): TestPartition {
    return this.cluster.partition(name, index)
  }

  /** Where the coordinator stores the queues. */
  get stateLog(): TestPartition {
    return this.cluster.partition(offsetsTopicName, 0)
  }

  async createTopic(name: string, partitions = 1, configs: Readonly<Record<string, string>> = {}): Promise<void> {
    const replicationFactor = this.#options.nodes ?? 1
    const spec = { name, partitions, replicationFactor, configs: new Map(Object.entries(configs)) }
    assert.equal((await this.cluster.node(1).createTopic(spec)).error, 'NONE')
  }

  async configure(values: GroupConfigValues, group = groupId): Promise<void> {
    assert.equal(await setGroupConfigs({ storage: this.cluster.node(1), configs: this.#configs }, group, values), null)
  }

  /** Appends one batch. */
  async add(records: readonly (string | RecordDraft)[], index = 0, options: BatchOptions = {}): Promise<void> {
    const drafts = records.map(record => (typeof record === 'string' ? { value: record } : record))
    await this.addBatch(buildBatch(drafts, { baseTimestamp: this.clock.nowMs(), ...options }), index)
  }

  async addBatch(batch: Buffer, index = 0): Promise<void> {
    await this.partition(index).append({ header: readBatchHeader(batch), bytes: ropeOf(batch) }, -1)
  }

  async take(request: Partial<TakeRequest> = {}, node = 1): Promise<readonly TakenRecord[]> {
    return ok(await this.until(this.queues(node).take({ groupId, topic, recordsMax: 100, ...request }))).records
  }

  /** The error of each. */
  async acknowledge(
    records: readonly Pick<TakenRecord, 'receipt'>[],
    type: Acknowledgement['type'] = 'accept',
    node = 1,
  ): Promise<string[]> {
    const all = records.map(({ receipt }) => ({ receipt, type }))
    return ok(await this.until(this.queues(node).acknowledge(groupId, topic, all))).results.map(({ error }) => error)
  }

  /** Of the first partition. Node 1 must be the coordinator. */
  async reset(start: number): Promise<void> {
    const { queueStorage } = this.broker()
    const resets = [{ topicId: this.partition().topicId, partition: 0, start: start as Offset }]
    const outcome = await this.until(queueStorage.local.reset(groupId, true, () => resets))
    assert.ok('fenced' in outcome)
    await queueStorage.tellLeaders(groupId, outcome.fenced)
  }

  async counts(index = 0, node = 1): Promise<QueueCounts> {
    const described = ok(await this.until(this.queues(node).describe(groupId, topic))).partitions[index]
    return described?.counts ?? assert.fail(described?.problem ?? 'no such partition')
  }

  /** The result, while time passes. */
  async until<T>(work: Promise<T>, msMax = 60_000): Promise<T> {
    const pending = watched(work)
    await this.clock.run(0)
    for (let ms = 0, step = 1; ms < msMax && !pending.isOver; ms += step, step = Math.min(2 * step, 100))
      await this.clock.run(step)
    assert.deepEqual(this.#faults, [])
    assert.ok(pending.isOver, `no result in ${msMax} ms`)
    return work
  }

  /** Stops a node gracefully, and starts it again. */
  async restart(node = 1): Promise<void> {
    await this.until(this.broker(node).close())
    this.#start(node)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.silent.clear()
    await this.until(Promise.all([...this.#brokers.values()].map(broker => broker.close())))
  }

  /** Ends the process of an embedded broker: its queues store nothing more. */
  async crash(): Promise<void> {
    for (const queue of this.broker().queues.loaded.all()) queue.writes.refused()
    await this.until(this.broker().close())
    this.#start(1, true)
  }

  #start(id: number, mayJobHaveCrashed = false): void {
    const { nodes = 1, access, queueBytesMax } = this.#options
    const storage = this.cluster.node(id)
    storage.incarnation++
    const call: NonNullable<BrokerOptions['calls']>['call'] = (to: NodeId, frame, timeoutMs) => {
      const key = Buffer.concat(frame.chunks).readInt16BE(0)
      this.calls.set(key, (this.calls.get(key) ?? 0) + 1)
      const isLost = () => this.silent.has(to) || this.silent.has(id)
      return new Promise((resolve, reject) => {
        const timer = this.clock.setTimer(timeoutMs, () => reject(new Error(`node ${to} does not respond`)))
        if (isLost()) return
        const responding = this.broker(to).handlePeer(frame)
        responding.then(response => {
          if (response === null || isLost()) return
          timer.cancel()
          resolve(response)
        }, reject)
      })
    }
    const decompress: typeof inlineCompute.decompress = (...job) => {
      this.decompressions++
      return inlineCompute.decompress(...job)
    }
    const broker = assembleBroker({
      storage,
      clock: this.clock,
      random: new Prng(++this.#starts),
      compute: { ...inlineCompute, decompress },
      configs: this.#configs,
      mayJobHaveCrashed,
      calls: nodes === 1 ? null : { call },
      ...(access === undefined ? {} : { access }),
      ...(queueBytesMax === undefined ? {} : { queueBytesMax }),
      onReport: what => this.reports.push(what),
      onFault: error => this.#faults.push(error),
      onFatal: error => this.#faults.push(error),
    })
    this.#brokers.set(id, broker)
  }
}

export function ok<T>(outcome: Done<T>): T {
  if (outcome.error !== 'NONE') assert.fail(JSON.stringify(outcome))
  return outcome as T
}

export function watched(work: Promise<unknown>): { isOver: boolean } {
  const state = { isOver: false }
  const mark = () => {
    state.isOver = true
  }
  work.then(mark, mark)
  return state
}

export const valuesOf = (records: readonly { readonly value: unknown }[]) => records.map(({ value }) => String(value))

export const numbered = (count: number, from = 0) => Array.from({ length: count }, (_, i) => `job ${from + i}`)
