/**
 * UpdateFeatures: feature levels are fixed, so only a request for the current levels succeeds. As in Apache Kafka, a
 * request with another level or an unknown feature is refused as a whole. Before version 2 the response also has a
 * result for each feature.
 */
import { apis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { UpdateFeaturesRequest, UpdateFeaturesResponse } from '../../wire/messages/update-features.ts'
import { accessRules, clusterResource } from '../access/api-permissions.ts'
import { featuresOf } from '../request/features.ts'
import { handler } from '../request/handler.ts'

export const updateFeatures = handler({
  api: apis.updateFeatures,

  handle({ featureUpdates }: UpdateFeaturesRequest, { deps, principal }): UpdateFeaturesResponse {
    const rule = accessRules.updateFeatures
    if (!deps.access.check(principal, rule, clusterResource)) return response(rule.refusal, null)
    for (const { feature, maxVersionLevel } of featureUpdates) {
      const known = featuresOf(deps.served).find(({ name }) => name === feature)
      if (known === undefined) {
        return response('INVALID_UPDATE_VERSION', `This broker has no feature ${feature.slice(0, 100)}.`)
      }
      if (known.level !== maxVersionLevel) {
        return response('INVALID_UPDATE_VERSION', `The level of ${feature} is ${known.level} and cannot be changed.`)
      }
    }
    const results = featureUpdates.map(({ feature }) => ({ feature, errorCode: kafkaErrors.NONE, errorMessage: null }))
    return { ...response('NONE', null), results }
  },

  failed: (_request: UpdateFeaturesRequest, error) => response(error, null),
})

function response(error: KafkaErrorName, errorMessage: string | null): UpdateFeaturesResponse {
  return { errorCode: kafkaErrors[error], errorMessage, results: [] }
}
