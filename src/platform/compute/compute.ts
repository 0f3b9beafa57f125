/**
 * Runs CPU work off the event loop, in three threads. The first does the work that clients are waiting for, in order of
 * arrival. The second runs compaction, which is slow and not urgent. The third scans records for the HTTP API.
 * Two child processes work on schemas: one for the registry, and one for scans that decode records. A third writes tables.
 */

import { hash } from 'node:crypto'
import { TidelogError } from '../../base/errors.ts'
import { memoryLimit } from '../../base/memory-budget.ts'
import type { Rope } from '../../base/rope.ts'
import type { Clock } from '../../io/clock.ts'
import type { FileSum, Remote, RoundStart, RoundWork } from '../../io/compaction.ts'
import type { Codec, Compute, RecordTimes, StatedRecords } from '../../io/compute.ts'
import type { ScanJob, Scanned, ScanRefused } from '../../io/record-scan.ts'
import type { SchemaWork } from '../../io/schemas.ts'
import type { TableWork } from '../../io/table-work.ts'
import { alignedMemory } from '../disk/aligned-memory.ts'
import type { Job as CompactionJob } from './compaction-worker.ts'
import type { Job } from './compute-worker.ts'
import type { SchemaProcess, TableProcess } from './schema-process.ts'
import { WorkerThread } from './worker-thread.ts'

export class CpuWorkerThreads implements Compute {
  readonly #prompt: WorkerThread
  readonly #patient: WorkerThread
  readonly #search: WorkerThread
  readonly #clock: Clock
  #forSchemas: Readonly<Record<'registry' | 'scans', SchemaProcess>> | null = null
  /** The registry's jobs that wait or run, by their input. */
  readonly #sharedJobs = new Map<string, Promise<unknown>>()
  #forTables: TableProcess | null = null
  #isClosed = false
  #nextWork = 0

  constructor(clock: Clock) {
    this.#clock = clock
    this.#prompt = new WorkerThread(clock, 'compute')
    this.#patient = new WorkerThread(clock, 'compaction')
    this.#search = new WorkerThread(clock, 'search')
  }

  get failures(): readonly string[] {
    return [this.#prompt, this.#patient, this.#search].flatMap(({ failure }) => failure ?? [])
  }

  /** Why a batch was recently not decompressed, if the memory limit was the cause. */
  get shortage(): string | null {
    return this.#prompt.shortage ?? this.#patient.shortage
  }

  async decompress(codec: Codec, bytes: Rope, bytesMax: number): Promise<Buffer> {
    return bufferOf(await this.#do({ do: 'decompress', codec, bytesMax, bytes: joined(bytes) }))
  }

  async timesOf(codec: Codec, bytes: Rope, stated: StatedRecords, bytesMax: number): Promise<RecordTimes | null> {
    const { recordCount, baseTimestamp } = stated
    const job = {
      do: 'timesOf',
      codec,
      stated: { recordCount, baseTimestamp },
      bytesMax,
      bytes: joined(bytes),
    } as const
    return (await this.#do(job)) as RecordTimes | null
  }

  async compress(codec: Codec, level: number | null, bytes: Rope): Promise<Buffer> {
    return bufferOf(await this.#do({ do: 'compress', codec, level, bytes: joined(bytes) }))
  }

  compaction<Inherited>(start: RoundStart): Remote<RoundWork<Inherited>> {
    return this.#remote<RoundWork<Inherited>>(of => ({ do: 'round', of, start }))
  }

  fileSum(): Remote<FileSum> {
    return this.#remote<FileSum>(of => ({ do: 'sum', of }))
  }

  async scanRecords(job: ScanJob, user = ''): Promise<Scanned | ScanRefused> {
    const transfer = [job.batches.buffer as ArrayBuffer]
    const decodes = [...(job.schemas ?? [])].some(([, source]) => typeof source !== 'string')
    if (!decodes) return this.#search.do(job, transfer) as Promise<Scanned | ScanRefused>
    return (await this.#schemaProcesses()).scans.do(user, 'scan', job).catch(error => {
      if (error.code !== 'TOO_LARGE' && error.code !== 'REFUSED') throw error
      return { refusal: `the records could not be decoded: ${error.message}` }
    })
  }

  readonly schemaWork: SchemaWork = async (user, name, job) => {
    const { registry } = await this.#schemaProcesses()
    const run = () => registry.do(user, name, job as never)
    if (name !== 'identify' && name !== 'convert') return run() as never
    // All programs of a deploy bring the same schemas at once, and would overflow the parser's queue.
    const key = hash('sha256', JSON.stringify([user, name, job]))
    const running = this.#sharedJobs.get(key) ?? run().finally(() => this.#sharedJobs.delete(key))
    this.#sharedJobs.set(key, running)
    return running as never
  }

  readonly tableWork: TableWork = async (name, job) => {
    const { TableProcess } = await import('./schema-process.ts')
    if (this.#isClosed) throw new TidelogError('CLOSED', 'tables: the node is closing')
    this.#forTables ??= new TableProcess(this.#clock)
    return this.#forTables.do('', name, job as never) as never
  }

  sharedPages(bytes: number): Buffer | null {
    return alignedMemory(bytes, { shared: true })
  }

  /** Ends the threads; jobs that wait are rejected with `CLOSED`. */
  async close(): Promise<void> {
    this.#isClosed = true
    const all = [this.#prompt, this.#patient, this.#search, ...Object.values(this.#forSchemas ?? {})]
    await Promise.all([...all, this.#forTables].map(thread => thread?.close()))
  }

  async #schemaProcesses() {
    const { SchemaProcess } = await import('./schema-process.ts')
    if (this.#isClosed) throw new TidelogError('CLOSED', 'schemas: the node is closing')
    if (this.#forSchemas !== null) return this.#forSchemas
    const registry = new SchemaProcess(this.#clock)
    // A small container has the memory for only one.
    const isSmall = memoryLimit() > 0 && memoryLimit() < 2 ** 30
    this.#forSchemas = { registry, scans: isSmall ? registry : new SchemaProcess(this.#clock) }
    return this.#forSchemas
  }

  #do(job: Job): Promise<unknown> {
    return this.#prompt.do(job, [job.bytes.buffer as ArrayBuffer])
  }

  /** Creates an object in the compaction thread, and returns a proxy for it. */
  #remote<T>(open: (of: number) => CompactionJob): Remote<T> {
    const thread = this.#patient
    const of = this.#nextWork++
    const send = (job: CompactionJob) => thread.do(job)
    thread.hold()
    const opened = send(open(of))
    opened.catch(() => {})
    const close = () => {
      thread.letGo()
      // If this fails, the thread has ended and nothing is left to close.
      send({ do: 'close', of }).catch(() => {})
    }
    const call =
      (method: string) =>
      async (...args: readonly unknown[]) => {
        const answer = send({ do: 'call', of, method, args })
        answer.catch(() => {})
        await opened
        return answer
      }
    return new Proxy({}, { get: (_, name: string) => (name === 'close' ? close : call(name)) }) as Remote<T>
  }
}

/**
 * Concatenates the chunks into a new buffer, which is then transferred to the thread instead of being copied with the
 * message.
 */
function joined({ chunks, length }: Rope): Uint8Array {
  const all = new Uint8Array(length)
  let at = 0
  for (const chunk of chunks) {
    all.set(chunk, at)
    at += chunk.length
  }
  return all
}

function bufferOf(answer: unknown): Buffer {
  const { buffer, byteOffset, byteLength } = answer as Uint8Array
  return Buffer.from(buffer, byteOffset, byteLength)
}
