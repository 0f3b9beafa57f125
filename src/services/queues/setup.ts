/**
 * Sets up a queue: its topic, its dead-letter topic, the configs of its group and its state. Every client program does this at
 * every start, so only settings that differ are changed, and only those changes need an ACL. The settings are validated
 * before anything is created. The defaults of queues are no settings: the broker marks the group and a new topic.
 */

import { outsideTenantHint } from '../../broker/access/acl-authorizer.ts'
import { type AccessRule, accessRules, allowAll, topicRules } from '../../broker/access/api-permissions.ts'
import { configOperations } from '../../broker/admin/config-changes.ts'
import { resourceTypes } from '../../broker/admin/config-resources.ts'
import { incrementalAlterConfigs } from '../../broker/handlers/incremental-alter-configs.ts'
import type { RequestContext } from '../../broker/request/context.ts'
import { topicSettings } from '../../config/configs.ts'
import { keyConcurrencyMax } from '../../config/group-config-list.ts'
import { groupConfig } from '../../config/group-configs.ts'
import { expiringConfig, listedAs, queueMark } from '../../config/queue-defaults.ts'
import { newTopicNameProblem } from '../../config/topic-names.ts'
import type { Done, Refused } from '../../engine/api/refusals.ts'
import type { Topic } from '../../engine/api/storage.ts'
import { apis } from '../../wire/api-keys.ts'
import { kafkaErrorName } from '../../wire/kafka-errors.ts'
import type { BodyOf } from '../../wire/queue-operations.ts'
import type { Gateway } from '../gateway/gateway.ts'
import { denied } from '../gateway/outcomes.ts'
import { kindOfRefusal } from '../gateway/refusal-kinds.ts'
import { handleHere } from '../gateway/requests.ts'
import { delayConfig } from '../gateway/topics.ts'
import { acceptsResultsConfig, resultsTopicName } from './handles/ends.ts'
import { checkQueueGroup, refuseMissingGroup, refuseWrongGroup } from './missing-queues.ts'
import { refuseQueueGroup } from './model/group-ids.ts'

/** Queue settings as supplied by a client, not yet validated. */
export type QueueSettings = { readonly [Name in Exclude<keyof BodyOf<'setup'>, 'topic'>]?: unknown }

/** A null value removes the config. */
type Configs = readonly (readonly [name: string, value: string | null, operation?: number])[]

const deadLetterTopicConfig = 'errors.deadletterqueue.group.enable'
const keptForConfig = 'tidelog.retention.share.groups'
const alterTopicConfigs: AccessRule = { ...topicRules.read, operation: 'ALTER_CONFIGS' }
const alterGroupConfigs: AccessRule = { ...accessRules.offsetCommit, operation: 'ALTER_CONFIGS' }
const configNames = {
  attempts: 'share.delivery.count.limit',
  backoffMs: 'tidelog.share.retry.backoff.ms',
  backoffMsMax: 'tidelog.share.retry.backoff.max.ms',
  lockMs: 'share.record.lock.duration.ms',
  partitionConcurrency: 'share.partition.max.record.locks',
  order: 'tidelog.share.order',
  keyConcurrency: 'tidelog.share.key.concurrency',
  isolation: 'share.isolation.level',
  deadLetters: 'errors.deadletterqueue.topic.name',
  rateMax: 'tidelog.share.rate.max',
  ratePerMs: 'tidelog.share.rate.window.ms',
} as const
const partitionsMax = 10_000
const runningMax = 1_000_000
const resultsSegmentMsMin = 3_600_000

