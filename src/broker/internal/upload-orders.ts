/** Handles the controller's orders to upload segments to the object store. */
import type { SegmentId } from '../../base/ids.ts'
import type { UploadService } from '../../engine/api/services.ts'
import { orderApi } from '../../engine/tiering/upload-assigner.ts'
import { ordersMax } from '../../engine/tiering/upload-shares.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import { type Handler, handler } from '../request/handler.ts'

export function uploadOrderHandler(uploader: () => UploadService | undefined): Handler {
  const nothing = { ordered: [], postponed: [] }
  return handler({
    api: orderApi,
    async handle({ isQuestion, segments }) {
      const own = uploader()
      if (own === undefined || segments.length > ordersMax)
        return { errorCode: kafkaErrors.INVALID_REQUEST, ...nothing }
      if (!isQuestion) own.order(segments as readonly SegmentId[])
      const { ordered, postponed } = own.report
      return { errorCode: 0, ordered: [...ordered], postponed: [...postponed] }
    },
    failed: (_request, error) => ({ errorCode: kafkaErrors[error], ...nothing }),
  })
}
