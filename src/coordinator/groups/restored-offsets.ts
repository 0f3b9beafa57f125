/**
 * Handles committed offsets that lie beyond a partition's end after a restore. New records reuse those offsets, so a
 * group that resumed from its committed offset would skip some. The offset is therefore reset to the partition's
 * restored end until the group commits again. This serves queues, and restores that recorded no cut (`lost-tails.ts`).
 */

import type { Offset } from '../../base/ids.ts'
import { undecided } from '../../chain/cuts.ts'
import type { PartitionId } from '../../chain/segment.ts'
import type { Storage } from '../../engine/api/storage.ts'
import { kindOfRecord } from './kinds.ts'
import type { GroupRecord } from './model/group-record.ts'

/**
 * Returns a function that lowers a stored committed offset to its partition's end offset after the restore. The
 * function takes a record of `own`, a partition of `__consumer_offsets`, and the record's offset `at` in that
 * partition.
 */
export function restoredOffsetAdjuster(
  storage: Pick<Storage, 'history' | 'topicByName' | 'metadata'>,
  own: PartitionId,
): (record: GroupRecord, at: Offset) => GroupRecord {
  const { history } = storage
  return (record, at) => {
    if (record.of === 'group' || record.value === null) return record
    const restored = history.restoredEnd(own)
    // A record written after the restore needs no adjustment.
    if (restored === null || at >= restored) return record
    if (record.of === 'kind') {
      const setBack = kindOfRecord(record.type)?.setBack
      return setBack?.(record, (topicId, index) => history.restoredEnd({ topicId, index })) ?? record
    }
    const topicId = storage.topicByName(record.topic)?.id
    if (topicId === undefined) return record
    const id = { topicId, index: record.partition }
    const end = history.restoredEnd(id)
    if (end === null || record.value.offset <= end) return record
    const cuts = storage.metadata.current?.partition(id)?.cuts ?? []
    if (cuts.some(({ offset }) => offset !== undecided && offset <= end)) return record
    return { ...record, value: { ...record.value, offset: end } }
  }
}
