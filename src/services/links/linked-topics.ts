/**
 * LinkTopics: creates linked topics, and makes them follow the partition counts and configs of their source. A request
 * that finds nothing to change writes nothing, except that it sometimes notes that a compacted copy is complete.
 */

import { noTopicId } from '../../base/ids.ts'
import { accessRules } from '../../broker/access/api-permissions.ts'
import { differences } from '../../broker/admin/config-changes.ts'
import { areEqual, type Configs } from '../../broker/admin/config-resources.ts'
import { mayChange, tooManyChanges } from '../../broker/admin/mutation-quota.ts'
import { hasTableConfigs, refuseTableConfigs } from '../../broker/admin/table-config.ts'
import { CreateTopicsValidator, partitionsPerRequestMax } from '../../broker/handlers/create-topics.ts'
import { audit, auditTopicCreation } from '../../broker/request/audit.ts'
import type { RequestContext } from '../../broker/request/context.ts'
import { handler } from '../../broker/request/handler.ts'
import { waitMsWithin } from '../../broker/request/timeouts.ts'
import { topicDefinition } from '../../config/config-definitions.ts'
import { type BrokerConfigs, checkTopicConfigs, conflictIn, defaultOf, topicSettings } from '../../config/configs.ts'
import { queueHoldsIn } from '../../config/queue-defaults.ts'
import { completionIn, isLocalConfig, withCompletion, withLink, withSourceConfigs } from '../../config/topic-link.ts'
import type { Topic } from '../../engine/api/storage.ts'
import { apis } from '../../wire/api-keys.ts'
import type { Body, Draft } from '../../wire/messages/schema.ts'
import { failure, linkTopicsApi } from './messages.ts'

type Request = Body<typeof linkTopicsApi.request>
type Asked = Request['topics'][number]
type Result = Draft<typeof linkTopicsApi.response>['topics'][number]

const clusterIdCharsMax = 200
/** A completion is stored this often in each `delete.retention.ms`, but not more often than `completionMsMin` allows. */
const completionsPerRetention = 8
const completionMsMin = 10_000
const noCopy = "it has no copy in this cluster; run 'tidelog link copy' for it first, or leave it out with --exclude"
const overQuota = failure(tooManyChanges.error, tooManyChanges.message)

export const linkTopicsHandler = handler({
  api: linkTopicsApi,
  async handle(request, context) {
    const { storage } = context.deps
    const refuseAll = (result: Result) => ({ topics: request.topics.map(() => result) })
    if (request.sourceClusterId === storage.clusterId)
      return refuseAll(failure('POLICY_VIOLATION', 'the source is this cluster'))
    if (request.sourceClusterId === '' || request.sourceClusterId.length > clusterIdCharsMax)
      return refuseAll(failure('POLICY_VIOLATION', 'the source has no valid cluster id'))
    if (!(await storage.catchUp())) return refuseAll(failure('REQUEST_TIMED_OUT', 'the controller cannot be reached'))
    const validator = new CreateTopicsValidator(context, new Set())
    const topics = await context.deps.adminChanges.run(context.connection, {
      items: request.topics,
      waitMs: waitMsWithin(context, Number.POSITIVE_INFINITY),
      partitionsOf: ({ partitions }) => partitions,
      change: asked => link(asked, request, validator, context),
      timedOut: () => failure('REQUEST_TIMED_OUT'),
    })
    return { topics }
  },
  failed: ({ topics }, error) => ({ topics: topics.map(() => failure(error)) }),
})

async function link(
  asked: Asked,
  request: Request,
  validator: CreateTopicsValidator,
  context: RequestContext,
): Promise<Result> {
  const { deps, principal } = context
  const rules = [accessRules.createPartitions, accessRules.alterConfigs]
  if (!rules.every(rule => deps.access.check(principal, rule, asked.name)))
    return failure('TOPIC_AUTHORIZATION_FAILED', 'a link needs ACLs that allow ALTER and ALTER_CONFIGS on the topic')
  const { configs, skipped } = acceptedConfigs(asked, deps.configs)
  const topic = deps.storage.topicByName(asked.name)
  if (topic === undefined && !request.creates) return failure('UNKNOWN_TOPIC_OR_PARTITION', noCopy)
  const result = await (topic === undefined
    ? create(asked, request, configs, validator, context)
    : follow(topic, asked, request, configs, context))
  const stored = completionIn(deps.storage.topicByName(asked.name)?.configs ?? new Map())
  const completion = stored !== null && {
    completeAgeMs: Math.max(Math.ceil(deps.clock.nowMs() - stored.atMs), 0),
    deleteRetentionMs: stored.retentionMs,
  }
  return { ...result, ...completion, skipped: [...skipped, ...(result.skipped ?? [])] }
}

/** `skipped` names every config that is left out, except those that this cluster decides for itself. */
function acceptedConfigs(
  asked: Asked,
  broker: BrokerConfigs,
): { readonly configs: Configs; readonly skipped: readonly string[] } {
  const configs = new Map<string, string>()
  const skipped: string[] = []
  for (const { name, value } of asked.configs) {
    const unused = topicDefinition(name)?.unused
    if (isLocalConfig(name)) {
      if (unused !== undefined) skipped.push(`${name} has no effect here: ${unused}.`)
      continue
    }
    const { error } = checkTopicConfigs([[name, value]])
    if (error === null) configs.set(name, value.trim())
    else skipped.push(error)
  }
  const isInheritedHere = asked.inheritsRetention && configs.get('retention.ms') === defaultOf(broker, 'retention.ms')
  return { configs: isInheritedHere ? withQueueHolds(configs) : configs, skipped }
}

