/**
 * Records that are sent to a client directly from their segment file (sendfile). Their bytes are never in memory: a
 * response holds only their file range and where they belong among its in-memory buffers.
 */
import type { Offset } from '../base/ids.ts'
import { InvariantViolation } from '../base/invariant.ts'
import type { Rope } from '../base/rope.ts'
import type { LentFile } from '../io/disk.ts'

interface Place {
  readonly file: LentFile
  readonly position: number
  readonly length: number
  /** The offset after the last record. */
  readonly end: Offset
  /** Call this if the file does not deliver the expected bytes. */
  readonly failed: () => void
}

export class RecordsInFile implements Rope {
  readonly length: number
  readonly place: Place

  constructor(place: Place) {
    this.length = place.length
    this.place = place
  }

  get chunks(): never {
    throw new InvariantViolation('who needs to look at records does not ask for a place in a file')
  }
}

/** Outgoing bytes. `length` includes the records that are sent from files. */
export interface SentRope extends Rope {
  /** The records to send from files, in order. Each goes directly before the chunk with index `before`. */
  readonly inFiles?: readonly { readonly before: number; readonly records: RecordsInFile }[]
}
