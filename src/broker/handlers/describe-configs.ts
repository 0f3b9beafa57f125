/**
 * DescribeConfigs: every config of a topic, a group or this broker, or those asked for, each with where its value comes from. A
 * resource that is named twice is answered once.
 *
 * A broker without a name stands for the cluster-wide dynamic defaults. Loggers and client metrics have no configs here.
 *
 * 1+ synonyms, if asked; 3+ types, and documentation, if asked.
 */

import { groupConfigsOf } from '../../engine/api/group-configs.ts'
import { apis } from '../../wire/api-keys.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import type { DescribeConfigsRequest, DescribeConfigsResponse } from '../../wire/messages/describe-configs.ts'
import {
  accessRefusal,
  brokerNameRefusal,
  type ConfigRefusal,
  findNamedTopic,
  isResourceType,
  type ResourceType,
  resourceKey,
  resourceTypes,
  topicsAmong,
} from '../admin/config-resources.ts'
import {
  type DescribedConfig,
  describeBrokerConfigs,
  describeClusterConfigs,
  describeGroupConfigs,
  describeTopicConfigs,
} from '../admin/described-configs.ts'
import type { RequestContext } from '../request/context.ts'
import { handler } from '../request/handler.ts'
import { sharedBrokerOf } from '../request/nodes.ts'
import { replicationFactorDefault, storageNodeCount } from '../request/replica-placement.ts'

type Asked = DescribeConfigsRequest['resources'][number]
type Result = DescribeConfigsResponse['results'][number]

export const describeConfigs = handler({
  api: apis.describeConfigs,

  topicsOf: ({ resources }: DescribeConfigsRequest) => topicsAmong(resources),

  async handle(request: DescribeConfigsRequest, context): Promise<DescribeConfigsResponse> {
    // A change may just have been acknowledged by another node. Without a controller, the response has what this node knows.
    if (request.resources.some(needsCatchUp)) await context.parts.storage.catchUp()
    const once = new Map(request.resources.map(asked => [resourceKey(asked), asked]))
    return { results: [...once.values()].map(asked => answer(asked, request, context)) }
  },

  failed: (request: DescribeConfigsRequest, error): DescribeConfigsResponse => ({
    results: request.resources.map(asked => refused(asked, kafkaErrors[error], null)),
  }),
})

function needsCatchUp(asked: Asked): boolean {
  const { resourceType: type } = asked
  return type === resourceTypes.group || (type === resourceTypes.broker && !isForHttpAddress(asked))
}

function answer(asked: Asked, request: DescribeConfigsRequest, context: RequestContext): Result {
  const { resourceType, resourceName, configurationKeys } = asked
  const described = describe(asked, context)
  if ('error' in described) return refused(asked, kafkaErrors[described.error], described.message)
  // Of no names Kafka makes all, as of null.
  const names = new Set(configurationKeys ?? [])
  const wanted = names.size === 0 ? described : described.filter(({ name }) => names.has(name))
  return {
    resourceType,
    resourceName,
    errorCode: kafkaErrors.NONE,
    errorMessage: null,
    configs: wanted.map(config => resultOf(config, request)),
  }
}

function describe(asked: Asked, context: RequestContext): readonly DescribedConfig<number>[] | ConfigRefusal {
  const { resourceType: type, resourceName: name } = asked
  if (!isResourceType(type)) return { error: 'INVALID_REQUEST', message: `There is no resource type ${type}.` }
  if (isForHttpAddress(asked)) return configsOf(type, name, context)
  return accessRefusal(context, type, name, 'DESCRIBE_CONFIGS') ?? configsOf(type, name, context)
}

/** The command line finds the HTTP port in this way. Like the addresses in Metadata, it is no secret from a client that was admitted. */
function isForHttpAddress({ resourceType, configurationKeys: keys }: Asked): boolean {
  return resourceType === resourceTypes.broker && keys?.length === 1 && keys[0] === 'tidelog.http.address'
}

function configsOf(
  type: ResourceType,
  name: string,
  context: RequestContext,
): readonly DescribedConfig<number>[] | ConfigRefusal {
  const { configs } = context.parts
  // The broker that a shared listener shows is described by the node that received the request.
  const wrongName = () =>
    name === String(sharedBrokerOf(context)?.nodeId ?? '') ? null : brokerNameRefusal(context, name)
  if (type === resourceTypes.topic) {
    const topic = findNamedTopic(context, name)
    return 'error' in topic ? topic : describeTopicConfigs(configs, topic, storageNodeCount(context.parts.storage))
  }
  if (type === resourceTypes.broker) {
    if (name === '') return describeClusterConfigs(configs)
    return wrongName() ?? describeBrokerConfigs(configs, factsOf(context))
  }
  if (name === '') return { error: 'INVALID_REQUEST', message: 'The resource has no name.' }
  if (type === resourceTypes.group)
    return describeGroupConfigs(configs, groupConfigsOf(context.parts.storage).overrides(name))
  return (type === resourceTypes.brokerLogger ? wrongName() : null) ?? []
}

/** What this node's configs are in fact, whether they were chosen by options, by the first start or by the machine. */
function factsOf({ parts, connection }: RequestContext): ReadonlyMap<string, string> {
  const { host, port } = connection.advertised
  const isAlone = parts.storage.nodes().length === 1
  return new Map([
    ...parts.configs.facts(),
    // Where nobody set it, it follows the number of nodes.
    ...(isAlone ? [] : [['default.replication.factor', String(replicationFactorDefault(parts))] as const]),
    ['advertised.listeners', `PLAINTEXT://${host.includes(':') ? `[${host}]` : host}:${port}`],
    ['node.id', String(parts.storage.nodeId)],
    ['process.roles', 'broker,controller'],
  ])
}

function resultOf(config: DescribedConfig<number>, request: DescribeConfigsRequest): Result['configs'][number] {
  return {
    name: config.name,
    value: config.value,
    readOnly: config.readOnly,
    configSource: config.source,
    isSensitive: false,
    synonyms: request.includeSynonyms ? config.synonyms : [],
    configType: config.typeCode,
    documentation: request.includeDocumentation ? config.doc : null,
  }
}

function refused({ resourceType, resourceName }: Asked, errorCode: number, errorMessage: string | null): Result {
  return { resourceType, resourceName, errorCode, errorMessage, configs: [] }
}
