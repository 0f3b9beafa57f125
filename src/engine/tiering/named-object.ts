/** An object that a segment's record names, and whether the store has what the record says. */

import { TidelogError } from '../../base/errors.ts'
import type { ArchivedRange, PartitionId } from '../../chain/segment.ts'
import { loadParts } from '../../objects/directory.ts'
import { partitionObjectKey } from '../../objects/keys.ts'
import type { ObjectPart } from '../../objects/object-format.ts'
import type { ArchiveParts } from './parts.ts'

export interface NamedObject {
  readonly partition: PartitionId
  readonly range: ArchivedRange
}

/** Asked of the store itself, past all caches; mostly one request. */
export async function directoryOf(
  { clusterId, storeFor }: Pick<ArchiveParts, 'clusterId' | 'storeFor'>,
  { partition, range }: NamedObject,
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
