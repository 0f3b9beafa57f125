/**
 * Config changes for AlterConfigs and IncrementalAlterConfigs. Each resource has its own result and is changed
 * atomically. The two APIs differ only in how they compute the new configs of a topic, group or broker.
 *
 * Concurrent changes are serialized optimistically: each is conditional on the topic's version, and is retried if
 * another change came first.
 */

import { auditTopicName } from '../../cluster/commands.ts'
import { topicDefinition } from '../../config/config-definitions.ts'
import { type BrokerConfigs, checkTopicConfigs, conflictIn, defaultOf, topicSettings } from '../../config/configs.ts'
import { groupConfigConflict, groupConfigProblem, groupDefinition } from '../../config/group-configs.ts'
import { notStoredText } from '../../config/tiering-rules.ts'
import { isLinkConfig, keepingLink } from '../../config/topic-link.ts'
import { repeated } from '../../engine/api/repeated.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import { audit, audited } from '../request/audit.ts'
import type { RequestContext } from '../request/context.ts'
import { waitMsWithin } from '../request/timeouts.ts'
import { changeBrokerConfigs } from './broker-config-changes.ts'
import {
  accessRefusal,
  areEqual,
  brokerNameRefusal,
  type ConfigRefusal,
  type ConfigRules,
  type Configs,
  findNamedTopic,
  invalid,
  isResourceType,
  type NamedResource,
  resourceKey,
  resourceTypes,
} from './config-resources.ts'
import { hasTableConfigs, refuseTableConfigs } from './table-config.ts'
import { dropFromStore, whyNotUntiered } from './untiering.ts'

/** Maximum number of attempts when concurrent changes conflict. */
const attemptsMax = 100
/** Timeout of a change. Neither API has a timeout field. */
const alterMsMax = 30_000

export interface RequestedChange extends NamedResource {
  readonly configs: readonly {
    readonly name: string
    readonly value: string | null
    readonly configOperation?: number
  }[]
}

/** The operation codes of IncrementalAlterConfigs. AlterConfigs always uses `set`. */
export const configOperations = { set: 0, delete: 1, append: 2, subtract: 3 } as const

/** Computes and validates a resource's new config overrides from its current ones, or returns a refusal. */
export type Change<A> = (asked: A, own: Configs, rules: ConfigRules) => Configs | ConfigRefusal

interface ChangeOutcome extends NamedResource {
  readonly error: KafkaErrorName
  readonly message: string | null
}

interface ChangeResponse {
  readonly responses: readonly (NamedResource & { readonly errorCode: number; readonly errorMessage: string | null })[]
}

/** Applies a request's changes and builds the response. */
export async function handleConfigChanges<A extends RequestedChange>(
  resources: readonly A[],
  change: Change<A>,
  validateOnly: boolean,
  context: RequestContext,
): Promise<ChangeResponse> {
  return responseOf(await changeConfigs(resources, change, validateOnly, context))
}

/** Builds the response for a request that failed as a whole. */
export function failChanges(resources: readonly NamedResource[], error: KafkaErrorName): ChangeResponse {
  return responseOf(resources.map(resource => ({ ...resource, error, message: null })))
}

function responseOf(outcomes: readonly ChangeOutcome[]): ChangeResponse {
  return {
    responses: outcomes.map(({ resourceType, resourceName, error, message }) => ({
      resourceType,
      resourceName,
      errorCode: kafkaErrors[error],
      errorMessage: message,
    })),
  }
}

/** Applies a request's changes and returns one outcome per resource. */
async function changeConfigs<A extends RequestedChange>(
  resources: readonly A[],
  change: Change<A>,
  validateOnly: boolean,
  context: RequestContext,
): Promise<ChangeOutcome[]> {
  const twice = repeated(resources.map(resourceKey))
  const { adminChanges, storage } = context.deps
  const outcomeOf = ({ resourceType, resourceName }: A, refusal: ConfigRefusal | null): ChangeOutcome => ({
    resourceType,
    resourceName,
    ...(refusal ?? { error: 'NONE', message: null }),
  })
  return adminChanges.run(context.connection, {
    items: [...new Map(resources.map(asked => [resourceKey(asked), asked])).values()],
    waitMs: waitMsWithin(context, alterMsMax),
    partitionsOf: ({ resourceType, resourceName }) =>
      resourceType === resourceTypes.topic ? (storage.topicByName(resourceName)?.partitions.length ?? 0) : 0,
    change: asked =>
      twice.has(resourceKey(asked))
        ? outcomeOf(asked, invalid('The resource is named twice in the request.'))
        : changeResource(asked, change, validateOnly, context).then(refusal => outcomeOf(asked, refusal)),
    timedOut: (asked, cause) => outcomeOf(asked, { ...tooLate, message: cause ?? tooLate.message }),
  })
}

