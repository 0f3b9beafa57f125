/**
 * DescribeConfigs: returns all configs of a topic, a group or this broker, or only the requested ones, each with its
 * source. A resource that is listed twice appears once.
 *
 * A broker resource with an empty name means the cluster-wide dynamic defaults. Loggers and client metrics have no
 * configs in tidelog.
 *
 * Version 1+ adds synonyms on request. Version 3+ adds types, and documentation on request.
 */

import { linkStateConfig } from '../../cluster/commands.ts'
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
  describeLinkState,
  describeTopicConfigs,
} from '../admin/described-configs.ts'
import type { RequestContext } from '../request/context.ts'
import { handler } from '../request/handler.ts'
import { rowsInTurns } from '../request/long-responses.ts'
import { sharedBrokerOf } from '../request/nodes.ts'
import { replicationFactorDefault, storageNodeCount } from '../request/replica-placement.ts'

type Asked = DescribeConfigsRequest['resources'][number]
type Result = DescribeConfigsResponse['results'][number]

/** The cost of one resource, in the items of a turn. */
const resourceItems = 20

export const describeConfigs = handler({
  api: apis.describeConfigs,

  topicsOf: ({ resources }: DescribeConfigsRequest) => topicsAmong(resources),

  async handle(request: DescribeConfigsRequest, context): Promise<DescribeConfigsResponse> {
    // Catch up first, because another node may just have acknowledged a change. Without a controller, respond from this
    // node's metadata.
    if (request.resources.some(needsCatchUp)) await context.deps.storage.catchUp()
    const once = new Map(request.resources.map(asked => [resourceKey(asked), asked]))
    const toRow = (asked: Asked) => response(asked, request, context)
    return {
      results: await rowsInTurns(
        context,
        [apis.describeConfigs, 'results'],
        [...once.values()],
        toRow,
        () => resourceItems,
      ),
    }
  },

  failed: (request: DescribeConfigsRequest, error): DescribeConfigsResponse => ({
    results: request.resources.map(asked => refused(asked, kafkaErrors[error], null)),
  }),
})

function needsCatchUp(asked: Asked): boolean {
  const { resourceType: type } = asked
  return type === resourceTypes.group || (type === resourceTypes.broker && !isForHttpAddress(asked))
}

function response(asked: Asked, request: DescribeConfigsRequest, context: RequestContext): Result {
  const { resourceType, resourceName, configurationKeys } = asked
  const described = describe(asked, context)
  if ('error' in described) return refused(asked, kafkaErrors[described.error], described.message)
  // As in Kafka, an empty list of keys means all configs, like null.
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
  const described = accessRefusal(context, type, name, 'DESCRIBE_CONFIGS') ?? configsOf(type, name, context)
  return 'error' in described ? described : [...described, ...linkStateOf(asked, context)]
}

/**
 * Tells the command line that a topic has a link. A request must name this config, because programs that copy all
 * configs of a topic could not set it.
 */
function linkStateOf(
  { resourceType, resourceName, configurationKeys }: Asked,
  { deps }: RequestContext,
): DescribedConfig[] {
  if (resourceType !== resourceTypes.topic || configurationKeys?.includes(linkStateConfig) !== true) return []
  const link = deps.storage.topicByName(resourceName)?.settings.link
  return link === undefined ? [] : [describeLinkState(link.state)]
}

/**
 * Whether the request asks only for the HTTP address, which is how the command line finds it. Like the addresses in
 * Metadata, it needs no ACL.
 */
function isForHttpAddress({ resourceType, configurationKeys: keys }: Asked): boolean {
  return resourceType === resourceTypes.broker && keys?.length === 1 && keys[0] === 'tidelog.http.address'
}

function configsOf(
  type: ResourceType,
  name: string,
  context: RequestContext,
): readonly DescribedConfig<number>[] | ConfigRefusal {
  const { configs } = context.deps
  // On a shared listener (one address for all brokers), clients see one virtual broker id. Accept that id too, and
  // describe the receiving node.
  const wrongName = () =>
    name === String(sharedBrokerOf(context)?.nodeId ?? '') ? null : brokerNameRefusal(context, name)
  if (type === resourceTypes.topic) {
    const topic = findNamedTopic(context, name)
    return 'error' in topic ? topic : describeTopicConfigs(configs, topic, storageNodeCount(context.deps.storage))
  }
  if (type === resourceTypes.broker) {
    if (name === '') return describeClusterConfigs(configs)
    return wrongName() ?? describeBrokerConfigs(configs, factsOf(context))
  }
  if (name === '') return { error: 'INVALID_REQUEST', message: 'The resource has no name.' }
  if (type === resourceTypes.group)
    return describeGroupConfigs(configs, context.deps.storage.groupConfigs.overrides(name))
  return (type === resourceTypes.brokerLogger ? wrongName() : null) ?? []
}

/**
 * Returns this node's effective values for configs that are determined by flags, at the first start or by the machine.
 */
function factsOf({ deps, connection }: RequestContext): ReadonlyMap<string, string> {
  const { host, port } = connection.advertised
  const isAlone = deps.storage.nodes().length === 1
  return new Map([
    ...deps.configs.facts(),
    // Unless it is set, the default replication factor depends on the number of nodes.
    ...(isAlone ? [] : [['default.replication.factor', String(replicationFactorDefault(deps))] as const]),
    ...(deps.acls.isOpenWithoutAcls ? [['allow.everyone.if.no.acl.found', 'true'] as const] : []),
    ['advertised.listeners', `PLAINTEXT://${host.includes(':') ? `[${host}]` : host}:${port}`],
    ['node.id', String(deps.storage.nodeId)],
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
