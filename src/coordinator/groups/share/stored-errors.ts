/** The errors of jobs in a queue's stored notes. They are erased with their jobs. */
import type { Offset } from '../../../base/ids.ts'
import type { Storage } from '../../../engine/api/storage.ts'
import { decoded, decodeHandover, decodeJobError, encodeHandover } from '../../../queues/encoding.ts'
import type { Live } from '../../state/state-log-deps.ts'
import type { KeyAndValue } from '../../state/state-record.ts'
import type { GroupRecord } from '../model/group-record.ts'
import {
  assemble,
  decodePiece,
  encodeEntry,
  type Piece,
  queueOfKey,
  queueRecordType,
  typeOfEntry,
} from './queue-records.ts'
import type { QueueId } from './queue-storage.ts'

/** The parts of the groups' log that erase outdated errors. `live` is the state of the log's groups. */
export function erasingErrors(storage: Storage, live: () => Iterable<Live<GroupRecord>>) {
  const startOf = ({ topicId, partition }: QueueId) => storage.topicById(topicId)?.partitions[partition]?.logStartOffset
  return {
    erasure: storage.erasure,
    hasContents: hasErrors,
    *live() {
      for (const records of live()) yield () => withoutDeletedErrors(records(), startOf)
    },
  }
}

function hasErrors({ key, value }: KeyAndValue): boolean {
  if (value === null || key.length < 2 || key.readInt16BE(0) !== queueRecordType) return false
  const type = typeOfEntry(value)
  if (type !== 'handover') return type === 'lastError'
  const piece = decodePiece(value)
  return piece !== null && (piece.count > 1 || decoded(() => decodeHandover(piece.payload))?.errors.length !== 0)
}

/** Leaves out the errors of the jobs that are below their partition's log start offset. */
function withoutDeletedErrors(
  records: readonly GroupRecord[],
  startOf: (id: QueueId) => Offset | undefined,
): GroupRecord[] {
  const pieces: Piece[] = []
  return records.flatMap(record => {
    if (record.of !== 'kind' || !hasErrors(record)) return record
    const id = queueOfKey(record.key)
    const piece = decodePiece(record.value as Buffer)
    if (id === null || piece === null) return record
    const entry = assemble(pieces, piece)
    if (entry === null) return []
    const isKept = ({ offset }: { readonly offset: number }) => offset >= (startOf(id) ?? 0)
    const payload = decoded(() => {
      if (entry.type === 'lastError') return isKept(decodeJobError(entry.payload)) ? entry.payload : null
      const handover = decodeHandover(entry.payload)
      return encodeHandover({ ...handover, errors: handover.errors.filter(isKept) })
    })
    if (payload === null) return []
    const pieceBytes = Math.ceil(entry.payload.length / piece.count)
    return encodeEntry({ ...entry, payload }, pieceBytes).map(value => ({ ...record, value }))
  })
}
