/**
 * The requests that transfer a compacted segment to other nodes before it is added to the segment chain. The sender
 * sends the files in pieces, then asks the receiver to confirm that it has the whole segment. Only nodes send these
 * requests.
 */
import { diskId } from '../../cluster/record-tables.ts'
import { bool, bytes, int16, int32, int64, message, uint32, uuid } from '../../wire/messages/schema.ts'
import { peerApi, peerTable } from '../api/peer-api.ts'

const about = { topicId: uuid, index: int32, segment: int64, base: int64 }

export const pieceApi = peerApi(
  'StagePiece',
  message({
    name: 'StagePieceRequest',
    ...peerTable('stagePiece'),
    body: { ...about, isSeal: bool, position: int64, data: bytes },
  }),
  message({ name: 'StagePieceResponse', ...peerTable('stagePiece'), body: { errorCode: int16 } }),
)

export const vouchApi = peerApi(
  'VouchForCopy',
  message({
    name: 'VouchForCopyRequest',
    ...peerTable('vouchForCopy'),
    /** `version` is the version of the partition's metadata to which the command that adds this replica will apply. */
    body: { ...about, version: int64, bytes: int64, checksum: uint32 },
  }),
  message({
    name: 'VouchForCopyResponse',
    ...peerTable('vouchForCopy'),
    body: { errorCode: int16, diskId, incarnation: int64 },
  }),
)
