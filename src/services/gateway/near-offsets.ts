/**
 * The internal request for an approximate offset lookup by time (`offsetNearTime`) at a partition's leader. Kafka's
 * ListOffsets offers only the exact lookup.
 */

import { type Handler, internalHandler } from '../../broker/request/handler.ts'
import type { Storage } from '../../engine/api/storage.ts'
import { nodeApi } from '../../wire/internal/peer-api.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import { int16, int32, int64, uuid } from '../../wire/messages/schema.ts'

export const nearOffsetApi = nodeApi(
  20_112,
  'NearOffset',
  { topicId: uuid, index: int32, timestampMs: int64 },
  /** The offset is -1 if no record is that recent. */
  { errorCode: int16, offset: int64 },
)

export function nearOffsetHandler(storage: Storage): Handler {
  return internalHandler(
    nearOffsetApi,
    async ({ topicId, index, timestampMs }) => {
      const partition = storage.topicById(topicId)?.partitions[index]
      if (partition?.leader !== storage.nodeId || !partition.isReady) {
        return { errorCode: kafkaErrors.NOT_LEADER_OR_FOLLOWER, offset: -1 }
      }
      return { errorCode: kafkaErrors.NONE, offset: (await partition.offsetNearTime(timestampMs)) ?? -1 }
    },
    () => ({ errorCode: -1, offset: -1 }),
  )
}
