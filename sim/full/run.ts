/**
 * One run of the whole-node simulator. First it applies load and faults. Then it heals all faults, and the cluster must
 * recover within a time limit. Finally it reads everything, and the cluster simulation's oracle compares that with the
 * responses the clients received.
 */

import { isQuorumComplete } from '../../src/engine/quorum.ts'
import { type Clients, startClients } from '../cores/clients.ts'
import { History, type HistoryEvent } from '../cores/history.ts'
import { Oracle } from '../cores/oracle.ts'
import type { RunReport } from '../single/simulation.ts'
import { TieringOracle } from '../single/tiering-oracle.ts'
import { type Feature, NodesCluster, startLimitMs } from './cluster.ts'
import { CompactedTopic } from './compacted-topic.ts'
import { LatestOffsetChecker } from './ends.ts'
import { Groups } from './groups.ts'
import { Health } from './health.ts'
import { HealthDeadline } from './health-deadline.ts'
import { KafkaGateway } from './kafka-gateway.ts'
import type { ScenarioOptions } from './plan.ts'
import { RackReading } from './rack-reading.ts'
import { Retention } from './retention.ts'
import { strictTopic } from './strict-topic.ts'
import { drawTopicConfigs } from './topics.ts'
import { Transactions } from './transactions.ts'

export interface NodesScenario extends ScenarioOptions {
  readonly name: string
  /** What the scenario demonstrates, in one sentence. */
  readonly title: string
  /**
   * Whether the scenario brings its own clients and checks instead of the main topic's, for example because it loses
   * data on purpose.
   */
  readonly hasOwnClients?: boolean
  /** Injects the scenario's faults, over some virtual seconds. */
  readonly run: (run: NodesRun) => Promise<void>
}

export const topicName = 'orders'
const healedLimitMs = 30_000
const quietLimitMs = 60_000
const readLimitMs = 120_000
/** The wait after the last request, because requests that clients abandoned may still be executed. */
const restMs = 3_000
/** How long the command line waits for a response. */
const healthMs = 2_000
const storeWatchMs = 250

