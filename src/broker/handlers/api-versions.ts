/**
 * ApiVersions: lists exactly the APIs and versions that this broker supports. It need not be a connection's first
 * request, though most clients send it first.
 *
 * In version 3+ the client states its software name and version, which must be well-formed, and the response lists the
 * broker's features. Below version 4, features with a minimum level of 0 are omitted, because some clients cannot parse
 * them. In version 5 the client may name the cluster and the node that it expects, and is told to bootstrap again if its
 * address now leads elsewhere (KIP-1242).
 */
import { sharedBrokerId } from '../../cluster/shared-address.ts'
import { type Api, apis } from '../../wire/api-keys.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import type { ApiVersionsRequest, ApiVersionsResponse } from '../../wire/messages/api-versions.ts'
import { noteSoftware } from '../request/client-software.ts'
import { featuresOf } from '../request/features.ts'
import { handler } from '../request/handler.ts'
import { sharedListenerOf } from '../request/nodes.ts'

const softwareForm = /^[a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?$/

/**
 * APIs that a shared listener (one address for all brokers) does not advertise, because share consumers need a
 * connection to each leader.
 */
const needLeaders: readonly Api[] = [apis.shareFetch, apis.shareAcknowledge]

export const apiVersions = handler({
  api: apis.apiVersions,

  handle(request: ApiVersionsRequest, context): ApiVersionsResponse {
    const { version, deps, connection } = context
    const named = softwareForm.test(request.clientSoftwareName) && softwareForm.test(request.clientSoftwareVersion)
    if (version >= 3 && !named) return { errorCode: kafkaErrors.INVALID_REQUEST, apiKeys: [] }
    const { clusterId, nodeId } = request
    const { storage } = deps
    if ((clusterId === null) !== (nodeId === -1)) return { errorCode: kafkaErrors.INVALID_REQUEST, apiKeys: [] }
    const isExpected = clusterId === storage.clusterId && (nodeId === storage.nodeId || nodeId === sharedBrokerId)
    if (clusterId !== null && !isExpected) return { errorCode: kafkaErrors.REBOOTSTRAP_REQUIRED, apiKeys: [] }
    if (version >= 3) noteSoftware(connection, request.clientSoftwareName)
    const isShared = sharedListenerOf(context) !== null
    const served = isShared ? deps.served.filter(api => !needLeaders.includes(api)) : deps.served
    const features = featuresOf(served)
    return {
      errorCode: kafkaErrors.NONE,
      apiKeys: served.map(advertisement),
      supportedFeatures: features
        .filter(({ levelMin }) => version >= 4 || levelMin > 0)
        .map(({ name, levelMin, levelMax }) => ({ name, minVersion: levelMin, maxVersion: levelMax })),
      finalizedFeaturesEpoch: 0,
      finalizedFeatures: features.map(({ name, level }) => ({ name, maxVersionLevel: level, minVersionLevel: level })),
    }
  },

  failed: (_request, error) => ({ errorCode: kafkaErrors[error], apiKeys: [] }),
})

/**
 * The response to an unknown version of ApiVersions, always encoded as version 0 (KIP-511). Its single version range
 * tells the client which version to retry with.
 */
export const unknownApiVersionsVersion: ApiVersionsResponse = {
  errorCode: kafkaErrors.UNSUPPORTED_VERSION,
  apiKeys: [advertisement(apis.apiVersions)],
}

function advertisement({ key, advertised }: Api) {
  return { apiKey: key, minVersion: advertised[0], maxVersion: advertised[1] }
}
