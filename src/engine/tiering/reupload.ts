/**
 * Uploads the missing objects of a restored cluster again, from a replica or from the objects that replaced them
 * (`restore/replacements.ts`):
 *
 *     the range's batches ──► put under a new name ──► read back ──► setArchived
 *
 * The metadata is the only record of progress, and the sources stay untouched. So any node may do this at any time.
 */
import { forEachConcurrently } from '../../base/concurrently.ts'
import { TidelogError } from '../../base/errors.ts'
import { canWait } from '../../base/faults.ts'
import { invariant } from '../../base/invariant.ts'
import { isInDisklessJournal, type PartitionId, type Segment } from '../../chain/segment.ts'
import { continuing } from '../../log/producers/transaction-scan.ts'
import { noneKnown, type SegmentTransactions } from '../../log/producers/transactions.ts'
import { hasBody } from '../../objects/diskless/shared-object.ts'
import { byPartition, isNeeded, type ReferencedRange, segmentToRead } from '../../objects/inventory.ts'
import { partitionObjectKey, partitionRef } from '../../objects/keys.ts'
import { orNull } from '../../objects/lost.ts'
import { rangeOf } from '../../objects/object-format.ts'
import { transactionsOf } from '../../objects/object-part.ts'
import { Replacements } from '../../restore/replacements.ts'
import type { TieringDeps } from './deps.ts'
import { ObjectUploader } from './object-uploader.ts'
import { recordObjects } from './record-objects.ts'
import { directoryOf } from './referenced-object.ts'
import { repairObject } from './repair.ts'
import { rewriteStore } from './rewrite-store.ts'

export interface ReuploadDeps extends TieringDeps {
  /** Whether this cluster may write to the object store. */
  readonly isOpen: () => boolean
}

/** How many partitions are uploaded concurrently. Each holds one object in memory. */
const partitionsAtOnce = 2

export const chainOf = ({ node }: TieringDeps, partition: PartitionId): readonly Segment[] =>
  node().metadata.partition(partition)?.chain ?? []

export const replacementsIn = (deps: TieringDeps, partition: PartitionId): Replacements =>
  new Replacements(rewriteStore(deps), deps.clusterId, partition, chainOf(deps, partition))

/**
 * Returns the ranges whose batches neither a replica nor the store has. Others may still be missing too, and need
 * another call: their replicas did not respond, or their journal is being taken over.
 */
export async function reuploadObjects(
  deps: ReuploadDeps,
  missing: readonly ReferencedRange[],
): Promise<ReferencedRange[]> {
  const lost: ReferencedRange[] = []
  const errors: unknown[] = []
  const puts = new ObjectUploader(deps, 'scrub')
  const repair = (one: ReferencedRange) =>
    repairObject(deps, puts, one, null).catch(error => (canWait(error) ? false : Promise.reject(error)))
  const reupload = async (ranges: readonly ReferencedRange[]) => {
    const { topic, partition } = ranges[0] as ReferencedRange
    const replacements = replacementsIn(deps, partition)
    let count = 0
    for (const one of ranges) {
      const segment = segmentToRead(deps.node().metadata, one)
      if (segment?.state !== 'sealed' || isInDisklessJournal(segment)) continue
      if (!deps.isOpen()) throw notOpen()
      const hasReplica = !isNeeded(deps.node().metadata, one)
      if ((hasReplica && (await repair(one))) || (await copy(deps, replacements, one, segment))) count++
      else if (!hasReplica) lost.push(one)
    }
    const what = `missing objects of ${topic}-${partition.index} were uploaded again: ${count} of ${ranges.length}`
    if (count > 0) deps.report({ event: 'archive', what })
  }
  // A failure is thrown only when no partition is under way any more, so that retries do not pile up.
  await forEachConcurrently(partitionsAtOnce, byPartition(missing), async ranges => {
    if (errors.length === 0) await reupload(ranges).catch(error => errors.push(error))
  })
  if (errors.length > 0) throw errors[0]
  return lost.filter(one => isNeeded(deps.node().metadata, one))
}

const notOpen = () =>
  new TidelogError(
    'OVERLOADED',
    'this node does not write to the object store at the moment; see tidelog cluster health',
  )

/** Returns whether the store has the range's batches. */
async function copy(deps: TieringDeps, replacements: Replacements, missing: ReferencedRange, segment: Segment) {
  const { partition, range } = missing
  const name = deps.nextRepairName()
  const rebuilt = await replacements.rebuild(range, name)
  if (rebuilt === null) return false
  const { writer, timesSettled } = rebuilt
  const { found } = writer.scan
  invariant(found !== null, 'a rebuilt range has no holes')
  // Compaction removes markers, so an earlier transaction would seem to stay open.
  const before = segment.sealReason === 'compaction' ? null : await transactionsBefore(deps, missing)
  const transactions = before === null ? found : continuing(before, range.base, found)
  const { body, crc32c, part } = writer.finish(null, timesSettled, transactions)
  const added = rangeOf(partitionRef(name), part)
  const key = partitionObjectKey({ clusterId: deps.clusterId, partition, ...added })
  const store = rewriteStore(deps)
  // The abandoned cluster generation may have used this name, even for the object that these batches came from.
  if ((await orNull(store.get(key, { last: 1 }))) !== null) throw new TidelogError('STORE_BUSY', `${key} exists`)
  await store.put(key, body, crc32c, false)
  if (!(await hasBody(store, key, body)))
    throw new TidelogError('STORE_UNKNOWN', `${key} differs when it is read back from the object store`)
  await recordObjects(deps, { partition, segment: segment.id }, added, ({ state, archive }) => {
    const at = archive.findIndex(({ object, base }) => object === range.object && base === range.base)
    return state === 'sealed' && at >= 0 ? archive.with(at, added) : null
  })
  return true
}

/** The transactions of the object that ends where the missing one begins. Null if they are unknown. */
async function transactionsBefore(
  deps: TieringDeps,
  { partition, range: { base } }: ReferencedRange,
): Promise<SegmentTransactions | null> {
  const segment = chainOf(deps, partition).findLast(one => one.base < base)
  if (segment === undefined) return noneKnown
  const range = segment.archive.find(({ end }) => end === base)
  const found = range === undefined ? null : await orNull(directoryOf(deps, { partition, range }))
  return found && transactionsOf(found.part)
}
