/**
 * One simulated machine and the processes that run on it in succession. The world opens a node on the simulated disk
 * and clock, and ends it at the request of the scenario, a fault or the node itself. It also keeps the history that the
 * checker reads.
 *
 * A dead process's operations never resolve and its timers never fire. Callers that wait for it are notified that it
 * died.
 */

import { invariant } from '../../src/base/invariant.ts'
import type { Prng } from '../../src/base/prng.ts'
import type { TransactionalAppends } from '../../src/broker/records/transactional-appends.ts'
import type { Metadata } from '../../src/cluster/metadata.ts'
import type { GroupCoordinator } from '../../src/coordinator/groups/coordinator.ts'
import type { TransactionCoordinator } from '../../src/coordinator/transactions/coordinator.ts'
import type { TransactionVerifier } from '../../src/coordinator/transactions/verifier.ts'
import type { Storage } from '../../src/engine/api/storage.ts'
import type { Clock } from '../../src/io/clock.ts'
import type { Disk } from '../../src/io/disk.ts'
import type { ObjectStore } from '../../src/io/object-store.ts'
import type { Random } from '../../src/io/random.ts'
import { type Fault, MemoryDisk, type MemoryDiskOptions, type Operation } from '../../src/io/testing/disk.ts'
import { FileSystem } from '../../src/io/testing/file-system.ts'
import { SimulatedBucket } from '../../src/io/testing/object-store.ts'
import type { BackupService } from '../../src/restore/backup/backups.ts'
import type { TextService } from '../../src/services/text/text-service.ts'
import { Scheduler } from '../testing/scheduler.ts'
import type { HistoryEvent } from './history.ts'
import { OffsetReuseChecker } from './offset-reuse.ts'

/** A node under test. */
export interface Node {
  readonly storage: Storage
  /** The metadata as this node knows it. */
  readonly metadata: () => Metadata
  readonly groups: GroupCoordinator
  readonly backups: BackupService
  readonly transactions: TransactionCoordinator
  readonly verifier: TransactionVerifier
  readonly appends: TransactionalAppends
  /** The text protocol's service, created on first use. */
  readonly text: TextService
  /** Shuts the node down gracefully. */
  close(): Promise<void>
}

export interface NodeDeps {
  readonly disk: Disk
  readonly clock: Clock
  readonly random: Random
  /** Null if the run has no object store. */
  readonly store: ObjectStore | null
  /** Called when the node cannot continue. Its process then ends. */
  onFailure(error: Error): void
  /** Whether the operator has accepted the loss of records to corruption. */
  readonly acceptsDataLoss: boolean
  /** Called with events that an operator should see. */
  onReport(event: { readonly event: string; readonly what?: string }): void
}

export type OpenNode = (deps: NodeDeps) => Promise<Node>

export interface Process {
  readonly number: number
  readonly node: Node
  readonly disk: MemoryDisk
  readonly alive: boolean
}

/** The outcome of a request to a process. */
export type Answer<T> =
  | { readonly kind: 'answered'; readonly value: T }
  | { readonly kind: 'failed'; readonly error: Error }
  | { readonly kind: 'dead' }

export type FaultSource = (operation: Operation) => Fault | null

/** Coverage counters, by name, for the report of a search. */
export type Counts = Map<string, number>

const openLimitMs = 60_000
const closeLimitMs = 60_000
/** A node must stop within this time after a failed sync. */
const failStopLimitMs = 1000
/** Transient errors that a node must survive. */
const passingErrors: ReadonlySet<string> = new Set(['ENOSPC', 'EDQUOT', 'EMFILE'])

export class World {
  readonly scheduler: Scheduler
  readonly prng: Prng
  files: FileSystem
  readonly history: HistoryEvent[] = []
  readonly counts: Counts = new Map()
  /** The active faults. The first source that returns a fault for an operation wins. */
  readonly faults: FaultSource[] = []
  /** Permanent misbehavior of the disk, such as lying. Healing does not remove it. */
  readonly disposition: FaultSource[] = []
  /** Latencies are multiplied by this. */
  slowness = 1
  /** The object store for tiered storage, if the run has one. */
  bucket: SimulatedBucket | null = null
  descriptorsMax = Number.MAX_SAFE_INTEGER
  splitWrites = 0
  /** Whether bits were flipped or files were lost. */
  damaged = false
  /** Whether the node has reported corruption. */
  damageReported = false
  /** Whether the node is started with the operator's acceptance that corruption may cost records. */
  acceptsDataLoss = false
  /** The error with which the node last stopped or refused to start, for scenarios that expect one. */
  lastFailure: Error | null = null
  readonly #openNode: OpenNode
  readonly #latency: Prng
  readonly #reuse = new OffsetReuseChecker(this)
  #process: LiveProcess | null = null
  #processes = 0
  #onUp: (() => void)[] = []
  #seenViolations = 0

