/**
 * A cluster embedded in a program, for testing how clients behave when brokers fail. Each node is a complete broker
 * with its own ports for Kafka clients. Disks are in memory, and the links between nodes have no latency.
 *
 *     startCluster ── add, kill, restart, partition, heal … ── close
 */

import { TidelogError } from '../../base/errors.ts'
import type { NodeId } from '../../base/ids.ts'
import { OpenQueues } from '../../clients/queue/open-queues.ts'
import { queueOpener } from '../../clients/queue/queue.ts'
import type { OpenQueue } from '../../clients/queue/queue-types.ts'
import { type NodeIdentity, newIdentity, randomId, saveIdentity } from '../../cluster/identity.ts'
import type { DepartureRequest } from '../../engine/api/departures.ts'
import type { PartitionApi } from '../../engine/api/storage.ts'
import type { Engine } from '../../engine/engine.ts'
import { isQuorumComplete } from '../../engine/quorum.ts'
import { sleep } from '../../io/clock.ts'
import { InProcessNetwork } from '../../node/in-process-network.ts'
import { admit } from '../../node/joining/admission.ts'
import { joiningDiskId, saveAdmission } from '../../node/joining/join.ts'
import { nodeClock } from '../../platform/clock.ts'
import { nodeRandom } from '../../platform/random.ts'
import { setImmediate } from '../../platform/real-time.ts'
import { addressText } from '../../platform/sockets/address.ts'
import { TcpBalancer } from '../../platform/sockets/tcp-balancer.ts'
import type { QueueCall } from '../../server/net/queue-call.ts'
import type { Gateway } from '../../services/gateway/gateway.ts'
import { anyNode } from '../../wire/peer-join.ts'
import type { EmbeddedBroker, TopicOptions } from '../broker.ts'
import { type TestClock, testClock } from '../clock.ts'
import { ConsumerStarts } from '../consumer-starts.ts'
import { shown, throwWithOptionNames, wrongUse } from '../failure.ts'
import { withWorkingSockets } from '../fake-ticks.ts'
import { ProcessKeepAlive } from '../keep-alive.ts'
import { MemoryDisk } from '../memory-disk.ts'
import { embeddedTransport, lastJobs } from '../queue-transport.ts'
import { type WithStore, withStore } from '../store.ts'
import { type ClientTls, clientTls } from '../tls.ts'
import { createMissingUsers } from '../users.ts'
import {
  type AddBrokerOptions,
  brokersMax,
  type CheckedClusterOptions,
  type ClusterStartOptions,
  checkAddOptions,
  checkClusterOptions,
} from './cluster-options.ts'
import { ClusterMember, type MemberDeps } from './member.ts'
import { SharedClock } from './shared-clock.ts'

/**
 * One broker of a cluster: the object that `startBroker` returns, without the methods that replace its state or close
 * it.
 */
export type ClusterBroker = Omit<EmbeddedBroker, 'snapshot' | 'reset' | 'wipe' | 'close' | typeof Symbol.asyncDispose>

/** The timeout for every wait on the cluster. */
const waitMsMax = 30_000
const pollMs = 2

/**
 * Starts a cluster in this process. Resolves when it serves Kafka clients and, with three brokers, tolerates the
 * failure of any one. Nothing is left open after `close()`.
 *
 *     await using cluster = await startCluster({ brokers: 3 })
 *     const client = new Kafka({ brokers: cluster.brokers })
 *     await cluster.createTopic('orders')
 *     await cluster.kill(await cluster.writerOf('orders', 0))
 *
 * Throws a `TidelogError` with the code `CONFIG` for invalid options.
 */
