/**
 * A child process for work on schemas or tables, whose cost clients control. A thread would not do: one large allocation
 * beyond its heap limit aborts the whole broker. The child runs one job at a time, so a job that exceeds its CPU time or
 * memory fails alone. It starts with the first job, and ends when idle. Users take turns.
 */
import { type ChildProcess, fork } from 'node:child_process'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { TidelogError } from '../../base/errors.ts'
import { memoryLimit } from '../../base/memory-budget.ts'
import type { Clock, Timer } from '../../io/clock.ts'
import type { KnownSchema } from '../../io/schemas.ts'
import type { TableJobs } from '../../io/table-work.ts'
import { within } from '../../io/waits.ts'
import { allocatorSettings } from '../allocator.ts'
import { pack, unpack } from './packed.ts'
import type { Reply, Jobs as SchemaWorkerJobs } from './schema-worker.ts'

type AnyJobs<Jobs> = { readonly [Name in keyof Jobs]: (job: never) => unknown }

interface ProcessKind<Jobs> {
  /** The child's file in this folder, without its ending. */
  readonly worker: string
  /** For messages: what the process does, and what one job works on. */
  readonly does: string
  readonly subject: string
  readonly cpuMsMax: Readonly<Record<keyof Jobs, number>>
  /** The limit on elapsed time. Jobs are limited mainly by CPU time, because a container may have a tenth of a core. */
  readonly waitMsMax: number
  readonly idleMsMax: number
  /** Of each half of V8's young generation, where memory is ample. A job's records should die there. */
  readonly youngMibMax: number
}

const forSchemas: ProcessKind<SchemaWorkerJobs> = {
  worker: 'schema-worker',
  does: 'parses schemas',
  subject: 'the schema',
  /** For one schema or a pair, and for decoding or encoding a batch of records. */
  cpuMsMax: {
    identify: 2_000,
    conflicts: 2_000,
    convert: 2_000,
    recordsAmong: 2_000,
    scan: 5_000,
    decode: 5_000,
    encode: 10_000,
    serialize: 5_000,
  },
  waitMsMax: 20_000,
  idleMsMax: 30_000,
  youngMibMax: 8,
}

const forTables: ProcessKind<TableJobs> = {
  worker: 'table-worker',
  does: 'writes tables',
  subject: 'the records',
  cpuMsMax: { begin: 10_000, add: 30_000, finish: 30_000, merge: 60_000 },
  waitMsMax: 600_000,
  // Longer than the default time between commits.
  idleMsMax: 120_000,
  youngMibMax: 2,
}

const waitingMax = 1000
const checkMs = 250
const valuesPerJob = 1000
/** The environment variables that the child gets. */
const inheritedEnv = ['PATH', 'LD_LIBRARY_PATH', 'SystemRoot', ...Object.keys(allocatorSettings)]

/** `ended` has the signal or the error with which the child ended. */
type Event = Reply | { readonly ended: string }

class JobProcess<Jobs extends AnyJobs<Jobs>> {
  readonly #clock: Clock
  readonly #kind: ProcessKind<Jobs>
  readonly #heapMibMax = Math.round(Math.min(256, Math.max(memoryLimit() / 2 ** 20 / 6 || 256, 40)))
  /** The jobs that wait, by user. The first user is next. */
  readonly #waiting = new Map<string, (() => void)[]>()
  #child: ChildProcess | null = null
  #exited: Promise<unknown> = Promise.resolve()
  #onEvent: (event: Event) => void = () => {}
  #idleTimer: Timer | null = null
  #isBusy = false
  #isClosed = false

  constructor(clock: Clock, kind: ProcessKind<Jobs>) {
    this.#clock = clock
    this.#kind = kind
  }

