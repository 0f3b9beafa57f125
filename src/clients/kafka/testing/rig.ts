/**
 * Runs the client against real brokers in memory, in virtual time. Time passes by itself whenever nothing else can go on,
 * so a test simply awaits the client's calls. At its end the clients are closed, and must have left nothing behind.
 *
 *     it('…', rigged({ nodes: 3, topics: { t: 2 } }, async rig => {
 *       rig.network.once(apis.produce, async ({ forward }) => forward().then(() => 'cut'))
 *       await rig.connect().topic('t').produce({ value: 1 })
 *     }))
 */
import assert from 'node:assert/strict'
import { pbkdf2Sync } from 'node:crypto'
import { type AssembledBroker, assembleBroker } from '../../../assembly/broker.ts'
import { Prng } from '../../../base/prng.ts'
import type { Rope } from '../../../base/rope.ts'
import { decodeRecords } from '../../../broker/records/decode-records.ts'
import { inlineCompute } from '../../../broker/testing/inline-compute.ts'
import { ScriptedCluster } from '../../../broker/testing/scripted-cluster.ts'
import { clientOf, type TestClient } from '../../../broker/testing/test-broker.ts'
import { brokerConfigs } from '../../../config/configs.ts'
import { sleep } from '../../../io/clock.ts'
import { apis } from '../../../wire/api-keys.ts'
import type { Host } from '../api/host.ts'
import type { ConnectOptions, Kafka } from '../api/types.ts'
import { KafkaClient } from '../client.ts'
import { settingsOf } from '../core/settings.ts'
import { portableCodecs } from '../node/codecs.ts'
import { nodeContext, nodeHashes } from '../node/host.ts'
import { addressOfNode, Network } from './network.ts'
import { VirtualTime } from './virtual-time.ts'

export interface RigOptions {
  /** 1 by default. Partitions are led by the nodes in turn. */
  readonly nodes?: number
  /** Broker configs. */
  readonly set?: Record<string, string>
  /** Topics to create, with their numbers of partitions. */
  readonly topics?: Record<string, number>
  readonly seed?: number
  /** The test counts as hung after this virtual time. Two hours by default. */
  readonly limitMs?: number
}

/** Returns the body of a test. */
export function rigged(options: RigOptions, test: (rig: Rig) => Promise<unknown>): () => Promise<void> {
  return async () => {
    const clock = new VirtualTime()
    const cluster = await ScriptedCluster.open(clock, brokerConfigs(options.set ?? {}), options.nodes ?? 1)
    const rig = new Rig(clock, cluster, options.seed ?? 1)
    const run = async () => {
      for (const [name, partitions] of Object.entries(options.topics ?? {})) await rig.createTopic(name, partitions)
      await test(rig)
      await rig.finish()
    }
    await clock.drive(run(), options.limitMs ?? 7_200_000)
  }
}

export class Rig {
  readonly clock: VirtualTime
  /** Moves leaders, takes nodes out of the metadata, and has the partitions. */
  readonly cluster: ScriptedCluster
  readonly network: Network
  readonly host: Host
  /** What the clients have reported for lack of an `onError`. */
  readonly warnings: unknown[] = []
  /** Sends single requests to node 1, past the network. */
  readonly admin: TestClient
  readonly #brokers = new Map<number, AssembledBroker>()
  readonly #clients: Kafka[] = []
  readonly #faults: unknown[] = []
  readonly #timers = new Set<object>()
  readonly #keepAlives = new Set<object>()

