/**
 * An array whose elements are already encoded. This lets a long response be encoded over several event loop iterations,
 * and lets responses share the bytes of an element.
 */
import type { WireWriter } from './writer.ts'

export interface EncodedElement {
  readonly bytes: Buffer
  /** The counts of its errors by name, for the request statistics. Null if it has none. */
  readonly errors: ReadonlyMap<string, number> | null
}

/** Shorter runs are copied, because each chunk of a response costs more than that copy. */
const sharedBytesMin = 1024

export class EncodedArray {
  length = 0
  readonly errors = new Map<string, number>()
  /** Elements that are adjacent in memory form one run. */
  readonly #runs: { readonly memory: ArrayBufferLike; readonly start: number; end: number }[] = []

  push({ bytes, errors }: EncodedElement): void {
    this.length++
    const { buffer: memory, byteOffset: start, length } = bytes
    const last = this.#runs.at(-1)
    if (last?.memory === memory && last.end === start) last.end += length
    else this.#runs.push({ memory, start, end: start + length })
    if (errors !== null) addCounts(errors, this.errors)
  }

  /** Writes the elements, without their count. */
  writeTo(to: WireWriter): void {
    for (const { memory, start, end } of this.#runs) {
      const run = Buffer.from(memory, start, end - start)
      if (run.length < sharedBytesMin) to.bytes(run)
      else to.rope({ chunks: [run], length: run.length })
    }
  }
}

export function addCounts(counts: ReadonlyMap<string, number>, into: Map<string, number>): void {
  for (const [name, count] of counts) into.set(name, (into.get(name) ?? 0) + count)
}
