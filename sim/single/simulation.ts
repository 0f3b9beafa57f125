/** One run of the single-node simulator: a `World`, its clients, and the steps with which a scenario drives them. */
import { Prng } from '../../src/base/prng.ts'
import type { Timer } from '../../src/io/clock.ts'
import type { TraceSink } from '../testing/scheduler.ts'
import { startClients } from '../transactions/clients.ts'
import { TransactionWorkload } from '../transactions/workload.ts'
import { administrator, verifyAll } from './admin.ts'
import { type Anomaly, check } from './checker.ts'
import { groupMember, simpleCommitter, topicReplacer } from './group-clients.ts'
import { checkGrowth, probeGroups, verifyGroups } from './group-verify.ts'
import { GroupWorkload } from './group-workload.ts'
import { findLeftovers, logStarts, tidyMs } from './leftovers.ts'
import { idempotentProducer, plainProducer } from './producers.ts'
import { catchUpReader, tailReader } from './readers.ts'
import { TextWorkload } from './text-clients.ts'
import { makeTopics, transactionEnvOf } from './transactions.ts'
import { type ClientMix, commitPaceOf, drawClientMix, drawProfile, drawTuning, type NodeTuning } from './tuning.ts'
import { type Profile, Workload } from './workload.ts'
import { type Counts, formatError, type OpenNode, World } from './world.ts'

/** The settings in which a scenario overrides what the seed would draw. */
export interface Overrides {
  readonly tuning?: Partial<NodeTuning>
  readonly profile?: Partial<Profile>
  readonly clientMix?: Partial<ClientMix>
}

export interface Scenario {
  readonly name: string
  /** What the scenario demonstrates, in one sentence. */
  readonly title: string
  readonly overrides?: (prng: Prng) => Overrides
  readonly run: (simulation: Simulation) => Promise<void>
}

export interface RunOptions {
  readonly seed: number
  readonly scenario: Scenario
  readonly openWith: (tuning: NodeTuning) => OpenNode
  readonly onTrace?: TraceSink
}

export interface RunReport {
  readonly seed: number
  readonly scenario: string
  readonly anomalies: readonly Anomaly[]
  readonly hash: string
  readonly events: number
  readonly virtualMs: number
  readonly counts: Counts
  /** A dump of the state at the failure, if the simulator provides one. */
  readonly state?: string
}

const probeLimitMs = 20_000
const restLimitMs = 20_000
const plentyBytes = 1 << 30

export class Simulation {
  readonly world: World
  readonly workload: Workload
  readonly prng: Prng
  readonly tuning: NodeTuning
  readonly clientMix: ClientMix
  readonly groups: GroupWorkload | null
  readonly text: TextWorkload | null
  readonly transactions: TransactionWorkload | null
  #failedStarts = 0
  #troubles: Timer[] = []

  constructor(options: RunOptions) {
    const prng = new Prng(options.seed)
    const overrides = options.scenario.overrides?.(prng.fork()) ?? {}
    this.tuning = { ...drawTuning(prng.fork()), commitPace: commitPaceOf(options.seed), ...overrides.tuning }
    const profile = { ...drawProfile(prng.fork(), this.tuning), ...overrides.profile }
    this.clientMix = { ...drawClientMix(prng.fork(), profile), ...overrides.clientMix }
    this.world = new World(prng.uint32(), options.openWith(this.tuning))
    this.world.scheduler.onTrace = options.onTrace ?? null
    this.workload = new Workload(this.world, profile)
    this.prng = prng.fork()
    this.groups = this.clientMix.groups === null ? null : new GroupWorkload(this.workload, this.clientMix.groups)
    this.text = this.clientMix.text === null ? null : new TextWorkload(this.workload, this.clientMix.text)
    const { transactions } = this.clientMix
    this.transactions =
      transactions === null ? null : new TransactionWorkload(transactionEnvOf(this.workload), transactions)
  }

  /** Creates the topics and starts the clients. */
  async populate(): Promise<void> {
    for (const plan of this.workload.profile.plans) await this.until(this.workload.createTopic(plan), 60_000)
    const { clientMix, workload } = this
    for (const pace of clientMix.plainProducers) this.#spawn(prng => plainProducer(workload, prng, pace))
    for (const pace of clientMix.idempotentProducers) this.#spawn(prng => idempotentProducer(workload, prng, pace))
    for (let i = 0; i < clientMix.tailReaders; i++) this.#spawn(prng => tailReader(workload, prng))
    for (let i = 0; i < clientMix.catchUpReaders; i++) this.#spawn(prng => catchUpReader(workload, prng))
    const { admin } = clientMix
    if (admin !== null) this.#spawn(prng => administrator(workload, prng, admin))
    if (this.groups !== null) await this.#populateGroups(this.groups)
    if (this.text !== null) await this.#populateText(this.text)
    if (this.transactions !== null) await this.#populateTransactions(this.transactions)
  }