async function changeResource<A extends RequestedChange>(
  asked: A,
  change: Change<A>,
  validateOnly: boolean,
  context: RequestContext,
): Promise<ConfigRefusal | null> {
  const { resourceType: type, resourceName: name, configs } = asked
  if (!isResourceType(type)) return invalid(`There is no resource type ${type}.`)
  if (repeated(configs.map(config => config.name)).size > 0) return invalid('A config is named twice.')
  const denied = accessRefusal(context, type, name, 'ALTER_CONFIGS')
  if (denied !== null) return denied
  if (type === resourceTypes.brokerLogger || type === resourceTypes.clientMetrics) {
    const given = configs.find(({ configOperation }) => configOperation !== configOperations.delete)
    return refuseFixed(type, name, given?.name, context)
  }
  const perform = type === resourceTypes.topic ? changeTopic : type === resourceTypes.group ? changeGroup : changeBroker
  return (await perform(asked, change, validateOnly, context)).refusal
}

async function changeBroker<A extends RequestedChange>(
  asked: A,
  change: Change<A>,
  validateOnly: boolean,
  context: RequestContext,
): Promise<{ readonly refusal: ConfigRefusal | null }> {
  const isClusterWide = asked.resourceName === ''
  const wrongName = isClusterWide ? null : brokerNameRefusal(context, asked.resourceName)
  if (wrongName !== null) return { refusal: wrongName }
  const broker = isClusterWide ? 'default' : asked.resourceName
  const onChanged = (before: Configs, after: Configs) =>
    audit(context, { event: 'broker configured', broker, configs: differences(before, after) })
  const apply = (own: Configs, rules: ConfigRules) => change(asked, own, rules)
  return { refusal: await changeBrokerConfigs({ isClusterWide, validateOnly, apply, onChanged }, context) }
}

async function changeGroup<A extends RequestedChange>(
  asked: A,
  change: Change<A>,
  validateOnly: boolean,
  context: RequestContext,
): Promise<{ readonly refusal: ConfigRefusal | null }> {
  const { storage, configs: broker } = context.deps
  const refusalOf = (message: string | null) =>
    message === null ? null : ({ error: 'INVALID_CONFIG', message } as const)
  const rules: ConfigRules = {
    check: (name, value) => refusalOf(groupConfigProblem(broker, name, value)),
    typeOf: name => groupDefinition(name)?.type,
    // The inherited value is needed only for list configs, and groups have none.
    inherited: () => undefined,
  }
  const group = asked.resourceName
  const refusal = await storage.groupConfigs.change<ConfigRefusal>(group, {
    validateOnly,
    apply(before) {
      const after = change(asked, before, rules)
      if ('error' in after) return after
      const letters = after.get('errors.deadletterqueue.topic.name') ?? ''
      const isNew = letters !== '' && letters !== before.get('errors.deadletterqueue.topic.name')
      const crossing = isNew ? storage.security.state.tenants.whyNoDeadLetters(group, letters) : null
      return refusalOf(groupConfigConflict(broker, after) ?? crossing) ?? after
    },
    onChanged: (before, after) =>
      audit(context, { event: 'group configured', group, configs: differences(before, after) }),
  })
  return { refusal }
}

const auditTopicIsFixed: ConfigRefusal = {
  error: 'INVALID_CONFIG',
  message: 'No client can configure the audit topic. The broker config tidelog.audit.retention.ms sets its retention.',
}

const tooLate: ConfigRefusal = {
  error: 'REQUEST_TIMED_OUT',
  message: 'The change timed out; it may still be applied.',
}

