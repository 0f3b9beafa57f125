/** Handles the requests by which a leader sends a compacted segment to this node. */
import type { DiskId, Offset, SegmentId } from '../../base/ids.ts'
import type { PartitionId } from '../../chain/segment.ts'
import type { Storage } from '../../engine/api/storage.ts'
import { pieceApi, vouchApi } from '../../engine/compaction/staging-requests.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import { type Handler, handler } from '../request/handler.ts'

const aboutOf = ({
  topicId,
  index,
  segment,
  base,
}: PartitionId & { readonly segment: number; readonly base: number }) => ({
  partition: { topicId, index },
  id: segment as SegmentId,
  base: base as Offset,
})

export function stagingHandlers(storage: Storage): readonly Handler[] {
  const failed = (error: KafkaErrorName) => ({ errorCode: kafkaErrors[error] })
  const none = { diskId: '0'.repeat(32) as DiskId, incarnation: 0 }
  return [
    handler({
      api: pieceApi,
      async handle(request) {
        const { isSeal, position, data } = request
        const error = await storage.compactor.received.take(aboutOf(request), { isSeal, position, data })
        return failed(error)
      },
      failed: (_request, error) => failed(error),
    }),
    handler({
      api: vouchApi,
      async handle(request) {
        const { version, bytes: size, checksum } = request
        const vouched = await storage.compactor.received.vouch(aboutOf(request), { version, bytes: size, checksum })
        return vouched === null ? { ...failed('KAFKA_STORAGE_ERROR'), ...none } : { errorCode: 0, ...vouched }
      },
      failed: (_request, error) => ({ ...failed(error), ...none }),
    }),
  ]
}
