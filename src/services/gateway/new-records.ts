/** The records that a caller of the gateway appends, and where they were written. */
import type { Offset } from '../../base/ids.ts'

export interface NewRecord {
  readonly key?: Buffer | null
  readonly value: Buffer | null
  readonly headers?: readonly (readonly [key: string, value: Buffer | null])[]
  /** Defaults to the current time. */
  readonly timestampMs?: number | undefined
}

export interface Produced {
  readonly partition: number
  /** Offset of the first record. The other records have consecutive offsets. */
  readonly baseOffset: Offset
  /** The records' log append time, or -1 if the topic keeps the producer's timestamps. */
  readonly logAppendTimeMs: number
}
