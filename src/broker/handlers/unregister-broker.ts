/**
 * UnregisterBroker: the same as `tidelog cluster remove`. Unlike in Apache Kafka, the request fails for a node whose
 * replicas are still needed, and succeeds for a node that was already removed.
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
