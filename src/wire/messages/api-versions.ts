/**
 * ApiVersions (18): lists the APIs, versions and features that the broker supports. It is a client's first request.
 *
 * - v1: throttle time in the response. v2: throttling begins after the response is sent.
 * - v3: flexible; the client's software name and version; features. The response header stays at version 0, because a
 *   client must be able to read the response before it knows what the broker supports.
 * - v4: a feature's lowest version may be 0.
 * - v5: the cluster and the node that the client expects.
 */
import {
  array,
  type Body,
  bool,
  type Draft,
  int16,
  int32,
  int64,
  message,
  nullableString,
  since,
  string,
  struct,
  tagged,
} from './schema.ts'

export const apiVersionsRequest = message({
  name: 'ApiVersionsRequest',
  apiKey: 18,
  versions: [0, 5],
  flexibleSince: 3,
  body: {
    clientSoftwareName: since(3, string, ''),
    clientSoftwareVersion: since(3, string, ''),
    clusterId: since(5, nullableString, null),
    nodeId: since(5, int32, -1),
  },
})

export const apiVersionsResponse = message({
  name: 'ApiVersionsResponse',
  apiKey: 18,
  versions: [0, 5],
  flexibleSince: 3,
  body: {
    errorCode: int16,
    apiKeys: array(struct({ apiKey: int16, minVersion: int16, maxVersion: int16 })),
    throttleTimeMs: since(1, int32, 0),
    /** Before version 4, features whose lowest version is 0 must be left out. */
    supportedFeatures: tagged(0, 3, array(struct({ name: string, minVersion: int16, maxVersion: int16 }))),
    /** -1 for unknown. */
    finalizedFeaturesEpoch: tagged(1, 3, int64, -1),
    finalizedFeatures: tagged(2, 3, array(struct({ name: string, maxVersionLevel: int16, minVersionLevel: int16 }))),
    zkMigrationReady: tagged(3, 3, bool),
  },
})

export type ApiVersionsRequest = Body<typeof apiVersionsRequest>
export type ApiVersionsResponse = Draft<typeof apiVersionsResponse>