  async #populateText(text: TextWorkload): Promise<void> {
    await this.until(text.makeTopic(), 60_000)
    for (let i = 0; i < text.plan.writers; i++) this.#spawn(prng => text.writer(prng))
    for (let i = 0; i < text.plan.readers; i++) this.#spawn(prng => text.reader(prng))
  }

  async #populateTransactions(all: TransactionWorkload): Promise<void> {
    await this.until(makeTopics(this.workload, all.plan), 60_000)
    startClients(all, client => this.#spawn(client))
  }

  async #populateGroups(groups: GroupWorkload): Promise<void> {
    await this.until(groups.makeTopic(), 60_000)
    for (const [index, members] of groups.plan.members.entries()) {
      for (let i = 0; i < members; i++) this.#spawn(prng => groupMember(groups, prng, `group-${index}`, `client-${i}`))
    }
    if (groups.plan.replacesTopic) this.#spawn(prng => topicReplacer(groups, prng))
    for (let i = 0; i < groups.plan.simple; i++) this.#spawn(prng => simpleCommitter(groups, prng, `simple-${i}`))
  }

  #spawn(client: (prng: Prng) => Promise<void>): void {
    client(this.prng.fork()).catch(error => this.world.broken('fault of the simulator', formatError(error)))
  }

  /**
   * Starts a process, and records every partition's offsets before any client runs. Returns false if no process is
   * running afterwards. A start may fail while faults are active, but repeated failures without a fault are an anomaly.
   */
  async start(): Promise<boolean> {
    const { world, workload } = this
    workload.acceptClients(false)
    const failures = world.counts.get('refused starts') ?? 0
    if (!(await world.start())) {
      if (world.counts.has('starts that hang')) throw new EndOfStory('the node does not open')
      const refused = (world.counts.get('refused starts') ?? 0) > failures
      const isWell = world.faults.length === 0 && world.files.freeBytes > plentyBytes
      this.#failedStarts = refused && isWell ? this.#failedStarts + 1 : 0
      // A damaged node that has lost its metadata may permanently refuse to start.
      if (this.#failedStarts > 2) {
        if (!world.damaged) world.broken('refuses to start', formatError(world.lastFailure))
        throw new EndOfStory('the node does not start')
      }
      return false
    }
    this.#failedStarts = 0
    const { process } = world
    if (process === null) return false
    for (const partition of [...workload.partitions]) workload.noteMarks(process, partition)
    return true
  }

  /** Retries the start until it succeeds, and ends all faults if it keeps failing. */
  async startForSure(): Promise<void> {
    for (let attempt = 0; !(await this.start()); attempt++) {
      if (attempt >= 3) this.heal()
    }
  }

  /** Reads and checks everything while the clients are paused. */
  async verify(): Promise<boolean> {
    this.world.count('verifications')
    const isRead = (await this.until(verifyAll(this.workload, this.prng), 120_000)) === true
    if (this.groups !== null) await this.until(verifyGroups(this.groups), 60_000)
    if (this.text !== null) await this.until(this.text.verify(), 60_000)
    if (this.transactions !== null) await this.#verifyTransactions(this.transactions)
    return isRead
  }

  /**
   * Verifies all transactions together once the clients have stopped. Until then, the clients only check what they
   * read.
   */
  async #verifyTransactions(all: TransactionWorkload): Promise<void> {
    const { process } = this.world
    if (!this.workload.stopping || process === null || this.world.damaged) return
    const { acceptsClients } = this.workload
    this.workload.acceptClients(true)
    await this.world.run(30_000, () => !all.isBusy || !process.alive)
    const isDone = !all.isBusy && (await this.until(all.verify(30_000), 60_000))
    this.workload.acceptClients(acceptsClients)
    if (isDone !== true && process.alive)
      this.world.broken('stuck', 'transactions cannot be looked at when all is well')
  }

  /** Schedules a fault. `heal` cancels it. */
  later(delayMs: number, task: () => void): void {
    this.#troubles.push(this.world.scheduler.after(delayMs, task))
  }

  /** Ends all faults. */
  heal(): void {
    for (const trouble of this.#troubles.splice(0)) trouble.cancel()
    this.world.faults.length = 0
    this.world.slowness = 1
    this.world.files.capacityBytes = Number.MAX_SAFE_INTEGER
    this.world.files.fullAtSync = false
    this.world.bucket?.heal()
  }

  /** Checks that every partition accepts a batch again, within a time limit and without intervention. */
  async probe(): Promise<void> {
    const { world, workload } = this
    workload.acceptClients(true)
    for (const partition of [...workload.partitions]) {
      const { process } = world
      if (process === null) return
      const made = workload.makeBatch(this.prng, partition, null)
      const untilMs = world.scheduler.nowMs + probeLimitMs
      let result = await this.until(workload.send(this.prng, partition, made, -1, false), probeLimitMs)
      while (result === 'open' && process.alive && world.scheduler.nowMs < untilMs) {
        await world.run(50)
        const again = workload.makeBatch(this.prng, partition, null)
        result = await this.until(workload.send(this.prng, partition, again, -1, false), probeLimitMs)
      }
      if (!process.alive) return
      const excused = (world.damaged && !world.acceptsDataLoss) || !workload.partitions.includes(partition)
      if (result !== 'acknowledged' && !excused) {
        world.broken('stuck', `${partition.key} takes no batch ${probeLimitMs} ms after all is well (${result})`)
      }
    }
  }

  /** Stops the clients, and checks that all their pending requests get a response. */
  async rest(): Promise<void> {
    const { world, workload } = this
    workload.stopping = true
    const { process } = world
    if (process === null) return
    const rested = await world.run(restLimitMs, () => workload.open.size === 0 || !process.alive)
    if (!rested) world.broken('stuck', `never answered: ${[...workload.open.values()].slice(0, 5).join('; ')}`)
  }

  /** Shuts down gracefully: blocks new requests, waits for those in flight, and then closes the node. */
  async stop(): Promise<void> {
    const { world, workload } = this
    workload.acceptClients(false)
    const { process } = world
    await world.run(restLimitMs, () => world.outstanding === 0 || process?.alive !== true)
    if (process?.alive === true && world.outstanding > 0) {
      world.broken('stuck', `before a stop, never answered: ${[...workload.open.values()].slice(0, 5).join('; ')}`)
    }
    await world.close()
  }

  /**
   * The final phase of every scenario: ends all faults, and verifies everything both before and after a graceful
   * restart.
   */
  async finish(): Promise<void> {
    const { world, workload } = this
    this.heal()
    if (world.process === null) await this.startForSure()
    workload.acceptClients(true)
    await world.run(this.prng.between(1, 500))
    if (world.process === null) await this.startForSure()
    await this.rest()
    await this.probe()
    if (this.groups !== null) await this.until(probeGroups(this.groups), 60_000)
    await this.verify()
    await this.stop()
    await this.startForSure()
    await this.verify()
    if (this.groups !== null) await this.until(checkGrowth(this.groups, this.tuning), 300_000)
    if (this.prng.chance(0.5)) {
      world.losePower()
      await this.startForSure()
      await this.verify()
    }
    await this.#checkLeftovers()
    await this.stop()
    if (world.damaged) await this.#acceptLoss()
  }

  /**
   * After corruption, some partitions may reject writes. Checks that all accept writes once the operator accepts the
   * data loss.
   */
  async #acceptLoss(): Promise<void> {
    const { world } = this
    world.acceptsDataLoss = true
    await this.startForSure()
    await this.probe()
    await this.verify()
    await this.stop()
  }

  /** Checks that an idle node deletes its obsolete files. */
  async #checkLeftovers(): Promise<void> {
    const { world, workload } = this
    const { process } = world
    if (process === null || world.damaged) return
    const starts = logStarts(workload, process)
    await world.run(tidyMs)
    if (!process.alive) return
    const paths = world.files.walk()
    // A merge may be writing a segment just now, and must finish it.
    const isOfMerge = (path: string) => world.bucket !== null && /\.(log|seal)\.tmp$/.test(path)
    if (paths.some(isOfMerge)) await world.run(tidyMs)
    const later = new Set(world.files.walk())
    const leftovers = findLeftovers(
      starts,
      paths.filter(path => !isOfMerge(path) || later.has(path)),
    )
    if (leftovers.length > 0) world.broken('leftovers', leftovers.slice(0, 3).join('; '))
    const journalBytes = world.files.walk('journal').reduce((sum, path) => sum + world.files.file(path).size, 0)
    const limit = this.tuning.journalBytes + 4 * this.tuning.journalFileBytes + 2 * workload.profile.hugeBytes
    if (journalBytes > limit) world.broken('leftovers', `the journal has ${journalBytes} bytes; it may have ${limit}`)
  }

  /**
   * Advances virtual time until the promise settles, and returns its value. Returns undefined if it does not settle
   * within `limitMs`, for example because its process died.
   */
  async until<T>(promise: Promise<T>, limitMs: number): Promise<T | undefined> {
    let settled = false
    let value: T | undefined
    const settle = () => {
      settled = true
    }
    promise
      .then(result => {
        value = result
      })
      .catch(error => this.world.broken('fault of the simulator', formatError(error)))
      .finally(settle)
    await this.world.run(limitMs, () => settled)
    return value
  }
}

/** Thrown to end a scenario early. Any anomaly is already in the history. */
export class EndOfStory extends Error {
  override readonly name = 'EndOfStory'
}

export async function runScenario(options: RunOptions): Promise<RunReport> {
  const simulation = new Simulation(options)
  const { world } = simulation
  const onRejection = (reason: unknown) => world.broken('unhandled rejection', formatError(reason))
  process.on('unhandledRejection', onRejection)
  try {
    await options.scenario.run(simulation)
  } catch (error) {
    if (!(error instanceof EndOfStory)) world.broken('fault of the simulator', formatError(error))
  } finally {
    process.off('unhandledRejection', onRejection)
  }
  return {
    seed: options.seed,
    scenario: options.scenario.name,
    anomalies: check(world.history),
    hash: world.scheduler.hash,
    events: world.scheduler.events,
    virtualMs: world.scheduler.nowMs,
    counts: world.counts,
  }
}
