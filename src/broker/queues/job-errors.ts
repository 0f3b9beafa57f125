/**
 * The errors that workers have reported for a queue's unfinished jobs. They are in memory until the job's dead letter
 * is written, and pass to the next owner in a handover. Only the newest error of the queue is stored.
 */
import type { Handover, JobError } from '../../queues/types.ts'

/** The header of a dead letter that has the job's last error. */
export const errorHeader = 'tidelog-error'

const errorBytesMax = 2048
/** Limits for one queue, and for all queues of a node. Beyond either, a queue forgets its oldest errors. */
const countMax = 10_000
const nodeBytesMax = 32 << 20
const passedBytesMax = 256 << 10

/** Cuts an error to its size limit at a character boundary, and replaces the control characters in it. */
export function errorText(given: string): string {
  const text = given.slice(0, errorBytesMax).replace(/[^\P{Cc}\n\t]/gu, ' ')
  const bytes = Buffer.allocUnsafe(errorBytesMax)
  return bytes.toString('utf8', 0, bytes.write(text))
}

export class JobErrors {
  last: JobError | null
  readonly #texts = new Map<number, string>()
  #node: { bytes: number }
  #bytes = 0
  #isLastWritten = true

  /** `node` counts the memory of all queues' errors. */
  constructor(node: { bytes: number }, last: JobError | null, passed: Handover['errors']) {
    this.#node = node
    this.last = last
    for (const { offset, text } of passed) this.#keep(offset, text)
  }

  of(offset: number): string | null {
    return this.#texts.get(offset) ?? null
  }

  note(error: JobError): void {
    this.last = error
    this.#isLastWritten = false
    this.#keep(error.offset, error.text)
  }

  forget(offset: number): void {
    const text = this.#texts.get(offset)
    if (text === undefined) return
    this.#texts.delete(offset)
    this.#count(-bytesOf(text))
  }

  /** Returns the newest error once, for the next write. */
  unwritten(): JobError | null {
    const last = this.#isLastWritten ? null : this.last
    this.#isLastWritten = true
    return last
  }

  /** The newest errors of jobs that are still unfinished, for the next owner. */
  passed(isUnfinished: (offset: number) => boolean): Handover['errors'] {
    const passed: Handover['errors'][number][] = []
    let bytes = 0
    for (const [offset, text] of [...this.#texts].reverse()) {
      if (!isUnfinished(offset)) continue
      bytes += Buffer.byteLength(text)
      if (bytes > passedBytesMax) break
      passed.push({ offset, text })
    }
    return passed.reverse()
  }

  /** Stops counting towards the node's memory. The errors stay readable for the handover. */
  retire(): void {
    this.#node.bytes -= this.#bytes
    this.#node = { bytes: this.#bytes }
  }

  #keep(offset: number, text: string): void {
    this.forget(offset)
    this.#texts.set(offset, text)
    this.#count(bytesOf(text))
    for (const oldest of this.#texts.keys()) {
      if (oldest === offset || (this.#texts.size <= countMax && this.#node.bytes <= nodeBytesMax)) return
      this.forget(oldest)
    }
  }

  #count(bytes: number): void {
    this.#bytes += bytes
    this.#node.bytes += bytes
  }
}

const bytesOf = (text: string) => 64 + 2 * text.length
