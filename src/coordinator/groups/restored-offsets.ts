/**
 * After a restore: what groups had committed beyond the records that came back. New records take those offsets, and a group that went on
 * behind them would miss some. So it goes back to where its partition ended, until it commits anew.
 */
import type { Offset } from '../../base/ids.ts'
import type { PartitionId } from '../../chain/segment.ts'
import type { Storage } from '../../engine/api/storage.ts'
import { kindOfRecord } from './kinds.ts'
import type { GroupRecord } from './model/group-record.ts'

/** For the records of one partition of the offsets topic; `at` is a record's offset there. */
export function settingBack(
  storage: Pick<Storage, 'history' | 'topicByName'>,
  own: PartitionId,
): (record: GroupRecord, at: Offset) => GroupRecord {
  const { history } = storage
  return (record, at) => {
    if (record.of === 'group' || record.value === null) return record
    const restored = history?.restoredEnd(own) ?? null
    // What was committed since is right as it is.
    if (restored === null || at >= restored) return record
    if (record.of === 'kind') {
      const setBack = kindOfRecord(record.type)?.setBack
      return setBack?.(record, (topicId, index) => history?.restoredEnd({ topicId, index }) ?? null) ?? record
    }
    const topicId = storage.topicByName(record.topic)?.id
    const end = topicId === undefined ? null : (history?.restoredEnd({ topicId, index: record.partition }) ?? null)
    if (end === null || record.value.offset <= end) return record
    return { ...record, value: { ...record.value, offset: end } }
  }
}