export class NodesRun extends NodesCluster {
  readonly health = new Health(this)
  readonly partitions = this.plan.partitions
  readonly #oracle = new Oracle({ replicasMin: 1, isAcksOneSafe: true })
  readonly history = new History(event => this.#take(event))
  readonly #gateway = new KafkaGateway(this, topicName, this.partitions)
  /** The number of history events of each type so far. */
  readonly #newest = new Map<HistoryEvent['type'], number>()
  readonly #features: readonly Feature[]
  #clients: Clients | null = null
  #told = 0

  constructor(seed: number, wishes: ScenarioOptions = {}) {
    super(seed, wishes)
    const { hasEverything = false, hasTransactions = hasEverything, hasTable = hasEverything } = wishes
    this.#features = [
      ...(hasEverything ? [new Groups(this), new Retention(this), new LatestOffsetChecker(this, this.#gateway)] : []),
      ...(wishes.hasGroups === true ? [new Groups(this)] : []),
      ...(hasTransactions ? transactionalFeatures(this) : []),
      ...(hasTable ? [new CompactedTopic(this)] : []),
      ...(wishes.hasStrict === true ? [strictTopic(this)] : []),
    ]
    this.startListeners.push(node => this.history.note({ type: 'restarted', atMs: this.scheduler.nowMs, node }))
  }

  /**
   * Waits for the next send or acknowledgement of a client. A fault at that moment exposes bugs whose window is only a
   * millisecond.
   */
  async next(type: 'send' | 'acknowledged', limitMs: number): Promise<void> {
    const before = this.#newest.get(type)
    await this.until(() => this.#newest.get(type) !== before, limitMs)
  }

  async begin(hasOwnClients = false): Promise<void> {
    const { prng, plan } = this
    const { hasEverything = false, beginsAlone = false } = plan.wishes
    const nodeIds = beginsAlone ? [1] : this.nodeIds
    this.machine(1).isAlone = beginsAlone
    for (const nodeId of nodeIds) {
      if (plan.wishes.isStateless !== true) await this.format(nodeId, nodeId === 1 ? 'founder' : 'joins')
      this.machine(nodeId).start()
    }
    const isComplete = () =>
      this.engines.filter(engine => isQuorumComplete(engine.quorum(), nodeIds.length)).length === nodeIds.length
    if (!(await this.until(isComplete, startLimitMs))) {
      return this.broken('no start', 'the cluster did not come together')
    }
    if (hasOwnClients) return
    await this.createTopic(topicName, this.partitions, hasEverything ? drawTopicConfigs(this) : this.#drawConfigs())
    for (const feature of this.#features) if (!this.isBroken) await feature.begin()
    if (this.isBroken) return
    if (hasEverything) this.health.watch()
    this.#watchStore()
    this.#clients = startClients(this.#gateway, this.history, {
      producers: prng.pick(hasEverything ? [0, 1] : [0, 2, 4]),
      followers: 1,
      samplers: 1,
      producerPauseMs: prng.pick(hasEverything ? [200, 400] : [20, 60, 200]),
      readerPauseMs: hasEverything ? 400 : 200,
      trimPauseMs: plan.wishes.trims === false ? null : prng.pick([null, 5_000]),
    })
  }

  #drawConfigs(): Record<string, string> {
    return {
      'min.insync.replicas': String(this.prng.pick([1, 2])),
      'tidelog.segment.records': String(this.prng.pick([20, 100, 1_000_000])),
      'tidelog.segment.writer': this.prng.pick(['sticky', 'sticky', 'rotate']),
    }
  }

  #watchStore(): void {
    const { bucket, scheduler } = this
    // `TieringOracle` assumes a single history of the metadata, so it does not run with stateless nodes.
    if (bucket === null || this.plan.wishes.isStateless === true) return
    const newest = () => this.metadata
    const oracle = new TieringOracle({
      bucket,
      scheduler,
      get process() {
        const metadata = newest()
        return metadata === null ? null : { node: { metadata: () => metadata } }
      },
      count: what => this.count(what),
      broken: (kind, text) => this.broken(kind, text),
    })
    oracle.watch(storeWatchMs)
  }

  /** Asserts that every partition acknowledges a write within `limitMs`, whatever faults are active. */
  async mustTake(limitMs: number): Promise<void> {
    const clients = this.#clients
    if (this.isBroken || clients === null) return
    const sinceMs = this.scheduler.nowMs
    const stuck = () =>
      [...Array(this.partitions).keys()].filter(index => clients.lastAcknowledgedAtMs(index) <= sinceMs)
    if (!(await this.until(() => stuck().length === 0, limitMs)) && !this.isBroken) {
      this.broken('L2 writable again', `partitions ${stuck()} take nothing for ${limitMs} ms: ${this.state}`)
    }
  }

  /** Like `tidelog cluster health --wait` at that node, it returns as soon as the node reports "healthy". */
  async mustBeHealthy(nodeId: number): Promise<void> {
    const deadline = new HealthDeadline(this.scheduler.nowMs)
    while (!this.isBroken && (await this.complete(this.health.isHealthyAt(nodeId), healthMs))?.value !== true) {
      const why = deadline.whyMissed(this.scheduler.nowMs, () => this.health.missingBytes)
      if (why !== null) return this.broken('never healthy', `at node ${nodeId}, ${why}: ${this.health.problems}`)
      await this.pass(20)
    }
  }

  /** Heals all faults, and then checks the cluster's guarantees. */
  async finish(): Promise<void> {
    const clients = this.#clients
    if (this.isBroken || clients === null) return
    this.heal()
    this.bucket?.heal()
    for (const [nodeId, machine] of this.machines) {
      machine.slowness = 1
      this.start(nodeId)
    }
    await this.mustTake(healedLimitMs)
    clients.stop()
    const stoppedMs = this.scheduler.nowMs
    for (const feature of this.#features) if (!this.isBroken) await feature.finish()
    if (this.plan.wishes.hasEverything === true) for (const nodeId of this.nodeIds) await this.mustBeHealthy(nodeId)
    if (!(await this.until(() => clients.isQuiet, quietLimitMs)) && !this.isBroken) {
      return this.broken('no answer', 'requests wait for ever')
    }
    await this.pass(Math.max(stoppedMs + restMs - this.scheduler.nowMs, 0))
    if (!(await this.until(() => this.#isCommitted, quietLimitMs)) && !this.isBroken) {
      return this.broken('no answer', 'what was appended is not committed')
    }
    if (this.isBroken) return
    // Requests that have timed out at their clients may still wait for admission. What they add must be read too.
    for (let committed = -1; committed < this.#committedRecords && !this.isBroken; ) {
      committed = this.#committedRecords
      const read = new Promise<void>(resolve => clients.readEverything(resolve))
      if ((await this.complete(read, readLimitMs)) === null && !this.isBroken) {
        return this.broken('unreadable', 'the last reads do not end')
      }
    }
    if (this.isBroken) return
    this.#oracle.finish()
    this.#tell()
    for (const [name, count] of Object.entries(clients.tallies)) this.counts.set(`clients: ${name}`, count)
  }

  noteBackup(): void {
    for (const feature of this.#features) feature.noteBackup?.()
  }

  /**
   * Whether all replicas of the main topic have committed everything. Slow disks may still have work that no client
   * waits for. Nodes without a replica are skipped, because they do not know the offsets.
   */
  get #isCommitted(): boolean {
    return [...Array(this.partitions).keys()].every(index => {
      const ends = this.engines.flatMap(engine => {
        const partition = engine.topicByName(topicName)?.partitions[index]
        if (partition === undefined) return [-1]
        return partition.replicas.includes(engine.nodeId) ? [partition.highWatermark, partition.logEndOffset] : []
      })
      return this.engines.length === this.machines.size && new Set(ends).size === 1
    })
  }

  /** The sum of the main topic's high watermarks. */
  get #committedRecords(): number {
    const endOf = (index: number) =>
      Math.max(0, ...this.engines.map(engine => engine.topicByName(topicName)?.partitions[index]?.highWatermark ?? 0))
    return [...Array(this.partitions).keys()].reduce((sum, index) => sum + endOf(index), 0)
  }

  /** Each node's view of the partitions, as readable text. */
  get state(): string {
    return [...this.machines]
      .map(([nodeId, { incarnation }]) => {
        if (incarnation?.engine == null) return `node ${nodeId} is down`
        const { engine } = incarnation
        const { role, term, commit } = engine.raft
        const partitions = engine.topicByName(topicName)?.partitions ?? []
        const told = partitions.map(
          one => `${one.index}: led by ${one.leader} epoch ${one.leaderEpoch} of ${one.replicas}`,
        )
        return `node ${nodeId} ${incarnation.isServing ? 'serves' : 'waits'}, ${role} in term ${term}, commit ${commit} [${told.join('; ')}]`
      })
      .join('\n')
  }

  #take(event: HistoryEvent): void {
    this.#newest.set(event.type, (this.#newest.get(event.type) ?? 0) + 1)
    // At most one replica of a segment is corrupt at a time, so a reader must never get this error.
    if (event.type === 'read' && !event.answer.ok && event.answer.error === 'CORRUPT_MESSAGE') {
      this.broken('corruption shown', `a reader of ${topicName} gets CORRUPT_MESSAGE`)
    }
    this.#oracle.take(event)
    this.#tell()
  }

  #tell(): void {
    for (const { kind, text } of this.#oracle.anomalies.slice(this.#told)) this.broken(kind, text)
    this.#told = this.#oracle.anomalies.length
  }
}

function transactionalFeatures(run: NodesRun): Feature[] {
  const transactions = new Transactions(run)
  return run.plan.wishes.hasRacks === true ? [transactions, new RackReading(run, transactions.oracle)] : [transactions]
}

export async function runNodes(options: {
  readonly seed: number
  readonly scenario: NodesScenario
  readonly onTrace?: (line: string) => void
}): Promise<RunReport> {
  const { seed, scenario, onTrace } = options
  const run = new NodesRun(seed, scenario)
  run.scheduler.onTrace = onTrace ?? null
  await run.begin(scenario.hasOwnClients)
  if (!run.isBroken) await scenario.run(run)
  await run.finish()
  const state = run.isBroken ? { state: run.state } : {}
  run.end()
  const { hash, events, nowMs: virtualMs } = run.scheduler
  return {
    seed,
    scenario: scenario.name,
    anomalies: run.anomalies,
    hash,
    events,
    virtualMs,
    counts: run.counts,
    ...state,
  }
}
