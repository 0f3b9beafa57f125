/**
 * Changes of configs, as AlterConfigs and IncrementalAlterConfigs ask for them: each resource has an outcome of its own and
 * is changed as a whole or not at all. The two differ only in what a change makes of the configs of a topic, a group or a broker.
 *
 * Changes that meet are put one after the other: each is made for a version of the topic, and made anew when somebody was
 * faster.
 */

import {
  type BrokerConfigs,
  checkTopicConfigs,
  conflictIn,
  defaultOf,
  topicDefinition,
  topicSettings,
} from '../../config/configs.ts'
import { groupConfigConflict, groupConfigProblem, groupDefinition } from '../../config/group-configs.ts'
import { notStoredText } from '../../config/tiering-rules.ts'
import { within } from '../../engine/api/deadline.ts'
import { groupConfigsOf } from '../../engine/api/group-configs.ts'
import { repeated } from '../../engine/api/repeated.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import { tell } from '../request/audit.ts'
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
import { dropFromStore, whyNotUntiered } from './untiering.ts'

/** How often a change is made anew because others were faster. */
const attemptsMax = 100
/** Neither request says how long its client waits. */
const alterMsMax = 30_000

export interface AskedChange extends NamedResource {
  readonly configs: readonly {
    readonly name: string
    readonly value: string | null
    readonly configOperation?: number
  }[]
}

/** As IncrementalAlterConfigs numbers them; AlterConfigs sets. */
export const configOperations = { set: 0, delete: 1, append: 2, subtract: 3 } as const

/** What a change makes of a resource's own configs, already validated, or why it is refused. */
export type Change<A> = (asked: A, own: Configs, rules: ConfigRules) => Configs | ConfigRefusal

interface ChangeOutcome extends NamedResource {
  readonly error: KafkaErrorName
  readonly message: string | null
}

interface ChangeAnswer {
  readonly responses: readonly (NamedResource & { readonly errorCode: number; readonly errorMessage: string | null })[]
}

/** The answer to a request that asks for changes. */
export async function answerChanges<A extends AskedChange>(
  resources: readonly A[],
  change: Change<A>,
  validateOnly: boolean,
  context: RequestContext,
): Promise<ChangeAnswer> {
  return answerOf(await changeConfigs(resources, change, validateOnly, context))
}

/** The answer to one that failed as a whole. */
export function failChanges(resources: readonly NamedResource[], error: KafkaErrorName): ChangeAnswer {
  return answerOf(resources.map(resource => ({ ...resource, error, message: null })))
}

function answerOf(outcomes: readonly ChangeOutcome[]): ChangeAnswer {
  return {
    responses: outcomes.map(({ resourceType, resourceName, error, message }) => ({
      resourceType,
      resourceName,
      errorCode: kafkaErrors[error],
      errorMessage: message,
    })),
  }
}

/** The outcomes of a request's changes, one for each resource. */
async function changeConfigs<A extends AskedChange>(
  resources: readonly A[],
  change: Change<A>,
  validateOnly: boolean,
  context: RequestContext,
): Promise<ChangeOutcome[]> {
  const twice = repeated(resources.map(resourceKey))
  const once = new Map(resources.map(asked => [resourceKey(asked), asked]))
  return Promise.all(
    [...once].map(async ([key, asked]): Promise<ChangeOutcome> => {
      const { resourceType, resourceName } = asked
      const refusal = twice.has(key)
        ? invalid('The resource is named twice in the request.')
        : await changeResource(asked, change, validateOnly, context)
      return { resourceType, resourceName, ...(refusal ?? { error: 'NONE', message: null }) }
    }),
  )
}

async function changeResource<A extends AskedChange>(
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
  const work = perform(asked, change, validateOnly, context)
  const outcome = await within(context.parts.clock, waitMsWithin(context, alterMsMax), work)
  return outcome === null ? tooLate : outcome.refusal
}

async function changeBroker<A extends AskedChange>(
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
    tell(context, { event: 'broker configured', broker, configs: differences(before, after) })
  const apply = (own: Configs, rules: ConfigRules) => change(asked, own, rules)
  return { refusal: await changeBrokerConfigs({ isClusterWide, validateOnly, apply, onChanged }, context) }
}

