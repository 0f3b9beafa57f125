/**
 * Metadata: returns brokers, topics, partitions and their leaders. A missing topic is created automatically if both the
 * client and the broker allow it. The response then waits until the topic is ready, so that the client gets a leader on
 * its first request.
 *
 * In version 0 an empty list requests all topics. From version 1 it requests none, and null requests all. Version 4+
 * states whether topics may be created. Version 8+ returns authorized operations on request. Version 10+ returns topic
 * ids, and 12+ also accepts them.
 *
 * A long response is built in turns, and shares its bytes with others (`request/shared-topics.ts`).
 */

import { noTopicId, type TopicId } from '../../base/ids.ts'
import { auditTopicName, schedulesTopicName, transactionTopicName } from '../../cluster/commands.ts'
import { isInternalTopic, topicNameProblem } from '../../config/topic-names.ts'
import type { CreateOutcome, Topic } from '../../engine/api/storage.ts'
import { within } from '../../io/waits.ts'
import { apis } from '../../wire/api-keys.ts'
import { EncodedArray } from '../../wire/encoded-array.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import { type MetadataRequest, type MetadataResponse, operationsNotAsked } from '../../wire/messages/metadata.ts'
import {
  accessRules,
  authorizedOperations,
  clusterOperations,
  mayCreateTopic,
  permits,
} from '../access/api-permissions.ts'
import { mayChange } from '../admin/mutation-quota.ts'
import { auditTopicCreation } from '../request/audit.ts'
import type { RequestContext } from '../request/context.ts'
import { findTopic, partitionView } from '../request/find-partition.ts'
import { handler } from '../request/handler.ts'
import { isLong, turnsOf } from '../request/long-responses.ts'
import { closeIfStale, controllerSeenBy, nodesSeenBy } from '../request/nodes.ts'
import { itemsOfTopic } from '../request/paced.ts'
import { SharedTopics } from '../request/shared-topics.ts'
import { waitMsWithin } from '../request/timeouts.ts'
import { TopicNameValidator } from '../request/topic-creation.ts'

type AskedTopic = NonNullable<MetadataRequest['topics']>[number]
type TopicResponse = MetadataResponse['topics'][number]
/** A topic to describe, or the entry with its error. */
type Found = Topic | TopicResponse

/** How long a response waits for a topic that is being created. After that the client retries. */
const makingMsMax = 5_000
/** Maximum number of topics that one request creates. The rest are created when the client retries. */
const madePerRequestMax = 1_000

export const metadata = handler({
  api: apis.metadata,

  topicsOf: ({ topics }: MetadataRequest) => topics ?? [],

  async handle(request: MetadataRequest, context): Promise<MetadataResponse> {
    const { topics: asked } = request
    const all = asked === null || (context.version === 0 && asked.length === 0)
    if (!all && context.version < 12 && asked.some(usesId)) return failure(request, 'INVALID_REQUEST', context)
    // A request for the brokers alone is served, because it shows the client where else to ask.
    if (all || asked.length > 0) closeIfStale(context)
    const found = all ? context.deps.storage.topics() : await askedTopics(asked, request, context)
    // Read the brokers and the partition view at the same moment, so that every leader is among the brokers.
    const cluster = clusterPart(request, context)
    const view = partitionView(context)
    if (isLong<Found>(found, itemsOfTopic))
      return { ...cluster, topics: await encodeTopics(found, all, view, request, context) }
    const topics: TopicResponse[] = []
    for (const one of found) {
      if ('errorCode' in one) topics.push(one)
      else if (!all || maySee(one, context)) topics.push(describe(one, view, operationsOn(one.name, request, context)))
    }
    return { ...cluster, topics }
  },

  failed(request: MetadataRequest, error, context): MetadataResponse | null {
    // Before version 13 there is no top-level error code, so a failure without requested topics would look like a
    // cluster without topics.
    const hasRoom = context.version >= 13 || (request.topics ?? []).length > 0
    return hasRoom ? failure(request, error, context) : null
  },
})

function clusterPart(request: MetadataRequest, context: RequestContext) {
  const { storage, access } = context.deps
  const operations = request.includeClusterAuthorizedOperations
    ? clusterOperations(access, context.principal)
    : operationsNotAsked
  const brokers = nodesSeenBy(context)
  const controllerId = controllerSeenBy(context)
  // Report a live broker as controller during an election, as Kafka does, because kafkajs does not retry without one.
  // Every node accepts controller requests.
  const standIn = brokers.find(({ nodeId }) => nodeId === storage.nodeId) ?? brokers[0]
  return {
    brokers,
    clusterId: storage.clusterId,
    controllerId: controllerId === -1 ? (standIn?.nodeId ?? -1) : controllerId,
    clusterAuthorizedOperations: operations,
  }
}