  constructor(seed: number, openNode: OpenNode) {
    this.scheduler = new Scheduler(seed)
    this.prng = this.scheduler.prng.fork()
    this.#latency = this.scheduler.prng.fork()
    this.files = new FileSystem()
    this.#openNode = openNode
  }

  get process(): Process | null {
    return this.#process?.node == null ? null : (this.#process as Process)
  }

  /** Adds an object store, which the next process uses and which outlives all processes. */
  useObservable(): SimulatedBucket {
    this.bucket = new SimulatedBucket(
      this.scheduler.clock(() => true),
      this.prng.fork(),
      {
        onRequest: (kind, key, bytes) => {
          this.count(`store: ${kind}`)
          this.scheduler.note(`store ${kind}`, key, bytes, 0)
        },
        onMisuse: what => this.broken('misuse of the store', what),
      },
    )
    return this.bucket
  }

  // --- history ---

  record(happening: HistoryEvent extends infer E ? (E extends unknown ? Omit<E, 'atMs'> : never) : never): void {
    this.history.push({ ...happening, atMs: this.scheduler.nowMs } as HistoryEvent)
  }

  broken(kind: string, text: string): void {
    this.record({ type: 'broken', kind, text })
  }

  count(what: string, by = 1): void {
    this.counts.set(what, (this.counts.get(what) ?? 0) + by)
  }

  jumpClock(byMs: number): void {
    this.count('clock jumps')
    this.scheduler.jumpWall(byMs)
    this.record({ type: 'clock jumps', byMs })
  }

  /** Corrupts one byte of a file. */
  flip(path: string, position: number, mask: number): void {
    this.files.flip(path, position, mask)
    this.damaged = true
    this.count('flipped bytes')
    this.scheduler.note('rot', path, position, mask)
    this.record({ type: 'rot' })
  }

  /** Truncates a file to the fraction `share` of its length, or deletes it if `share` is null. */
  loseFile(path: string, share: number | null): void {
    const bytes = this.files.peek(path)
    this.files.poke(path, bytes.subarray(0, Math.floor(bytes.length * (share ?? 0))))
    if (share === null) this.files.remove(path)
    this.damaged = true
    this.count(share === null ? 'missing files' : 'cut files')
    this.scheduler.note(share === null ? 'file is lost' : 'file is cut', path, bytes.length, 0)
    this.record({ type: 'rot' })
  }

  // --- processes ---

