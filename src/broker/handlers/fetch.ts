/**
 * Fetch: returns record batches from partitions in request order. The batch that contains the fetch offset is returned
 * whole. With fewer than `minBytes`, the response waits up to `maxWaitMs` for more. An error is returned immediately.
 *
 * By version:
 * - 4+: isolation level. A `read_committed` consumer gets records up to the last stable offset, and the list of aborted
 *   transactions.
 * - 7+: fetch sessions.
 * - 9+: leader epochs.
 * - 11+: the consumer's rack (`nearest-replica.ts`).
 * - 12+: last fetched epoch, which only followers send.
 * - 13+: topic ids.
 * - 16+: hints that name the current leader.
 *
 * Follower fetches are refused on a client connection, because they would advance the high watermark.
 *
 * Partitions in which nothing has changed since the consumer's last fetch are skipped (`records/idle-partitions.ts`).
 */
import { offset } from '../../base/ids.ts'
import type { Topic } from '../../engine/api/storage.ts'
import { apis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { FetchRequest, FetchResponse } from '../../wire/messages/fetch.ts'
import { accessRules } from '../access/api-permissions.ts'
import {
  bytesOf,
  isLeaderUnchanged,
  nothingFound,
  type PartitionRead,
  type ReadResult,
  readInOrder,
  resultIfAtEnd,
  unreadablePartition,
  wantedFrom,
  withoutRecords,
} from '../records/fetch-read.ts'
import {
  type FetchSession,
  moveToEnd,
  partitionKey,
  partitionsByKey,
  sessionEpochs,
} from '../records/fetch-sessions.ts'
import { byRank, type FetchPartition, type IdlePartitions, requestedPartition } from '../records/idle-partitions.ts'
import { zoneOf } from '../request/client-zone.ts'
import { peerConnection, type ReadHere, type RequestContext } from '../request/context.ts'
import { findPartition, findTopic } from '../request/find-partition.ts'
import { handler } from '../request/handler.ts'
import { LeaderHints } from '../request/leader-hints.ts'
import { followedPartition, isOwnRack, orBackToLeader, whenStableKnown } from '../request/nearest-replica.ts'
import { sharedListenerOf } from '../request/nodes.ts'
import { waitMsWithin } from '../request/timeouts.ts'

type TopicResponse = FetchResponse['responses'][number]
type PartitionResponse = TopicResponse['partitions'][number]

/** The first version that identifies topics by id instead of name. */
const topicIdsSince = 13
const leaderHintsSince = 16
const nothingChanged: ReadonlySet<number> = new Set()

export const fetch = handler({
  api: apis.fetch,

  async handle(given: FetchRequest, context): Promise<FetchResponse> {
    // Ignore the rack on a shared listener (one address for all brokers): its clients cannot connect to a particular
    // replica.
    const request = given.rackId !== '' && sharedListenerOf(context) !== null ? { ...given, rackId: '' } : given
    const plan = planOf(request, context)
    if (typeof plan === 'string') return { errorCode: kafkaErrors[plan], responses: [] }
    const { session, idle } = plan
    const skips = idle !== null && maySkip(idle, request, context)
    if (!skips) idle?.activateAll()
    if (idle !== null) idle.fetches++
    try {
      const read = await (skips ? readActive(plan, idle, request, context) : readAll(plan, request, context))
      for (const { release } of read.found) if (release !== undefined) context.releases.push(release)
      const reported = session === null ? read.found : changedResults(plan, session, read)
      const hints = context.version >= leaderHintsSince ? new LeaderHints(context) : null
      const responses = topicResponses(read.partitions, reported, request.isolationLevel, hints)
      return { sessionId: session?.id ?? 0, responses, nodeEndpoints: hints?.nodes?.nodeEndpoints }
    } finally {
      if (idle !== null) idle.fetches--
    }
  },

  failed(request: FetchRequest, error, { version }): FetchResponse {
    if (version >= 7) return { errorCode: kafkaErrors[error], responses: [] }
    const partitions = requestedPartitions(request)
    return { responses: topicResponses(partitions, foundAll(partitions, error), request.isolationLevel) }
  },

  /**
   * Session errors go in the top-level field. Any other error is reported per partition, and the session stays open.
   */
  refused(request: FetchRequest, error, context): FetchResponse {
    const plan = sessionErrors.has(error) ? error : planOf(request, context)
    if (typeof plan === 'string') return { errorCode: kafkaErrors[plan], responses: [] }
    plan.idle?.activateAll()
    const partitions = plan.all()
    const found = foundAll(partitions, error)
    const reported = plan.session === null ? found : changedResults(plan, plan.session, { partitions, found })
    return { sessionId: plan.session?.id ?? 0, responses: topicResponses(partitions, reported, request.isolationLevel) }
  },
})

const sessionErrors: ReadonlySet<KafkaErrorName> = new Set([
  'FETCH_SESSION_ID_NOT_FOUND',
  'INVALID_FETCH_SESSION_EPOCH',
  'FETCH_SESSION_TOPIC_ID_ERROR',
])

function foundAll(partitions: readonly FetchPartition[], error: KafkaErrorName): ReadResult[] {
  return partitions.map(() => nothingFound(error))
}

interface FetchPlan {
  /** Returns all partitions in read order. It is lazy because most fetches of a session do not need the full list. */
  readonly all: () => readonly FetchPartition[]
  readonly session: FetchSession | null
  /**
   * The partitions in which nothing has changed since the consumer's last fetch. Null if the broker keeps no state for
   * this consumer.
   */
  readonly idle: IdlePartitions | null
  /** True for a full response, false for an incremental one with only the session's changes. */
  readonly full: boolean
}

/** The read results: `found[i]` belongs to `partitions[i]`. */
interface FetchReads {
  readonly partitions: readonly FetchPartition[]
  readonly found: readonly ReadResult[]
}

/** Determines the partitions to read, from the request and, in version 7+, from its fetch session. */
function planOf(request: FetchRequest, context: RequestContext): FetchPlan | KafkaErrorName {
  const { principal, deps, version, connection } = context
  const { sessionId, sessionEpoch } = request
  const { fetchSessions } = deps
  const byTopicId = version >= topicIdsSince
  if (sessionId !== 0 && (sessionEpoch === sessionEpochs.initial || sessionEpoch === sessionEpochs.final))
    fetchSessions.close(sessionId, principal)
  if (sessionEpoch === sessionEpochs.final) {
    // Without a session, the broker remembers each connection's last fetch so that it can skip idle partitions. That
    // cannot work for fetches from other nodes, which all share one connection object.
    const repeated =
      connection === peerConnection ? null : fetchSessions.repeated.follow(connection, request, byTopicId)
    return repeated === null ? fullPlan(requestedPartitions(request)) : fullPlan(repeated.partitions, repeated.idle)
  }
  const partitions = requestedPartitions(request)
  if (sessionEpoch === sessionEpochs.initial) {
    if (partitions.length === 0) return fullPlan(partitions)
    const byKey = partitionsByKey(partitions)
    const session = fetchSessions.open(principal, byTopicId, byKey)
    return { ...fullPlan([...byKey.values()], session?.idle), session }
  }
  const session = fetchSessions.resume(sessionId, sessionEpoch, principal, byTopicId)
  if (typeof session === 'string') return session
  const fits = fetchSessions.update(session, partitions, forgottenKeys(request))
  const all = () => [...session.partitions.values()].sort(byRank)
  const isEmpty = session.partitions.size === 0
  if (isEmpty) fetchSessions.close(session.id, principal)
  // The session ends if it is now empty or exceeds the limit on partitions. A full response without a session id tells
  // the client so.
  return !fits || isEmpty ? fullPlan(all()) : { all, session, idle: session.idle, full: false }
}

function fullPlan(partitions: readonly FetchPartition[], idle: IdlePartitions | null = null): FetchPlan {
  return { all: () => partitions, session: null, idle, full: true }
}

function requestedPartitions({ topics }: FetchRequest): FetchPartition[] {
  const all: FetchPartition[] = []
  for (const { topic, topicId, partitions } of topics) {
    for (const asked of partitions) all.push(requestedPartition(topic, topicId, asked))
  }
  return all
}

function forgottenKeys({ forgottenTopicsData }: FetchRequest): string[] {
  return forgottenTopicsData.flatMap(({ topic, topicId, partitions }) =>
    partitions.map(partition => partitionKey(topic, topicId, partition)),
  )
}

/**
 * Whether the fetch may skip idle partitions. False if the result depends on state that can change while a partition
 * stays idle: this node's lease, and whether a relay or a follower could serve the consumer.
 */
function maySkip(idle: IdlePartitions, request: FetchRequest, context: RequestContext): boolean {
  const { storage, configs } = context.deps
  const { rackId } = request
  if (idle.fetches > 0 || !storage.isLeased || isOfFollower(request)) return false
  if (mayBeRelayed(request, context)) return false
  return rackId === '' || !configs.settings.followersServe || isOwnRack(rackId, context)
}

function mayBeRelayed({ rackId }: FetchRequest, context: RequestContext): boolean {
  if (sharedListenerOf(context) !== null) return true
  return context.deps.relaying?.hasZones === true && (rackId !== '' || zoneOf(context) !== null)
}

function isOfFollower({ replicaId, replicaState }: FetchRequest): boolean {
  return replicaId >= 0 || replicaState.replicaId >= 0
}

async function readAll(plan: FetchPlan, request: FetchRequest, context: RequestContext): Promise<FetchReads> {
  const partitions = plan.all()
  const relayed = mayBeRelayed(request, context) ? context.deps.relaying?.read(partitions, request, context) : null
  return { partitions, found: await (relayed ?? readHere(partitions, request, context)) }
}

/** Reads only the partitions that are not idle. The response is the same as with `readAll`. */
async function readActive(
  plan: FetchPlan,
  idle: IdlePartitions,
  request: FetchRequest,
  context: RequestContext,
): Promise<FetchReads> {
  const { access, clock, storage } = context.deps
  const { state } = storage.security
  const { principal, connection } = context
  const conditions = [
    access,
    principal,
    connection.groups,
    state,
    state.version,
    state.acls.version,
    request.isolationLevel,
  ]
  const active = idle.begin(conditions, clock.monotonicMs())
  const partitions: FetchPartition[] = []
  const wanted = wantedOf(active, request, context).filter((want, position) => {
    const asked = active[position]!
    const found = resultIfAtEnd(want)
    const isIdle = found !== null && (plan.session === null || !hasMoved(asked, found))
    if (isIdle) idle.makeIdle(asked, want, found)
    else partitions.push(asked)
    return !isIdle
  })
  let read = await find(partitions, wanted, idle, request, context)
  if (plan.session === null) read = inRequestOrder(plan.all(), read)
  else if (!storage.isLeased) read = withIdle(read, idle)
  const checking = confirm(read, request, context)
  if (checking === null) return read
  const found = await checking
  // The leadership check may have given the partitions an error, and the consumer must learn when that error clears. So
  // the next fetch must not skip any of them.
  idle.activateAll()
  return { partitions: read.partitions, found }
}

function inRequestOrder(all: readonly FetchPartition[], read: FetchReads): FetchReads {
  const found = all.map(asked => asked.idle?.found as ReadResult)
  for (const [position, asked] of read.partitions.entries()) found[asked.rank as number] = read.found[position]!
  return { partitions: all, found }
}

function withIdle(read: FetchReads, idle: IdlePartitions): FetchReads {
  const wasRead = new Set(read.partitions)
  const others = [...idle.all, ...idle.woken].filter(({ asked }) => !wasRead.has(asked))
  return {
    partitions: [...read.partitions, ...others.map(({ asked }) => asked)],
    found: [...read.found, ...others.map(({ found }) => found)],
  }
}

/** Reads partitions that this node leads or follows. The caller releases the records. */
export const readHere: ReadHere = async (partitions, request, context) => {
  const read = await find(partitions, wantedOf(partitions, request, context), null, request, context)
  return confirm(read, request, context) ?? read.found
}

/**
 * Confirms that this node is still the leader, for results that depend on it. Returns null if no result needs that
 * check.
 */
function confirm(
  read: FetchReads,
  request: FetchRequest,
  context: RequestContext,
): Promise<readonly ReadResult[]> | null {
  const { isLeased } = context.deps.storage
  if (!read.found.some(one => needsConfirmation(one, isLeased))) return null
  return confirmed(read.found, read.partitions, request, context).then(
    found => {
      for (const [position, one] of read.found.entries()) if (found[position] !== one) one.release?.()
      return found
    },
    error => {
      for (const { release } of read.found) release?.()
      throw error
    },
  )
}

/** Reads the `active` partitions, and any idle partition that changes while the fetch waits. */
async function find(
  active: readonly FetchPartition[],
  wantedNow: PartitionRead[],
  idle: IdlePartitions | null,
  request: FetchRequest,
  context: RequestContext,
): Promise<FetchReads> {
  let partitions = active
  let wanted = wantedNow
  if (wanted.some(needsNewerMetadata)) {
    await context.deps.storage.catchUp()
    partitions = withWoken(active, idle)
    idle?.forgetWoken()
    wanted = wantedOf(partitions, request, context)
  }
  const { rackId } = request
  const { readReferrals } = context.deps
  const checked = (found: readonly ReadResult[]): FetchReads => ({
    partitions,
    found: rackId === '' ? found : found.map((one, position) => orBackToLeader(wanted[position]!, one, context)),
  })
  wanted = readReferrals.refer(wanted, rackId, context)
  if (rackId !== '') await whenStableKnown(wanted)
  const { fetchBytesMax, fetchWaitMsMax } = context.deps.configs.settings
  const bytesMax = Math.max(0, Math.min(request.maxBytes, fetchBytesMax))
  const { responseMemory } = context.connection
  const signal = context.endOfWait ?? context.connection.signal
  // If the memory budget for responses has less free space than `minBytes`, do not wait for more data than fits.
  const isCut = responseMemory !== undefined && responseMemory.roomBytes < Math.min(request.minBytes, bytesMax)
  const read = (changed: ReadonlySet<number>) =>
    request.sessionId === 0 && partitions.length > 1 && context.connection !== peerConnection
      ? context.deps.fetchSessions.rotation.read(context.connection, partitions, start =>
          readInOrder(wanted, bytesMax, changed, responseMemory, start),
        )
      : readInOrder(wanted, bytesMax, changed, responseMemory)
  let found = wanted.length === 0 ? [] : await read(nothingChanged)
  const bytes = bytesOf(found)
  const bytesMissing = isCut && bytes > 0 ? 0 : Math.min(request.minBytes, bytesMax) - bytes
  const waitMs = waitMsWithin(context, Math.min(request.maxWaitMs, fetchWaitMsMax))
  // Respond now if a read is late: the fetch has already waited for the object store or is full, and the next fetch finds
  // the data.
  const isEnough =
    bytesMissing <= 0 ||
    wanted.some(({ referral }) => referral !== undefined) ||
    found.some(({ error, isLate }) => error !== 'NONE' || isLate === true)
  const hasNoPartitions = wanted.length === 0 && (idle === null || idle.size + idle.woken.length === 0)
  if (isEnough || waitMs === 0 || hasNoPartitions) return checked(found)
  // The records are fewer than `minBytes`. Release them and read them again later, so that a waiting fetch holds no
  // record memory.
  if (bytes > 0) found = found.map(withoutRecords)
  let changed = await context.deps.fetchWaits.until({ wanted, found, idle, bytesMissing, waitMs, signal })
  const wokenCount = idle?.woken.length ?? 0
  if (signal.aborted || changed.size + wokenCount + bytes === 0) return checked(found)
  if (wokenCount > 0) {
    const before = partitions
    const unchanged = new Set(before.filter((_, position) => !changed.has(position)))
    partitions = withWoken(before, idle)
    const places = new Set<number>()
    for (const [position, asked] of partitions.entries()) if (!unchanged.has(asked)) places.add(position)
    changed = places
  }
  if (wokenCount > 0 || !wanted.every(isLeaderUnchanged)) wanted = wantedOf(partitions, request, context)
  // After the wait, try again to refer the consumer to a follower in its rack. At the end of a busy log, a follower may
  // never be caught up at the moment a fetch arrives.
  wanted = readReferrals.refer(wanted, rackId, context)
  if (rackId !== '') await whenStableKnown(wanted)
  return checked(await read(changed))
}

function withWoken(active: readonly FetchPartition[], idle: IdlePartitions | null): readonly FetchPartition[] {
  return idle === null ? active : [...active, ...idle.woken.map(({ asked }) => asked)].sort(byRank)
}

/**
 * Whether a result requires confirming the leadership with the metadata quorum. Fetches are too frequent for a Raft
 * round each, so this node's lease normally guarantees that the returned offsets are current. The lease is not enough
 * for OFFSET_OUT_OF_RANGE: a consumer that has read further at a new leader would reset its position.
 */
function needsConfirmation({ error, highWatermark }: ReadResult, isLeased: boolean): boolean {
  return error === 'OFFSET_OUT_OF_RANGE' || (!isLeased && highWatermark >= 0)
}

/**
 * Catches up with the metadata, and keeps the results for the partitions that this node still leads. The others get an
 * error.
 */
async function confirmed(
  found: readonly ReadResult[],
  partitions: readonly FetchPartition[],
  request: FetchRequest,
  context: RequestContext,
): Promise<readonly ReadResult[]> {
  const { storage } = context.deps
  const { isLeased } = storage
  const inDoubt = wantedOf(partitions, request, context).map(
    ({ partition }, position) => needsConfirmation(found[position]!, isLeased) && partition?.isIrreplaceable !== true,
  )
  if (!inDoubt.includes(true)) return found
  const isConfirmed = await storage.catchUp()
  return wantedOf(partitions, request, context).map(({ partition, error, from, referral }, position) => {
    const result = found[position]!
    if (!inDoubt[position]) return result
    if (partition === null) return referral ?? nothingFound(error)
    if (!isConfirmed) return nothingFound('NOT_LEADER_OR_FOLLOWER')
    // Another node may have led in between, and the log may now contain the offset. In that case return a retriable
    // error.
    const isInRange = from >= partition.logStartOffset && from <= partition.highWatermark
    return result.error === 'OFFSET_OUT_OF_RANGE' && isInRange ? nothingFound('OFFSET_NOT_AVAILABLE') : result
  })
}

/**
 * Whether to catch up with the metadata before reading. That is needed for an unknown topic, and for a fetch beyond a
 * follower's log end: the follower may not have seen a segment roll yet.
 */
function needsNewerMetadata({ error, partition, from, isFollowed }: PartitionRead): boolean {
  if (partition !== null) return isFollowed && from > partition.logEndOffset
  return error === 'UNKNOWN_TOPIC_OR_PARTITION' || error === 'UNKNOWN_TOPIC_ID'
}

function wantedOf(
  partitions: readonly FetchPartition[],
  request: FetchRequest,
  context: RequestContext,
): PartitionRead[] {
  const byId = context.version >= topicIdsSince
  const isFollower = isOfFollower(request)
  const byThread = context.connection.usesThreads === true
  const how = { isCommitted: request.isolationLevel === readCommitted, byThread }
  const isNear = isOwnRack(request.rackId, context)
  const wanted: PartitionRead[] = []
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
      if ('error' in followed) wanted.push({ ...unreadablePartition(followed.error, from), referral: followed })
      else wanted.push(wantedFrom(followed, from, Math.max(want.bytesMax, 0), { ...how, isFollowed: true }))
    } else if (typeof partition === 'string') wanted.push(unreadablePartition(partition, from))
    else if (!partition.isReady) wanted.push(unreadablePartition('OFFSET_NOT_AVAILABLE', from))
    else wanted.push(wantedFrom(partition, from, Math.max(want.bytesMax, 0), how))
  }
  return wanted
}