  constructor(clock: VirtualTime, cluster: ScriptedCluster, seed: number) {
    this.clock = clock
    this.cluster = cluster
    for (const id of cluster.nodes.keys()) this.#start(id)
    this.admin = clientOf(this.#brokers.get(1) as AssembledBroker)
    this.network = new Network(clock, this.#brokers)
    this.host = {
      clock: {
        nowMs: () => clock.nowMs(),
        monotonicMs: () => clock.monotonicMs(),
        setTimer: (delayMs, task) => {
          const timer = clock.setTimer(delayMs, () => this.#timers.delete(timer) && task())
          this.#timers.add(timer)
          return { cancel: () => this.#timers.delete(timer) && timer.cancel() }
        },
      },
      random: new Prng(seed),
      codecs: portableCodecs,
      hashes: {
        ...nodeHashes,
        // Virtual time would not wait for the thread pool.
        derive: async (name, password, salt, count) =>
          pbkdf2Sync(password, salt, count, name === 'sha256' ? 32 : 64, name),
      },
      soon: task => void clock.setTimer(0, task),
      dial: (address, listener) => this.network.dial(address, listener),
      keepAlive: () => {
        const release = () => void this.#keepAlives.delete(release)
        this.#keepAlives.add(release)
        return release
      },
      context: nodeContext,
      warn: error => this.warnings.push(error),
    }
  }

  /** What the clients hold now. */
  get live(): { timers: number; sockets: number; keepAlives: number } {
    return { timers: this.#timers.size, sockets: this.network.sockets.size, keepAlives: this.#keepAlives.size }
  }

  get nowMs(): number {
    return this.clock.monotonicMs()
  }

  connect(options: ConnectOptions = {}, brokers: string | readonly string[] = addressOfNode(1)): Kafka {
    const kafka = new KafkaClient(this.host, settingsOf(brokers, options))
    this.#clients.push(kafka)
    return kafka
  }

  sleep(ms: number): Promise<void> {
    return sleep(this.clock, ms)
  }

  async until(isSo: () => unknown, limitMs = 120_000): Promise<void> {
    for (const untilMs = this.nowMs + limitMs; !isSo(); await this.sleep(10)) {
      assert.ok(this.nowMs < untilMs, `not so within ${limitMs} ms: ${isSo}`)
    }
  }

  /** The topic has a replica on each node. */
  async createTopic(name: string, numPartitions = 1, configs: Record<string, string> = {}): Promise<void> {
    const list = Object.entries(configs).map(([config, value]) => ({ name: config, value }))
    const topic = { name, numPartitions, replicationFactor: this.#brokers.size, assignments: [], configs: list }
    const { topics } = await this.admin.ask(apis.createTopics, 7, { topics: [topic], timeoutMs: 1000 })
    assert.equal(topics[0]?.errorCode, 0, topics[0]?.errorMessage ?? '')
  }

  /** The records that the broker has, read without the client. */
  async records(topic: string, partition = 0) {
    const limits = { recordsMax: 1e6, bytesMax: 1e9 }
    const { batches } = this.cluster.partition(topic, partition)
    const decoded = batches.map(({ header, bytes }) => decodeRecords(bytes, header.baseOffset, inlineCompute, limits))
    return (await Promise.all(decoded)).flatMap(({ records }) => records)
  }

  /** The same, as JSON values. */
  async values(topic: string, partition = 0): Promise<unknown[]> {
    return (await this.records(topic, partition)).map(({ value }) => value && JSON.parse(value.toString()))
  }

  async finish(): Promise<void> {
    await Promise.all(this.#clients.map(kafka => kafka.close()))
    await this.sleep(0)
    assert.deepEqual(this.live, { timers: 0, sockets: 0, keepAlives: 0 }, 'closed clients hold nothing')
    assert.deepEqual(this.#faults, [], 'no broker has failed')
  }

  #start(id: number): void {
    const onFault = (error: unknown) => void this.#faults.push(error)
    const call = async (to: number, frame: Rope) => (await this.#brokers.get(to)?.handlePeer(frame)) ?? assert.fail()
    const { clock, configs } = this.cluster
    const storage = this.cluster.node(id)
    storage.incarnation++
    const deps = { storage, clock, random: new Prng(id), compute: inlineCompute, configs, calls: { call } }
    this.#brokers.set(id, assembleBroker({ ...deps, onFault, onFatal: onFault }))
  }
}