  /**
   * Starts a process and waits until its node is open. Returns false if the process ended first, perhaps because of a
   * fault.
   */
  async start(): Promise<boolean> {
    invariant(this.#process === null, 'one process at a time owns the data directory')
    const live = this.#launch()
    const opening = this.#openNode({
      disk: live.disk,
      clock: this.scheduler.clock(() => live.alive),
      random: { bytes: length => this.#latency.bytes(length) },
      store: this.bucket?.connect(() => live.alive) ?? null,
      acceptsDataLoss: this.acceptsDataLoss,
      onFailure: error => this.#nodeFailed(live, error),
      onReport: event => {
        this.count(`report: ${event.event}`)
        if (event.event === 'damage') this.#damageReported()
        this.scheduler.note('report', JSON.stringify(event), 0, 0)
      },
    })
    let failure: Error | null = null
    opening.then(
      node => {
        if (live.alive) live.node = node
      },
      error => {
        failure = error as Error
      },
    )
    const settled = () => live.node !== null || failure !== null || !live.alive
    const inTime = await this.scheduler.run(openLimitMs, settled)
    if (!inTime) {
      this.count('starts that hang')
      this.broken('stuck', 'the node does not open')
    }
    if (live.node !== null && live.alive) {
      this.record({ type: 'up', acceptsDataLoss: this.acceptsDataLoss })
      this.count('starts')
      this.#reuse.check(live.node.storage, live.node.metadata())
      for (const wake of this.#onUp.splice(0)) wake()
      return true
    }
    if (failure !== null) {
      this.lastFailure = failure
      this.count('refused starts')
      this.scheduler.note('start fails', (failure as Error).message, 0, 0)
    }
    if (live.alive) this.kill()
    return false
  }

  #launch(): LiveProcess {
    this.#processes += 1
    const live: LiveProcess = {
      number: this.#processes,
      node: null,
      alive: true,
      hasReason: false,
      disk: new MemoryDisk(this.#diskOptions()),
      onEnd: [],
    }
    this.#process = live
    this.#seenViolations = 0
    this.scheduler.note('process starts', '', live.number, 0)
    return live
  }

  /** Kills the process immediately. Its completed writes survive. */
  kill(): void {
    this.#end('kill', live => void live.disk.kill())
  }

  /** Cuts the power immediately. Unsynced writes may be lost. */
  losePower(): void {
    this.#end('power', live => {
      const { loss } = live.disk.losePower()
      this.count('torn files', loss.filesTorn)
      this.count('lost sectors', loss.sectorsLost)
      this.count('lost names', loss.namesLost)
    })
  }

  /** Cuts the power while no process runs. */
  losePowerWhileDown(): void {
    invariant(this.#process === null, 'no process runs')
    this.count('power losses while down')
    this.scheduler.note('power loss', '', 0, 0)
    this.files.losePower(this.prng)
    this.record({ type: 'down', how: 'power' })
  }

  /** Replaces the disk with an empty one, which the next process restores from the object store. */
  replaceDisk(): void {
    invariant(this.#process === null, 'no process runs')
    this.files = new FileSystem()
    this.count('lost disks')
    this.scheduler.note('the disk is lost', '', 0, 0)
  }

  /** Shuts the node down gracefully. A fault may interrupt the shutdown. */
  async close(): Promise<void> {
    const live = this.#process
    if (live?.node == null) return
    let failure: Error | null = null
    let closed = false
    live.node.close().then(
      () => {
        closed = true
      },
      error => {
        failure = error as Error
      },
    )
    const inTime = await this.scheduler.run(closeLimitMs, () => closed || failure !== null || !live.alive)
    if (!inTime) this.broken('stuck', 'the node does not close')
    if (!live.alive) return
    const left = live.disk.openPaths
    if (failure === null && left.length > 0) this.broken('leak', `open after a clean stop: ${left.join(', ')}`)
    this.#end('close', () => void live.disk.kill())
  }

  #end(how: 'close' | 'kill' | 'power', stop: (live: LiveProcess) => void): void {
    const live = this.#process
    if (live === null) return
    if (live.node !== null) this.#reuse.check(live.node.storage, live.node.metadata())
    live.alive = false
    this.#process = null
    stop(live)
    this.#takeViolations(live)
    this.count(how === 'kill' ? 'kills' : how === 'power' ? 'power losses' : 'clean stops')
    this.scheduler.note(`process ends: ${how}`, '', live.number, 0)
    this.record({ type: 'down', how })
    for (const wake of live.onEnd.splice(0)) wake()
  }

  /** Records the misuses that the disk has detected. */
  #takeViolations(live: LiveProcess): void {
    for (const violation of live.disk.violations.slice(this.#seenViolations))
      this.broken('misuse of the disk', violation)
    this.#seenViolations = live.disk.violations.length
  }

  #damageReported(): void {
    this.damageReported = true
    this.record({ type: 'damage reported' })
    if (!this.damaged) this.broken('false corruption', 'the node reports damage where there is none')
  }

  /** Handles a fatal error of the node: its process ends before anything else happens. */
  #nodeFailed(live: LiveProcess, error: Error): void {
    if (!live.alive) return
    this.lastFailure = error
    this.count('fail-stops')
    this.scheduler.note('fail-stop', error.message, 0, 0)
    if (isFault(error)) this.broken('fault of the program', formatError(error))
    else if (!live.hasReason && !this.damaged) this.broken('stopped without a reason', formatError(error))
    this.scheduler.after(0, () => {
      if (live.alive) this.kill()
    })
  }

  /** The number of requests to which the running process has not yet responded. */
  get outstanding(): number {
    return this.#process?.onEnd.length ?? 0
  }

  // --- waiting ---

  /** Advances virtual time. */
  run(limitMs: number, done?: () => boolean): Promise<boolean> {
    return this.scheduler.run(limitMs, done)
  }

  sleep(ms: number): Promise<void> {
    return new Promise(resolve => void this.scheduler.after(ms, resolve))
  }

  /** Resolves to the running process, as soon as there is one. */
  async running(): Promise<Process> {
    for (;;) {
      const live = this.process
      if (live !== null) return live
      await new Promise<void>(resolve => this.#onUp.push(resolve))
    }
  }

  /** Sends a request to a process. Resolves to its outcome, or to `dead` if the process dies first. */
  ask<T>(process: Process, request: () => Promise<T> | T): Promise<Answer<T>> {
    const live = process as LiveProcess
    if (!live.alive) return Promise.resolve({ kind: 'dead' })
    return new Promise(resolve => {
      const die = () => resolve({ kind: 'dead' })
      live.onEnd.push(die)
      const settle = (answer: Answer<T>) => {
        const at = live.onEnd.indexOf(die)
        if (at >= 0) live.onEnd.splice(at, 1)
        resolve(live.alive ? answer : { kind: 'dead' })
      }
      // A synchronous exception is treated like a rejected promise.
      new Promise<T>(give => give(request())).then(
        value => settle({ kind: 'answered', value }),
        error => settle({ kind: 'failed', error: error as Error }),
      )
    })
  }

  // --- the disk ---

  #diskOptions(): MemoryDiskOptions {
    const number = this.#processes
    return {
      files: this.files,
      prng: this.#latency.fork(),
      descriptorsMax: this.descriptorsMax,
      splitWrites: this.splitWrites,
      schedule: (operation, stallMs, task) => {
        this.scheduler.after(stallMs + this.#latencyMs(operation) * this.slowness, () => {
          if (this.#process?.number !== number) return
          this.scheduler.note(operation.kind, operation.path, operation.position, operation.bytes)
          const landmark = landmarkOf(operation)
          if (landmark !== null) this.count(landmark)
          task()
        })
      },
      fault: operation => this.#faultOf(operation),
      onFault: (operation, fault) => this.#faultHappened(operation, fault),
      onDrop: path => {
        this.count('syncs without room')
        if (path.startsWith('journal/')) this.record({ type: 'pages dropped' })
      },
    }
  }

  #faultHappened(operation: Operation, fault: Fault): void {
    this.count(`fault: ${fault.error ?? (fault.lie === true ? 'lie' : 'stall')} on ${operation.kind}`)
    const live = this.#process
    if (live === null || fault.error === undefined) return
    if (passingErrors.has(fault.error)) return
    live.hasReason = true
    if (operation.kind !== 'sync' && operation.kind !== 'writeSynced') return
    // Acknowledgements depend only on journal syncs. After a failed sync of another file, the node only has to stop
    // soon.
    if (operation.path.startsWith('journal/')) this.record({ type: 'sync failed' })
    this.scheduler.after(failStopLimitMs, () => {
      if (live.alive) this.broken('goes on after a failed sync', `of ${operation.path}`)
    })
  }

  #faultOf(operation: Operation): Fault | null {
    for (const source of [...this.disposition, ...this.faults]) {
      const fault = source(operation)
      if (fault !== null) return fault
    }
    return null
  }

  #latencyMs({ kind }: Operation): number {
    const draw = this.#latency.float()
    if (kind === 'sync' || kind === 'writeSynced' || kind === 'syncDirectory')
      return this.#latency.chance(0.02) ? 30 * draw : 0.1 + 2 * draw
    return this.#latency.chance(0.01) ? 10 * draw : 0.01 + 0.3 * draw
  }
}