/**
 * Selects the results for a session's response (null omits a partition), and records what was sent. The first response
 * has all partitions. An incremental one has those with records, errors or changed offsets; omitting a changed
 * partition would hang its consumer. Partitions that returned records move to the end, so that the others are read
 * first next time.
 */
function changedResults(
  { full }: FetchPlan,
  session: FetchSession,
  { partitions, found }: FetchReads,
): (ReadResult | null)[] {
  return found.map((result, position) => {
    const partition = partitions[position]!
    const { error, records, highWatermark, logStartOffset } = result
    const moved = hasMoved(partition, result)
    partition.toldHighWatermark = error === 'NONE' ? highWatermark : -1
    partition.toldLogStart = error === 'NONE' ? logStartOffset : -1
    if (records.length > 0) moveToEnd(session, partition)
    const hasChanged = moved || error !== 'NONE' || records.length > 0 || result.readReplica !== undefined
    return full || hasChanged ? result : null
  })
}

function hasMoved({ toldHighWatermark, toldLogStart }: FetchPartition, { highWatermark, logStartOffset }: ReadResult) {
  return highWatermark !== toldHighWatermark || logStartOffset !== toldLogStart
}

/**
 * Groups the partition responses by topic; a null in `found` omits that partition. A topic appears more than once if
 * its partitions are not adjacent.
 */
