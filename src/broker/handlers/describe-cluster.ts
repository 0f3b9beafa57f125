/**
 * DescribeCluster: returns the brokers, the controller and the cluster id.
 *
 * In version 1+ the request selects brokers or controllers; tidelog has no separate controller listener. Version 2+ can
 * include fenced brokers, which here are the brokers that are down.
 */
import { apis } from '../../wire/api-keys.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import type { DescribeClusterRequest, DescribeClusterResponse } from '../../wire/messages/describe-cluster.ts'
import { operationsNotAsked } from '../../wire/messages/metadata.ts'
import { clusterOperations } from '../access/api-permissions.ts'
import type { RequestContext } from '../request/context.ts'
import { handler } from '../request/handler.ts'
import { controllerSeenBy, endpointOf, sharedBrokerOf } from '../request/nodes.ts'

const endpointTypes = { brokers: 1, controllers: 2 } as const

export const describeCluster = handler({
  api: apis.describeCluster,

  handle(request: DescribeClusterRequest, context): DescribeClusterResponse {
    const { storage, access } = context.deps
    const { endpointType, includeClusterAuthorizedOperations } = request
    if (endpointType === endpointTypes.controllers) {
      return failure('MISMATCHED_ENDPOINT_TYPE', 'This listener serves brokers, not controllers.')
    }
    if (endpointType !== endpointTypes.brokers) {
      return failure('UNSUPPORTED_ENDPOINT_TYPE', `There is no endpoint type ${endpointType}.`)
    }
    return {
      throttleTimeMs: 0,
      errorCode: kafkaErrors.NONE,
      clusterId: storage.clusterId,
      controllerId: controllerSeenBy(context),
      brokers: brokers(context, request.includeFencedBrokers),
      clusterAuthorizedOperations: includeClusterAuthorizedOperations
        ? clusterOperations(access, context.principal)
        : operationsNotAsked,
    }
  },

  failed: (_request, error) => failure(error, null),
})

function brokers(context: RequestContext, withFenced: boolean) {
  const shared = sharedBrokerOf(context)
  if (shared !== null) return [{ ...shared, brokerId: shared.nodeId, isFenced: false }]
  return context.deps.storage.nodes().flatMap(node => {
    const endpoint = node.role !== 'storage' && (node.isUp || withFenced) ? endpointOf(node, context) : null
    if (endpoint === null) return []
    const { nodeId: brokerId, ...rest } = endpoint
    return [{ brokerId, ...rest, isFenced: !node.isUp }]
  })
}

function failure(error: keyof typeof kafkaErrors, errorMessage: string | null): DescribeClusterResponse {
  return { throttleTimeMs: 0, errorCode: kafkaErrors[error], errorMessage, clusterId: '', brokers: [] }
}
