/**
 * CreateTopics: each topic has its own result, independent of the others. After a successful response, the topic
 * accepts requests immediately.
 *
 * A partition count or replication factor of -1 means the broker's default, or a manual assignment. Version 5+ returns
 * the topic's configs, and 7+ its id.
 */

import type { TopicId } from '../../base/ids.ts'
import { checkTopicConfigs, conflictIn, topicSettings } from '../../config/configs.ts'
import { repeated } from '../../engine/api/repeated.ts'
import type { CreateOutcome, TopicSpec } from '../../engine/api/storage.ts'
import { apis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { CreateTopicsRequest, CreateTopicsResponse } from '../../wire/messages/create-topics.ts'
import { outsideTenantHint } from '../access/acl-authorizer.ts'
import { accessRules, mayCreateTopic, permits } from '../access/api-permissions.ts'
import { describeTopicConfigs } from '../admin/described-configs.ts'
import { mayChange, tooManyChanges } from '../admin/mutation-quota.ts'
import { hasTableConfigs, refuseTableConfigs } from '../admin/table-config.ts'
import { auditTopicCreation } from '../request/audit.ts'
import type { RequestContext } from '../request/context.ts'
import { handler } from '../request/handler.ts'
import { rowsInTurns } from '../request/long-responses.ts'
import {
  assignmentProblem,
  assignmentsOf,
  factorProblem,
  replicationFactorDefault,
  storageNodeCount,
} from '../request/replica-placement.ts'
import { changeMsWithin } from '../request/timeouts.ts'
import { alreadyExists, TopicNameValidator } from '../request/topic-creation.ts'

type AskedTopic = CreateTopicsRequest['topics'][number]
type TopicResponse = CreateTopicsResponse['topics'][number]
/** `spec` is set on success. */
type Outcome = TopicResponse & { readonly spec?: TopicSpec }
type Checked<T> = { readonly error: 'NONE'; readonly value: T } | Refusal
type Refusal = Exclude<CreateOutcome, { readonly error: 'NONE' }>

/** Maximum number of partitions that one request may create; the same as in Kafka. */
export const partitionsPerRequestMax = 10_000

/** The cost of describing one topic's configs, in the items of a turn. */
const topicItems = 20

export const createTopics = handler({
  api: apis.createTopics,

  async handle(request: CreateTopicsRequest, context): Promise<CreateTopicsResponse> {
    const outcomes = await createRequestedTopics(request, context)
    const toRow = ({ spec, ...row }: Outcome) => ({ ...row, ...(spec && detailsOf(spec, context)) })
    return { topics: await rowsInTurns(context, [apis.createTopics, 'topics'], outcomes, toRow, () => topicItems) }
  },

  failed: (request: CreateTopicsRequest, error): CreateTopicsResponse => ({
    topics: request.topics.map(({ name }) => ({ ...noDetails, name, errorCode: kafkaErrors[error] })),
  }),
})

export async function createRequestedTopics(request: CreateTopicsRequest, context: RequestContext): Promise<Outcome[]> {
  const check = new CreateTopicsValidator(context, repeated(request.topics.map(({ name }) => name)))
  return context.deps.adminChanges.run<AskedTopic, Outcome>(context.connection, {
    items: [...new Map(request.topics.map(topic => [topic.name, topic])).values()],
    waitMs: changeMsWithin(context, request.timeoutMs),
    outlastsWait: request.timeoutMs <= 0,
    partitionsOf: ({ numPartitions, assignments }) =>
      assignments.length || (numPartitions === -1 ? context.deps.configs.settings.partitionsDefault : numPartitions),
    change(asked) {
      const checked = check.topic(asked)
      if (checked.error !== 'NONE') return refused(asked.name, checked)
      const create = () => {
        if (request.validateOnly) return validated(checked.value, context)
        if (!mayChange(context, apis.createTopics, checked.value.partitions)) return refused(asked.name, tooManyChanges)
        return make(checked.value, context)
      }
      const settings = topicSettings(context.deps.configs, checked.value.configs)
      if (!hasTableConfigs(settings)) return create()
      return refuseTableConfigs(context, asked.name, null, settings).then(no =>
        no === null ? create() : refused(asked.name, no),
      )
    },
    timedOut: ({ name }, cause = 'Creating the topic timed out; it may still be created.') =>
      refused(name, refuse('REQUEST_TIMED_OUT', cause)),
  })
}

function validated(spec: TopicSpec, context: RequestContext): Outcome {
  const why = context.deps.storage.security.state.tenants.whyNoPartitions(spec.name, spec.partitions)
  return why === null ? made(spec, undefined) : refused(spec.name, refuse('POLICY_VIOLATION', why))
}

async function make(spec: TopicSpec, context: RequestContext): Promise<Outcome> {
  const outcome = await context.deps.topicMaker.create(spec, auditTopicCreation(context))
  return outcome.error === 'NONE' ? made(spec, outcome.topic.id) : refused(spec.name, outcome)
}

/** Validates the topics of one CreateTopics request. */
export class CreateTopicsValidator {
  readonly #context: RequestContext
  readonly #twice: ReadonlySet<string>
  readonly #newNames: TopicNameValidator
  #partitions = 0

  constructor(context: RequestContext, twice: ReadonlySet<string>) {
    this.#context = context
    this.#twice = twice
    this.#newNames = new TopicNameValidator(context.deps.storage)
  }

  topic(asked: AskedTopic): Checked<TopicSpec> {
    const { name } = asked
    const { storage } = this.#context.deps
    if (this.#twice.has(name)) return refuse('INVALID_REQUEST', 'The topic is named twice in the request.')
    const rule = accessRules.createTopics
    if (!mayCreateTopic(this.#context.deps.access, this.#context.principal, name)) {
      const hint = outsideTenantHint(this.#context.deps.access, this.#context.principal, rule, name)
      return refuse(rule.refusal, `Not authorised to create the topic.${hint}`)
    }
    const existing = storage.topicByName(name)
    if (existing !== undefined) return alreadyExists(name) as Refusal
    const problem = this.#newNames.claim(name)
    if (problem !== null) return refuse('INVALID_TOPIC_EXCEPTION', problem)
    const size = asked.assignments.length > 0 ? this.#assignedSize(asked) : this.#askedSize(asked)
    if (size.error !== 'NONE') return size
    this.#partitions += size.value.partitions
    if (this.#partitions > partitionsPerRequestMax) {
      return refuse('POLICY_VIOLATION', `One request can create at most ${partitionsPerRequestMax} partitions.`)
    }
    const configs = checkTopicConfigs(
      asked.configs.map(config => [config.name, config.value]),
      this.#context.deps.configs,
    )
    if (configs.error !== null) return refuse('INVALID_CONFIG', configs.error)
    const conflict = conflictIn(this.#context.deps.configs, configs.configs)
    if (conflict !== null) return refuse('INVALID_CONFIG', conflict)
    return { error: 'NONE', value: { name, ...size.value, configs: configs.configs } }
  }

  #askedSize({ numPartitions, replicationFactor: asked, configs: own }: AskedTopic): Checked<Size> {
    const { storage, configs } = this.#context.deps
    const { partitionsDefault } = configs.settings
    const partitions = numPartitions === -1 ? partitionsDefault : numPartitions
    const replicationFactor = asked === -1 ? replicationFactorDefault({ configs, storage }) : asked
    if (partitions < 1) return refuse('INVALID_PARTITIONS', 'A topic has at least one partition.')
    // Accept any replication factor for a diskless topic: it has no replicas, but many applications request three by
    // default.
    const given = new Map(own.map(({ name, value }) => [name, value?.trim()]))
    const flush =
      given.get('tidelog.flush') ??
      (given.get('cleanup.policy')?.includes('compact') ? 'sync' : topicSettings(configs, new Map()).flush)
    const problem = flush === 'store' && replicationFactor > 0 ? null : factorProblem(storage, replicationFactor)
    if (problem !== null) return refuse('INVALID_REPLICATION_FACTOR', problem)
    return { error: 'NONE', value: { partitions, replicationFactor } }
  }

  #assignedSize({ numPartitions, replicationFactor, assignments }: AskedTopic): Checked<Size> {
    if (numPartitions !== -1 || replicationFactor !== -1) {
      return refuse('INVALID_REQUEST', 'With a manual assignment, partitions and replication factor must be -1.')
    }
    const wrong = (what: string) => refuse('INVALID_REPLICA_ASSIGNMENT', what)
    const indexes = new Set(assignments.map(({ partitionIndex }) => partitionIndex))
    const gapless = indexes.size === assignments.length && assignments.every((_, index) => indexes.has(index))
    if (!gapless) return wrong('Partitions must be numbered from 0 without gaps.')
    const replicas = assignments[0]?.brokerIds.length ?? 0
    for (const { partitionIndex, brokerIds } of assignments) {
      const which = `The assignment of partition ${partitionIndex}`
      const problem = assignmentProblem(this.#context.deps.storage, brokerIds)
      if (problem !== null) return wrong(`${which} ${problem}`)
      if (brokerIds.length !== replicas) return wrong(`${which} has a different number of replicas than the first.`)
    }
    const inOrder = [...assignments].sort((a, b) => a.partitionIndex - b.partitionIndex)
    const value = { partitions: assignments.length, replicationFactor: replicas, assignments: assignmentsOf(inOrder) }
    return { error: 'NONE', value }
  }
}

type Size = Pick<TopicSpec, 'partitions' | 'replicationFactor' | 'assignments'>

function refuse(error: Refusal['error'], message: string): Refusal {
  return { error, message }
}

const noDetails = { errorMessage: null, configs: null } as const

function refused(name: string, { error, message }: { error: KafkaErrorName; message: string }): TopicResponse {
  return { ...noDetails, name, errorCode: kafkaErrors[error], errorMessage: message }
}

/** Builds the result for a created topic. `topicId` is undefined for a `validateOnly` request. */
function made(spec: TopicSpec, topicId: TopicId | undefined): Outcome {
  return { name: spec.name, topicId, errorCode: kafkaErrors.NONE, errorMessage: null, spec }
}

/** Returns the topic details of version 5+, if the client may describe the topic's configs. */
function detailsOf(spec: TopicSpec, { deps, principal, version }: RequestContext): Partial<TopicResponse> {
  if (version < 5) return {}
  const rule = accessRules.describeConfigs
  if (!permits(deps.access, principal, rule, spec.name)) return { topicConfigErrorCode: kafkaErrors[rule.refusal] }
  return {
    numPartitions: spec.partitions,
    replicationFactor: spec.replicationFactor,
    configs: describeTopicConfigs(deps.configs, spec, storageNodeCount(deps.storage)).map(config => ({
      name: config.name,
      value: config.value,
      readOnly: config.readOnly,
      configSource: config.source,
      isSensitive: false,
    })),
  }
}
