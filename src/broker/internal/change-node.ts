/**
 * The request behind `tidelog cluster drain`, `undrain` and `remove`. Any node serves it. The response has the target
 * node's state after the change.
 */
import type { NodeId } from '../../base/ids.ts'
import { departureActions } from '../../engine/api/departures.ts'
import { failureOf } from '../../wire/internal/peer-api.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { changeNode } from '../admin/node-departures.ts'
import { internalHandler } from '../request/handler.ts'
import { changeNodeApi } from './messages.ts'

const refused = (error: KafkaErrorName, message: string | null) => failureOf(changeNodeApi, error, message)

export const changeNodeHandler = internalHandler(
  changeNodeApi,
  async ({ nodeId: id, action: asked, acceptsDataLoss }, context) => {
    const nodeId = id as NodeId
    const action = departureActions.find(known => known === asked)
    if (action === undefined) return refused('INVALID_REQUEST', 'this broker does not know the action')
    const { error, message } = await changeNode(context, { nodeId, action, acceptsDataLoss })
    const { departures } = context.deps.storage.health
    if (error !== 'NONE') return refused(error, message)
    const drain = departures.drains().find(one => one.nodeId === nodeId)
    return { ...refused('NONE', null), ...drain, state: departures.stateOf(nodeId) }
  },
)
