/**
 * A worker thread that runs jobs in order of arrival and responds to each. It starts with the first job, because most
 * brokers never need it, and ends after it has been idle for a while. The worker's side is `worker-port.ts`.
 */
import { type Transferable, Worker } from 'node:worker_threads'
import { asError, TidelogError } from '../../base/errors.ts'
import { InvariantViolation } from '../../base/invariant.ts'
import { memoryLimit } from '../../base/memory-budget.ts'
import type { Clock, Timer } from '../../io/clock.ts'
import type { JobResponse, Numbered } from './worker-port.ts'

const idleMsMax = 30_000
/**
 * This long after a thread has died, it is restarted with an empty job, so that health checks learn whether it can run.
 */
const probeMs = 10_000
/** Outlasts the pause after a failed round of compaction. */
const shortageMs = 300_000
/** In the repository the TypeScript sources run directly; in the package they are compiled. */
const ending = import.meta.filename.endsWith('.ts') ? 'ts' : 'js'

type ThreadName = 'compute' | 'compaction' | 'search'

interface Waiting {
  readonly resolve: (result: unknown) => void
  readonly reject: (error: Error) => void
}

export class WorkerThread {
  /** Why the thread died. Cleared when a new thread has responded. */
  failure: string | null = null
  #shortage: { readonly message: string; readonly untilMs: number } | null = null
  readonly #clock: Clock
  readonly #name: ThreadName
  readonly #waiting = new Map<number, Waiting>()
  #worker: Worker | null = null
  #idleTimer: Timer | null = null
  #probeTimer: Timer | null = null
  #users = 0
  #nextId = 0
  #closed = false

  constructor(clock: Clock, name: ThreadName) {
    this.#clock = clock
    this.#name = name
  }

  /** The message of a recent job that failed with `NO_MEMORY`. */
  get shortage(): string | null {
    return this.#shortage !== null && this.#clock.monotonicMs() < this.#shortage.untilMs ? this.#shortage.message : null
  }

  /** `transfer` lists buffers of the job that are transferred instead of copied. */
  do(job: object | null, transfer: readonly Transferable[] = []): Promise<unknown> {
    if (this.#closed) return Promise.reject(this.#closing())
    return new Promise((resolve, reject) => {
      const id = this.#nextId++
      this.#waiting.set(id, { resolve, reject })
      this.hold()
      this.#running()?.postMessage({ id, job } satisfies Numbered<object>, transfer)
    })
  }

  /** Keeps the thread from ending when idle, until a matching `letGo`. */
  hold(): void {
    this.#users++
    this.#idleTimer?.cancel()
    this.#idleTimer = null
  }

  letGo(): void {
    this.#users--
    if (this.#users > 0 || this.#worker === null) return
    this.#idleTimer = this.#clock.setTimer(idleMsMax, () => void this.#stop())
  }

  /** Ends the thread; jobs that wait are rejected with `CLOSED`. */
  async close(): Promise<void> {
    this.#closed = true
    this.#probeTimer?.cancel()
    this.#rejectAll(this.#closing())
    await this.#stop()
  }

  #closing(): TidelogError {
    return new TidelogError('CLOSED', `${this.#name}: the node is closing`)
  }

  /**
   * Returns the worker, and starts it if needed. Returns null if the system refuses a new thread, as at a container's
   * process limit.
   */
  #running(): Worker | null {
    if (this.#worker !== null) return this.#worker
    const file = new URL(`./${this.#name}-worker.${ending}`, import.meta.url)
    try {
      const worker = new Worker(file, { name: `tidelog-${this.#name}`, workerData: memoryLimit() })
      const lose = (cause: unknown) => this.#worker === worker && this.#lose(cause)
      worker.unref()
      worker.on('message', answer => this.#settle(answer))
      worker.on('error', lose)
      worker.on('exit', code => lose(new Error(`it exited with code ${code}`)))
      this.#worker = worker
    } catch (error) {
      this.#lose(error)
    }
    return this.#worker
  }

  #settle(answer: JobResponse): void {
    const waiting = this.#waiting.get(answer.id)
    if (waiting === undefined) return
    this.failure = null
    this.#waiting.delete(answer.id)
    this.letGo()
    if ('code' in answer && answer.code === 'NO_MEMORY')
      this.#shortage = { message: answer.message, untilMs: this.#clock.monotonicMs() + shortageMs }
    if (!('code' in answer)) waiting.resolve(answer.result)
    else if (answer.code !== null) waiting.reject(new TidelogError(answer.code, answer.message))
    else waiting.reject(new InvariantViolation(`the ${this.#name} worker failed: ${answer.message}`))
  }

  /** When a thread dies (out of memory, for example), its pending jobs fail. The next job starts a new thread. */
  #lose(cause: unknown): void {
    this.#worker = null
    this.failure = `the ${this.#name} thread has died: ${asError(cause).message}`
    this.#rejectAll(new TidelogError('OVERLOADED', this.failure, cause))
    this.#probeTimer?.cancel()
    this.#probeTimer = this.#clock.setTimer(probeMs, () => {
      if (this.failure !== null) this.do(null).catch(() => {})
    })
  }

  #rejectAll(error: Error): void {
    for (const { reject } of this.#waiting.values()) {
      reject(error)
      this.letGo()
    }
    this.#waiting.clear()
  }

  async #stop(): Promise<void> {
    this.#idleTimer?.cancel()
    this.#idleTimer = null
    const worker = this.#worker
    this.#worker = null
    await worker?.terminate()
  }
}
