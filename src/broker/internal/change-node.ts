/**
 * The request behind `tidelog cluster drain`, `undrain` and `remove`. Any node serves it. The response has the target
 * node's state after the change.
 */
import type { NodeId } from '../../base/ids.ts'
import { departureActions } from '../../engine/api/departures.ts'
import { peerApi, peerTable } from '../../engine/api/peer-api.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import {
  array,
  bool,
  int16,
  int32,
  int64,
  message,
  nullableString,
  string,
  struct,
} from '../../wire/messages/schema.ts'
import { changeNode } from '../admin/node-departures.ts'
import { handler } from '../request/handler.ts'

const request = message({
  name: 'ChangeNodeRequest',
  ...peerTable('changeNode'),
  /** `action` is one of `departureActions`. */
  body: { nodeId: int32, action: string, acceptsDataLoss: bool },
})
const response = message({
  name: 'ChangeNodeResponse',
  ...peerTable('changeNode'),
  body: {
    errorCode: int16,
    errorMessage: nullableString,
    state: string,
    leads: int32,
    openSegments: int32,
    segmentsToCopy: int32,
    bytesToCopy: int64,
    bytesInStore: int64,
    obstacles: array(struct({ code: string, message: string, topics: array(string) })),
    isRemovable: bool,
  },
})
export const changeNodeApi = peerApi('ChangeNode', request, response)

const noDrain = {
  ...{ leads: 0, openSegments: 0, segmentsToCopy: 0, bytesToCopy: 0, bytesInStore: 0 },
  ...{ obstacles: [], isRemovable: false },
}

const refused = (error: KafkaErrorName, errorMessage: string | null) => ({
  ...noDrain,
  errorCode: kafkaErrors[error],
  errorMessage,
  state: '',
})

export const changeNodeHandler = handler({
  api: changeNodeApi,
  async handle({ nodeId: id, action: asked, acceptsDataLoss }, context) {
    const nodeId = id as NodeId
    const action = departureActions.find(known => known === asked)
    if (action === undefined) return refused('INVALID_REQUEST', 'this broker does not know the action')
    const { error, message } = await changeNode(context, { nodeId, action, acceptsDataLoss })
    const { departures } = context.deps.storage.health
    if (error !== 'NONE') return refused(error, message)
    const drain = departures.drains().find(one => one.nodeId === nodeId)
    return { ...refused('NONE', null), ...drain, state: departures.stateOf(nodeId) }
  },
  failed: (_request, error) => refused(error, null),
})
