/**
 * A shared memory limit on the records that `GET` and `FETCH` have read ahead. Above the limit, the buffer that was filled
 * longest ago is dropped.
 */
import type { KafkaRecord } from '../../wire/records.ts'

/** The size of one read. */
export const readAheadBounds = { bytesMax: 64 * 1024, recordsMax: 1000 }
/** Estimated memory overhead of a record or a header, in addition to its key and value. */
const overheadBytes = 200

export interface AheadHolder {
  /** Drops the records that were read ahead. They will be read again. */
  dropAhead(): void
}

export class ReadAheadBudget {
  readonly #bytesMax: number
  readonly #held = new Map<AheadHolder, number>()
  #bytes = 0

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax
  }

  get bytes(): number {
    return this.#bytes
  }

  /**
   * Accounts for a cursor's new read-ahead buffer and evicts older ones. The new buffer is kept however large it is.
   */
  hold(holder: AheadHolder, bytes: number): void {
    this.release(holder)
    this.#held.set(holder, bytes)
    this.#bytes += bytes
    for (const other of this.#held.keys()) {
      if (this.#bytes <= this.#bytesMax || other === holder) return
      this.release(other)
      other.dropAhead()
    }
  }

  release(holder: AheadHolder): void {
    this.#bytes -= this.#held.get(holder) ?? 0
    this.#held.delete(holder)
  }
}

export function bytesOf(records: readonly KafkaRecord[]): number {
  let bytes = 0
  for (const { key, value, headers } of records) {
    bytes += (key?.length ?? 0) + (value?.length ?? 0) + overheadBytes
    for (const header of headers) bytes += header.key.length + (header.value?.length ?? 0) + overheadBytes
  }
  return bytes
}
