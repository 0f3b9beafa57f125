/** Single requests to one broker, in a version that the caller chooses. They are never retried. */
import { exitCodes } from '../../base/errors.ts'
import { openConnection } from '../../clients/kafka/inner/connecting.ts'
import { sharedBrokerId } from '../../cluster/shared-address.ts'
import { type Address, addressText } from '../../platform/sockets/address.ts'
import { type Api, apis } from '../../wire/api-keys.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import type { Body, Draft } from '../../wire/messages/schema.ts'
import { CliError } from '../terminal/failure.ts'
import { type ClientSecurity, kafkaSecurity, tokenOf } from './client-config.ts'
import { clusterAt } from './kafka-client.ts'

const answerMsMax = 3_000
/** Kafka's config source of a value that nothing has set. */
const defaultSource = 5
const brokerResource = 4

export interface BrokerConnection {
  ask<A extends Api>(api: A, version: number, body: Draft<A['request']>): Promise<Body<A['response']>>
}

/**
 * Runs `task` on a new connection to the broker. Rejects if the broker does not respond, or closes the connection
 * because it does not know a request.
 */
export async function withBroker<T>(
  address: Address,
  task: (broker: BrokerConnection) => Promise<T>,
  waitMsMax = answerMsMax,
): Promise<T> {
  const broker = await openBroker(address, kafkaSecurity(), waitMsMax)
  try {
    return await task(broker)
  } finally {
    broker.close()
  }
}

/** Opens a connection, which fails if the broker stays silent for `silentMsMax`. The caller closes it. */
export async function openBroker(
  address: Address,
  security: ClientSecurity,
  silentMsMax: number,
  connectMsMax = Math.min(silentMsMax, 10_000),
): Promise<BrokerConnection & { readonly close: () => void }> {
  await tokenOf(security.sasl)
  const limits = { requestTimeoutMs: silentMsMax, connectTimeoutMs: connectMsMax }
  const connection = await openConnection(clusterAt([address], { security, ...limits }), address)
  return {
    ask: (api, version, body) => connection.request({ api, min: version, max: version, isUnlisted: true }, body),
    close: () => connection.close(),
  }
}

/**
 * Reads one of the broker's own configs. `value` is null if the broker does not have that config, and `isSet` is false
 * if it has the default. Rejects with exit code `denied` if an ACL is missing.
 */
export function brokerConfigAt(
  address: Address,
  configName: string,
): Promise<{ readonly value: string | null; readonly isSet: boolean; readonly isShared: boolean }> {
  return withBroker(address, async broker => {
    const { brokers } = await broker.ask(apis.metadata, 1, { topics: [] })
    // A broker describes only its own configs, and Metadata does not say which broker responded. So ask for every node
    // id.
    const askAs = async (nodes: readonly { readonly nodeId: number }[]) => {
      const about = { resourceType: brokerResource, configurationKeys: [configName] }
      const resources = nodes.map(({ nodeId }) => ({ ...about, resourceName: String(nodeId) }))
      return (await broker.ask(apis.describeConfigs, 1, { resources })).results
    }
    let results = await askAs(brokers)
    if (results.every(({ errorCode }) => errorCode !== 0)) {
      // Metadata does not list storage nodes, so try the ids from ListNodes. Apache Kafka closes the connection on
      // that request.
      const { listNodesApi } = await import('../../broker/internal/messages.ts')
      const all = await broker.ask(listNodesApi, 0, {}).catch(() => null)
      if (all?.errorCode === 0) results = await askAs(all.nodes)
    }
    if (results.some(({ errorCode }) => errorCode === kafkaErrors.CLUSTER_AUTHORIZATION_FAILED)) {
      const missing = 'an ACL that allows DESCRIBE_CONFIGS on the cluster'
      throw new CliError(
        exitCodes.denied,
        `the broker at ${addressText(address)} reports ${configName} only with ${missing}`,
      )
    }
    const config = results.flatMap(({ configs }) => configs).find(({ name }) => name === configName)
    const isSet = config !== undefined && config.configSource !== defaultSource
    return {
      value: config?.value ?? null,
      isSet,
      isShared: brokers.length === 1 && brokers[0]?.nodeId === sharedBrokerId,
    }
  })
}
