/**
 * The internal request for an approximate offset lookup by time (`offsetNearTime`) at a partition's leader. Kafka's
 * ListOffsets offers only the exact lookup.
 */

import { type Handler, handler } from '../../broker/request/handler.ts'
import { peerApi, peerTable } from '../../engine/api/peer-api.ts'
import type { Storage } from '../../engine/api/storage.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import { int16, int32, int64, message, uuid } from '../../wire/messages/schema.ts'

const request = message({
  name: 'NearOffsetRequest',
  ...peerTable('nearOffset'),
  body: { topicId: uuid, index: int32, timestampMs: int64 },
})
/** The offset is -1 if no record is that recent. */
const response = message({
  name: 'NearOffsetResponse',
  ...peerTable('nearOffset'),
  body: { errorCode: int16, offset: int64 },
})
export const nearOffsetApi = peerApi('NearOffset', request, response)

export function nearOffsetHandler(storage: Storage): Handler {
  return handler({
    api: nearOffsetApi,
    async handle({ topicId, index, timestampMs }) {
      const partition = storage.topicById(topicId)?.partitions[index]
      if (partition?.leader !== storage.nodeId || !partition.isReady) {
        return { errorCode: kafkaErrors.NOT_LEADER_OR_FOLLOWER, offset: -1 }
      }
      return { errorCode: kafkaErrors.NONE, offset: (await partition.offsetNearTime(timestampMs)) ?? -1 }
    },
    failed: () => ({ errorCode: kafkaErrors.UNKNOWN_SERVER_ERROR, offset: -1 }),
  })
}
