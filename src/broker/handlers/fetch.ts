/**
 * Fetch: record batches from partitions, in the order in which they are asked for; a batch that holds the wanted offset comes
 * whole. When there are fewer than `minBytes` the answer waits for more, at most `maxWaitMs`; an error is told at once.
 *
 * 4+ isolation level: who reads what is committed gets records up to the last stable offset, and is told which of them were aborted. 7+ sessions. 9+ leader
 * epochs. 11+ the consumer's rack (`nearest-replica.ts`). 12+ last fetched epoch, which only followers send. 13+ topic ids. 16+ says who leads instead. Followers do not fetch on
 * a client's connection: they would move the high watermark.
 */
import { offset } from '../../base/ids.ts'
import type { Topic } from '../../engine/api/storage.ts'
import { apis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { FetchRequest, FetchResponse } from '../../wire/messages/fetch.ts'
import { RecordsInFile } from '../../wire/records-in-file.ts'
import { accessRules } from '../access/api-permissions.ts'
import {
  bytesOf,
  type Found,
  isLedAsFound,
  nothingFound,
  notWanted,
  readInOrder,
  type Wanted,
  wantedFrom,
  withoutRecords,
} from '../records/fetch-read.ts'
import {
  type FetchPartition,
  type FetchSession,
  partitionKey,
  partitionsByKey,
  sessionEpochs,
} from '../records/fetch-sessions.ts'
import { type ReadHere, zoneOf } from '../request/client-zone.ts'
import type { RequestContext } from '../request/context.ts'
import { findPartition, findTopic } from '../request/find-partition.ts'
import { handler } from '../request/handler.ts'
import { LeaderHints } from '../request/leader-hints.ts'
import { followedPartition, isOwnRack, orBackToLeader, whenStableKnown } from '../request/nearest-replica.ts'
import { waitMsWithin } from '../request/timeouts.ts'

type TopicAnswer = FetchResponse['responses'][number]
type PartitionAnswer = TopicAnswer['partitions'][number]

/** Topic ids took the place of names. */
const topicIdsSince = 13
const leaderHintsSince = 16
const nothingChanged: ReadonlySet<number> = new Set()

export const fetch = handler({
  api: apis.fetch,

  async handle(request: FetchRequest, context): Promise<FetchResponse> {
    const plan = planOf(request, context)
    if (typeof plan === 'string') return { errorCode: kafkaErrors[plan], responses: [] }
    const mayBeRelayed = request.rackId !== '' || zoneOf(context) !== null
    const relayed = mayBeRelayed ? context.parts.relaying?.read(plan.partitions, request, context) : null
    const found = await (relayed ?? readHere(plan.partitions, request, context))
    for (const { release } of found) if (release !== undefined) context.releases.push(release)
    const told = plan.session === null ? found : newsOf(plan, plan.session, found)
    const hints = context.version >= leaderHintsSince ? new LeaderHints(context) : null
    const responses = answers(plan.partitions, told, request.isolationLevel, hints)
    return { sessionId: plan.session?.id ?? 0, responses, ...hints?.nodes }
  },

  failed(request: FetchRequest, error, { version }): FetchResponse {
    if (version >= 7) return { errorCode: kafkaErrors[error], responses: [] }
    const partitions = askedPartitions(request)
    return { responses: answers(partitions, foundAll(partitions, error), request.isolationLevel) }
  },

  /** The error is one of partitions, unless it is one of sessions; the session goes on. */
  refused(request: FetchRequest, error, context): FetchResponse {
    const plan = sessionErrors.has(error) ? error : planOf(request, context)
    if (typeof plan === 'string') return { errorCode: kafkaErrors[plan], responses: [] }
    const found = foundAll(plan.partitions, error)
    const told = plan.session === null ? found : newsOf(plan, plan.session, found)
    return { sessionId: plan.session?.id ?? 0, responses: answers(plan.partitions, told, request.isolationLevel) }
  },
})

const sessionErrors: ReadonlySet<KafkaErrorName> = new Set([
  'FETCH_SESSION_ID_NOT_FOUND',
  'INVALID_FETCH_SESSION_EPOCH',
  'FETCH_SESSION_TOPIC_ID_ERROR',
])

function foundAll(partitions: readonly FetchPartition[], error: KafkaErrorName): Found[] {
  return partitions.map(() => nothingFound(error))
}

interface Plan {
  readonly partitions: readonly FetchPartition[]
  readonly session: FetchSession | null
  /** Whether everything is told, or only what is new to the session. */
  readonly full: boolean
}

/** Which partitions are meant, going by the request and, from 7 on, by its session. */
function planOf(request: FetchRequest, context: RequestContext): Plan | KafkaErrorName {
  const { principal, parts, version } = context
  const { sessionId, sessionEpoch } = request
  const { fetchSessions } = parts
  const partitions = askedPartitions(request)
  const byTopicId = version >= topicIdsSince
  if (sessionEpoch === sessionEpochs.initial || sessionEpoch === sessionEpochs.final) {
    if (sessionId !== 0) fetchSessions.close(sessionId, principal)
    if (sessionEpoch === sessionEpochs.final || partitions.length === 0) return fullPlan(partitions)
    const byKey = partitionsByKey(partitions)
    return { partitions: [...byKey.values()], session: fetchSessions.open(principal, byTopicId, byKey), full: true }
  }
  const session = fetchSessions.resume(sessionId, sessionEpoch, principal, byTopicId)
  if (typeof session === 'string') return session
  const fits = fetchSessions.update(session, partitions, forgottenKeys(request))
  const all = [...session.partitions.values()]
  if (all.length === 0) fetchSessions.close(session.id, principal)
  // A session that ends here is answered in full and without an id, which tells the client so.
  return !fits || all.length === 0 ? fullPlan(all) : { partitions: all, session, full: false }
}

function fullPlan(partitions: readonly FetchPartition[]): Plan {
  return { partitions, session: null, full: true }
}

function askedPartitions({ topics }: FetchRequest): FetchPartition[] {
  const all: FetchPartition[] = []
  for (const { topic, topicId, partitions } of topics) {
    for (const { partition, fetchOffset, partitionMaxBytes, currentLeaderEpoch } of partitions) {
      all.push({
        topic,
        topicId,
        partition,
        fetchOffset,
        bytesMax: partitionMaxBytes,
        currentLeaderEpoch,
        toldHighWatermark: -1,
        toldLogStart: -1,
      })
    }
  }
  return all
}

function forgottenKeys({ forgottenTopicsData }: FetchRequest): string[] {
  return forgottenTopicsData.flatMap(({ topic, topicId, partitions }) =>
    partitions.map(partition => partitionKey(topic, topicId, partition)),
  )
}

/** Of partitions that this node leads or follows. The caller releases the records. */
export const readHere: ReadHere = async (partitions, request, context) => {
  const read = await find(partitions, request, context)
  const { isLeased } = context.parts.storage
  if (!read.some(one => needsConfirmation(one, isLeased))) return read
  try {
    const found = await confirmed(read, partitions, request, context)
    for (const [place, one] of read.entries()) if (found[place] !== one) one.release?.()
    return found
  } catch (error) {
    for (const { release } of read) release?.()
    throw error
  }
}

async function find(
  partitions: readonly FetchPartition[],
  request: FetchRequest,
  context: RequestContext,
): Promise<readonly Found[]> {
  let wanted = wantedOf(partitions, request, context)
  if (wanted.some(needsNewerMetadata)) {
    await context.parts.storage.catchUp()
    wanted = wantedOf(partitions, request, context)
  }
  const { rackId } = request
  const { readReferrals } = context.parts
  const checked = (found: readonly Found[]) =>
    rackId === '' ? found : found.map((one, place) => orBackToLeader(wanted[place]!, one, context))
  wanted = readReferrals.refer(wanted, rackId, context)
  if (rackId !== '') await whenStableKnown(wanted)
  const { fetchBytesMax, fetchWaitMsMax } = context.parts.configs.settings
  const bytesMax = Math.max(0, Math.min(request.maxBytes, fetchBytesMax))
  const { answerMemory } = context.connection
  const signal = context.endOfWait ?? context.connection.signal
  // Where memory is short there is no more to wait for than it has room for.
  const isCut = answerMemory !== undefined && answerMemory.roomBytes < Math.min(request.minBytes, bytesMax)
  let found = await readInOrder(wanted, bytesMax, nothingChanged, answerMemory)
  const bytes = bytesOf(found)
  const bytesMissing = isCut && bytes > 0 ? 0 : Math.min(request.minBytes, bytesMax) - bytes
  const waitMs = waitMsWithin(context, Math.min(request.maxWaitMs, fetchWaitMsMax))
  // What the object store is late with was waited for: the next fetch finds it. What stays in a file may end before all that is there.
  const isEnough =
    bytesMissing <= 0 ||
    wanted.some(({ referral }) => referral !== undefined) ||
    found.some(({ error, isLate, records }) => error !== 'NONE' || isLate === true || records instanceof RecordsInFile)
  if (isEnough || waitMs === 0 || wanted.length === 0) return checked(found)
  // What is not enough yet is read again later: a fetch that waits keeps no records alive.
  if (bytes > 0) found = found.map(withoutRecords)
  const changed = await context.parts.fetchWaits.until({ wanted, found, bytesMissing, waitMs, signal })
  if (signal.aborted || changed.size + bytes === 0) return checked(found)
  if (!wanted.every(isLedAsFound)) wanted = wantedOf(partitions, request, context)
  // At the end of a busy log, a follower may never have caught up at the moment at which a fetch arrives.
  wanted = readReferrals.refer(wanted, rackId, context)
  if (rackId !== '') await whenStableKnown(wanted)
  return checked(await readInOrder(wanted, bytesMax, changed, answerMemory))
}

/**
 * Fetches are too frequent for a round of Raft each, so the lease vouches for their ends. It is not enough for OFFSET_OUT_OF_RANGE:
 * a consumer that has read further at a new leader would reset its position.
 */
function needsConfirmation({ error, highWatermark }: Found, isLeased: boolean): boolean {
  return error === 'OFFSET_OUT_OF_RANGE' || (!isLeased && highWatermark >= 0)
}

/** Keeps what was found of the partitions that this node still leads. */
async function confirmed(
  found: readonly Found[],
  partitions: readonly FetchPartition[],
  request: FetchRequest,
  context: RequestContext,
): Promise<readonly Found[]> {
  const { storage } = context.parts
  const { isLeased } = storage
  const inDoubt = wantedOf(partitions, request, context).map(
    ({ partition }, place) => needsConfirmation(found[place]!, isLeased) && partition?.isIrreplaceable !== true,
  )
  if (!inDoubt.includes(true)) return found
  const isConfirmed = await storage.catchUp()
  return wantedOf(partitions, request, context).map(({ partition, error, from, referral }, place) => {
    const result = found[place]!
    if (!inDoubt[place]) return result
    if (partition === null) return referral ?? nothingFound(error)
    if (!isConfirmed) return nothingFound('NOT_LEADER_OR_FOLLOWER')
    // Another node may have led in between, and the log reaches the offset by now.
    const isInRange = from >= partition.logStartOffset && from <= partition.highWatermark
    return result.error === 'OFFSET_OUT_OF_RANGE' && isInRange ? nothingFound('OFFSET_NOT_AVAILABLE') : result
  })
}

/** A follower that is asked beyond its log may not have heard of a roll yet. */
function needsNewerMetadata({ error, partition, from, isFollowed }: Wanted): boolean {
  if (partition !== null) return isFollowed && from > partition.logEndOffset
  return error === 'UNKNOWN_TOPIC_OR_PARTITION' || error === 'UNKNOWN_TOPIC_ID'
}

function wantedOf(partitions: readonly FetchPartition[], request: FetchRequest, context: RequestContext): Wanted[] {
  const byId = context.version >= topicIdsSince
  const isFollower = request.replicaId >= 0 || request.replicaState.replicaId >= 0
  const isUnseen = context.connection.takesFiles === true
  const how = { isCommitted: request.isolationLevel === readCommitted, isUnseen }
  const isNear = isOwnRack(request.rackId, context)
  const wanted: Wanted[] = []
  let topic: Topic | KafkaErrorName = accessRules.fetch.refusal
  let last: FetchPartition | null = null
  for (const want of partitions) {
    if (!isFollower && (last === null || !sameTopic(last, want))) {
      topic = findTopic(context, accessRules.fetch, byId, want.topic, want.topicId)
    }
    last = want
    const partition = findPartition(context, topic, want.partition, want.currentLeaderEpoch)
    const from = offset(want.fetchOffset)
    if (typeof partition === 'string' && typeof topic !== 'string' && isNear) {
      const followed = followedPartition(context, topic, want, partition)
      if ('error' in followed) wanted.push({ ...notWanted(followed.error, from), referral: followed })
      else wanted.push(wantedFrom(followed, from, Math.max(want.bytesMax, 0), { ...how, isFollowed: true }))
    } else if (typeof partition === 'string') wanted.push(notWanted(partition, from))
    else if (!partition.isReady) wanted.push(notWanted('OFFSET_NOT_AVAILABLE', from))
    else wanted.push(wantedFrom(partition, from, Math.max(want.bytesMax, 0), how))
  }
  return wanted
}

/**
 * What is told within a session, and remembered as told: an incremental answer has the partitions with records, errors or
 * offsets that moved, the first one all. To leave out a partition that changed would hang its consumer. Partitions that gave
 * records go to the end, so that the others come first next time.
 */
function newsOf({ partitions, full }: Plan, session: FetchSession, found: readonly Found[]): (Found | null)[] {
  return found.map((result, place) => {
    const partition = partitions[place]!
    const { error, records, highWatermark, logStartOffset } = result
    const moved = highWatermark !== partition.toldHighWatermark || logStartOffset !== partition.toldLogStart
    partition.toldHighWatermark = error === 'NONE' ? highWatermark : -1
    partition.toldLogStart = error === 'NONE' ? logStartOffset : -1
    if (records.length > 0) moveToEnd(session, partition)
    const isNews = moved || error !== 'NONE' || records.length > 0 || result.readReplica !== undefined
    return full || isNews ? result : null
  })
}

function moveToEnd({ partitions }: FetchSession, partition: FetchPartition): void {
  const key = partitionKey(partition.topic, partition.topicId, partition.partition)
  // Another request of the client may have forgotten it meanwhile.
  if (partitions.get(key) !== partition) return
  partitions.delete(key)
  partitions.set(key, partition)
}

/** Answers by topic; null in `found` leaves a partition out. A topic comes again when another stands between. */
function answers(
  partitions: readonly FetchPartition[],
  found: readonly (Found | null)[],
  isolationLevel: number,
  hints: LeaderHints | null = null,
): TopicAnswer[] {
  const topics: TopicAnswer[] = []
  let last: FetchPartition | null = null
  let answered: PartitionAnswer[] = []
  for (let place = 0; place < partitions.length; place++) {
    const partition = partitions[place]!
    const result = found[place]!
    if (result === null) continue
    if (last === null || !sameTopic(last, partition)) {
      answered = []
      topics.push({ topic: partition.topic, topicId: partition.topicId, partitions: answered })
    }
    last = partition
    const hint = hints?.of(result.error, partition.topic, partition.topicId, partition.partition)
    answered.push({ ...answer(partition.partition, result, isolationLevel), ...hint })
  }
  return topics
}

const readCommitted = 1

function answer(partitionIndex: number, result: Found, isolationLevel: number): PartitionAnswer {
  const { error, records, highWatermark, lastStableOffset, logStartOffset, aborted = [] } = result
  return {
    partitionIndex,
    errorCode: kafkaErrors[error],
    highWatermark,
    lastStableOffset,
    logStartOffset,
    abortedTransactions: isolationLevel === readCommitted ? [...aborted] : null,
    preferredReadReplica: result.readReplica ?? -1,
    // Empty, never null: some clients take null records for a broken answer.
    records,
  }
}

function sameTopic(a: FetchPartition, b: FetchPartition): boolean {
  return a.topic === b.topic && a.topicId === b.topicId
}
