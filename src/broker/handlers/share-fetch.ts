/**
 * ShareFetch: applies the acknowledgements in the request, and then locks records of the share session's partitions for
 * the member. Every partition that a request names is added to the session. The response waits up to `maxWaitMs` for
 * the first record; `minBytes` and `batchSize` have no effect. It needs READ on the group and on the topics.
 *
 * Version 2+ adds `record_limit` and renewals. A request that renews locks fetches nothing, because the wait could
 * outlast the renewed locks.
 */

import { emptyRope } from '../../base/rope.ts'
import { pause } from '../../io/waits.ts'
import { apis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { ShareFetchRequest, ShareFetchResponse } from '../../wire/messages/share-fetch.ts'
import { accessRules } from '../access/api-permissions.ts'
import type { Acquired, QueuePartition } from '../queues/share/share-delivery.ts'
import { partitionKey, type ShareSession, shareEpochs } from '../queues/share/share-sessions.ts'
import { ClientZoneView, noRelays } from '../request/client-zone.ts'
import type { RequestContext } from '../request/context.ts'
import { handler } from '../request/handler.ts'
import { LeaderHints } from '../request/leader-hints.ts'
import { waitMsWithin } from '../request/timeouts.ts'
import {
  type Acknowledged,
  acknowledge,
  acknowledgeMessageOf,
  byTopic,
  leaderOf,
  memberOf,
  type NamedPartition,
  partitionsOf,
  refusalOf,
  topicChecker,
  topicsOf,
} from './share-requests.ts'

type Fetched = QueuePartition & Acquired

const acquireModes = { wholeBatches: 0, recordLimit: 1 } as const

/** Clients retry a failed fetch immediately. A persistent error is delayed by this much, so that they do not spin. */
const errorPauseMs = 100

/** The partition errors that the Java client accepts. It throws IllegalStateException for any other. */
const partitionErrors: ReadonlySet<KafkaErrorName> = new Set([
  'NONE',
  'NOT_LEADER_OR_FOLLOWER',
  'UNKNOWN_TOPIC_ID',
  'UNKNOWN_TOPIC_OR_PARTITION',
  'TOPIC_AUTHORIZATION_FAILED',
  'KAFKA_STORAGE_ERROR',
  'OFFSET_NOT_AVAILABLE',
  'CORRUPT_MESSAGE',
])

export const shareFetch = handler({
  api: apis.shareFetch,
  topicsOf,

  async handle(request, context): Promise<ShareFetchResponse> {
    const { shareSessions, clock, configs } = context.deps
    const member = memberOf(request, accessRules.shareFetch, context)
    if ('errorCode' in member) return member
    const named = partitionsOf(request)
    const withRanges = named.filter(({ ranges }) => ranges.length > 0)
    const problem = problemOf(request, withRanges)
    if (problem !== null) return refusalOf('INVALID_REQUEST', problem)

    const epoch = request.shareSessionEpoch
    const waitMs = waitMsWithin(context, Math.min(request.maxWaitMs, configs.settings.fetchWaitMsMax))
    const untilMs = clock.monotonicMs() + waitMs
    const update = { added: named, forgotten: forgottenOf(request), connection: context.connection.signal }
    const session =
      epoch === shareEpochs.initial ? shareSessions.open(member, update) : shareSessions.resume(member, epoch, update)
    if (session === 'SHARE_SESSION_LIMIT_REACHED' && waitMs > 0) await pause(clock, waitMs, update.connection)
    if (typeof session === 'string') return refusalOf(session)

    // Apply the acknowledgements first, so that new locks do not expire while the coordinator is slow.
    const acknowledged = await acknowledge(session, withRanges, request, context)
    const fetched = request.isRenewAck || session.signal.aborted ? [] : await fetch(session, request, untilMs, context)
    const isNew = ({ error, ranges }: Fetched) => error !== 'NONE' || ranges.length > 0
    return responseOf(session, epoch === shareEpochs.initial ? fetched : fetched.filter(isNew), acknowledged, context)
  },

  failed: (_request, error) => refusalOf(error),
})

function problemOf(request: ShareFetchRequest, withRanges: readonly NamedPartition[]): string | null {
  const { shareSessionEpoch, shareAcquireMode, isRenewAck, maxWaitMs, minBytes, maxBytes, maxRecords } = request
  if (isRenewAck && [maxWaitMs, minBytes, maxBytes, maxRecords].some(limit => limit !== 0))
    return 'With IsRenewAck, MaxWaitMs, MinBytes, MaxBytes and MaxRecords must be 0.'
  if (shareAcquireMode !== acquireModes.wholeBatches && shareAcquireMode !== acquireModes.recordLimit)
    return 'ShareAcquireMode must be 0 or 1.'
  if (shareSessionEpoch === shareEpochs.initial && withRanges.length > 0)
    return 'A request that opens a share session must not have acknowledgements.'
  return null
}

function forgottenOf({ forgottenTopicsData }: ShareFetchRequest): QueuePartition[] {
  return forgottenTopicsData.flatMap(({ topicId, partitions }) => partitions.map(partition => ({ topicId, partition })))
}

/** Locks records for the member. Returns one result for each partition of the share session. */
async function fetch(
  session: ShareSession,
  request: ShareFetchRequest,
  untilMs: number,
  context: RequestContext,
): Promise<Fetched[]> {
  const { queues, shareSessions, clock, configs } = context.deps
  const { responseMemory } = context.connection
  const { groupId, memberId, signal } = session
  const errorOf = topicChecker(context)
  const all = [...session.partitions.values()]
  const partitions = all.filter(id => errorOf(id) === 'NONE')
  const acquired = await queues.acquire({
    groupId,
    memberId,
    partitions,
    recordsMax: request.maxRecords,
    isRecordLimit: request.shareAcquireMode === acquireModes.recordLimit,
    bytesMax: Math.max(Math.min(request.maxBytes, configs.settings.fetchBytesMax), 0),
    memory: responseMemory,
    waitMs: partitions.length === 0 ? 0 : untilMs - clock.monotonicMs(),
    signal,
  })
  let bytes = 0
  let place = 0
  const fetched = all.map((id): Fetched => {
    const error = errorOf(id)
    const result = error === 'NONE' ? acquired[place++]! : nothing(error)
    const { records, ranges } = result
    if (ranges.length > 0) shareSessions.noteServed(session, id)
    bytes += records.length
    return { topicId: id.topicId, partition: id.partition, error: result.error, records, ranges }
  })
  if (bytes > 0 && responseMemory !== undefined) {
    responseMemory.charge(bytes)
    context.releases.push(() => responseMemory.release(bytes))
  }
  const elsewhere = fetched.flatMap(one => ledByOtherNode(one, context) ?? [])
  const view = elsewhere.length === 0 ? null : ClientZoneView.of(context)
  // Metadata told this client that a relay node in its zone is the leader. Relays do not forward ShareFetch, so this
  // client's metadata must name the real leaders from now on.
  if (view !== null && elsewhere.some(partition => view.relayOf(partition) !== null))
    context.deps.relaying?.noteRack(context, noRelays)
  const pauseMs = Math.min(errorPauseMs, untilMs - clock.monotonicMs())
  if (bytes === 0 && elsewhere.length === 0 && pauseMs > 0) await pause(clock, pauseMs, signal)
  return fetched
}

const nothing = (error: KafkaErrorName): Acquired => ({ error, records: emptyRope, ranges: [] })

/** Returns the partition if it was refused because another node leads it, otherwise null. */
function ledByOtherNode({ error, topicId, partition: index }: Fetched, { deps: { storage } }: RequestContext) {
  const partition = error === 'NOT_LEADER_OR_FOLLOWER' ? storage.topicById(topicId)?.partitions[index] : undefined
  return partition !== undefined && partition.leader >= 0 && partition.leader !== storage.nodeId ? partition : null
}

function responseOf(
  { groupId }: ShareSession,
  fetched: readonly Fetched[],
  acknowledged: readonly Acknowledged[],
  context: RequestContext,
): ShareFetchResponse {
  const results = new Map(fetched.map(one => [partitionKey(one), one]))
  const acknowledgeErrors = new Map<string, KafkaErrorName>()
  // Java's client fails the acknowledgements of a partition that the response leaves out.
  for (const { topicId, partition, error } of acknowledged) {
    const key = partitionKey({ topicId, partition })
    acknowledgeErrors.set(key, error)
    if (!results.has(key)) results.set(key, { topicId, partition, error: 'NONE', records: emptyRope, ranges: [] })
  }
  const hints = new LeaderHints(context)
  const responses = byTopic(results.values(), one => {
    const acknowledgeError = acknowledgeErrors.get(partitionKey(one)) ?? 'NONE'
    const isExpected =
      partitionErrors.has(one.error) || one.error === context.injectedError?.(one.topicId, one.partition)
    return {
      partitionIndex: one.partition,
      errorCode: kafkaErrors[isExpected ? one.error : 'UNKNOWN_SERVER_ERROR'],
      errorMessage: isExpected ? null : `The share group's state was not loaded: ${one.error}.`,
      acknowledgeErrorCode: kafkaErrors[acknowledgeError],
      acknowledgeErrorMessage: acknowledgeMessageOf(acknowledgeError),
      currentLeader: leaderOf(hints, one.error === 'NONE' ? acknowledgeError : one.error, one),
      records: one.records,
      acquiredRecords: one.ranges,
    }
  })
  return {
    errorCode: kafkaErrors.NONE,
    acquisitionLockTimeoutMs: context.deps.queues.lockMs(groupId),
    responses,
    nodeEndpoints: hints.nodes?.nodeEndpoints ?? [],
  }
}