type View = ReturnType<typeof partitionView>

/** The cost of a topic that is hidden, or that another request has encoded. */
const lookupItems = 0.25

function maySee({ name }: Topic, { deps, principal }: RequestContext): boolean {
  return permits(deps.access, principal, accessRules.metadata, name)
}

/** `isAll` means that the client asked for all topics, and so `found` has not been authorized yet. */
async function encodeTopics(
  found: readonly Found[],
  isAll: boolean,
  view: View,
  request: MetadataRequest,
  context: RequestContext,
): Promise<MetadataResponse['topics']> {
  const turns = turnsOf(context)
  const encoded = new EncodedArray()
  const shared = new SharedTopics(context, view.key)
  /** Adds a topic to the response, and returns the cost in the items of a turn. */
  const add = (one: Found): number => {
    if ('errorCode' in one) {
      encoded.push(shared.encode(one))
      return 1
    }
    if (isAll && !maySee(one, context)) return lookupItems
    // The topic may have changed during an earlier turn.
    const topic = context.deps.storage.topicById(one.id)
    if (topic === undefined)
      return isAll ? lookupItems : add({ ...problem('UNKNOWN_TOPIC_OR_PARTITION', one.name), topicId: one.id })
    const operations = operationsOn(topic.name, request, context)
    const known = shared.find(topic, operations)
    encoded.push(known ?? shared.add(topic, operations, describe(topic, view, operations)))
    return known === null ? itemsOfTopic(topic) : lookupItems
  }
  try {
    for (const one of found) if (turns.isOver(add(one))) await turns.next()
  } finally {
    shared.close()
  }
  return encoded as unknown as MetadataResponse['topics']
}

async function askedTopics(
  asked: readonly AskedTopic[],
  request: MetadataRequest,
  context: RequestContext,
): Promise<Found[]> {
  const turns = turnsOf(context)
  const making = new TopicAutoCreation(request, context)
  const responses: (Found | Promise<Found>)[] = []
  const names = new Set<string>()
  for (const { topicId, name } of asked) {
    if (turns.isOver(lookupItems)) await turns.next()
    if (topicId !== noTopicId) {
      responses.push(findById(topicId, context))
    } else if (name === null) {
      responses.push(problem('INVALID_REQUEST', null))
    } else if (!names.has(name)) {
      names.add(name)
      responses.push(findByName(name, context, making))
    }
  }
  // A client names the topics that it uses, so their missing leaders are replaced before those of other topics.
  for (const found of responses) {
    if (!('id' in found)) continue
    if (turns.isOver(lookupItems * found.partitions.length)) await turns.next()
    for (const partition of found.partitions) partition.expedite()
  }
  return making.hasBegun ? Promise.all(responses) : (responses as Found[])
}

function findById(id: TopicId, context: RequestContext): Found {
  const topic = findTopic(context, accessRules.metadata, true, '', id)
  // An error never includes the name, which an unauthorized client must not learn.
  return typeof topic === 'string' ? { ...problem(topic, null), topicId: id } : topic
}

function findByName(name: string, context: RequestContext, making: TopicAutoCreation): Found | Promise<Found> {
  const { storage, access } = context.deps
  const rule = accessRules.metadata
  if (!access.check(context.principal, rule, name)) return problem(rule.refusal, name)
  const topic = storage.topicByName(name)
  if (topic !== undefined) return topic
  if (topicNameProblem(name) !== null) return making.problem('INVALID_TOPIC_EXCEPTION', name)
  return making.allowed ? making.make(name) : making.problem('UNKNOWN_TOPIC_OR_PARTITION', name)
}

/** Creates the missing topics of one Metadata request. */
class TopicAutoCreation {
  readonly allowed: boolean
  hasBegun = false
  readonly #request: MetadataRequest
  readonly #context: RequestContext
  #newNames: TopicNameValidator | null = null
  #made = 0

  constructor(request: MetadataRequest, context: RequestContext) {
    this.#request = request
    this.#context = context
    this.allowed = request.allowAutoTopicCreation && context.deps.configs.settings.autoCreateTopics
  }

