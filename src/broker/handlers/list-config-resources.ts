/**
 * ListConfigResources: lists all resources whose configs can be described. Version 0 lists only client metrics, of
 * which there are none. Version 1+ lists the requested types, or all types.
 */

import type { Storage } from '../../engine/api/storage.ts'
import { apis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type {
  ListConfigResourcesRequest,
  ListConfigResourcesResponse,
} from '../../wire/messages/list-config-resources.ts'
import { accessRules, clusterResource } from '../access/api-permissions.ts'
import { isResourceType, type ResourceType, resourceTypes } from '../admin/config-resources.ts'
import { handler } from '../request/handler.ts'

export const listConfigResources = handler({
  api: apis.listConfigResources,

  handle(request: ListConfigResourcesRequest, { deps, principal, version }): ListConfigResourcesResponse {
    const rule = accessRules.listConfigResources
    if (!deps.access.check(principal, rule, clusterResource)) return failure(rule.refusal)
    const asked = version === 0 ? [resourceTypes.clientMetrics] : request.resourceTypes
    const types = asked.length > 0 ? [...new Set(asked)] : Object.values(resourceTypes)
    if (!types.every(isResourceType)) return failure('UNSUPPORTED_VERSION')
    return {
      errorCode: kafkaErrors.NONE,
      configResources: types.flatMap(resourceType =>
        namesOf(resourceType, deps.storage).map(resourceName => ({ resourceName, resourceType })),
      ),
    }
  },

  failed: (_request: ListConfigResourcesRequest, error) => failure(error),
})

function namesOf(type: ResourceType, storage: Storage): readonly string[] {
  switch (type) {
    case resourceTypes.topic:
      return storage.topics().map(({ name }) => name)
    case resourceTypes.broker:
    case resourceTypes.brokerLogger:
      return [String(storage.nodeId)]
    case resourceTypes.group:
      return storage.groupConfigs.groupIds()
    case resourceTypes.clientMetrics:
      return []
  }
}

function failure(error: KafkaErrorName): ListConfigResourcesResponse {
  return { errorCode: kafkaErrors[error], configResources: [] }
}
