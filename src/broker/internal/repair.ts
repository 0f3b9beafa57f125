/** Handles the requests of a node that repairs a corrupt replica. */
import type { SegmentId } from '../../base/ids.ts'
import type { RepairService } from '../../engine/api/services.ts'
import { readSealApi, rollSegmentApi } from '../../engine/integrity/repair-requests.ts'
import { sealBody } from '../../log/segments/seal-file.ts'
import { failureOf } from '../../wire/internal/peer-api.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import { encodeRecord } from '../../wire/on-disk.ts'
import { type Handler, internalHandler } from '../request/handler.ts'

export function repairHandlers(service: RepairService): readonly Handler[] {
  return [
    internalHandler(readSealApi, async ({ segment }) => {
      const seal = await service.sealOf(segment as SegmentId)
      if (seal === null) return failureOf(readSealApi, 'REPLICA_NOT_AVAILABLE')
      return { errorCode: kafkaErrors.NONE, seal: encodeRecord(sealBody, seal) }
    }),
    internalHandler(rollSegmentApi, ({ topicId, index, segment }) => {
      const isRolling = service.roll({ topicId, index }, segment as SegmentId)
      return { errorCode: kafkaErrors[isRolling ? 'NONE' : 'NOT_LEADER_OR_FOLLOWER'] }
    }),
  ]
}
