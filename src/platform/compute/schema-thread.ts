/**
 * A thread for work on schemas, whose cost their authors control. It runs one job at a time, and is ended when that job
 * exceeds its CPU time or memory, so no other job fails with it. Users take turns.
 */
import type { Transferable } from 'node:worker_threads'
import { TidelogError } from '../../base/errors.ts'
import { memoryLimit } from '../../base/memory-budget.ts'
import { within } from '../../engine/api/deadline.ts'
import type { Clock } from '../../io/clock.ts'
import type { Jobs } from './schema-worker.ts'
import { WorkerThread } from './worker-thread.ts'

/** For one schema or a pair, and for decoding a batch of records. */
export const cpuMsMax = { schema: 2_000, records: 5_000 }

const waitingMax = 1000
const waitMsMax = 20_000
/** A job is judged by its CPU time, because a container may have a tenth of a core. It may take this much longer. */
const slownessMax = 10
const checkMs = 250

export class SchemaThread {
  readonly #clock: Clock
  readonly #cpuMsMax: number
  readonly #heapMibMax = Math.min(256, Math.max(memoryLimit() / 2 ** 20 / 8 || 256, 32))
  /** The jobs that wait, by user. The first user is next. */
  readonly #waiting = new Map<string, (() => void)[]>()
  #thread: WorkerThread
  #isBusy = false
  #isClosed = false

  constructor(clock: Clock, cpuMsMax: number) {
    this.#clock = clock
    this.#cpuMsMax = cpuMsMax
    this.#thread = new WorkerThread(clock, 'schema', this.#heapMibMax)
  }

  /** Rejects as `SchemaWork` does. */
  async do<Name extends keyof Jobs>(
    user: string,
    name: Name,
    job: Parameters<Jobs[Name]>[0],
    transfer: readonly Transferable[] = [],
  ): Promise<ReturnType<Jobs[Name]>> {
    const sinceMs = this.#clock.monotonicMs()
    if (this.#isBusy) {
      const own = this.#waiting.get(user) ?? []
      if (own.length >= waitingMax) throw busy()
      this.#waiting.set(user, own)
      await new Promise<void>(go => own.push(go))
    }
    this.#isBusy = true
    try {
      if (this.#clock.monotonicMs() - sinceMs > waitMsMax) throw busy()
      return (await this.#run({ name, job }, transfer)) as ReturnType<Jobs[Name]>
    } finally {
      this.#startNext()
    }
  }

  close(): Promise<void> {
    this.#isClosed = true
    return this.#thread.close()
  }

  async #run(job: object, transfer: readonly Transferable[]): Promise<unknown> {
    const [clock, thread] = [this.#clock, this.#thread]
    // Loading the parsers does not count.
    await thread.do(null)
    const running = thread.do(job, transfer).then(
      result => ({ result }),
      (error: Error) => ({ error }),
    )
    const untilMs = clock.monotonicMs() + slownessMax * this.#cpuMsMax
    let ended = await within(clock, checkMs, running)
    for (let firstMs: number | undefined; ended === null; ended = await within(clock, checkMs, running)) {
      const { cpuMs } = (await within(clock, checkMs, thread.usage())) ?? {}
      firstMs ??= cpuMs
      const usedMs = cpuMs === undefined ? 0 : checkMs + cpuMs - (firstMs ?? 0)
      if (usedMs >= this.#cpuMsMax || clock.monotonicMs() >= untilMs)
        throw await this.#end(`${this.#cpuMsMax / 1000} s`)
    }
    if ('result' in ended) return ended.result
    const isOutOfMemory = (ended.error.cause as NodeJS.ErrnoException)?.code === 'ERR_WORKER_OUT_OF_MEMORY'
    throw isOutOfMemory ? await this.#end(`${Math.round(this.#heapMibMax)} MiB of memory`) : ended.error
  }

  async #end(limit: string): Promise<TidelogError> {
    await this.#thread.close()
    if (!this.#isClosed) this.#thread = new WorkerThread(this.#clock, 'schema', this.#heapMibMax)
    return new TidelogError('TOO_LARGE', `The work on the schema took more than ${limit}.`)
  }

  #startNext(): void {
    const [user, own] = this.#waiting.entries().next().value ?? ['', []]
    this.#isBusy = this.#waiting.delete(user)
    own.shift()?.()
    if (own.length > 0) this.#waiting.set(user, own)
  }
}

const busy = () => new TidelogError('OVERLOADED', 'Too many requests wait for the parser of schemas; try again.')
