/**
 * The cluster of a whole-node simulation: its machines, the network, the object store, and the faults that a scenario
 * can inject.
 */
import { BufferPool } from '../../src/base/buffer-pool.ts'
import type { NodeId, TopicId } from '../../src/base/ids.ts'
import type { Prng } from '../../src/base/prng.ts'
import { newIdentity, randomId } from '../../src/cluster/identity.ts'
import type { Metadata } from '../../src/cluster/metadata.ts'
import { brokerConfigs } from '../../src/config/configs.ts'
import type { BrokerEvent } from '../../src/engine/api/events.ts'
import type { Engine } from '../../src/engine/engine.ts'
import { SimulatedBucket } from '../../src/io/testing/object-store.ts'
import { InProcessNetwork } from '../../src/node/in-process-network.ts'
import { OffsetReuseChecker } from '../single/offset-reuse.ts'
import { formatError } from '../single/world.ts'
import { Scheduler } from '../testing/scheduler.ts'
import { Joiner } from './joiner.ts'
import { Machine, type MachineDeps, type NodeIncarnation } from './machine.ts'
import { drawPlan, type Plan, type ScenarioOptions } from './plan.ts'
import { zones } from './relay/traffic.ts'

export interface Anomaly {
  readonly kind: string
  readonly text: string
  readonly atMs: number
}

/** The clients that exercise one feature, with their oracle. */
export interface Feature {
  /** Creates its topics and starts its clients. */
  begin(): Promise<void>
  /** Called after all faults have ended. Stops the clients and checks the resulting data. */
  finish(): Promise<void>
  /** Called when a node's backup has been taken. */
  noteBackup?(): void
}

export const startLimitMs = 30_000
const anomaliesMax = 20

export class NodesCluster {
  readonly seed: number
  readonly scheduler: Scheduler
  readonly prng: Prng
  readonly plan: Plan
  readonly #machines = new Map<number, Machine>()
  /** The machines that are currently in the cluster. `add` and `takeAway` change the set. */
  readonly machines: ReadonlyMap<number, Machine> = this.#machines
  readonly network: InProcessNetwork
  readonly bucket: SimulatedBucket | null
  /**
   * The pool for all frames. A buffer is overwritten as soon as it is released, which exposes any use after release.
   */
  readonly memory = new BufferPool(1 << 20, true)
  readonly counts = new Map<string, number>()
  readonly anomalies: Anomaly[] = []
  /** Called with each event that a broker logs. */
  readonly eventListeners: ((nodeId: number, event: BrokerEvent) => void)[] = []
  readonly startListeners: ((nodeId: number) => void)[] = []
  readonly endListeners: ((incarnation: NodeIncarnation) => void)[] = []
  /** While true, requests that go through `unlessPaused` wait. */
  isPaused = false
  #underWay = 0
  /** For each direction between two nodes, the earliest time at which the next message may arrive. */
  readonly #arrivalsMs = new Map<string, number>()
  readonly clusterId: TopicId
  #newest: Metadata | null = null
  readonly offsetReuse = new OffsetReuseChecker(this)

