/**
 * Runs CPU work off the event loop, in three threads. The first does the work that clients are waiting for, in order of
 * arrival. The second runs compaction, which is slow and not urgent. The third scans records for the HTTP API.
 */
import type { Rope } from '../../base/rope.ts'
import type { Clock } from '../../io/clock.ts'
import type { FileSum, Remote, RoundStart, RoundWork } from '../../io/compaction.ts'
import type { Codec, Compute, RecordTimes, StatedRecords } from '../../io/compute.ts'
import type { ScanJob, Scanned, ScanRefused } from '../../io/record-scan.ts'
import { alignedMemory } from '../disk/aligned-memory.ts'
import type { Job as CompactionJob } from './compaction-worker.ts'
import type { Job } from './compute-worker.ts'
import { WorkerThread } from './worker-thread.ts'

export class CpuWorkerThreads implements Compute {
  readonly #prompt: WorkerThread
  readonly #patient: WorkerThread
  readonly #search: WorkerThread
  #nextWork = 0

  constructor(clock: Clock) {
    this.#prompt = new WorkerThread(clock, 'compute')
    this.#patient = new WorkerThread(clock, 'compaction')
    this.#search = new WorkerThread(clock, 'search')
  }

  get failures(): readonly string[] {
    return [this.#prompt, this.#patient, this.#search].flatMap(({ failure }) => failure ?? [])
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

  scanRecords(job: ScanJob): Promise<Scanned | ScanRefused> {
    return this.#search.do(job, [job.batches.buffer as ArrayBuffer]) as Promise<Scanned | ScanRefused>
  }

  sharedPages(bytes: number): Buffer | null {
    return alignedMemory(bytes, { shared: true })
  }

  /** Ends the threads; jobs that wait are rejected with `CLOSED`. */
  async close(): Promise<void> {
    await Promise.all([this.#prompt.close(), this.#patient.close(), this.#search.close()])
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