interface LiveProcess {
  readonly number: number
  readonly disk: MemoryDisk
  readonly onEnd: (() => void)[]
  node: Node | null
  alive: boolean
  /** Whether a fault has occurred that justifies a stop of the node. */
  hasReason: boolean
}

/** The coverage counter that a disk operation stands for, if any. */
function landmarkOf({ kind, path }: Operation): string | null {
  if (kind === 'writeSynced') return 'journal syncs'
  if (kind === 'sync') return path.startsWith('journal/') ? 'journal syncs' : path.endsWith('.log') ? 'flushes' : null
  if (kind !== 'rename') return null
  if (path.endsWith('.seal.tmp')) return 'seals'
  if (path.startsWith('checkpoint.')) return 'journal trims'
  return path === 'metadata.tmp' ? 'metadata snapshots' : null
}

/** Whether an error indicates a bug, because no disk and no user can cause it. */
function isFault(error: Error): boolean {
  return ['InvariantViolation', 'TypeError', 'RangeError', 'ReferenceError'].includes(error.name)
}

/** Formats an error with its stack and its causes. */
export function formatError(error: unknown): string {
  if (!(error instanceof Error)) return String(error)
  const cause = error.cause === undefined ? '' : `\n  because of ${formatError(error.cause)}`
  return `${error.message} ${
    error.stack
      ?.split('\n')
      .slice(1, 8)
      .join(' <')
      .replaceAll(/\s+/g, ' ')
      .replaceAll(/file:\S*\/(?:src\/|(?=sim\/))/g, '') ?? ''
  }${cause}`
}
