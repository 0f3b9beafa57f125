/** Reads the logs of the transaction coordinators from the object store, to learn the outcomes of transactions. */

import { forEachConcurrently } from '../../base/concurrently.ts'
import { crc32c } from '../../base/crc32c.ts'
import { flattenRope } from '../../base/rope.ts'
import type { PartitionId } from '../../chain/segment.ts'
import type { TransactionOutcomes } from '../../objects/holes.ts'
import { type ClusterId, partitionObjectKey } from '../../objects/keys.ts'
import { orNull } from '../../objects/lost.ts'
import type { RestoreIo } from './restore-io.ts'
import type { Kept } from './restored-metadata.ts'

/** Each log being read holds one object in memory, of up to `tidelog.store.object.bytes`. */
const logsReadAtOnce = 2

const noOutcomes: TransactionOutcomes = { note: () => {}, isCommitted: () => false }

export async function readOutcomes(
  { store, clusterId, outcomes = noOutcomes }: RestoreIo & { readonly clusterId: ClusterId },
  logs: readonly PartitionId[],
  take: (id: PartitionId) => Promise<Kept>,
): Promise<TransactionOutcomes> {
  if (outcomes === noOutcomes) return outcomes
  await forEachConcurrently(logsReadAtOnce, logs, async partition => {
    const { chain } = await take(partition)
    for (const { base, object, position, length, crc } of chain.flatMap(({ archive }) => archive)) {
      if (length === 0) continue
      const key = partitionObjectKey({ clusterId, partition, base, object })
      const bytes = await orNull(store.get(key, { from: position, length }))
      // A corrupt object is skipped here. It is reported when its coordinator reads it.
      const batches = bytes === null ? null : flattenRope(bytes.bytes)
      if (batches !== null && crc32c(batches) === crc) outcomes.note(partition.index, batches)
    }
  })
  return outcomes
}
