/**
 * Describes and changes a topic's configs. A change includes the values that the caller last saw. These are compared
 * with the current values inside an update that is conditional on the topic's version. So if two callers change the
 * same config, the second is refused, whichever nodes they use.
 */
import { topicIdText } from '../../../base/ids.ts'
import { accessRules, permits } from '../../../broker/access/api-permissions.ts'
import { type Change, configOperations, handleConfigChanges } from '../../../broker/admin/config-changes.ts'
import { resourceTypes } from '../../../broker/admin/config-resources.ts'
import { type ConfigSource, describeTopicConfigs } from '../../../broker/admin/described-configs.ts'
import { alterIncrementally } from '../../../broker/handlers/incremental-alter-configs.ts'
import type { RequestContext } from '../../../broker/request/context.ts'
import { storageNodeCount } from '../../../broker/request/replica-placement.ts'
import { topicDefinition } from '../../../config/config-definitions.ts'
import type { Done } from '../../../engine/api/refusals.ts'
import { done, outcomeOf, outdated, refuseStale, type SeenTopic, topicFor } from '../requests.ts'
import type { ConfigChange, ShownConfig, TopicConfigs } from './types.ts'

const sources = { 1: 'topic', 2: 'node', 3: 'cluster', 4: 'broker', 5: 'default' } as const satisfies Record<
  ConfigSource,
  ShownConfig['source']
>

export async function describeConfigs(context: RequestContext, name: string): Promise<Done<TopicConfigs>> {
  const { configs: broker, storage } = context.deps
  // If no majority is reachable, respond from this node's metadata, which may be stale.
  await storage.catchUp()
  const found = topicFor(context, accessRules.describeConfigs, { name })
  if (found.error !== 'NONE') return found
  const { topic } = found
  const nodes = storageNodeCount(storage)
  const inherited = describeTopicConfigs(
    broker,
    { replicationFactor: topic.replicationFactor, configs: new Map() },
    nodes,
  )
  const configs = describeTopicConfigs(broker, topic, nodes).map(({ name, value, source, readOnly, doc }, i) => ({
    name,
    value,
    source: sources[source],
    inherited: inherited[i]?.value ?? null,
    type: topicDefinition(name)?.type ?? 'string',
    oneOf: topicDefinition(name)?.oneOf ?? null,
    readOnly,
    help: doc,
  }))
  const editable = permits(context.deps.access, context.principal, accessRules.incrementalAlterConfigs, name)
  return { ...done, id: topicIdText(topic.id), configs, editable }
}

export async function changeConfigs(
  context: RequestContext,
  seen: SeenTopic,
  changes: readonly ConfigChange[],
): Promise<Done> {
  const stale = await refuseStale(context)
  if (stale !== null) return stale
  // Authorize first, because the comparison of old values reveals the configs. ALTER_CONFIGS implies DESCRIBE_CONFIGS.
  const find = () => topicFor(context, accessRules.incrementalAlterConfigs, seen)
  const found = find()
  if (found.error !== 'NONE') return found
  const configs = changes.map(({ name, to: value }) => ({
    name,
    value,
    configOperation: value === null ? configOperations.delete : configOperations.set,
  }))
  const resource = { resourceType: resourceTypes.topic, resourceName: seen.name, configs }
  const change: Change<typeof resource> = (asked, own, rules) => {
    const current = find()
    if (current.error !== 'NONE') return current
    const overtaken = changes.find(({ name, from }) => (own.get(name) ?? null) !== from)
    if (overtaken === undefined) return alterIncrementally(asked, own, rules)
    const now = own.has(overtaken.name) ? `set to '${own.get(overtaken.name)}'` : 'reset'
    return outdated(`${overtaken.name.slice(0, 100)} was ${now} by another client meanwhile. Nothing was changed.`)
  }
  return outcomeOf((await handleConfigChanges([resource], change, false, context)).responses[0])
}