  make(name: string): Promise<Found> {
    this.hasBegun = true
    const making = this.#make(name)
    // Prevent an unhandled rejection: the request awaits this promise only after its last turn.
    making.catch(() => {})
    return making
  }

  async #make(name: string): Promise<Found> {
    const { storage, access, topicMaker, clock } = this.#context.deps
    if (!mayCreateTopic(access, this.#context.principal, name)) return problem(accessRules.createTopics.refusal, name)
    if (isInternalTopic(name)) return this.#makeInternal(name)
    this.#newNames ??= new TopicNameValidator(storage)
    if (this.#newNames.claim(name) !== null) return this.problem('INVALID_TOPIC_EXCEPTION', name)
    if (++this.#made > madePerRequestMax) return this.problem('UNKNOWN_TOPIC_OR_PARTITION', name)
    const { partitionsDefault } = this.#context.deps.configs.settings
    // The metadata would refuse it too, but clients ask again and again, and each attempt would be a write.
    if (storage.security.state.tenants.whyNoPartitions(name, partitionsDefault) !== null)
      return this.problem('POLICY_VIOLATION', name)
    // As in Kafka, automatic creation is never refused because of the quota; the client is only throttled afterwards.
    mayChange(this.#context, apis.metadata, partitionsDefault)
    const making = topicMaker.ensure(name, auditTopicCreation(this.#context))
    const outcome = await within(clock, waitMsWithin(this.#context, makingMsMax), making)
    if (outcome?.error === 'NONE') return outcome.topic
    return this.problem(toldOf(outcome), name)
  }

  /**
   * Lets the group or transaction coordinator create its internal topic, with that coordinator's settings. Monitors
   * such as Burrow request `__consumer_offsets` before any group exists.
   */
  async #makeInternal(name: string): Promise<Found> {
    // These topics are never created automatically, because they need a feature level. Their services create them.
    if (name === schedulesTopicName || name === auditTopicName) return this.problem('UNKNOWN_TOPIC_OR_PARTITION', name)
    const { storage, groups, transactions, clock } = this.#context.deps
    const coordinator = name === transactionTopicName ? transactions : groups
    await within(clock, waitMsWithin(this.#context, makingMsMax), coordinator.find(''))
    const topic = storage.topicByName(name)
    if (topic === undefined) return this.problem('UNKNOWN_TOPIC_OR_PARTITION', name)
    return topic
  }

  /**
   * Builds the error entry for a topic that does not exist. It still includes the authorized operations, because the
   * client may be about to create the topic.
   */
  problem(error: KafkaErrorName, name: string): TopicResponse {
    const topicAuthorizedOperations = operationsOn(name, this.#request, this.#context)
    return { ...problem(error, name), isInternal: isInternalTopic(name), topicAuthorizedOperations }
  }
}

/**
 * Maps a failed creation to an error. Permanent errors are passed on. Anything else becomes UNKNOWN_TOPIC_OR_PARTITION,
 * which every client retries.
 */
function toldOf(outcome: CreateOutcome | null): KafkaErrorName {
  switch (outcome?.error) {
    case 'INVALID_REPLICATION_FACTOR':
    case 'INVALID_PARTITIONS':
    case 'INVALID_TOPIC_EXCEPTION':
    case 'POLICY_VIOLATION':
      return outcome.error
    default:
      return 'UNKNOWN_TOPIC_OR_PARTITION'
  }
}

function operationsOn(name: string, request: MetadataRequest, { deps, principal }: RequestContext): number {
  if (!request.includeTopicAuthorizedOperations) return operationsNotAsked
  return authorizedOperations(deps.access, principal, 'topic', name)
}

function describe(topic: Topic, view: View, topicAuthorizedOperations: number): TopicResponse {
  return {
    errorCode: kafkaErrors.NONE,
    name: topic.name,
    topicId: topic.id,
    isInternal: topic.internal,
    partitions: topic.partitions.map(view.describe),
    topicAuthorizedOperations,
  }
}

function problem(error: KafkaErrorName, name: string | null): TopicResponse {
  return { errorCode: kafkaErrors[error], name, partitions: [] }
}

function failure(request: MetadataRequest, error: KafkaErrorName, { version }: RequestContext): MetadataResponse {
  const topics = (request.topics ?? []).map(({ name, topicId }) => ({
    ...problem(error, name ?? (version < 12 ? '' : null)),
    topicId,
  }))
  return { brokers: [], topics, errorCode: kafkaErrors[error] }
}

function usesId({ topicId, name }: AskedTopic): boolean {
  return topicId !== noTopicId || name === null
}
