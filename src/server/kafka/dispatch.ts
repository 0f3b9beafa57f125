/**
 * Adapts the broker to the `Service` interface of connections, and classifies each request by the expected size of its
 * response.
 */
import type { Rope } from '../../base/rope.ts'
import type { Broker } from '../../broker/broker.ts'
import { recoverClusterApi } from '../../restore/requests.ts'
import { apis, servesVersion } from '../../wire/api-keys.ts'
import { decodeRequest } from '../../wire/exchange.ts'
import { peekRequest } from '../../wire/headers.ts'
import { ProtocolError } from '../../wire/protocol-error.ts'
import type { ResponseSize } from '../net/connection-limits.ts'
import type { Service } from '../net/service.ts'

/**
 * The response size class of each API. A fetch returns up to `fetch.max.bytes`, so a connection runs one at a time. A
 * response to a produce or a lookup has a few bytes for each partition, and clients pipeline these. JoinGroup and
 * SyncGroup wait for the group's other members, and the coordinator bounds their memory. Other responses at worst list
 * all topics.
 */
const responseSizes: ReadonlyMap<number, ResponseSize> = new Map([
  [apis.produce.key, 'small'],
  [apis.listOffsets.key, 'small'],
  [apis.offsetForLeaderEpoch.key, 'small'],
  [apis.fetch.key, 'large'],
  [apis.shareFetch.key, 'large'],
  [apis.joinGroup.key, 'held'],
  [apis.syncGroup.key, 'held'],
])

/** The most offsets in an OffsetFetch whose response counts as small. Each may have 4 KiB of metadata. */
const fewOffsetsMax = 4
const fewOffsetsBytesMax = 1024

/** Creates the service of a Kafka listener. It calls `broker` for each request to get the current broker. */
export function kafkaService(broker: () => Broker): Service & { responseSize(frame: Rope): ResponseSize } {
  return {
    responseSize(frame: Rope) {
      const { apiKey, apiVersion } = peekRequest(frame)
      if (apiKey === apis.offsetFetch.key && requestsFewOffsets(frame, apiVersion)) return 'small'
      return responseSizes.get(apiKey) ?? 'medium'
    },
    respond: (frame, connection) => broker().handle(frame, connection),
  }
}

/** Whether an OffsetFetch has a small response. A short request can also ask for all offsets of a group. */
function requestsFewOffsets(frame: Rope, version: number): boolean {
  if (frame.length > fewOffsetsBytesMax || !servesVersion(apis.offsetFetch, version)) return false
  try {
    const { body } = decodeRequest(apis.offsetFetch, version, frame)
    let offsets = 0
    for (const { topics } of version >= 8 ? body.groups : [body]) {
      if (topics === null) return false
      for (const { partitionIndexes } of topics) offsets += partitionIndexes.length
    }
    return offsets <= fewOffsetsMax
  } catch (error) {
    // The broker reports a malformed request.
    if (error instanceof ProtocolError) return false
    throw error
  }
}

/**
 * Wraps `service` so that, until `isReady`, any request other than ApiVersions or a cluster recovery closes its
 * connection. A node that starts without a quorum serves no clients, but an operator must be able to recover the
 * cluster through that node.
 */
export function recoveryOnly(service: Pick<Service, 'responseSize' | 'respond'>, isReady: () => boolean): Service {
  return {
    responseSize: (frame, connection) => service.responseSize(frame, connection),
    respond(frame, connection) {
      if (isReady() || recoveryApiKeys.has(peekRequest(frame).apiKey)) return service.respond(frame, connection)
      return Promise.reject(
        new ProtocolError('this node waits for a majority of its cluster, and serves no clients yet'),
      )
    },
  }
}

const recoveryApiKeys: ReadonlySet<number> = new Set([apis.apiVersions.key, recoverClusterApi.key])
