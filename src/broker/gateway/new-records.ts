/** The records that a caller of the gateway appends, and where they were written. */
import type { Offset } from '../../base/ids.ts'

export interface NewRecord {
  readonly key?: Buffer | null
  readonly value: Buffer | null
  readonly headers?: readonly (readonly [key: string, value: Buffer | null])[]
  /** Now when left out. */
  readonly timestampMs?: number
}

export interface Produced {
  readonly partition: number
  /** Of the first record; the others follow without a gap. */
  readonly baseOffset: Offset
  /** The time that the topic gave the records; -1 when it keeps theirs. */
  readonly logAppendTimeMs: number
}