/** Leaves out `retention.ms` if, as the topic's own, it would keep the promoted copy from waiting for its queues. */
function withQueueHolds(configs: Configs): Configs {
  const without = new Map([...configs].filter(([name]) => name !== 'retention.ms'))
  const { jobs, letters } = queueHoldsIn(without, false)
  return jobs !== 'never' || letters ? without : configs
}

async function create(
  { name, sourceTopicId, partitions, deleteRetentionMs: retentionMs }: Asked,
  { sourceClusterId, replicationFactor, ownConfigs }: Request,
  ofSource: Configs,
  validator: CreateTopicsValidator,
  context: RequestContext,
): Promise<Result> {
  const all = new Map([...ofSource, ...ownConfigs.map(({ name, value }) => [name, value] as const)])
  const configs = Array.from(all, ([name, value]) => ({ name, value }))
  const checked = validator.topic({ name, numPartitions: partitions, replicationFactor, assignments: [], configs })
  if (checked.error !== 'NONE') return failure(checked.error, checked.message)
  const settings = topicSettings(context.deps.configs, checked.value.configs)
  const unavailable = hasTableConfigs(settings) ? await refuseTableConfigs(context, name, null, settings) : null
  if (unavailable !== null) return failure(unavailable.error, unavailable.message)
  if (!mayChange(context, apis.createTopics, partitions)) return overQuota
  const source = { clusterId: sourceClusterId, topicId: sourceTopicId }
  const linked = withLink(withSourceConfigs(checked.value.configs, ofSource), source)
  const completion = { atMs: context.deps.clock.nowMs(), retentionMs }
  const spec = { ...checked.value, configs: retentionMs < 0 ? linked : withCompletion(linked, completion) }
  const outcome = await context.deps.topicMaker.create(spec, auditTopicCreation(context))
  if (outcome.error !== 'NONE') return failure(outcome.error, outcome.message)
  return { topicId: outcome.topic.id, state: 'linked' }
}

async function follow(
  topic: Topic,
  asked: Asked,
  { sourceClusterId }: Request,
  ofSource: Configs,
  context: RequestContext,
): Promise<Result> {
  const { storage, configs: broker } = context.deps
  const { id: topicId, name, settings } = topic
  const { link } = settings
  if (link === undefined)
    return failure('POLICY_VIOLATION', 'this cluster has a topic of that name which is not linked')
  const found = { topicId, state: link.state }
  if (link.clusterId !== sourceClusterId) {
    const why = `its copy is from cluster ${link.clusterId}, and the source is now cluster ${sourceClusterId}`
    return { ...found, ...failure('POLICY_VIOLATION', why) }
  }
  if (link.topicId !== noTopicId && link.topicId !== asked.sourceTopicId) {
    const why = 'the source has deleted the topic and created another of that name'
    return { ...found, ...failure('POLICY_VIOLATION', why) }
  }
  if (link.state !== 'linked') return found
  const wanted = withSourceConfigs(topic.configs, ofSource)
  const conflict = conflictIn(broker, wanted)
  const followed = conflict === null ? wanted : topic.configs
  const configs = withNewCompletion(followed, asked, context.deps.clock.nowMs())
  if (!areEqual(configs, topic.configs)) {
    // The version keeps a late request from changing a topic that has been promoted meanwhile.
    const error = await storage.configureTopic(topicId, topic.version, configs)
    if (error !== 'NONE')
      return failure(error === 'STALE' ? 'REQUEST_TIMED_OUT' : error, 'its configs were not changed')
    if (!areEqual(followed, topic.configs))
      audit(context, { event: 'topic configured', topic: name, configs: differences(topic.configs, followed) })
  }
  const from = topic.partitions.length
  if (asked.partitions > from) {
    const partitions = Math.min(asked.partitions, from + partitionsPerRequestMax)
    if (!mayChange(context, apis.createPartitions, partitions - from)) return overQuota
    const { error, message } = await storage.createPartitions(topicId, partitions)
    if (error !== 'NONE') return failure(error, message)
    audit(context, { event: 'topic grown', topic: name, from, partitions })
  }
  return { ...found, skipped: conflict === null ? [] : [conflict] }
}

function withNewCompletion(configs: Configs, asked: Asked, nowMs: number): Configs {
  const { completeAgeMs, deleteRetentionMs: retentionMs } = asked
  if (retentionMs < 0) return configs
  const stored = completionIn(configs) ?? { atMs: 0, retentionMs }
  const atMs = nowMs - completeAgeMs
  const stepMs = Math.max(Math.min(retentionMs, stored.retentionMs) / completionsPerRetention, completionMsMin)
  // A completion that would be outdated before the next one is not worth a write.
  const isDue = completeAgeMs >= 0 && atMs - stored.atMs > stepMs && retentionMs > stepMs
  if (isDue) return withCompletion(configs, { atMs, retentionMs })
  return retentionMs < stored.retentionMs ? withCompletion(configs, { ...stored, retentionMs }) : configs
}