export async function setUpQueue(
  gateway: Gateway,
  context: RequestContext,
  { groupId, topic, settings }: { readonly groupId: string; readonly topic: string; readonly settings: QueueSettings },
  create: () => Promise<Done>,
): Promise<Done> {
  const problem = problemIn(settings, topic, context) ?? retentionProblemIn(settings, groupId)
  if (problem !== null) return { error: 'INVALID_CONFIG', message: problem }
  const { deps, principal } = context
  for (const [rule, name] of [
    [accessRules.metadata, topic],
    [accessRules.describeGroups, groupId],
  ] as const) {
    const hint = outsideTenantHint(deps.access, principal, rule, name)
    if (hint !== '' && !deps.access.check(principal, rule, name)) return denied(rule, name, hint)
  }
  const changes = changesOfGroup(gateway, context, groupId, settings)
  const checked = await checkQueueGroup(gateway, groupId)
  // If no group config needs to change, ignore a failed check, so that a client can add jobs while the group has no
  // coordinator.
  if (checked.error === 'GROUP_ID_NOT_FOUND' || (checked.error !== 'NONE' && changes.length > 0)) return checked
  const { partitions, deadLetters } = settings as { partitions?: number; deadLetters?: string | false }
  const isNew = context.deps.storage.topicByName(topic) === undefined
  const refusal =
    (await setConfigs(context, resourceTypes.group, groupId, changes, true)) ??
    refuseCrossing(context, groupId, topic, changes) ??
    (await setUpResults(gateway, context, topic, Number(settings.keepResultsMs ?? 0))) ??
    (await setUpTopic(gateway, context, topic, partitions, delayConfig, newTopicConfigs(groupId, settings))) ??
    (await setConfigs(
      context,
      resourceTypes.topic,
      topic,
      changesOfTopic(groupId, settings, context.deps.storage.topicByName(topic)),
      false,
    )) ??
    (await updateHold(gateway, context, groupId, topic, settings)) ??
    (deadLetters ? await setUpDeadLetters(gateway, context, groupId, deadLetters, changes, settings) : null) ??
    (await setConfigs(context, resourceTypes.group, groupId, changes, false))
  if (refusal !== null) return refusal
  // If it is unknown whether the topic has other queues, create this one: a queue that is in no list is the greater harm.
  const mayBeWrong = checked.error === 'NONE' && groupId === topic && !isNew
  const wrong = mayBeWrong ? await refuseWrongGroup(gateway, context.deps, groupId, topic) : null
  if (checked.error === 'NONE' && wrong?.error !== 'GROUP_ID_NOT_FOUND') {
    const created = await create()
    if (created.error === 'POLICY_VIOLATION') return created
    // A client that only adds jobs needs no ACL on the group.
    if (created.error !== 'NONE') return kindOfRefusal(created.error) === 'unavailable' ? created : { error: 'NONE' }
  }
  // Even if the queue was not created, because this client's first take would do that.
  return (await markOpen(gateway, context, groupId, settings, checked.error === 'NONE')) ?? { error: 'NONE' }
}

/** Gives the group the defaults of queues, unless Kafka's share consumers have started it. */
async function markOpen(
  gateway: Gateway,
  context: RequestContext,
  groupId: string,
  settings: QueueSettings,
  hasCoordinator: boolean,
): Promise<Refused | null> {
  const { groupConfigs } = context.deps.storage
  if (refuseCreation(gateway, groupId) !== null) return null
  const isQueue = groupConfigs.isQueue(groupId) || !hasCoordinator || !(await isOfKafka(context, groupId))
  // The configs may be those of a deleted queue. Either this stops their removal, or they are gone and are set again.
  const unmarked = await groupConfigs.markOpen(groupId, isQueue)
  const lost = groupConfigs.isConfigured(groupId) ? [] : changesOfGroup(gateway, context, groupId, settings)
  return unmarked ?? setConfigs(context, resourceTypes.group, groupId, lost, false)
}

/** A refusal is not audited as a denial, because every producer's setup tries this and continues if it fails. */
export function refuseCreation(gateway: Gateway, groupId: string): Refused | null {
  const caller = { refusal: (rule: AccessRule) => (gateway.permits(rule, groupId) ? null : denied(rule, groupId)) }
  return (
    refuseQueueGroup(caller, accessRules.offsetCommit, groupId) && refuseQueueGroup(caller, alterGroupConfigs, groupId)
  )
}

export async function storePause(
  gateway: Gateway,
  context: RequestContext,
  groupId: string,
  isPaused: boolean,
): Promise<Done> {
  const checked = await checkQueueGroup(gateway, groupId)
  if (checked.error === 'GROUP_ID_NOT_FOUND') return checked
  // A deleted queue keeps its configs for a while, so resuming needs no queue.
  const missing = isPaused ? await refuseMissingGroup(gateway, context.deps, groupId) : null
  if (missing !== null) return missing
  const changes = [['tidelog.share.paused', isPaused ? 'true' : null]] as const
  return (await setConfigs(context, resourceTypes.group, groupId, changes, false)) ?? { error: 'NONE' }
}

