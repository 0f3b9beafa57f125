/**
 * Requests between nodes for the repair of corrupt replicas. They are sent only to nodes that support feature level 10.
 */
import { bytes, int16, int32, int64, message, uuid } from '../../wire/messages/schema.ts'
import { peerApi, peerTable } from '../api/peer-api.ts'

const about = { topicId: uuid, index: int32, segment: int64 }

/** Fetches the body of a replica's seal file. */
export const readSealApi = peerApi(
  'ReadSeal',
  message({ name: 'ReadSealRequest', ...peerTable('readSeal'), body: about }),
  message({ name: 'ReadSealResponse', ...peerTable('readSeal'), body: { errorCode: int16, seal: bytes } }),
)

/** Asks the leader to roll the open segment, because only sealed segments are repaired. */
export const rollSegmentApi = peerApi(
  'RollSegment',
  message({ name: 'RollSegmentRequest', ...peerTable('rollSegment'), body: about }),
  message({ name: 'RollSegmentResponse', ...peerTable('rollSegment'), body: { errorCode: int16 } }),
)
