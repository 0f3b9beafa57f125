/** Handles reads and lookups in this node's replicas, for a leader that lacks the segment. */

import { canWait, isWorthARetry } from '../../base/faults.ts'
import type { Offset } from '../../base/ids.ts'
import { emptyRope } from '../../base/rope.ts'
import type { PartitionId } from '../../chain/segment.ts'
import type { Storage } from '../../engine/api/storage.ts'
import { findApi, readApi, transactionsApi } from '../../engine/partition/peer-replicas.ts'
import { failureOf } from '../../wire/internal/peer-api.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import { type Handler, internalHandler } from '../request/handler.ts'

const nowhere = { offset: -1, timestampMs: -1, leaderEpoch: -1 }

export function replicaReadHandlers(storage: Storage): readonly Handler[] {
  const partitionOf = ({ topicId, index }: PartitionId) => storage.topicById(topicId)?.partitions[index]
  return [
    internalHandler(
      readApi,
      async ({ topicId, index, from, bytesMax, minOne }, { releases }) => {
        const request = { from: from as Offset, bytesMax, minOne, isOfReplica: true }
        const read = await partitionOf({ topicId, index })?.read(request)
        if (read === undefined) return failed('UNKNOWN_TOPIC_OR_PARTITION')
        if (read.release !== undefined) releases.push(read.release)
        return { errorCode: kafkaErrors[read.error], records: read.records }
      },
      failed,
    ),
    internalHandler(
      findApi,
      async ({ topicId, index, within, timestampMs }) => {
        const log = partitionOf({ topicId, index })
        if (log === undefined) return notFound('UNKNOWN_TOPIC_OR_PARTITION')
        const at = within as Offset
        try {
          const found = await (timestampMs < 0 ? log.findMaxTimestamp(at) : log.findByTime(timestampMs, at))
          return { errorCode: kafkaErrors.NONE, ...(found ?? nowhere) }
        } catch (error) {
          if (isWorthARetry(error)) return notFound('KAFKA_STORAGE_ERROR')
          throw error
        }
      },
      notFound,
    ),
    internalHandler(transactionsApi, async ({ topicId, index, within }) => {
      try {
        const found = await partitionOf({ topicId, index })?.transactionsIn(within as Offset)
        if (found == null) return failureOf(transactionsApi, 'KAFKA_STORAGE_ERROR')
        return { errorCode: kafkaErrors.NONE, ...found, ended: found.ended === undefined ? null : [...found.ended] }
      } catch (error) {
        if (canWait(error)) return failureOf(transactionsApi, 'KAFKA_STORAGE_ERROR')
        throw error
      }
    }),
  ]
}

const failed = (error: KafkaErrorName) => ({ errorCode: kafkaErrors[error], records: emptyRope })
const notFound = (error: KafkaErrorName) => ({ errorCode: kafkaErrors[error], ...nowhere })
