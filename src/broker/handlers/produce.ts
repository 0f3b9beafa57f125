/**
 * Produce: appends one record batch per partition, in request order, each partition with its own result. With acks=-1
 * or acks=1 (see `acksFor`), the response is sent when the acknowledgement quorum has the batches. acks=0 gets no
 * response; on an error the connection is closed, which is the only way to signal it.
 *
 * A retriable error also applies to that partition's other batches in flight on the connection (`produce-order.ts`). In
 * a cluster, a batch is forwarded to its partition's leader (`relay/forwarded-appends.ts`).
 *
 * Versions 3 to 8 use fixed-size lengths, and 9+ compact ones. Version 5+ has the log start offset, 7+ zstd, 8+
 * per-record errors and error messages, 10+ leader hints, 12+ implicit addition of partitions to transactions, and 13+
 * topic ids.
 */

import { isFatal } from '../../base/faults.ts'
import type { TopicId } from '../../base/ids.ts'
import { invariant } from '../../base/invariant.ts'
import type { Rope } from '../../base/rope.ts'
import { auditTopicName } from '../../cluster/commands.ts'
import type { Acks, AppendOutcome, Batch, PartitionApi, Topic } from '../../engine/api/storage.ts'
import type { Clock, Timer } from '../../io/clock.ts'
import { apis } from '../../wire/api-keys.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import type { ProduceRequest, ProduceResponse } from '../../wire/messages/produce.ts'
import { ProtocolError } from '../../wire/protocol-error.ts'
import { readBatchHeaderOfRope, transactionalBit } from '../../wire/record-batch.ts'
import { validateBatch } from '../../wire/validate-batch.ts'
import { accessRules } from '../access/api-permissions.ts'
import {
  appendBatch,
  appendInTransaction,
  exemptMark,
  failedAppend,
  noPartition,
  type RefusedAppend,
  refuseTopic,
  rulesOf,
  timedOutAppend,
} from '../records/append.ts'
import type { ProduceOrderGuard, ProduceOrderSlot } from '../records/produce-order.ts'
import { zoneOf } from '../request/client-zone.ts'
import { isOfClient, peerConnection, type RequestContext } from '../request/context.ts'
import { findPartition, findTopic } from '../request/find-partition.ts'
import { handler } from '../request/handler.ts'
import { LeaderHints } from '../request/leader-hints.ts'
import { sharedListenerOf } from '../request/nodes.ts'
import { waitMsWithin } from '../request/timeouts.ts'

type RequestTopic = ProduceRequest['topicData'][number]
type PartitionResponse = ProduceResponse['responses'][number]['partitionResponses'][number]

type Outcome = AppendOutcome
type Refused = RefusedAppend['error']

const leaderHintsSince = 10

/**
 * Minimum timeout, applied even if the client sets less, because a sync takes longer than Kafka's append to the page
 * cache.
 */
const timeoutMsMin = 1_000

const transactionalIdNotAuthorized: RefusedAppend = {
  error: 'TRANSACTIONAL_ID_AUTHORIZATION_FAILED',
  message: 'Not authorised for the transactional id.',
}
const invalidAcks: Outcome = { error: 'INVALID_REQUIRED_ACKS', message: 'acks must be -1, 0 or 1.' }