function problemIn(settings: QueueSettings, topic: string, { deps }: RequestContext): string | null {
  for (const [name, value] of Object.entries(settings)) {
    const isText = name === 'order' || name === 'isolation' || name === 'deadLetters'
    const isFlag = name === 'keepUnfinished' || name === 'keepHistory'
    const fits = isFlag ? typeof value === 'boolean' : isText ? typeof value === 'string' : Number.isSafeInteger(value)
    if (value != null && !fits && !(name === 'deadLetters' && value === false))
      return `${name} must be ${isFlag ? 'true or false' : isText ? 'a string' : 'a whole number'}.`
  }
  if (settings.keepHistory && !settings.keepResultsMs)
    return 'keepHistory needs keepResultsMs, which says for how long.'
  const { partitions } = settings as { partitions?: number }
  const deadLetters = typeof settings.deadLetters === 'string' ? settings.deadLetters : null
  if (partitions != null && (partitions < 1 || partitions > partitionsMax)) {
    return `partitions must be from 1 to ${partitionsMax}.`
  }
  const keyConcurrency = Number(settings.keyConcurrency ?? 0)
  if (keyConcurrency < 0 || keyConcurrency > keyConcurrencyMax)
    return `keyConcurrency must be from 1 to ${keyConcurrencyMax}, or 0 for no limit.`
  if (Number(settings.keepResultsMs ?? 0) < 0) return 'keepResultsMs must be at least 0.'
  const running = Number(settings.partitionConcurrency ?? 1)
  if (running < 1 || running > runningMax) return `partitionConcurrency must be from 1 to ${runningMax}.`
  if (Number(settings.idWindowMs ?? 1) < 1) return 'idWindowMs must be at least 1.'
  const wrongName = newTopicNameProblem(topic) ?? (deadLetters == null ? null : newTopicNameProblem(deadLetters))
  if (wrongName !== null || deadLetters == null) return wrongName
  if (deadLetters === topic) return "The dead-letter topic must not be the queue's own topic."
  const overrides = new Map([[configNames.deadLetters, deadLetters]])
  const prefix = groupConfig(deps.configs, overrides).share.deadLetters?.requiredPrefix ?? ''
  if (deadLetters.startsWith(prefix)) return null
  return `The name of a dead-letter topic must start with '${prefix}' (errors.deadletterqueue.topic.name.prefix).`
}

function retentionProblemIn({ retentionMs, keepUnfinished }: QueueSettings, groupId: string): string | null {
  if (retentionMs != null && retentionMs !== -1 && Number(retentionMs) < 1)
    return 'retentionMs must be at least 1, or -1 for no limit.'
  const fitsList = !groupId.includes(',') && groupId === groupId.trim()
  return keepUnfinished !== true || fitsList ? null : 'keepUnfinished needs a group id without commas or outer spaces.'
}

function newTopicConfigs(groupId: string, settings: QueueSettings): Configs {
  const expiring: Configs = settings.keepUnfinished === false ? [[expiringConfig, listedAs(groupId)]] : []
  return [...changesOfTopic(groupId, settings), ...expiring, [queueMark, 'true']]
}

/**
 * Updates what the topic keeps by default. That needs no ALTER_CONFIGS: a worker, who could also cancel the jobs, may let
 * them expire, and a producer, who could also fill the disk, may renew the wait for a queue.
 */
function updateHold(gateway: Gateway, context: RequestContext, groupId: string, name: string, settings: QueueSettings) {
  const topic = context.deps.storage.topicByName(name)
  const { jobs, expiringFor = [] } = topic?.settings.queueHolds ?? {}
  const item = listedAs(groupId)
  const isWorker = gateway.permits(accessRules.offsetCommit, groupId) && gateway.permits(topicRules.read, name)
  const mayExpire = isWorker || gateway.permits(alterTopicConfigs, name)
  const changes: Configs[number][] = []
  if (settings.keepUnfinished === false && jobs !== 'never' && !expiringFor.includes(item) && mayExpire)
    changes.push([expiringConfig, item, configOperations.append])
  if (jobs === 'forQueues' && gateway.permits(accessRules.produce, name)) changes.push([queueMark, 'true'])
  const unchecked = { ...context, deps: { ...context.deps, access: allowAll } }
  return setConfigs(unchecked, resourceTypes.topic, name, changes, false)
}