  constructor(seed: number, wishes: ScenarioOptions) {
    this.seed = seed
    this.scheduler = new Scheduler(seed)
    this.prng = this.scheduler.prng.fork()
    const { prng, scheduler } = this
    this.plan = drawPlan(prng, seed, wishes)
    const { nodeIds, hasStore } = this.plan
    const onBroken = (kind: string, text: string) => this.broken(kind, text)
    this.clusterId = randomId(prng)
    this.network = new InProcessNetwork(
      nodeIds,
      inOrder(scheduler, prng.fork(), this.#arrivalsMs, onBroken),
      this.memory,
    )
    this.bucket = hasStore ? this.#newBucket() : null
    for (const nodeId of nodeIds) this.#machines.set(nodeId, this.newMachine(nodeId))
    for (const [i, role] of (this.plan.roles ?? []).entries()) this.machine(i + 1).role = role
  }

  /** Creates a machine without adding it to `machines`. */
  newMachine(nodeId: NodeId, own: Partial<MachineDeps> = {}): Machine {
    const { slowness, tuning, scrub, settings, hasStore } = this.plan
    const rack = this.plan.wishes.hasZones === true ? (zones[(nodeId - 1) % zones.length] as string) : ''
    const configs = brokerConfigs({
      ...(rack === '' ? {} : { 'tidelog.listener.zones': `KAFKA:${rack}` }),
      'offsets.topic.num.partitions': '1',
      'transaction.state.log.num.partitions': '2',
      'group.min.session.timeout.ms': '1',
      ...this.plan.wishes.configs,
    })
    const machine = new Machine({
      nodeId,
      slowness,
      tuning,
      scrub,
      settings,
      scheduler: this.scheduler,
      prng: this.prng.fork(),
      network: this.network,
      isStateless: this.plan.wishes.isStateless === true,
      rewritesSoon: this.plan.wishes.rewritesSoon === true,
      bucket: this.bucket,
      configs: { ...configs, hasStore },
      onBroken: (kind, text) => this.broken(kind, text),
      onStart: () => {
        for (const listener of this.startListeners) listener(nodeId)
      },
      onEnd: incarnation => {
        for (const listener of this.endListeners) listener(incarnation)
      },
      onEvent: event => {
        for (const listener of this.eventListeners) listener(nodeId, event)
      },
      ...own,
    })
    machine.rack = rack
    if (this.hasOneAddress) machine.advertisedHost = 'balancer'
    return machine
  }

  get hasOneAddress(): boolean {
    return this.plan.wishes.hasOneAddress === true
  }

  #newBucket(): SimulatedBucket {
    return new SimulatedBucket(
      this.scheduler.clock(() => true),
      this.prng.fork(),
      {
        onRequest: (kind, key, bytes) => {
          this.count(`store: ${kind}`)
          this.scheduler.note(`store ${kind}`, key, bytes, 0)
        },
        // Heartbeat objects are the only ones that may be overwritten.
        onMisuse: what => void (/^\w{32}\/h\//.test(what) || this.broken('misuse of the store', what)),
      },
    )
  }

  get isBroken(): boolean {
    return this.anomalies.length > 0
  }

  broken(kind: string, text: string): void {
    if (this.anomalies.length < anomaliesMax) this.anomalies.push({ kind, text, atMs: this.scheduler.nowMs })
  }

  count(what: string, by = 1): void {
    this.counts.set(what, (this.counts.get(what) ?? 0) + by)
  }

  // ── time, for scenarios

  /** Advances virtual time by `ms`. Returns early if an anomaly is found. */
  async pass(ms: number): Promise<void> {
    await this.until(() => false, ms)
  }

  async until(isTrue: () => boolean, limitMs: number): Promise<boolean> {
    await this.scheduler.run(limitMs, () => this.isBroken || isTrue())
    // Scenarios inject their faults between two waits.
    for (const engine of this.engines) this.offsetReuse.check(engine, engine.node.metadata)
    return isTrue()
  }

  /** Like `until`, for a condition that is too expensive to evaluate after every event. */
  async poll(isTrue: () => boolean, everyMs: number, limitMs: number): Promise<boolean> {
    for (let waitedMs = 0; !this.isBroken; waitedMs += everyMs) {
      if (isTrue()) return true
      if (waitedMs >= limitMs) break
      await this.pass(everyMs)
    }
    return false
  }

  /** Advances virtual time until `work` resolves. Returns null if it does not resolve within `limitMs`. */
  async complete<T>(work: Promise<T>, limitMs: number): Promise<{ readonly value: T } | null> {
    let done: { readonly value: T } | null = null
    this.spawn(async () => {
      done = { value: await work }
    })
    await this.until(() => done !== null, limitMs)
    return done
  }

  // ── time, for clients

  spawn(client: (prng: Prng) => Promise<unknown>): void {
    client(this.prng.fork()).catch(error => this.broken('fault of the simulator', formatError(error)))
  }

  sleep(ms: number): Promise<void> {
    return new Promise(resolve => this.scheduler.after(ms, () => resolve()))
  }

  async unlessPaused<T>(request: () => Promise<T>): Promise<T> {
    while (this.isPaused) await this.sleep(200)
    this.#underWay += 1
    try {
      return await request()
    } finally {
      this.#underWay -= 1
    }
  }

  /** Holds back new requests that go through `unlessPaused`, and waits for those in flight. */
  async pauseClients(): Promise<void> {
    this.isPaused = true
    await this.until(() => this.#underWay === 0, startLimitMs)
  }

  // ── nodes

  machine(nodeId: number): Machine {
    return this.machines.get(nodeId) as Machine
  }

  get nodeIds(): readonly number[] {
    return [...this.machines.keys()]
  }

  shuffledNodeIds(): readonly number[] {
    const left = [...this.nodeIds]
    return this.nodeIds.flatMap(() => left.splice(this.prng.between(0, left.length), 1))
  }

  /** The engines of the nodes that are serving clients. */
  get engines(): readonly Engine[] {
    return [...this.machines.values()].flatMap(({ incarnation }) =>
      incarnation?.isServing && incarnation.engine ? [incarnation.engine] : [],
    )
  }

  /** The newest metadata that any node has applied, including nodes that have stopped since. */
  get metadata(): Metadata | null {
    const era = () => this.#newest?.era ?? 0
    for (const { incarnation } of this.machines.values()) {
      const known = incarnation?.engine?.node.metadata
      if (known !== undefined && (known.era - era() || known.applied - (this.#newest?.applied ?? 0)) >= 0)
        this.#newest = known
    }
    return this.#newest
  }

  readonly onRestore: (() => void)[] = []

  /** Forgets the newest metadata. Call it when the cluster continues from an older state. */
  forgetMetadata(): void {
    for (const listener of this.onRestore) listener()
    this.#newest = null
  }

  /** Gives a node that is down an empty disk, as the founder of the cluster or as a node that joins it. */
  async format(nodeId: number, role: 'founder' | 'joins'): Promise<void> {
    const identity = newIdentity(this.prng, nodeId as NodeId)
    await this.machine(nodeId).format({ ...identity, clusterId: this.clusterId, isGuest: role === 'joins' })
  }

  /**
   * A new machine joins the running cluster, as with `tidelog start --join`. `prepare` sets its options (`rack` …) before its first
   * start. Returns its id when it serves clients.
   */
  async add(prepare: (machine: Machine) => void = () => {}): Promise<NodeId> {
    const joiner = new Joiner(this)
    joiner.start()
    return this.startJoined(joiner, prepare)
  }

  /** Waits until a joining node has its id, and then until it serves clients. A machine with that id that is down gets its disk. */
  async startJoined(joiner: Joiner, prepare: (machine: Machine) => void = () => {}): Promise<NodeId> {
    await this.until(() => joiner.identity !== null || joiner.refusal !== null, startLimitMs)
    const { identity, files, refusal } = joiner
    if (identity === null && !this.isBroken) this.broken('no start', `a node gets no id: ${refusal ?? 'it waits'}`)
    // The run has already failed. Any node id lets the scenario run to its end.
    if (identity === null) return this.nodeIds[0] as NodeId
    const { nodeId } = identity
    const machine = this.#machines.get(nodeId) ?? this.newMachine(nodeId)
    if (machine.incarnation !== null) {
      this.broken('node id given twice', `a new disk has the id of node ${nodeId}, which runs`)
      return nodeId
    }
    this.#machines.set(nodeId, machine)
    machine.adopt(files, identity)
    prepare(machine)
    this.count('nodes added')
    this.start(nodeId)
    if (!(await this.until(() => machine.incarnation?.isServing === true, startLimitMs)) && !this.isBroken) {
      this.broken('no start', `node ${nodeId} does not join`)
    }
    return nodeId
  }

  /**
   * Starts a new stateless node that is not a founder. It discovers the other nodes itself, and is not assigned an id
   * by the cluster.
   */
  addStateless(): NodeId {
    const nodeId = (Math.max(...this.network.nodeIds) + 1) as NodeId
    this.#machines.set(nodeId, this.newMachine(nodeId))
    this.start(nodeId)
    return nodeId
  }

  /**
   * Kills a machine permanently and hides it from clients and checks. The node stays in the metadata until the scenario
   * removes it.
   */
  takeAway(nodeId: number): Machine {
    const machine = this.machine(nodeId)
    this.kill(nodeId)
    this.#machines.delete(nodeId)
    return machine
  }

  /**
   * Creates a topic with three replicas, or fewer if fewer nodes are serving. Returns when all running nodes know the
   * topic.
   */
  async createTopic(name: string, partitions: number, configs: Readonly<Record<string, string>>): Promise<void> {
    if (this.isBroken) return
    const replicationFactor = Math.min(this.engines.length, 3)
    const all = new Map(Object.entries(configs))
    if (replicationFactor === 1) all.delete('min.insync.replicas')
    // Stateless nodes know a topic before it is in the object store. Until it is, losing all disks loses the topic.
    let mayBeLost = this.metadata?.isStateless === true
    this.spawn(async () => {
      const outcome = await this.engines[0]?.createTopic({ name, partitions, replicationFactor, configs: all })
      mayBeLost = false
      if (outcome?.error !== 'NONE') this.broken('no start', `topic ${name}: ${outcome?.error}`)
    })
    const isKnown = () => !mayBeLost && this.engines.every(engine => engine.topicByName(name) !== undefined)
    if (!(await this.until(isKnown, startLimitMs))) this.broken('no start', `topic ${name} was not created`)
  }

  kill(nodeId: number): void {
    if (this.machine(nodeId).incarnation === null) return
    this.count('kills')
    this.machine(nodeId).kill()
  }

  /** Kills a stateless node and destroys its disk. */
  wipe(nodeId: number): void {
    this.kill(nodeId)
    this.count('disks lost')
    this.machine(nodeId).loseDisk()
  }

  losePower(nodeId: number): void {
    if (this.machine(nodeId).incarnation === null) return
    this.count('power losses')
    this.machine(nodeId).losePower()
  }

  /** Shuts a node down gracefully, and waits until its process has ended. */
  async stop(nodeId: number): Promise<void> {
    const machine = this.machine(nodeId)
    if (machine.incarnation?.isServing !== true) return
    this.count('clean stops')
    void machine.stop()
    if (!(await this.until(() => machine.incarnation === null, 30_000)) && !this.isBroken) {
      this.broken('no clean stop', `node ${nodeId} does not end`)
    }
  }

  start(nodeId: number): void {
    if (this.machine(nodeId).incarnation !== null) return
    this.count('starts')
    this.machine(nodeId).start()
  }

  part(...groups: number[][]): void {
    this.count('partitions')
    this.scheduler.note('parted', groups.map(group => group.join(' ')).join(' | '), 0, 0)
    this.network.part(groups as NodeId[][])
  }

  /** Makes the connections between the node and `others` hang for `ms`: they stay open but deliver nothing. */
  hang(nodeId: number, others: readonly number[], ms: number): void {
    this.count('hanging connections')
    this.scheduler.note('hangs', `${nodeId} | ${others.join(' ')}`, Math.round(ms), 0)
    for (const way of others.flatMap(other => [`${nodeId}-${other}`, `${other}-${nodeId}`])) {
      this.#arrivalsMs.set(way, Math.max(this.#arrivalsMs.get(way) ?? 0, this.scheduler.nowMs + ms))
    }
  }

  heal(): void {
    this.scheduler.note('healed', '', 0, 0)
    this.network.part([])
  }

  /** Kills all nodes, which abandons the work that waits on their timers. */
  end(): void {
    for (const machine of this.machines.values()) machine.kill()
  }
}

/** Returns a function that delivers messages after a random latency, in order for each direction between two nodes. */
function inOrder(
  scheduler: Scheduler,
  prng: Prng,
  lastMs: Map<string, number>,
  onBroken: (kind: string, text: string) => void,
) {
  return (from: NodeId, to: NodeId, arrive: () => void) => {
    const way = `${from}-${to}`
    const delayMs = 0.1 - Math.log(1 - prng.float()) * 0.3
    const dueMs = Math.max(scheduler.nowMs + delayMs, (lastMs.get(way) ?? 0) + leastMs)
    lastMs.set(way, dueMs)
    scheduler.after(dueMs - scheduler.nowMs, () => {
      try {
        arrive()
      } catch (error) {
        onBroken('unsound message', `from node ${from} to node ${to}: ${formatError(error)}`)
      }
    })
  }
}

const leastMs = 0.001
