/** What a thread does with the jobs that `worker-thread.ts` sends: one after the other, each answered by its number. */
import { isMarkedAsUntransferable, parentPort, workerData } from 'node:worker_threads'
import { TidelogError } from '../../base/errors.ts'
import { invariant } from '../../base/invariant.ts'
import { garbageCheck } from '../garbage.ts'

export interface Numbered<Job> {
  readonly id: number
  /** Null asks only whether the thread works. */
  readonly job: Job | null
}

export type Answer =
  | { readonly id: number; readonly result: unknown }
  | { readonly id: number; readonly code: AnswerCode | null; readonly message: string }

/**
 * What bytes can be the reason of, a codec that is not installed (`REFUSED`), or what a thread that died has taken with it (`OVERLOADED`);
 * anything else is a fault of the program.
 */
type AnswerCode = (typeof answerCodes)[number]
const answerCodes = ['CORRUPT', 'TOO_LARGE', 'REFUSED', 'OVERLOADED'] as const

/** `memoryOf`: the large parts of a result, which nobody here looks at again. */
export function answerJobs<Job, Result>(
  run: (job: Job) => Result,
  memoryOf: (result: Result) => readonly Uint8Array[],
): void {
  const port = parentPort
  invariant(port !== null, 'a worker runs in a thread of its own')
  const checkGarbage = garbageCheck(workerData as number)
  port.on('message', ({ id, job }: Numbered<Job>) => {
    if (job === null) return port.postMessage({ id, result: null } satisfies Answer)
    try {
      const result = run(job)
      const memory = memoryOf(result).filter(changesHands)
      port.postMessage(
        { id, result } satisfies Answer,
        memory.map(({ buffer }) => buffer as ArrayBuffer),
      )
    } catch (error) {
      const code = error instanceof TidelogError ? answerCodes.find(each => each === error.code) : null
      const message = error instanceof Error ? error.message : String(error)
      port.postMessage({ id, code: code ?? null, message } satisfies Answer)
    }
    checkGarbage()
  })
}

/**
 * Bytes that have their backing store to themselves change hands; the rest is copied with the message. Memory that a native
 * codec made is its own to free.
 */
function changesHands({ buffer, byteLength }: Uint8Array): boolean {
  return byteLength > 0 && byteLength * 2 > buffer.byteLength && !isMarkedAsUntransferable(buffer)
}