/** Whether Kafka's share consumers have started the group, which then keeps Kafka's defaults. */
async function isOfKafka({ deps }: RequestContext, groupId: string): Promise<boolean> {
  return (await deps.queueStorage.summaries(groupId)).isKafka === true
}

/** The changes that an existing topic needs, or without `topic` the configs of a new one. */
function changesOfTopic(
  groupId: string,
  { retentionMs, keepUnfinished, idWindowMs, keepResultsMs, keepHistory }: QueueSettings,
  topic?: Topic,
): Configs {
  const changes: Configs[number][] = []
  if (retentionMs != null && String(retentionMs) !== topic?.configs.get('retention.ms'))
    changes.push(['retention.ms', String(retentionMs)])
  if (keepUnfinished != null && keepUnfinished !== (topic?.settings.keptFor.includes(groupId) ?? false))
    changes.push([keptForConfig, groupId, keepUnfinished ? configOperations.append : configOperations.subtract])
  if (idWindowMs != null && idWindowMs !== topic?.settings.idWindowMs)
    changes.push(['tidelog.id.window.ms', String(idWindowMs)])
  if (keepResultsMs != null && keepResultsMs !== (topic?.settings.keepResultsMs ?? 0))
    changes.push(['tidelog.results.ms', String(keepResultsMs)])
  if (keepHistory != null && keepHistory !== (topic?.settings.keepsHistory ?? false))
    changes.push(['tidelog.results.history', String(keepHistory)])
  return changes
}

function changesOfGroup(gateway: Gateway, context: RequestContext, groupId: string, settings: QueueSettings): Configs {
  const wanted = Object.entries(configNames).flatMap(([setting, name]) => {
    const value = settings[setting as keyof QueueSettings]
    return value == null ? [] : [[name, value === false ? '' : String(value)] as const]
  })
  const copying = settings.deadLetters ? [['errors.deadletterqueue.copy.record.enable', 'true'] as const] : []
  // If the client may not describe the group, treat every config as changed, so that the result does not reveal the
  // current values.
  const maySee = gateway.permits(accessRules.describeGroups, groupId)
  const overrides = context.deps.storage.groupConfigs.overrides(groupId)
  return [...wanted, ...copying].filter(([name, value]) => !maySee || overrides.get(name) !== value)
}

/** Only a new dead-letter topic is refused, so that a program which is older than the tenant still starts. */
function refuseCrossing({ deps }: RequestContext, groupId: string, topic: string, changes: Configs): Refused | null {
  if (changes.every(([config, value]) => config !== configNames.deadLetters || value === '')) return null
  const message = deps.storage.security.state.tenants.whyNoDeadLettersFrom(groupId, topic)
  return message === null ? null : { error: 'INVALID_CONFIG', message }
}

/** Sets up the results topic. A client needs no ACL for that topic if nothing changes. */
async function setUpResults(
  gateway: Gateway,
  context: RequestContext,
  topic: string,
  keepMs: number,
): Promise<Refused | null> {
  if (keepMs === 0) return null
  const name = resultsTopicName(topic)
  const fits = (one?: Topic) => one?.settings.acceptsResults === true && one.settings.retentionMs === keepMs
  if (fits(context.deps.storage.topicByName(name))) return null
  const retention = { 'retention.ms': String(keepMs), 'segment.ms': String(Math.max(keepMs, resultsSegmentMsMin)) }
  const found = await findOrCreate(gateway, name, 1, {
    ...retention,
    'cleanup.policy': 'delete',
    [acceptsResultsConfig]: 'true',
  })
  if (found.error !== 'NONE') return found
  if (fits(found.topic)) return null
  if (found.topic.settings.acceptsResults)
    return setConfigs(context, resourceTypes.topic, name, Object.entries(retention), false)
  // The new retention would delete that topic's records.
  return {
    error: 'INVALID_CONFIG',
    message: `keepResultsMs needs the topic ${name}, which exists for another purpose. Give the queue another topic.`,
  }
}

