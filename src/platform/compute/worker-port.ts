/** The worker's side of `worker-thread.ts`: runs the jobs one after the other, and responds to each with its id. */
import { isMarkedAsUntransferable, parentPort, workerData } from 'node:worker_threads'
import { TidelogError } from '../../base/errors.ts'
import { invariant } from '../../base/invariant.ts'
import { setMemoryLimit } from '../../base/memory-budget.ts'
import { garbageCheck } from '../garbage.ts'
import { setImmediate } from '../real-time.ts'

export interface Numbered<Job> {
  readonly id: number
  /** A null job is a probe that only checks whether the thread works. */
  readonly job: Job | null
}

export type JobResponse =
  | { readonly id: number; readonly result: unknown }
  | { readonly id: number; readonly code: JobErrorCode | null; readonly message: string }

/**
 * The expected errors: bad input bytes (`CORRUPT`, `TOO_LARGE`), a codec that is not installed (`REFUSED`), a small
 * memory limit (`NO_MEMORY`), or state that was lost with a dead thread (`OVERLOADED`). Any other error is a bug.
 */
type JobErrorCode = (typeof answerCodes)[number]
const answerCodes = ['CORRUPT', 'TOO_LARGE', 'REFUSED', 'NO_MEMORY', 'OVERLOADED'] as const

/**
 * `memoryOf` returns the large buffers of a result. This thread does not use them again, so they may be transferred.
 */
export function serveJobs<Job, Result>(
  run: (job: Job) => Result,
  memoryOf: (result: Result) => readonly Uint8Array[],
): void {
  const port = parentPort
  invariant(port !== null, 'a worker runs in a thread of its own')
  setMemoryLimit(workerData as number)
  const checkGarbage = garbageCheck(workerData as number)
  const serve = ({ id, job }: Numbered<Job>) => {
    if (job === null) return port.postMessage({ id, result: null } satisfies JobResponse)
    try {
      const result = run(job)
      const memory = memoryOf(result).filter(changesHands)
      port.postMessage(
        { id, result } satisfies JobResponse,
        memory.map(({ buffer }) => buffer as ArrayBuffer),
      )
    } catch (error) {
      const code = error instanceof TidelogError ? answerCodes.find(each => each === error.code) : null
      const message = error instanceof Error ? error.message : String(error)
      port.postMessage({ id, code: code ?? null, message } satisfies JobResponse)
    }
    checkGarbage()
  }
  // One job for each turn of the event loop, because only a turn frees the buffers of native codecs. Node delivers up to
  // a thousand messages within one turn, including those that arrive meanwhile.
  const waiting: Numbered<Job>[] = []
  const serveNext = () => {
    serve(waiting.shift() as Numbered<Job>)
    if (waiting.length > 0) setImmediate(serveNext)
  }
  port.on('message', (job: Numbered<Job>) => {
    if (waiting.push(job) === 1) setImmediate(serveNext)
  })
}

/**
 * Whether to transfer a buffer instead of copying it with the message. It is transferred if the bytes fill most of
 * their backing store. Memory that a native codec allocated cannot be transferred, because the codec frees it.
 */
function changesHands({ buffer, byteLength }: Uint8Array): boolean {
  return byteLength > 0 && byteLength * 2 > buffer.byteLength && !isMarkedAsUntransferable(buffer)
}
