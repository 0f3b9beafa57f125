/** Lists the group kinds other than classic, and maps each record type of `__consumer_offsets` to its kind. */
import type { UnknownRecord } from '../state/state-record.ts'
import { consumerKind } from './consumer/kind.ts'
import type { GroupRecord } from './model/group-record.ts'
import type { GroupKind } from './model/membership.ts'
import { decodeGroupRecord, decodeKindRecord } from './model/offsets-format.ts'
import { shareKind } from './share/share-group.ts'
import { streamsKind } from './streams/kind.ts'

const groupKinds: readonly GroupKind[] = [
  // To add a group type, add one line here.
  consumerKind,
  shareKind,
  streamsKind,
]

const byRecordType = new Map(groupKinds.flatMap(kind => kind.recordTypes.map(type => [type, kind] as const)))

export function kindOfRecord(type: number): GroupKind | undefined {
  return byRecordType.get(type)
}

export function decodeRecord(key: Buffer | null, value: Buffer | null): GroupRecord | UnknownRecord {
  const isOfKind = key !== null && key.length >= 2 && byRecordType.has(key.readInt16BE(0))
  return isOfKind ? decodeKindRecord(key, value) : decodeGroupRecord(key, value)
}
