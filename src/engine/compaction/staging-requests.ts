/**
 * The requests that transfer a compacted segment to other nodes before it is added to the segment chain. The sender
 * sends the files in pieces, then asks the receiver to confirm that it has the whole segment. Only nodes send these
 * requests.
 */
import { diskId } from '../../cluster/state/record-schemas.ts'
import { nodeApi } from '../../wire/internal/peer-api.ts'
import { bool, bytes, int16, int32, int64, tagged, uint32, uuid } from '../../wire/messages/schema.ts'

const about = { topicId: uuid, index: int32, segment: int64, base: int64 }
/** How far the sender's compaction is behind, from 0 to 100. The receiver shortens its pauses by as much. */
const behindPercent = tagged(0, 0, int16, 0)

export const pieceApi = nodeApi(
  20_009,
  'StagePiece',
  { ...about, isSeal: bool, position: int64, data: bytes, behindPercent },
  { errorCode: int16 },
)

export const vouchApi = nodeApi(
  20_010,
  'VouchForCopy',
  /** `version` is the version of the partition's metadata to which the command that adds this replica will apply. */
  { ...about, version: int64, bytes: int64, checksum: uint32, behindPercent },
  { errorCode: int16, diskId, incarnation: int64 },
)
