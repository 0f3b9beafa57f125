/** Handles the requests by which a leader sends a compacted segment to this node. */
import type { Offset, SegmentId } from '../../base/ids.ts'
import type { PartitionId } from '../../chain/segment.ts'
import type { Storage } from '../../engine/api/storage.ts'
import { pieceApi, vouchApi } from '../../engine/compaction/staging-requests.ts'
import { failureOf } from '../../wire/internal/peer-api.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import { type Handler, internalHandler } from '../request/handler.ts'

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
  return [
    internalHandler(pieceApi, async request => {
      const { isSeal, position, data, behindPercent } = request
      const error = await storage.compactor.received.take(aboutOf(request), { isSeal, position, data, behindPercent })
      return { errorCode: kafkaErrors[error] }
    }),
    internalHandler(vouchApi, async request => {
      const { version, bytes: size, checksum, behindPercent } = request
      const vouched = await storage.compactor.received.vouch(aboutOf(request), {
        version,
        bytes: size,
        checksum,
        behindPercent,
      })
      return vouched === null ? failureOf(vouchApi, 'KAFKA_STORAGE_ERROR') : { errorCode: 0, ...vouched }
    }),
  ]
}
