/** The APIs that the coordinator of a share group serves. They are of use only together with ShareFetch and ShareAcknowledge. */
import type { Handler } from '../request/handler.ts'
import { describeShareGroupOffsets } from './describe-share-group-offsets.ts'
import { alterShareGroupOffsets, deleteShareGroupOffsets } from './reset-share-group-offsets.ts'
import { shareGroupDescribe } from './share-group-describe.ts'
import { shareGroupHeartbeat } from './share-group-heartbeat.ts'

export const shareGroupHandlers: readonly Handler[] = [
  shareGroupHeartbeat,
  shareGroupDescribe,
  describeShareGroupOffsets,
  alterShareGroupOffsets,
  deleteShareGroupOffsets,
]