async function changeTopic<A extends RequestedChange>(
  asked: A,
  change: Change<A>,
  validateOnly: boolean,
  context: RequestContext,
): Promise<{ readonly refusal: ConfigRefusal | null }> {
  if (asked.resourceName === '')
    return { refusal: invalid('There are no default topic configs; broker configs provide the defaults for topics.') }
  const { storage } = context.deps
  for (let attempt = 0; attempt < attemptsMax; attempt++) {
    const topic = findNamedTopic(context, asked.resourceName)
    if ('error' in topic) return { refusal: topic }
    if (topic.name === auditTopicName) return { refusal: auditTopicIsFixed }
    if (topic.settings.link !== undefined && asked.configs.some(({ name }) => isLinkConfig(name)))
      return { refusal: { error: 'INVALID_CONFIG', message: "A topic's link cannot be changed by a config request." } }
    const wanted = change(asked, topic.configs, topicRules(context.deps.configs))
    if ('error' in wanted) return { refusal: wanted }
    const changed = keepingLink(topic.configs, wanted)
    const conflict = conflictIn(context.deps.configs, changed)
    if (conflict !== null) return { refusal: { error: 'INVALID_CONFIG', message: conflict } }
    const settings = topicSettings(context.deps.configs, changed)
    const untiered = whyNotUntiered(topic, settings, changed)
    if (untiered !== null) return { refusal: { error: 'INVALID_CONFIG', message: untiered } }
    const keptBy = topic.internal ? brokersNeed(topic.configs, changed) : null
    if (keptBy !== null) return { refusal: keptBy }
    const becomesStored = changed.get('tidelog.flush') === 'store' && topic.settings.flush !== 'store'
    const unfit = becomesStored ? await storage.whyNotStored() : null
    if (unfit !== null) return { refusal: { error: 'INVALID_CONFIG', message: notStoredText(unfit) } }
    const unavailable = hasTableConfigs(settings)
      ? await refuseTableConfigs(context, topic.name, topic.settings, settings)
      : null
    if (unavailable !== null) return { refusal: unavailable }
    if (validateOnly || areEqual(topic.configs, changed)) return { refusal: null }
    const leavesStore = topic.settings.isTiered && !settings.isTiered && settings.flush !== 'store'
    // Delete the records that exist only in the object store before the config changes. If the node is killed in
    // between, the client retries, and no untiered topic is left with such records. Compacted topics are exempt,
    // because they would lose the newest value of old keys; compaction brings their records back to local disks
    // instead.
    const drops = leavesStore && !settings.compacts
    if (drops) await dropFromStore(topic)
    const error = await audited(context, storage.configureTopic(topic.id, topic.version, changed), [
      { event: 'topic configured', topic: topic.name, configs: differences(topic.configs, changed) },
    ])
    if (error === 'NONE') {
      // Repeat the deletion for segments whose local replicas were deleted while the config was changing.
      if (drops) await dropFromStore(topic)
      return { refusal: null }
    }
    // If the topic was deleted meanwhile, retry by name: it may have been recreated.
    if (error === 'STALE' || error === 'UNKNOWN_TOPIC_ID') continue
    return { refusal: { error, message: 'The change was refused.' } }
  }
  return { refusal: { error: 'REQUEST_TIMED_OUT', message: 'The topic was changed concurrently; try again.' } }
}

function topicRules(broker: BrokerConfigs): ConfigRules {
  return {
    check(name, value) {
      const { error } = checkTopicConfigs([[name, value]], broker)
      return error === null ? null : { error: 'INVALID_CONFIG', message: error }
    },
    typeOf: name => topicDefinition(name)?.type,
    inherited: name => defaultOf(broker, name),
  }
}

/**
 * Configs that are fixed for internal topics: their records must never expire, and must be read exactly as they were
 * written.
 */
const neededByBrokers = ['cleanup.policy', 'compression.type', 'tidelog.table']

/**
 * Refuses a change to an internal topic's fixed configs (`neededByBrokers`). After such a change, a restarted broker
 * could not load state that it had acknowledged.
 */
function brokersNeed(
  overrides: ReadonlyMap<string, string>,
  changed: ReadonlyMap<string, string>,
): ConfigRefusal | null {
  const lost = neededByBrokers.find(name => changed.get(name) !== overrides.get(name))
  if (lost === undefined) return null
  const message = `The config ${lost} of this topic cannot be changed: brokers keep their own state in it.`
  return { error: 'INVALID_CONFIG', message }
}

/**
 * Handles resource types that have no alterable configs. An empty change or a reset succeeds, and setting a config is
 * refused.
 */
function refuseFixed(
  type: typeof resourceTypes.brokerLogger | typeof resourceTypes.clientMetrics,
  name: string,
  config: string | undefined,
  context: RequestContext,
): ConfigRefusal | null {
  if (name === '') return invalid('The resource has no name.')
  const wrongName = type === resourceTypes.brokerLogger ? brokerNameRefusal(context, name) : null
  if (wrongName !== null) return wrongName
  if (config === undefined) return null
  const shown = config.slice(0, 100)
  switch (type) {
    case resourceTypes.brokerLogger:
      return {
        error: 'INVALID_CONFIG',
        message: `There is no logger ${shown}; use --log-level to set the level of all loggers.`,
      }
    case resourceTypes.clientMetrics:
      return invalid(`Client metrics have no config ${shown}.`)
  }
}

/** Returns the changed configs with their new values; null marks a config that was reset. */
export function differences(before: ReadonlyMap<string, string>, after: ReadonlyMap<string, string>) {
  const names = new Set([...before.keys(), ...after.keys()])
  const changed = [...names].filter(name => before.get(name) !== after.get(name))
  return Object.fromEntries(changed.map(name => [name, after.get(name) ?? null]))
}
