/** Handles the requests of a node that repairs a corrupt replica. */
import type { SegmentId } from '../../base/ids.ts'
import type { RepairService } from '../../engine/api/services.ts'
import { readSealApi, rollSegmentApi } from '../../engine/integrity/repair-requests.ts'
import { sealBody } from '../../log/seal-file.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import { encodeRecord } from '../../wire/on-disk.ts'
import { type Handler, handler } from '../request/handler.ts'

export function repairHandlers(service: RepairService): readonly Handler[] {
  const noSeal = (error: KafkaErrorName) => ({ errorCode: kafkaErrors[error], seal: Buffer.alloc(0) })
  return [
    handler({
      api: readSealApi,
      async handle({ segment }) {
        const seal = await service.sealOf(segment as SegmentId)
        if (seal === null) return noSeal('REPLICA_NOT_AVAILABLE')
        return { errorCode: kafkaErrors.NONE, seal: encodeRecord(sealBody, seal) }
      },
      failed: (_request, error) => noSeal(error),
    }),
    handler({
      api: rollSegmentApi,
      handle({ topicId, index, segment }) {
        const isRolling = service.roll({ topicId, index }, segment as SegmentId)
        return { errorCode: kafkaErrors[isRolling ? 'NONE' : 'NOT_LEADER_OR_FOLLOWER'] }
      },
      failed: (_request, error) => ({ errorCode: kafkaErrors[error] }),
    }),
  ]
}