  /** Rejects as `SchemaWork` does. */
  async do<Name extends keyof Jobs>(
    user: string,
    name: Name,
    job: Parameters<Jobs[Name]>[0],
  ): Promise<ReturnType<Jobs[Name]>> {
    const { waitMsMax, idleMsMax } = this.#kind
    const sinceMs = this.#clock.monotonicMs()
    if (this.#isBusy) {
      const own = this.#waiting.get(user) ?? []
      if (own.length >= waitingMax) throw busy()
      this.#waiting.set(user, own)
      await new Promise<void>(go => own.push(go))
    }
    this.#isBusy = true
    this.#idleTimer?.cancel()
    try {
      if (this.#isClosed) throw new TidelogError('CLOSED', 'schemas: the node is closing')
      if (this.#clock.monotonicMs() - sinceMs > waitMsMax) throw busy()
      return (await this.#run(this.#child ?? (await this.#start()), name, job)) as ReturnType<Jobs[Name]>
    } finally {
      if (this.#child !== null) this.#idleTimer = this.#clock.setTimer(idleMsMax, () => this.#kill())
      this.#startNext()
    }
  }

  async close(): Promise<void> {
    this.#isClosed = true
    this.#kill()
    await this.#exited
  }

  async #start(): Promise<ChildProcess> {
    const { worker, does, waitMsMax, youngMibMax } = this.#kind
    const youngMib = Math.min(youngMibMax, Math.max(this.#heapMibMax >> 5, 2))
    const ready = this.#nextEvent()
    // The broker's credentials and preloaded agents stay out, except where Yarn's loader finds the packages.
    const names = [...inheritedEnv, ...('pnp' in process.versions ? ['NODE_OPTIONS'] : [])]
    const file = join(import.meta.dirname, `${worker}.${import.meta.filename.endsWith('.ts') ? 'ts' : 'js'}`)
    const child = fork(file, [String(this.#heapMibMax), String(2 * waitMsMax)], {
      execArgv: [`--max-old-space-size=${this.#heapMibMax}`, `--max-semi-space-size=${youngMib}`, '--v8-pool-size=1'],
      env: Object.fromEntries(names.map(name => [name, process.env[name]])),
      serialization: 'advanced',
      stdio: ['ignore', 'ignore', 'ignore', 'ipc'],
    })
    this.#child = child
    child.on('message', reply => this.#child === child && this.#onEvent(reply as Reply))
    this.#exited = new Promise<string>(resolve => {
      child.on('error', error => resolve(error.message))
      child.on('exit', (code, signal) => resolve(signal ?? `exit code ${code}`))
    }).then(why => this.#child === child && this.#kill(why))
    const event = (await within(this.#clock, waitMsMax, ready)) ?? { ended: 'it did not start in time' }
    if (!('ended' in event)) return child
    this.#kill()
    throw ended(does, event.ended)
  }

  async #run(child: ChildProcess, name: keyof Jobs, job: unknown): Promise<unknown> {
    const clock = this.#clock
    const { does, subject, cpuMsMax, waitMsMax } = this.#kind
    const replied = this.#nextEvent()
    const untilMs = clock.monotonicMs() + waitMsMax
    // A failure to send shows as the child's exit.
    child.send({ name, job }, () => {})
    let event = await within(clock, checkMs, replied)
    for (let firstMs: number | undefined; event === null; event = await within(clock, checkMs, replied)) {
      const cpuMs = (await cpuMsOf(child)) ?? clock.monotonicMs()
      firstMs ??= cpuMs
      const isTooCostly = checkMs + cpuMs - firstMs >= cpuMsMax[name]
      if (this.#child !== child || (!isTooCostly && clock.monotonicMs() < untilMs)) continue
      this.#kill()
      throw isTooCostly ? tooCostly(subject, `${cpuMsMax[name] / 1000} s`) : ended(does, 'the machine is too busy')
    }
    if ('result' in event) return event.result
    if ('problem' in event) throw new TidelogError('REFUSED', event.problem)
    const wasStopped = /^(?:stopped|SIGTERM|SIGINT|SIGHUP|SIGKILL)$/.test(event.ended)
    throw wasStopped ? ended(does, event.ended) : tooCostly(subject, `${this.#heapMibMax} MiB of memory`)
  }

  #nextEvent(): Promise<Event> {
    return new Promise(resolve => {
      this.#onEvent = resolve
    })
  }

  #kill(why = 'stopped'): void {
    this.#idleTimer?.cancel()
    this.#child?.kill('SIGKILL')
    this.#child = null
    this.#onEvent({ ended: why })
  }

  #startNext(): void {
    const [user, own] = this.#waiting.entries().next().value ?? ['', []]
    this.#isBusy = this.#waiting.delete(user)
    own.shift()?.()
    if (own.length > 0) this.#waiting.set(user, own)
  }
}

export class SchemaProcess extends JobProcess<SchemaWorkerJobs> {
  constructor(clock: Clock) {
    super(clock, forSchemas)
  }

  /**
   * Encodes JSON values as Confluent's serializers would, up to the first that does not fit, and says why that does not.
   * A tombstone stays one. `message` names a top-level message of a Protobuf schema.
   */
  async encode(
    user: string,
    source: KnownSchema,
    message: string | undefined,
    values: readonly (Uint8Array | null)[],
  ): Promise<{ encoded: (Buffer | null)[]; problem: string | null }> {
    const encoded: (Buffer | null)[] = []
    while (encoded.length < values.length) {
      const some = pack(values.slice(encoded.length, encoded.length + valuesPerJob))
      const result = await this.do(user, 'encode', { source, message, values: some })
      encoded.push(...unpack(result.encoded))
      if (result.problem !== null) return { encoded, problem: result.problem }
    }
    return { encoded, problem: null }
  }
}

export class TableProcess extends JobProcess<TableJobs> {
  constructor(clock: Clock) {
    super(clock, forTables)
  }
}

const busy = () => new TidelogError('OVERLOADED', 'Too many requests wait for the parser of schemas; try again.')
const ended = (does: string, why: string) =>
  new TidelogError('OVERLOADED', `The process that ${does} has ended (${why}); try again.`)
const tooCostly = (subject: string, limit: string) =>
  new TidelogError('TOO_LARGE', `The work on ${subject} took more than ${limit}.`)

/** Null where there is no /proc. Linux counts in hundredths of a second. */
async function cpuMsOf({ pid }: ChildProcess): Promise<number | null> {
  const stat = await readFile(`/proc/${pid}/stat`, 'latin1').catch(() => null)
  const [user, system] = stat?.slice(stat.lastIndexOf(')')).split(' ').slice(12) ?? []
  return stat === null ? null : 10 * (Number(user) + Number(system))
}