export const produce = handler({
  api: apis.produce,

  handle(request: ProduceRequest, context): Promise<ProduceResponse | null> {
    rejectEmptyRequest(request, context)
    const { clock, produceOrders } = context.deps
    // Order after a refused batch need not be tracked with acks=0, which is never retried, or for requests from other
    // nodes, which are unordered.
    const hasOrder = request.acks !== 0 && context.connection !== peerConnection
    const appends = new InFlightAppends(hasOrder ? produceOrders.of(context.connection) : null)
    const waitMs = waitMsWithin(context, Math.max(request.timeoutMs, timeoutMsMin))
    const untilMs = clock.monotonicMs() + waitMs
    const isRelayed = usesRelay(context)
    let topics: TopicAppends[] = []
    try {
      topics = request.topicData.map(topic => appendTopic(topic, request, context, appends, untilMs, isRelayed))
    } catch (error) {
      appends.fail(error)
    }
    const respond = () => responseTo(request, context, topics)
    return appends.settled(clock, waitMs).then(
      () => {
        if (appends.areStored) context.releaseRequest?.()
        return appends.end(topics)?.then(respond) ?? respond()
      },
      async error => {
        await appends.end(topics)
        throw error
      },
    )
  },

  topicsOf: ({ topicData }: ProduceRequest) =>
    topicData.map(({ name, topicId, partitionData }) => ({
      name,
      topicId,
      partitions: partitionData.map(({ index }) => index),
    })),

  failed(request: ProduceRequest, error): ProduceResponse | null {
    if (request.acks === 0) return null
    invariant(error !== 'NONE', 'a failed request has an error')
    const outcome: Outcome = { error, message: 'The request failed.' }
    return {
      responses: request.topicData.map(({ name, topicId, partitionData }) =>
        topicResponse(
          name,
          topicId,
          partitionData.map(({ index }) => ({ index, orderSlot: null, outcome })),
          null,
        ),
      ),
    }
  },
})

/**
 * Closes the connection on a produce request without topics, to work around a kafkajs (2.2.4) bug. If a node dies while
 * kafkajs reads metadata, the client can confuse two nodes from then on. It then finds no partitions for the leader,
 * sends an empty request, and treats the empty response as the acknowledgement of records that it never sent. A closed
 * connection makes kafkajs report an error instead. The bug cannot occur with a single node.
 */
function rejectEmptyRequest({ topicData, acks }: ProduceRequest, { deps }: RequestContext): void {
  if (topicData.length > 0 || acks === 0 || deps.storage.nodes().length === 1) return
  throw new ProtocolError(
    'a produce request has no records; the client would mistake a response for an acknowledgement',
  )
}

interface TopicAppends {
  readonly name: string
  readonly topicId: TopicId
  readonly appended: readonly PartitionAppend[]
}

interface PartitionAppend {
  readonly index: number
  readonly orderSlot: ProduceOrderSlot | null
  outcome: Outcome
}

/** Starts a topic's appends. It runs synchronously in the handler, so offsets are assigned in request order. */
function appendTopic(
  { name, topicId, partitionData }: RequestTopic,
  request: ProduceRequest,
  context: RequestContext,
  appends: InFlightAppends,
  untilMs: number,
  isRelayed: boolean,
): TopicAppends {
  const topic = findTopic(context, accessRules.produce, context.version >= 13, name, topicId)
  const refusal =
    refuseInvalidAcks(request) ??
    (typeof topic === 'string' || isAuditWriteFromPeer(topic, context) ? null : refuseTopic(topic))
  const isExempt = context.connection === peerConnection && request.transactionalId === exemptMark
  const rules = typeof topic === 'string' ? null : rulesOf(topic, context.version, context.deps.clock.nowMs(), isExempt)
  const appended = partitionData.map(({ index, records }) => {
    const orderSlot = appends.orderSlot(context.version >= 13 ? topicId : name, index)
    const one: PartitionAppend = { index, orderSlot, outcome: timedOutAppend }
    const mayRelay = isRelayed && refusal === null && typeof topic !== 'string'
    const relayed = mayRelay ? relayBatch({ topic, index, records }, orderSlot, request, context, untilMs) : null
    const partition = relayed === null ? findPartition(context, topic, index, -1) : 'NONE'
    if (refusal !== null) one.outcome = refusal
    else if (relayed instanceof Promise) appends.add(one, relayed)
    else if (relayed !== null) setOutcome(one, relayed)
    else if (rules === null || typeof topic === 'string' || typeof partition === 'string') {
      const header = orderSlot === null || records === null ? null : readBatchHeaderOfRope(records)
      if (header !== null) orderSlot?.order.arrive(orderSlot, header, null)
      setOutcome(one, noPartition(partition as Refused))
    } else {
      const acks = acksFor(request, topic)
      const inTransaction = (batch: Batch) => appendIfAuthorized(topic, partition, batch, request, context)
      const appending = appendBatch(topic, partition, records, acks, rules, { untilMs, orderSlot, inTransaction })
      if (appending instanceof Promise) appends.add(one, appending)
      else setOutcome(one, appending)
    }
    return one
  })
  return { name, topicId, appended }
}

