/**
 * CreatePartitions: adds partitions to topics, each topic with its own result. After a successful response, the new
 * partitions accept requests immediately.
 *
 * Internal topics cannot grow, because their partition count determines where a group's offsets are stored.
 */
import { noTopicId } from '../../base/ids.ts'
import { isLinked } from '../../config/topic-link.ts'
import { repeated } from '../../engine/api/repeated.ts'
import type { GrowOutcome, Topic } from '../../engine/api/storage.ts'
import { apis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { CreatePartitionsRequest, CreatePartitionsResponse } from '../../wire/messages/create-partitions.ts'
import { accessRules } from '../access/api-permissions.ts'
import { mayChange, tooManyChanges } from '../admin/mutation-quota.ts'
import { audited } from '../request/audit.ts'
import type { RequestContext } from '../request/context.ts'
import { findTopic } from '../request/find-partition.ts'
import { handler } from '../request/handler.ts'
import { assignmentProblem, assignmentsOf } from '../request/replica-placement.ts'
import { changeMsWithin } from '../request/timeouts.ts'

type AskedTopic = CreatePartitionsRequest['topics'][number]
type TopicResponse = CreatePartitionsResponse['results'][number]

/** Maximum number of partitions that one request may create; the same as in Kafka. */
const partitionsPerRequestMax = 10_000

export const createPartitions = handler({
  api: apis.createPartitions,

  topicsOf: ({ topics }: CreatePartitionsRequest) => topics,

  async handle(request: CreatePartitionsRequest, context): Promise<CreatePartitionsResponse> {
    const check = new CreatePartitionsValidator(context, repeated(request.topics.map(({ name }) => name)))
    const asked = [...new Map(request.topics.map(topic => [topic.name, topic])).values()]
    const results = await context.deps.adminChanges.run(context.connection, {
      items: asked,
      waitMs: changeMsWithin(context, request.timeoutMs),
      outlastsWait: request.timeoutMs <= 0,
      partitionsOf: ({ count }) => count,
      change({ name, count, assignments }) {
        const checked = check.topic(name, count, assignments)
        if ('error' in checked) return checked
        if (request.validateOnly) return validated(checked, count, context)
        if (!mayChange(context, apis.createPartitions, count - checked.partitions.length)) return tooManyChanges
        return grow(checked, { count, assignments }, context)
      },
      timedOut: (_, cause = 'Creating the partitions timed out; they may still be created.') =>
        refuse('REQUEST_TIMED_OUT', cause),
    })
    return { results: results.map((outcome, index) => topicResponse(asked[index]!.name, outcome)) }
  },

  failed: (request: CreatePartitionsRequest, error): CreatePartitionsResponse => ({
    results: request.topics.map(({ name }) => topicResponse(name, { error, message: null })),
  }),
})

function validated({ name, partitions }: Topic, total: number, { deps }: RequestContext): GrowOutcome {
  const message = deps.storage.security.state.tenants.whyNoPartitions(name, total - partitions.length)
  return { error: message === null ? 'NONE' : 'POLICY_VIOLATION', message }
}

type Growth = Pick<AskedTopic, 'count' | 'assignments'>

function grow(topic: Topic, { count: total, assignments }: Growth, context: RequestContext): Promise<GrowOutcome> {
  const from = topic.partitions.length
  const growing = context.deps.storage.createPartitions(
    topic.id,
    total,
    assignments === null ? undefined : assignmentsOf(assignments),
  )
  return audited(context, growing, [{ event: 'topic grown', topic: topic.name, from, partitions: total }])
}

/** Validates the topics of one CreatePartitions request. */
class CreatePartitionsValidator {
  readonly #context: RequestContext
  readonly #twice: ReadonlySet<string>
  #added = 0

  constructor(context: RequestContext, twice: ReadonlySet<string>) {
    this.#context = context
    this.#twice = twice
  }

  /** Returns the topic if it may grow to `total` partitions, otherwise the refusal. */
  topic(name: string, total: number, assignments: AskedTopic['assignments']): Topic | GrowOutcome {
    if (this.#twice.has(name)) return refuse('INVALID_REQUEST', 'The topic is named twice in the request.')
    const topic = findTopic(this.#context, accessRules.createPartitions, false, name, noTopicId)
    if (typeof topic === 'string') return refuse(topic, null)
    if (topic.internal) return refuse('INVALID_TOPIC_EXCEPTION', `${name} is an internal topic.`)
    if (isLinked(topic.settings))
      return refuse('POLICY_VIOLATION', `${name} is linked; add the partitions at its source.`)
    const present = topic.partitions.length
    if (total <= present) {
      return refuse('INVALID_PARTITIONS', `The topic has ${present} partitions; ${total} would not be an increase.`)
    }
    const problem = assignments === null ? null : this.#assignmentProblem(topic, total - present, assignments)
    if (problem !== null) return refuse('INVALID_REPLICA_ASSIGNMENT', problem)
    this.#added += total - present
    if (this.#added <= partitionsPerRequestMax) return topic
    return refuse('POLICY_VIOLATION', `One request can create at most ${partitionsPerRequestMax} partitions.`)
  }

  /** Validates the replica assignments of the new partitions. Returns the error message, or null if they are valid. */
  #assignmentProblem(topic: Topic, added: number, assignments: NonNullable<AskedTopic['assignments']>): string | null {
    if (assignments.length !== added) return `${added} partitions are added, ${assignments.length} are assigned.`
    const replicas = topic.partitions[0]?.replicas.length ?? 0
    for (const { brokerIds } of assignments) {
      const problem = assignmentProblem(this.#context.deps.storage, brokerIds)
      if (problem !== null) return `An assignment ${problem}`
      if (brokerIds.length !== replicas)
        return `An assignment does not match the topic's replication factor of ${replicas}.`
    }
    return null
  }
}

function refuse(error: KafkaErrorName, message: string | null): GrowOutcome {
  return { error, message }
}

function topicResponse(name: string, { error, message }: GrowOutcome): TopicResponse {
  return { name, errorCode: kafkaErrors[error], errorMessage: message }
}
