/**
 * Repairs an object that was found corrupt in the store: uploads it again from any node's replica, under a new name.
 * Updating the segment's metadata marks the old object for deletion. So the new object is uploaded only if it has every
 * record that the old one had. A segment whose local replicas were deleted cannot be repaired.
 */

import { BufferPool } from '../../base/buffer-pool.ts'
import { TidelogError } from '../../base/errors.ts'
import type { Offset } from '../../base/ids.ts'
import type { UploadedRange } from '../../chain/segment.ts'
import { toProducers } from '../../log/producers/producer-schema.ts'
import { type ObjectPart, rangeOf } from '../../objects/object-format.ts'
import { doubtOf } from '../../objects/object-part.ts'
import type { TieringDeps } from './deps.ts'
import type { ObjectUploader } from './object-uploader.ts'
import { recordObjects } from './record-objects.ts'
import type { ReferencedObject } from './referenced-object.ts'

/**
 * Thrown when retention has already removed the object, or when the replacement has fewer records than the original.
 */
class RepairAbandoned extends Error {}

/**
 * Returns true if the object was repaired, and false if no replica has its records. Throws if the repair failed for
 * another reason. `before` is the old object's directory (its index of contents), if that is still readable.
 */
export async function repairObject(
  deps: TieringDeps,
  puts: ObjectUploader,
  { partition, range }: ReferencedObject,
  before: ObjectPart | null,
): Promise<boolean> {
  const isOld = ({ object }: UploadedRange) => object === range.object
  const record = () => deps.node().metadata.partition(partition)
  const find = () => record()?.chain.find(({ archive }) => archive.some(isOld))
  const segment = find()
  if (segment === undefined || (segment.complete ?? []).length === 0) return false
  const check = (part: ObjectPart, isUnanswered: boolean) => {
    if (find() === undefined) throw new RepairAbandoned()
    if (hasAllOf(range, before, part)) return
    throw isUnanswered
      ? new TidelogError('OVERLOADED', 'the nodes with a replica do not respond')
      : new RepairAbandoned()
  }
  const pool = new BufferPool(deps.settings.objectBytes, deps.logs.settings.wipesMemory)
  const known = before && {
    producers: toProducers(before.producers),
    isAll: before.knowsProducers,
    timesSettled: before.timesSettled,
    transactions: isOfSegment(before) ? { aborted: before.aborted, open: before.open } : null,
  }
  const added: UploadedRange[] = []
  try {
    for (let from = range.base; from < range.end; from = added.at(-1)?.end as Offset) {
      const name = deps.nextRepairName()
      const stored = await puts.put({ partition, segment, from, to: range.end, name, before: known, check }, pool)
      if (!stored.isSound) throw new TidelogError('REFUSED', 'the new object differs when it is read back')
      added.push(stored.range)
    }
  } catch (error) {
    const isHopeless = error instanceof RepairAbandoned || (error instanceof TidelogError && error.code === 'CORRUPT')
    if (isHopeless) return false
    throw error
  }
  return recordObjects(deps, { partition, segment: segment.id }, added[0] as UploadedRange, ({ state, archive }) =>
    state === 'sealed' && archive.some(isOld) ? archive.flatMap(one => (isOld(one) ? added : [one])) : null,
  )
}

/**
 * Whether the transaction lists in an object's directory cover the whole segment and were written by an uploader that
 * had the producer state.
 */
const isOfSegment = (part: ObjectPart): boolean => part.ended === null && doubtOf(part) === 'none'

/**
 * Whether the new object `part` has every record that the old object has in the same offsets. If the old object's
 * directory is unreadable, only its checksum can show that both lack the same offsets.
 */
function hasAllOf(old: UploadedRange, before: ObjectPart | null, part: ObjectPart): boolean {
  if (before !== null)
    return part.holes.every(({ from, to }) => before.holes.some(one => one.from <= from && to <= one.to))
  const { base, end, length, crc } = rangeOf(old.object, part)
  const isSame = base === old.base && end === old.end && length === old.length && crc === old.crc
  return part.holes.length === 0 || isSame
}