/**
 * acks=1 counts as acks=-1, because it is the default of several clients, and a failover would lose what only the
 * leader has. A `relaxed` topic keeps Kafka's meaning. The leader cannot decide this: acks=0 reaches it as acks=1.
 */
function acksFor({ acks }: ProduceRequest, { settings }: Topic): Acks {
  return acks === 1 && settings.flush !== 'relaxed' ? -1 : (acks as Acks)
}

function appendIfAuthorized(
  topic: Topic,
  partition: PartitionApi,
  batch: Batch,
  request: ProduceRequest,
  context: RequestContext,
): RefusedAppend | Promise<AppendOutcome> {
  if (!mayUseTransactionalId(request, context)) return transactionalIdNotAuthorized
  const { transactionalId } = request
  const asked = { transactionalId, topic: topic.name, partition, batch, acks: acksFor(request, topic) }
  return appendInTransaction(context.deps.transactionalAppends, asked, context.version)
}

/** Whether another node is writing its audit events. A client's write to that topic is refused before forwarding. */
const isAuditWriteFromPeer = ({ name }: Topic, { connection }: RequestContext) =>
  connection === peerConnection && name === auditTopicName

function mayUseTransactionalId({ transactionalId }: ProduceRequest, { deps, principal }: RequestContext): boolean {
  return transactionalId === null || deps.access.check(principal, accessRules.endTxn, transactionalId)
}

/**
 * Passes the batch to the relay, which appends it at the partition's leader, even if that is this node. Refuses a
 * malformed, out-of-order or unauthorized batch first. Returns null if there is no relay or no such partition.
 */
function relayBatch(
  { topic, index, records }: { topic: Topic; index: number; records: Rope | null },
  orderSlot: ProduceOrderSlot | null,
  request: ProduceRequest,
  context: RequestContext,
  untilMs: number,
): RefusedAppend | Promise<AppendOutcome> | null {
  const { relaying, storage } = context.deps
  const partition = topic.partitions[index]
  if (relaying == null || partition === undefined) return null
  const header = records === null ? null : readBatchHeaderOfRope(records)
  if (header === null) return validateBatch(records, rulesOf(topic, context.version, 0)) as RefusedAppend
  const refusal =
    orderSlot?.order.arrive(orderSlot, header, partition.leader === storage.nodeId ? partition : null) ?? null
  if (refusal !== null) return refusal
  const isTransactional = (header.attributes & transactionalBit) !== 0
  if (isTransactional && !mayUseTransactionalId(request, context)) return transactionalIdNotAuthorized
  if (orderSlot !== null) orderSlot.mayOvertake = isTransactional
  const transactionalId = isTransactional ? request.transactionalId : null
  const acks = acksFor(request, topic)
  const batch = { topic, partition, records, acks, produceVersion: context.version, transactionalId, untilMs }
  return relaying.append(batch, header, orderSlot, context)
}

/**
 * Whether this client's batches go through the relay, which forwards them to the leader. With
 * `tidelog.produce.forward=false`, that applies only to clients with a known zone or on a shared listener.
 */
function usesRelay(context: RequestContext): boolean {
  const { deps, connection } = context
  if (deps.relaying == null || !isOfClient(connection)) return false
  return deps.configs.settings.forwardsProduce || sharedListenerOf(context) !== null || zoneOf(context) !== null
}

function refuseInvalidAcks({ acks }: ProduceRequest): Outcome | null {
  return acks < -1 || acks > 1 ? invalidAcks : null
}

function setOutcome(appended: PartitionAppend, outcome: Outcome): void {
  appended.outcome = outcome
  if (outcome.error !== 'NONE') appended.orderSlot?.refused(outcome)
}

/** Tracks the in-flight appends of one request. */
class InFlightAppends {
  readonly #settled = Promise.withResolvers<void>()
  readonly #order: ProduceOrderGuard | null
  readonly #requestNumber: number
  #inFlight = 0
  #areAccepted = true
  #areOutcomesFinal = false
  #timer: Timer | null = null

  constructor(order: ProduceOrderGuard | null) {
    this.#order = order
    this.#requestNumber = order?.begin() ?? 0
  }

