/** An object that a segment's metadata references, and the check that the stored object matches that metadata. */

import { TidelogError } from '../../base/errors.ts'
import type { PartitionId, UploadedRange } from '../../chain/segment.ts'
import { loadParts } from '../../objects/directory.ts'
import { partitionObjectKey } from '../../objects/keys.ts'
import type { ObjectPart } from '../../objects/object-format.ts'
import type { TieringDeps } from './deps.ts'

export interface ReferencedObject {
  readonly partition: PartitionId
  readonly range: UploadedRange
}

/**
 * Reads the object's directory (its index of contents) from the store, bypassing all caches. Usually takes one request.
 */
export async function directoryOf(
  { clusterId, storeFor }: Pick<TieringDeps, 'clusterId' | 'storeFor'>,
  { partition, range }: ReferencedObject,
): Promise<{ readonly key: string; readonly part: ObjectPart }> {
  const { object, base, end } = range
  const key = partitionObjectKey({ clusterId, partition, base, object })
  const parts = await loadParts(storeFor('scrub'), key, range)
  const part = parts.find(one => one.topicId === partition.topicId && one.partition === partition.index)
  if (part === undefined || part.base !== base || part.end !== end) {
    throw new TidelogError('CORRUPT', `the offsets of ${key} do not match the metadata`)
  }
  return { key, part }
}