export async function startCluster(options: ClusterStartOptions = {}): Promise<TestCluster> {
  const checked = checkClusterOptions(options)
  return withWorkingSockets(async () => {
    const { oneAddress, settings } = checked
    const { host } = settings
    const balancer = oneAddress && (await TcpBalancer.open({ host, port: oneAddress.port, portOption: 'oneAddress' }))
    const advertise = balancer && { host, port: balancer.port }
    try {
      const stored = await withStore({ ...checked, settings: { ...settings, advertise } })
      return await TestCluster.start(stored, { ...options }, balancer)
    } catch (error) {
      await balancer?.[Symbol.asyncDispose]()
      throw error
    }
  }).catch(throwWithOptionNames)
}

/** A running cluster; see `startCluster`. Its brokers are numbered from 1 on. */
export class TestCluster implements AsyncDisposable {
  readonly #queues = new OpenQueues()
  /** Like a broker's `queue`, but through any available broker, so the workers keep running when brokers are killed. */
  readonly queue: OpenQueue = queueOpener({
    transport: () => embeddedTransport((work, call) => this.#withGateway(work, call)),
    open: this.#queues,
  })
  /** The calendar time of all brokers. Advancing it needs a majority of them. */
  readonly clock: TestClock
  readonly #members: Map<number, ClusterMember>
  readonly #options: CheckedClusterOptions
  /** The options as the program passed them. */
  readonly #given: ClusterStartOptions
  readonly #removeStore: () => Promise<void>
  #adding = 0
  /** The Raft voters, as last reported by a running broker. */
  #voters: readonly number[]
  readonly #network: InProcessNetwork
  readonly #balancer: TcpBalancer | null
  readonly #shared: Pick<MemberDeps, 'clock' | 'testClock' | 'starts' | 'serving' | 'majority'>
  readonly #brokersClock = new SharedClock(nodeClock)
  readonly #awake = new ProcessKeepAlive()
  #closing: Promise<void> | null = null

  private constructor(
    members: Map<number, ClusterMember>,
    network: InProcessNetwork,
    { options, removeStore }: WithStore<CheckedClusterOptions>,
    given: ClusterStartOptions,
    balancer: TcpBalancer | null,
  ) {
    this.#members = members
    this.#network = network
    this.#options = options
    this.#given = given
    this.#removeStore = removeStore
    this.#voters = options.nodeIds
    this.#balancer = balancer
    this.clock = testClock(options.time, () => {
      this.#assertOpen()
      if (this.#serving.length === 0) throw noMajority()
      return this.#serving.map(({ parts }) => parts)
    })
    const majority = () => this.#together.map(({ nodeId }) => nodeId)
    const serving = () => this.#serving.map(({ parts }) => parts.server)
    this.#shared = { clock: this.#brokersClock, testClock: this.clock, starts: new ConsumerStarts(), serving, majority }
    if (balancer !== null) balancer.targets = () => this.#balanced.map(({ kafka }) => kafka)
  }

  /** @internal */
  static async start(
    checked: WithStore<CheckedClusterOptions>,
    given: ClusterStartOptions,
    balancer: TcpBalancer | null,
  ): Promise<TestCluster> {
    const { options } = checked
    const { onFatal } = given
    const { nodeIds, memoryBytesMax } = options
    const network = new InProcessNetwork(nodeIds, (_from, _to, arrive) => void setImmediate(arrive))
    const clusterId = randomId(nodeRandom)
    const members = new Map<number, ClusterMember>()
    const cluster = new TestCluster(members, network, checked, given, balancer)
    for (const nodeId of nodeIds) {
      const disk = new MemoryDisk(memoryBytesMax)
      // The first broker founds the cluster, and the others join it.
      const isGuest = nodeId !== nodeIds[0]
      if (options.settings.isStateless !== true)
        await saveIdentity(disk, { ...newIdentity(nodeRandom, nodeId), clusterId, isGuest })
      members.set(nodeId, new ClusterMember({ nodeId, disk, network, options, nodeIds, onFatal, ...cluster.#shared }))
    }
    try {
      await cluster.#awake.during(async () => {
        await Promise.all([...members.values()].map(member => member.start()))
        await cluster.#until('the cluster was complete', () => cluster.#isComplete || null)
        const [any] = cluster.#serving
        if (any !== undefined) await createMissingUsers(any.engine.security, options.users)
      })
      return cluster
    } catch (error) {
      await cluster.close()
      throw error
    }
  }

  /**
   * `host:port` of each broker for Kafka clients, ordered by broker number. The addresses stay the same across
   * restarts.
   */
  get brokers(): string[] {
    return [...this.#members.values()].map(member => member.address)
  }

  /** `brokers` as one comma-separated string. */
  get bootstrap(): string {
    return this.brokers.join(',')
  }

  /** With the option `oneAddress`, the `host:port` that all brokers advertise; else null. */
  get oneAddress(): string | null {
    const { advertise } = this.#options.settings
    return advertise && addressText(advertise)
  }

  /** The URL of the schema registry at the first broker that is serving. Every broker has the same schemas. */
  get schemaRegistry(): string {
    const serving = [...this.#members].find(([, member]) => member.broker !== null)
    return this.broker(serving?.[0] ?? 1).schemaRegistry
  }

  /** Like a broker's `tlsFor`. The result is valid for all brokers, also after restarts. */
  tlsFor(user?: string): ClientTls {
    return clientTls(this.#options.tls, user)
  }

  /**
   * The API of a single broker: records, faults and calls. Throws `CLOSED` while that broker is not serving. After a
   * restart it returns a new object.
   */
  broker(id: number): ClusterBroker {
    const member = this.#member(id)
    if (member.broker === null) throw member.trouble
    return member.broker
  }

  /**
   * Like a broker's `createTopic`, through any available broker. In a cluster of three, every partition has three
   * replicas.
   */
  async createTopic(name: string, options: TopicOptions = {}): Promise<void> {
    const broker = this.anyBroker()
    await this.#awake.during(() => broker.createTopic(name, options))
  }

  /** @internal The first broker that serves on the side of the majority. */
  anyBroker(): EmbeddedBroker {
    this.#assertOpen()
    const [broker] = this.#serving
    if (broker === undefined) throw noMajority()
    return broker
  }

  /**
   * The number of the broker that writes a partition, which Kafka calls its leader. After a failure this waits for the
   * next leader. During a network partition it returns a broker on the majority side. Throws `NOT_FOUND`, or
   * `TIMED_OUT` after 30 s.
   */
  async writerOf(topic: string, partition: number): Promise<number> {
    const what = `partition ${shown(partition)} of the topic ${shown(topic)}`
    return this.#until(`${what} has a writer`, async () => {
      const places = this.#serving.map(({ engine }) => ({ engine, at: partitionOf(engine, topic, partition) }))
      const known = places.find(({ at }) => at !== undefined)
      const [any] = places
      if (known === undefined && any !== undefined && (await isCurrent(any.engine))) {
        if (partitionOf(any.engine, topic, partition) === undefined)
          throw new TidelogError('NOT_FOUND', `There is no ${what}.`)
      }
      // Choose the highest leader epoch, because a deposed leader may not know yet that it was replaced.
      const writers = places.filter(({ at }) => at?.isReady === true)
      writers.sort((a, b) => (b.at?.leaderEpoch ?? 0) - (a.at?.leaderEpoch ?? 0))
      return writers[0]?.engine.nodeId ?? null
    })
  }

  /**
   * Adds a broker, as `tidelog start --join` does, and resolves with its number when it serves clients. It needs a majority, and throws
   * `TIMED_OUT` after 30 s without one.
   */
  async add(options: AddBrokerOptions = {}): Promise<number> {
    this.#assertOpen()
    const { settings, racks } = checkAddOptions(this.#given, options)
    if (this.#members.size + this.#adding >= brokersMax) throw wrongUse(`A cluster has ${brokersMax} brokers at most.`)
    const disk = new MemoryDisk(this.#options.memoryBytesMax)
    this.#adding++
    // A stateless broker starts with an empty disk and finds its cluster without a join.
    const free = (Math.max(...this.#network.nodeIds, ...this.#members.keys()) + this.#adding) as NodeId
    const joining = this.#options.settings.isStateless === true ? Promise.resolve({ nodeId: free }) : this.#join(disk)
    const { nodeId } = await joining.finally(() => this.#adding--)
    this.#assertOpen()
    // Take only the broker configs and rack from the new options. The other settings, such as the TLS certificates,
    // stay the cluster's.
    const own = { ...this.#options, settings: { ...this.#options.settings, broker: settings.broker }, racks }
    const deps = { nodeId, disk, network: this.#network, options: own, nodeIds: [nodeId], onFatal: this.#given.onFatal }
    const member = new ClusterMember({ ...deps, ...this.#shared })
    this.#members.set(nodeId, member)
    await withWorkingSockets(() => this.#awake.during(() => this.#begin([member])))
    await this.#until(`all brokers know broker ${nodeId}`, () => {
      const isKnown = ({ engine }: EmbeddedBroker) => engine.nodes().some(node => node.nodeId === nodeId)
      const hasItsVote = this.#together.length < this.#members.size || this.#isComplete
      return (member.broker !== null && this.#serving.every(isKnown) && hasItsVote) || null
    })
    return nodeId
  }

  /**
   * Drains a broker and removes it permanently, as `tidelog cluster drain --wait` and `remove` do. A killed broker is
   * removed as dead. Throws `REFUSED` if too few brokers would be left for a topic, or if records would be lost.
   */
  async remove(id: number): Promise<void> {
    const member = this.#member(id)
    const { nodeId } = member
    const other = () => this.#serving.find(({ engine }) => engine.nodeId !== nodeId)?.engine
    const change = (action: DepartureRequest['action']) =>
      this.#until(`a majority of the brokers lets broker ${id} leave`, async () => {
        const result = await (other() ?? member.broker?.engine)?.health.departures.change({ nodeId, action })
        if (result === undefined || result.error === 'REQUEST_TIMED_OUT') return null
        if (result.error !== 'NONE') throw new TidelogError('REFUSED', `Broker ${id} stays: ${result.message}.`)
        return result
      })
    if (member.isRunning) {
      await change('drain')
      const drains = () => other()?.health.departures.drains() ?? []
      await this.#until(
        `broker ${id} is drained`,
        () => drains().find(one => one.nodeId === nodeId && one.isRemovable) ?? null,
      )
      // Stop the drained broker before removing it, or it would fail with an error when it learns of its removal.
      await withWorkingSockets(() => this.#awake.during(() => member.stop()))
    }
    this.#members.delete(id)
    try {
      await this.#until(
        `broker ${id} is down`,
        () =>
          other()
            ?.nodes()
            .find(one => one.nodeId === nodeId && !one.isUp) ?? null,
      )
      await change('remove dead')
    } catch (error) {
      this.#members.set(id, member)
      throw error
    }
    await this.#until(
      `all brokers know that broker ${id} has left`,
      () => this.#serving.every(({ engine }) => engine.nodes().every(one => one.nodeId !== nodeId)) || null,
    )
  }

  async #join(disk: MemoryDisk): Promise<NodeIdentity> {
    const diskId = await joiningDiskId(disk, nodeRandom)
    const admitted = await this.#until('a majority of the brokers admits another', async () => {
      const engine = this.#serving[0]?.engine
      if (engine === undefined) return null
      const admitter = { node: engine.node, clusterId: engine.identity.clusterId, known: () => [] }
      const response = await admit(admitter, { diskId, wanted: anyNode, dialBack: async () => null })
      if (response.is === 'refused') throw new TidelogError('REFUSED', response.why)
      return response.is === 'admitted' ? response : null
    })
    return saveAdmission(disk, nodeRandom, diskId, admitted)
  }

  /**
   * Kills brokers as if their processes were killed: immediately, without notifying clients or other brokers. Their
   * stored data remains. A broker that is not running is ignored.
   */
  async kill(...ids: readonly number[]): Promise<void> {
    this.#assertOpen()
    await this.#awake.during(() => all(this.#chosen(ids).map(member => member.kill())))
  }

  /**
   * Restarts the given brokers, or all killed brokers if none is given. A running broker is first shut down gracefully,
   * so that others take over its partitions. Resolves when the brokers serve clients again. If no majority is running
   * and connected, it resolves without that, and they serve once a majority is back.
   */
  async restart(...ids: readonly number[]): Promise<void> {
    this.#assertOpen()
    const chosen = ids.length > 0 ? this.#chosen(ids) : [...this.#members.values()].filter(member => !member.isRunning)
    await this.#awake.during(async () => {
      for (const member of chosen.filter(({ isRunning }) => isRunning)) {
        await member.stop()
        await this.#begin([member])
      }
      await this.#begin(chosen.filter(({ isRunning }) => !isRunning))
    })
  }

  /**
   * For a cluster with `stateless: true`: kills the given brokers (all by default), erases their disks and starts them
   * again. Nothing that was acknowledged is lost. Resolves as `restart` does. A cluster that has lost most but not all
   * of its disks waits ten seconds before it starts from the object store.
   */
  async wipe(...ids: readonly number[]): Promise<void> {
    this.#assertOpen()
    if (this.#options.settings.isStateless !== true)
      throw wrongUse('wipe() needs a cluster that was started with stateless: true.')
    const chosen = ids.length > 0 ? this.#chosen(ids) : [...this.#members.values()]
    await this.#awake.during(async () => {
      await all(chosen.map(member => member.wipe()))
      await this.#begin(chosen)
    })
  }

  /**
   * Simulates a network partition: brokers in different groups cannot reach each other. Brokers that are not listed
   * form one more group. Clients can still reach all brokers. Replaces any previous partition.
   */
  partition(...groups: readonly (readonly number[])[]): void {
    this.#assertOpen()
    const sides = groups.map(group => this.#chosen(group).map(({ nodeId }) => nodeId))
    const named = sides.flat()
    const twice = named.find((nodeId, index) => named.indexOf(nodeId) !== index)
    if (twice !== undefined) throw wrongUse(`partition() has broker ${twice} in two groups.`)
    this.#network.part(sides)
  }

  /** Ends the network partition, so that all brokers reach each other again. */
  heal(): void {
    this.#assertOpen()
    this.#network.part([])
  }

  /** Stops its queues' workers, kills all brokers, discards their data and leaves nothing open. Stop your clients first. */
  close(): Promise<void> {
    const close = () => {
      this.#closing ??= this.#awake.during(async () => {
        const killed = [...this.#members.values()].map(member => member.kill())
        await Promise.all([...killed, this.#balancer?.[Symbol.asyncDispose]()])
          .finally(() => this.#brokersClock.close())
          .finally(this.#removeStore)
      })
      return this.#closing
    }
    return withWorkingSockets(() => this.#queues.afterWorkers(close, lastJobs))
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  async #withGateway<T>(work: (gateway: Gateway) => Promise<T>, call: QueueCall<T>): Promise<T> {
    const broker = this.anyBroker()
    try {
      return await this.#awake.during(() => broker.queueCall(work, call))
    } catch (error) {
      this.#assertOpen()
      const isGone = error instanceof TidelogError && error.code === 'CLOSED'
      throw isGone ? new TidelogError('OVERLOADED', error.message, error) : error
    }
  }

  /** Starts the members. Resolves when all brokers on the majority side are serving. */
  async #begin(members: readonly ClusterMember[]): Promise<void> {
    for (const member of members) void member.start().catch(() => {})
    await this.#until('the brokers are ready', async () => {
      const failed = members.find(({ isRunning }) => !isRunning)
      if (failed !== undefined) throw failed.trouble
      const together = this.#together
      const serving = together.flatMap(({ broker }) => broker ?? [])
      if (serving.length < together.length) return null
      return (await Promise.all(serving.map(({ engine }) => isCurrent(engine)))).every(Boolean) || null
    })
  }

  /** The running brokers that reach each other and hold a majority of the votes. Empty if there is no such majority. */
  get #together(): readonly ClusterMember[] {
    const running = [...this.#members.values()].filter(({ isRunning }) => isRunning)
    const sides = running.map(one => running.filter(other => this.#network.areTogether(one.nodeId, other.nodeId)))
    const [newest] = running
      .flatMap(({ broker }) => broker?.engine ?? [])
      .sort((a, b) => b.raft.applied - a.raft.applied)
    this.#voters = newest?.quorum().voters.map(({ nodeId }) => nodeId) ?? this.#voters
    const votesOf = (side: readonly ClusterMember[]) =>
      side.filter(({ nodeId }) => this.#voters.includes(nodeId)).length
    return sides.find(side => votesOf(side) * 2 > this.#voters.length) ?? []
  }

  get #serving(): readonly EmbeddedBroker[] {
    return this.#together.flatMap(({ broker }) => broker ?? [])
  }

  /**
   * The brokers to which the shared address (`oneAddress`) routes clients: the ready ones, as with a load balancer's
   * health check. Without a majority, clients go to any running broker and get its errors.
   */
  get #balanced(): readonly ClusterMember[] {
    const takesClients = ({ broker }: ClusterMember) => broker !== null
    const ready = this.#together.filter(takesClients)
    return ready.length > 0 ? ready : [...this.#members.values()].filter(takesClients)
  }

  /** Whether every broker sees all others as up and the quorum has all its voters, so that any one broker may fail. */
  get #isComplete(): boolean {
    const { size } = this.#members
    return this.#serving.every(({ engine }) => {
      return isQuorumComplete(engine.quorum(), size) && engine.nodes().filter(({ isUp }) => isUp).length === size
    })
  }

  #chosen(ids: readonly number[]): readonly ClusterMember[] {
    return ids.map(id => this.#member(id))
  }

  #member(id: number): ClusterMember {
    this.#assertOpen()
    const member = this.#members.get(id)
    if (member !== undefined) return member
    throw wrongUse(`There is no broker ${shown(id)}; this cluster has ${[...this.#members.keys()].join(', ')}.`)
  }

  #assertOpen(): void {
    if (this.#closing !== null) throw new TidelogError('CLOSED', 'The cluster is closed.')
  }

  /**
   * Polls `probe` until it returns a non-null value. Polling is needed because no event covers all of these conditions.
   */
  #until<T>(what: string, probe: () => Promise<T | null> | T | null): Promise<T> {
    return this.#awake.during(async () => {
      const untilMs = nodeClock.monotonicMs() + waitMsMax
      for (;;) {
        this.#assertOpen()
        const value = await probe()
        if (value !== null) return value
        if (nodeClock.monotonicMs() > untilMs) {
          throw new TidelogError('TIMED_OUT', `Timed out after ${waitMsMax / 1000} s while waiting until ${what}.`)
        }
        await sleep(nodeClock, pollMs)
      }
    })
  }
}

const noMajority = () => new TidelogError('OVERLOADED', 'No majority of the brokers is running and connected.')

async function all(work: readonly Promise<void>[]): Promise<void> {
  await Promise.all(work)
}

function partitionOf(engine: Engine, topic: string, partition: number): PartitionApi | undefined {
  return engine.topicByName(topic)?.partitions[partition]
}

/** Whether the node has applied all committed metadata. */
async function isCurrent({ node }: Engine): Promise<boolean> {
  return node.isLeader || node.catchUp()
}