  orderSlot(topic: string, index: number): ProduceOrderSlot | null {
    return this.#order?.orderSlot(this.#requestNumber, topic, index) ?? null
  }

  /** Fixes each partition's final outcome. Returns a promise if the response must be delayed, otherwise null. */
  end(topics: readonly TopicAppends[]): Promise<void> | null {
    this.#areOutcomesFinal = true
    this.#timer?.cancel()
    const order = this.#order
    if (order === null) return null
    for (const { appended } of topics) {
      for (const one of appended) one.outcome = order.outcomeOf(one.orderSlot as ProduceOrderSlot, one.outcome)
    }
    return order.end(this.#requestNumber)
  }

  /**
   * Whether the log has stored all batches, so that the request's memory can be released. The bytes of a batch that was
   * refused or timed out may still be in use.
   */
  get areStored(): boolean {
    return this.#inFlight === 0 && this.#areAccepted
  }

  add(appended: PartitionAppend, append: Promise<AppendOutcome>): void {
    this.#inFlight++
    append.then(
      outcome => {
        if (!this.#areOutcomesFinal) setOutcome(appended, outcome)
        if (outcome.error !== 'NONE') this.#areAccepted = false
        this.#onAppendSettled()
      },
      error => {
        // Only a fatal error fails the whole request. Any other error fails just this partition.
        if (isFatal(error)) this.fail(error)
        if (!this.#areOutcomesFinal) appended.outcome = failedAppend
        this.#areAccepted = false
        this.#onAppendSettled()
      },
    )
  }

  /** Fails the whole request. */
  fail(error: unknown): void {
    this.#settled.reject(error)
  }

  /** Resolves when all appends have an outcome, or after `waitMs`. */
  settled(clock: Clock, waitMs: number): Promise<void> {
    if (this.#inFlight === 0) this.#settled.resolve()
    else this.#timer = clock.setTimer(waitMs, this.#settled.resolve)
    return this.#settled.promise
  }

  #onAppendSettled(): void {
    if (--this.#inFlight === 0) this.#settled.resolve()
  }
}

function responseTo(request: ProduceRequest, context: RequestContext, topics: readonly TopicAppends[]) {
  if (request.acks === 0) return closeOnError(topics)
  const hints = context.version >= leaderHintsSince ? new LeaderHints(context) : null
  const responses = topics.map(({ name, topicId, appended }) => topicResponse(name, topicId, appended, hints))
  return { responses, nodeEndpoints: hints?.nodes?.nodeEndpoints }
}

function topicResponse(
  name: string,
  topicId: TopicId,
  appended: readonly PartitionAppend[],
  hints: LeaderHints | null,
) {
  const partitionResponses = appended.map(one => {
    const { index, outcome } = one
    const response = partitionResponse(one)
    return outcome.error === 'NONE' ? response : { ...response, ...hints?.of(outcome.error, name, topicId, index) }
  })
  return { name, topicId, partitionResponses }
}

function partitionResponse({ index, outcome }: PartitionAppend): PartitionResponse {
  if (outcome.error === 'NONE') {
    const { baseOffset, logAppendTimeMs, logStartOffset } = outcome
    return { index, errorCode: kafkaErrors.NONE, baseOffset, logAppendTimeMs, logStartOffset }
  }
  const { error, message } = outcome
  const recordErrors = 'recordErrors' in outcome ? outcome.recordErrors : undefined
  // With UNKNOWN_PRODUCER_ID and no log start offset, the Java producer would retry the batch unchanged.
  const logStartOffset = error === 'UNKNOWN_PRODUCER_ID' ? 0 : -1
  return { index, errorCode: kafkaErrors[error], baseOffset: -1, logStartOffset, recordErrors, errorMessage: message }
}

function closeOnError(topics: readonly TopicAppends[]): null {
  for (const { appended } of topics) {
    for (const { index, outcome } of appended) {
      if (outcome.error === 'NONE' || outcome.error === timedOutAppend.error) continue
      throw new ProtocolError(`partition ${index} failed, which acks=0 cannot report: ${outcome.message}`)
    }
  }
  return null
}