function topicResponses(
  partitions: readonly FetchPartition[],
  found: readonly (ReadResult | null)[],
  isolationLevel: number,
  hints: LeaderHints | null = null,
): TopicResponse[] {
  const topics: TopicResponse[] = []
  let last: FetchPartition | null = null
  let partitionResponses: PartitionResponse[] = []
  for (let position = 0; position < partitions.length; position++) {
    const partition = partitions[position]!
    const result = found[position]!
    if (result === null) continue
    if (last === null || !sameTopic(last, partition)) {
      partitionResponses = []
      topics.push({ topic: partition.topic, topicId: partition.topicId, partitions: partitionResponses })
    }
    last = partition
    const { idle } = partition
    if (idle?.found === result) {
      idle.response ??= partitionResponse(partition.partition, result, isolationLevel, undefined)
      partitionResponses.push(idle.response)
      continue
    }
    const hint =
      result.error === 'NONE' ? null : hints?.of(result.error, partition.topic, partition.topicId, partition.partition)
    partitionResponses.push(partitionResponse(partition.partition, result, isolationLevel, hint?.currentLeader))
  }
  return topics
}

const readCommitted = 1
const noneAborted: ReadResult['aborted'] & {} = []

function partitionResponse(
  partitionIndex: number,
  result: ReadResult,
  isolationLevel: number,
  currentLeader: PartitionResponse['currentLeader'],
): PartitionResponse {
  const { error, records, highWatermark, lastStableOffset, logStartOffset, aborted = noneAborted } = result
  return {
    partitionIndex,
    errorCode: kafkaErrors[error],
    highWatermark,
    lastStableOffset,
    logStartOffset,
    abortedTransactions: isolationLevel === readCommitted ? aborted : null,
    currentLeader,
    preferredReadReplica: result.readReplica ?? -1,
    // Empty, never null: some clients treat null records as a malformed response.
    records,
  }
}

function sameTopic(a: FetchPartition, b: FetchPartition): boolean {
  return a.topic === b.topic && a.topicId === b.topicId
}