async function changeGroup<A extends AskedChange>(
  asked: A,
  change: Change<A>,
  validateOnly: boolean,
  context: RequestContext,
): Promise<{ readonly refusal: ConfigRefusal | null }> {
  const { storage, configs: broker } = context.parts
  const refusalOf = (message: string | null) =>
    message === null ? null : ({ error: 'INVALID_CONFIG', message } as const)
  const rules: ConfigRules = {
    check: (name, value) => refusalOf(groupConfigProblem(broker, name, value)),
    typeOf: name => groupDefinition(name)?.type,
    // Only lists build on the inherited value, and groups have none.
    inherited: () => undefined,
  }
  const group = asked.resourceName
  const refusal = await groupConfigsOf(storage).change<ConfigRefusal>(group, {
    validateOnly,
    apply(before) {
      const after = change(asked, before, rules)
      return 'error' in after ? after : (refusalOf(groupConfigConflict(broker, after)) ?? after)
    },
    onChanged: (before, after) =>
      tell(context, { event: 'group configured', group, configs: differences(before, after) }),
  })
  return { refusal }
}

const tooLate: ConfigRefusal = {
  error: 'REQUEST_TIMED_OUT',
  message: 'The change timed out; it may still be applied.',
}

async function changeTopic<A extends AskedChange>(
  asked: A,
  change: Change<A>,
  validateOnly: boolean,
  context: RequestContext,
): Promise<{ readonly refusal: ConfigRefusal | null }> {
  if (asked.resourceName === '')
    return { refusal: invalid('There are no default topic configs; broker configs provide the defaults for topics.') }
  const { storage } = context.parts
  for (let attempt = 0; attempt < attemptsMax; attempt++) {
    const topic = findNamedTopic(context, asked.resourceName)
    if ('error' in topic) return { refusal: topic }
    const changed = change(asked, topic.configs, topicRules(context.parts.configs))
    if ('error' in changed) return { refusal: changed }
    const conflict = conflictIn(context.parts.configs, changed)
    if (conflict !== null) return { refusal: { error: 'INVALID_CONFIG', message: conflict } }
    const settings = topicSettings(context.parts.configs, changed)
    const untiered = whyNotUntiered(topic, settings, changed)
    if (untiered !== null) return { refusal: { error: 'INVALID_CONFIG', message: untiered } }
    const keptBy = topic.internal ? brokersNeed(topic.configs, changed) : null
    if (keptBy !== null) return { refusal: keptBy }
    const becomesStored = changed.get('tidelog.flush') === 'store' && topic.settings.flush !== 'store'
    const unfit = becomesStored ? ((await storage.whyNotStored?.()) ?? null) : null
    if (unfit !== null) return { refusal: { error: 'INVALID_CONFIG', message: notStoredText(unfit) } }
    if (validateOnly || areEqual(topic.configs, changed)) return { refusal: null }
    const leavesStore = topic.settings.isTiered && !settings.isTiered && settings.flush !== 'store'
    const tooEarly = leavesStore ? ((await storage.whyNoTopicLeavesStore?.()) ?? null) : null
    if (tooEarly !== null) {
      const message = `Tiered storage can be disabled for a topic only after all nodes are upgraded: ${tooEarly}.`
      return { refusal: { error: 'INVALID_CONFIG', message } }
    }
    // First, so that a node which is killed in between is asked once more, and no topic out of the store has records only there.
    // A compacted topic would lose the newest value of old keys: compaction brings its records back to the disks instead.
    const drops = leavesStore && !settings.compacts
    if (drops) await dropFromStore(topic)
    const error = await storage.configureTopic(topic.id, topic.version, changed)
    if (error === 'NONE') {
      // What disks have let go of meanwhile.
      if (drops) await dropFromStore(topic)
      tell(context, { event: 'topic configured', topic: topic.name, configs: differences(topic.configs, changed) })
      return { refusal: null }
    }
    // A topic that went meanwhile is looked for once more, by its name: there may be another.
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

/** Of brokers' own topics: nothing in them is ever too old, and it is read as it was written. */
const neededByBrokers = ['cleanup.policy', 'compression.type']

/** Without these the next start of the broker would not find what it had promised. */
function brokersNeed(
  overrides: ReadonlyMap<string, string>,
  changed: ReadonlyMap<string, string>,
): ConfigRefusal | null {
  const lost = neededByBrokers.find(name => changed.get(name) !== overrides.get(name))
  if (lost === undefined) return null
  const message = `The config ${lost} of this topic cannot be changed: brokers keep their own state in it.`
  return { error: 'INVALID_CONFIG', message }
}

/** What has no configs that can be altered: to alter none of them, or to reset them, is to succeed. */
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

/** What a change sets; null for what it resets. */
function differences(before: ReadonlyMap<string, string>, after: ReadonlyMap<string, string>) {
  const names = new Set([...before.keys(), ...after.keys()])
  const changed = [...names].filter(name => before.get(name) !== after.get(name))
  return Object.fromEntries(changed.map(name => [name, after.get(name) ?? null]))
}
