/**
 * UnregisterBroker: the same as `tidelog cluster remove`. Unlike Apache Kafka it refuses a node that segments still need, and it succeeds
 * for a node that was removed before.
 */
import type { NodeId } from '../../base/ids.ts'
import { apis } from '../../wire/api-keys.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import type { UnregisterBrokerRequest, UnregisterBrokerResponse } from '../../wire/messages/unregister-broker.ts'
import { changeNode } from '../admin/node-departures.ts'
import { handler } from '../request/handler.ts'

export const unregisterBroker = handler({
  api: apis.unregisterBroker,

  async handle({ brokerId }: UnregisterBrokerRequest, context): Promise<UnregisterBrokerResponse> {
    const { error, message } = await changeNode(context, { nodeId: brokerId as NodeId, action: 'remove' })
    return { errorCode: kafkaErrors[error], errorMessage: message }
  },

  failed: (_request: UnregisterBrokerRequest, error) => ({ errorCode: kafkaErrors[error], errorMessage: null }),
})