/** Sets up the dead-letter topic. A client needs no ACL for that topic if the group is already configured to use it. */
async function setUpDeadLetters(
  gateway: Gateway,
  context: RequestContext,
  groupId: string,
  name: string,
  changes: Configs,
  { retentionMs }: QueueSettings,
) {
  // A retry finds a dead job only by its letter. Retention waits for those of a queue. For one of Kafka's share groups, a
  // new topic keeps letters at least as long as the group's topic keeps jobs.
  const usualMs = topicSettings(context.deps.configs, new Map()).retentionMs
  const isLonger = usualMs >= 0 && (retentionMs === -1 || Number(retentionMs ?? 0) > usualMs)
  const needsRetention =
    isLonger && !context.deps.storage.groupConfigs.isQueue(groupId) && (await isOfKafka(context, groupId))
  const ifNew: Configs = needsRetention ? [['retention.ms', String(retentionMs)]] : []
  const refusal = await setUpTopic(gateway, context, name, undefined, deadLetterTopicConfig, ifNew)
  const isKnown = changes.every(([config]) => config !== configNames.deadLetters)
  return isKnown && refusal?.error === 'TOPIC_AUTHORIZATION_FAILED' ? null : refusal
}

/**
 * Creates the topic if it is missing, and enables the config `flag` unless the topic overrides it. An operator's
 * explicit `false` is kept.
 */
async function setUpTopic(
  gateway: Gateway,
  context: RequestContext,
  name: string,
  partitions: number | undefined,
  flag: string,
  ifNew: Configs = [],
): Promise<Refused | null> {
  const found = await findOrCreate(gateway, name, partitions, { ...Object.fromEntries(ifNew), [flag]: 'true' })
  if (found.error !== 'NONE') return found
  if (found.topic.configs.has(flag)) return null
  // With delays and without a mark, the topic would pass for a queue that release 0.9.0 has created.
  const mark: Configs = flag === delayConfig && !found.topic.configs.has(queueMark) ? [[queueMark, 'false']] : []
  const refusal = await setConfigs(context, resourceTypes.topic, name, [[flag, 'true'], ...mark], false)
  // A client that may not enable delays can still use the queue. A delayed job is then refused with a message that
  // names the config.
  return flag === delayConfig && refusal?.error === 'TOPIC_AUTHORIZATION_FAILED' ? null : refusal
}

async function findOrCreate(
  gateway: Gateway,
  name: string,
  partitions: number | undefined,
  configs: Readonly<Record<string, string>>,
): Promise<Done<{ readonly topic: Topic }>> {
  const found = await gateway.find(name)
  if (found.error !== 'UNKNOWN_TOPIC_OR_PARTITION' && found.error !== 'TOPIC_AUTHORIZATION_FAILED') return found
  const created = await gateway.createTopic(name, { partitions: partitions ?? -1, configs })
  if (created.error === 'TOPIC_AUTHORIZATION_FAILED') {
    const needed =
      found.error === created.error ? 'DESCRIBE on the topic, and CREATE if it does not exist' : 'CREATE on the topic'
    return { error: created.error, message: `Not authorised for ${name}; that needs ${needed}.` }
  }
  if (created.error !== 'TOPIC_ALREADY_EXISTS') return created
  const again = await gateway.find(name)
  if (again.error !== 'UNKNOWN_TOPIC_OR_PARTITION') return again
  return { error: 'LEADER_NOT_AVAILABLE', message: `Another client is creating the topic ${name}; try again.` }
}

async function setConfigs(
  context: RequestContext,
  resourceType: number,
  resourceName: string,
  changes: Configs,
  validateOnly: boolean,
): Promise<Refused | null> {
  if (changes.length === 0) return null
  const configs = changes.map(
    ([name, value, configOperation = configOperations[value === null ? 'delete' : 'set']]) => ({
      name,
      value,
      configOperation,
    }),
  )
  const body = { resources: [{ resourceType, resourceName, configs }], validateOnly }
  const request = { api: apis.incrementalAlterConfigs, handler: incrementalAlterConfigs, body }
  const { responses } = await handleHere(context, request)
  const error = kafkaErrorName(responses[0]?.errorCode ?? -1)
  if (error === 'NONE') return null
  const names = changes.map(([name]) => name).join(', ')
  if (error.endsWith('AUTHORIZATION_FAILED')) {
    return { error, message: `Not authorised to set ${names} of ${resourceName}; that needs ALTER_CONFIGS.` }
  }
  return { error, message: responses[0]?.errorMessage ?? `${names} of ${resourceName} could not be set: ${error}.` }
}
