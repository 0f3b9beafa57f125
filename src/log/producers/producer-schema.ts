/** The format of an idempotent producer's state in checkpoints, seal files, replica entries and messages between nodes. */
import type { Offset } from '../../base/ids.ts'
import { array, int16, int32, int64, struct, type Type, tagged } from '../../wire/messages/schema.ts'
import type { FingerprintedBatch, ProducerState } from './producers.ts'

const batchFields = { firstSequence: int32, lastSequence: int32, base: int64, end: int64 }
export const originFields = { receiver: int32, fingerprint: int64 }

export const producerSchema = struct({
  producerId: int64,
  epoch: int16,
  seenAtMs: int64,
  batches: array(struct(batchFields)),
  /** Set only for a producer that has been in a transaction. */
  coordinatorEpoch: tagged(0, 0, int32, -1),
  transactionStart: tagged(1, 0, int64, -1),
  unsequencedEnd: tagged(2, 0, int64, 0),
  // Release 0.5.0 wrote tags 3 and 4, which must not be used again.
  fingerprinted: tagged(5, 0, array(struct({ ...batchFields, ...originFields }) as Type<FingerprintedBatch>)),
})

interface ProducerRow extends Omit<ProducerState, 'batches' | 'transactionStart'> {
  readonly transactionStart: number
  readonly batches: readonly {
    readonly firstSequence: number
    readonly lastSequence: number
    readonly base: number
    readonly end: number
  }[]
}

export function toProducers(rows: readonly ProducerRow[]): ProducerState[] {
  return rows.map(row => ({
    ...row,
    transactionStart: row.transactionStart as Offset | -1,
    batches: row.batches.map(b => ({ ...b, base: b.base as Offset, end: b.end as Offset })),
  }))
}
