/** Handles the controller's orders to upload segments to the object store. */
import type { SegmentId } from '../../base/ids.ts'
import type { UploadService } from '../../engine/api/services.ts'
import { orderApi } from '../../engine/tiering/upload-assigner.ts'
import { ordersMax } from '../../engine/tiering/upload-shares.ts'
import { failureOf } from '../../wire/internal/peer-api.ts'
import { type Handler, internalHandler } from '../request/handler.ts'

export function uploadOrderHandler(uploader: () => UploadService | undefined): Handler {
  return internalHandler(orderApi, async ({ isQuestion, segments }) => {
    const own = uploader()
    if (own === undefined || segments.length > ordersMax) return failureOf(orderApi, 'INVALID_REQUEST')
    if (!isQuestion) own.order(segments as readonly SegmentId[])
    const { ordered, postponed } = own.report
    return { errorCode: 0, ordered: [...ordered], postponed: [...postponed] }
  })
}
