/**
 * Requests between nodes for the repair of corrupt replicas. They are sent only to nodes that support feature level 10.
 */

import { nodeApi } from '../../wire/internal/peer-api.ts'
import { bytes, int16, int32, int64, uuid } from '../../wire/messages/schema.ts'

const about = { topicId: uuid, index: int32, segment: int64 }

/** Fetches the body of a replica's seal file. */
export const readSealApi = nodeApi(20_026, 'ReadSeal', about, { errorCode: int16, seal: bytes })

/** Asks the leader to roll the open segment, because only sealed segments are repaired. */
export const rollSegmentApi = nodeApi(20_027, 'RollSegment', about, { errorCode: int16 })
