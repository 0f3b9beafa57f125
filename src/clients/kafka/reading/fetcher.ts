/**
 * Keeps the cursors of one reader or consumer filled, within its budget. Each broker has at most one of its fetches in
 * flight. A cursor that waits for records rests in its broker's session, and costs nothing until something makes it due.
 */
import type { TidelogError } from '../../../base/errors.ts'
import { noTopicId, type TopicId } from '../../../base/ids.ts'
import { kafkaErrors } from '../../../wire/kafka-errors.ts'
import type { Body } from '../../../wire/messages/schema.ts'
import type { KafkaRecord } from '../../../wire/records.ts'
import { KafkaError } from '../api/errors.ts'
import { brokerError, noLeader } from '../connections/broker-errors.ts'
import {
  type Broker,
  type Cluster,
  ConnectionPool,
  isNewTopic,
  type Leader,
  metadataAgeMsMax,
  type TopicMetadata,
} from '../connections/cluster.ts'
import { MetadataRefresher } from '../connections/metadata-refresher.ts'
import type { requests } from '../connections/requests.ts'
import { Failures, isPassing, type Reporter } from '../core/failures.ts'
import { Alarm, coalesced } from '../core/waits.ts'
import { Budget } from './budget.ts'
import type { Cursor } from './cursor.ts'
import { FetchSession, type Member } from './fetch-session.ts'
import { copyOf, splitBatches } from './fetched-batches.ts'
import {
  type Apply,
  type Asked,
  checkEpochs,
  listOffsets,
  needsCheck,
  needsLookup,
  readError,
} from './offset-lookups.ts'

export interface FetcherOwner {
  /** The cursor has batches, a problem, or a new position. */
  onChange(cursor: Cursor): void
  /** The fetcher retries this error if it is a passing one. It has been failing for `lastedMs`. */
  onError(error: TidelogError, lastedMs: number): void
  onMetadata?(topic: string, metadata: TopicMetadata): void
}

interface FetchedTopic {
  metadata: TopicMetadata | null
  askedMs: number
  readonly failures: Failures
}

/** What one leader is asked in one step, beside a fetch. */
interface Plan {
  readonly broker: Broker
  readonly lookups: Asked[]
  readonly checks: Asked[]
}

type Response = Body<typeof requests.fetch.api.response>
type Part = Response['responses'][number]['partitions'][number]

/** What holds for all parts of one response. */
interface Arrival {
  readonly broker: Broker
  readonly bytes: number
  /** A broker sends the first batch of a response whole, whatever its size. */
  readonly first: Part | undefined
}

const waitMs = { min: 5, max: 500 }
/** While memory is short, a partition whose handlers get no further for this long gives up its batches. */
const stuckMs = 500
const sessionErrors: readonly number[] = [
  kafkaErrors.FETCH_SESSION_ID_NOT_FOUND,
  kafkaErrors.INVALID_FETCH_SESSION_EPOCH,
  kafkaErrors.FETCH_SESSION_TOPIC_ID_ERROR,
]
/** A leader with an older epoch than the cursor's is deposed, unless the cluster keeps naming it for this long. */
const oldEpochMsMax = 30_000

export class Fetcher {
  readonly #cluster: Cluster
  readonly #reporter: Reporter
  readonly #owner: FetcherOwner
  readonly #isolationLevel: number
  readonly #pool: ConnectionPool
  readonly #refresher: MetadataRefresher
  readonly #alarm: Alarm
  readonly #topics = new Map<string, FetchedTopic>()
  readonly #stepSoon: () => void
  readonly #cursors = new Set<Cursor>()
  /** The cursors that the next step looks at: all but those that rest in a session, or are finished. */
  #due = new Set<Cursor>()
  #areAllDue = false
  /** By the key of the broker. */
  readonly #sessions = new Map<string, FetchSession>()
  readonly #sessionOf = new Map<Cursor, FetchSession>()
  readonly #budget = new Budget(this.#cursors)
  /** The cursors that wait for room to decompress a batch, in turn. */
  readonly #waiting = new Set<Cursor>()
  #partitionBytes = 0
  #reclaimAtMs = 0
  #isClosed = false

  constructor(cluster: Cluster, reporter: Reporter, isolation: 'committed' | 'uncommitted', owner: FetcherOwner) {
    this.#cluster = cluster
    this.#reporter = reporter
    this.#owner = owner
    this.#isolationLevel = Number(isolation === 'committed')
    this.#pool = new ConnectionPool(cluster)
    this.#refresher = new MetadataRefresher(cluster, (...update) => this.#onMetadata(...update))
    this.#stepSoon = coalesced(cluster.host, () => this.#step())
    this.#alarm = new Alarm(cluster.host.clock, this.#stepSoon)
  }

  /** Call after a cursor was moved. */
  wake(): void {
    this.#areAllDue = true
    this.#stepSoon()
  }

  /** Keeps the topic's metadata current, also while it has no cursor. */
  watch(topic: string): void {
    if (!this.#topics.has(topic)) {
      this.#topics.set(topic, {
        metadata: null,
        askedMs: Number.NEGATIVE_INFINITY,
        failures: new Failures(this.#reporter),
      })
    }
    this.wake()
  }

  add(cursor: Cursor): void {
    cursor.activeMs = this.#cluster.host.clock.monotonicMs()
    cursor.countIn(this.#budget)
    this.#cursors.add(cursor)
    this.watch(cursor.topic)
  }

  /** Fetches the metadata of all topics now. A topic that was created anew then shows in its cursors. */
  async refresh(): Promise<void> {
    const askedMs = this.#cluster.host.clock.monotonicMs()
    for (const [name, result] of await this.#cluster.describe([...this.#topics.keys()]))
      this.#onMetadata(name, result, askedMs)
  }

  /** Also forgets the topics that then have no cursor. The connections stay. */
  remove(cursors: readonly Cursor[]): void {
    for (const cursor of cursors) {
      cursor.countIn(null)
      this.#cursors.delete(cursor)
      this.#waiting.delete(cursor)
      this.#touch(cursor)
    }
    const used = new Set(this.#cursors.values().map(({ topic }) => topic))
    for (const name of this.#topics.keys()) if (!used.has(name)) this.#topics.delete(name)
  }

  /** Null if the cursor has nothing to give now. `onChange` tells when it has. */
  take(cursor: Cursor): KafkaRecord[] | null {
    const budget = this.#budget
    const isSliced = cursor.heldAt !== null
    if (isSliced && (!budget.mayOpen || this.#waiting.size > 0) && cursor.needsOpening) {
      this.#waiting.add(cursor)
      this.#stepSoon()
      return null
    }
    const { version, isParked } = cursor
    const { cursorBytes, mayFetch, mayOpen } = budget
    const wasFull = cursor.bufferedBytes >= cursorBytes
    const records = cursor.take(this.#cluster.host.codecs, isSliced ? budget.sliceBytes : Number.POSITIVE_INFINITY)
    cursor.isParked = false
    if (isParked || cursor.version !== version || (wasFull && cursor.bufferedBytes < cursorBytes)) this.#touch(cursor)
    else if (mayFetch !== budget.mayFetch || mayOpen !== budget.mayOpen) this.#stepSoon()
    return records
  }

  close(): void {
    this.#isClosed = true
    for (const all of [this.#cursors, this.#due, this.#waiting, this.#topics, this.#sessions, this.#sessionOf])
      all.clear()
    this.#alarm.clear()
    this.#refresher.close()
    this.#pool.close()
  }

  #touch(cursor: Cursor): void {
    this.#due.add(cursor)
    this.#stepSoon()
  }

  #step(): void {
    if (this.#isClosed) return
    const nowMs = this.#cluster.host.clock.monotonicMs()
    for (const [name, { askedMs, failures }] of this.#topics) {
      const dueMs = failures.last === null ? askedMs + metadataAgeMsMax : failures.retryAtMs
      if (dueMs <= nowMs) this.#refresher.refresh(name)
      else this.#alarm.setBy(dueMs)
    }
    this.#shareMemory(nowMs)
    const plans = this.#planAll(nowMs)
    if (this.#isClosed) return
    const { pool } = this.#cluster
    for (const { broker, lookups, checks } of plans) {
      // A read to the end also owes the confirmed records that are behind an open transaction.
      for (const [level, some] of Map.groupBy(lookups, ({ cursor }) => (cursor.isEndless ? this.#isolationLevel : 0)))
        void this.#run(some, async () => listOffsets(pool.to(broker), some, level))
      if (checks.length > 0) void this.#run(checks, async () => checkEpochs(pool.to(broker), checks))
    }
    for (const session of this.#sessions.values()) {
      if (session.isBusy || session.members.size === 0 || !this.#budget.mayFetch) continue
      if (session.retryAtMs > nowMs) this.#alarm.setBy(session.retryAtMs)
      else void this.#fetch(session, nowMs)
    }
  }

  /** Takes memory from the partitions that are stuck, if others lack it, and offers it to those that wait. */
  #shareMemory(nowMs: number): void {
    const budget = this.#budget
    if (!budget.mayFetch || (!budget.mayOpen && this.#waiting.size > 0)) {
      if (nowMs >= this.#reclaimAtMs) {
        this.#reclaimAtMs = nowMs + stuckMs
        for (const cursor of budget.stuck()) {
          if (this.#waiting.has(cursor) || cursor.problem?.resumeAt === 'new topic') continue
          cursor.seek(cursor.taken)
          cursor.isParked = true
          this.#due.add(cursor)
        }
      }
      this.#alarm.setBy(this.#reclaimAtMs)
    }
    if (!budget.mayOpen || this.#waiting.size === 0) return
    const waiting = [...this.#waiting]
    this.#waiting.clear()
    for (const cursor of waiting) this.#owner.onChange(cursor)
  }

  #planAll(nowMs: number): Iterable<Plan> {
    const { partitionBytes } = this.#budget
    const due = this.#due
    if (this.#areAllDue || partitionBytes !== this.#partitionBytes) for (const cursor of this.#cursors) due.add(cursor)
    this.#areAllDue = false
    this.#partitionBytes = partitionBytes
    this.#due = new Set()
    for (const session of this.#sessions.values()) session.leftOutMs = Number.NEGATIVE_INFINITY
    const plans = new Map<string, Plan>()
    for (const cursor of due) {
      const former = this.#sessionOf.get(cursor)
      if (former?.isBusy) {
        this.#due.add(cursor)
        continue
      }
      const isOpen = this.#cursors.has(cursor) && !cursor.isFinished
      const session = isOpen ? this.#plan(cursor, plans, nowMs) : undefined
      if (isOpen && session === undefined) this.#due.add(cursor)
      if (session === former) continue
      former?.delete(cursor)
      if (session === undefined) this.#sessionOf.delete(cursor)
      else this.#sessionOf.set(cursor, session)
    }
    return plans.values()
  }

  /** Returns the session into which it has put the cursor, if that can be fetched now. */
  #plan(cursor: Cursor, plans: Map<string, Plan>, nowMs: number): FetchSession | undefined {
    const { topic, partition, failures } = cursor
    const known = this.#topics.get(topic)
    // A topic that was missing may be a new one when it is back, and only metadata can tell.
    if (known?.metadata == null || known.failures.last?.code === 'NOT_FOUND') return undefined
    const leader = known.metadata.leaders[partition]
    const mayAsk = !cursor.isBusy && cursor.problem === null && failures.retryAtMs <= nowMs
    const isDeposed = leader != null && leader.epoch >= 0 && leader.epoch < cursor.fetched.epoch
    if (isDeposed && failures.lastedMs >= oldEpochMsMax) cursor.fetched = { offset: cursor.fetched.offset, epoch: -1 }
    if (mayAsk && (leader == null || isDeposed)) this.#fail(cursor, noLeader(topic, partition), nowMs)
    if (failures.retryAtMs > nowMs) this.#alarm.setBy(failures.retryAtMs)
    if (leader == null || isDeposed) return undefined
    const { broker, epoch: leaderEpoch } = leader
    const session = this.#sessionFor(cursor, leader, nowMs)
    if (mayAsk && (needsLookup(cursor) || needsCheck(cursor, leaderEpoch))) {
      const plan = plans.get(broker.key) ?? { broker, lookups: [], checks: [] }
      plans.set(broker.key, plan)
      const list = needsLookup(cursor) ? plan.lookups : plan.checks
      list.push({ topic, cursor, leaderEpoch })
    } else if (mayAsk && cursor.bufferedBytes < this.#budget.cursorBytes && !cursor.isParked && !session.isBusy) {
      session.put(cursor, (known.metadata.topicId ?? noTopicId) as TopicId, leaderEpoch, this.#partitionBytes)
      return session
    }
    session.leftOutMs = Math.max(session.leftOutMs, cursor.activeMs)
    return undefined
  }

  #sessionFor(cursor: Cursor, leader: Leader, nowMs: number): FetchSession {
    // A replica that falls behind reports no error, so the leader is asked again from time to time.
    if (cursor.replica?.leaderEpoch !== leader.epoch || cursor.replica.untilMs <= nowMs) cursor.replica = null
    const { broker } = cursor.replica ?? leader
    const session = this.#sessions.get(broker.key) ?? new FetchSession(broker)
    this.#sessions.set(broker.key, session)
    return session
  }

  async #run(all: readonly Asked[], request: () => Promise<Apply>): Promise<void> {
    const beganMs = this.#cluster.host.clock.monotonicMs()
    const versions = all.map(({ cursor }) => cursor.version)
    for (const { cursor } of all) cursor.isBusy = true
    const apply = await request().catch(
      (error: KafkaError): Apply =>
        () =>
          error,
    )
    all.forEach((asked, at) => {
      const { cursor } = asked
      const version = versions[at] as number
      cursor.isBusy = false
      if (this.#isCurrent({ cursor, version })) this.#settle({ cursor, version }, apply(asked), beganMs)
    })
    this.#stepSoon()
  }

  #isCurrent({ cursor, version }: Pick<Member, 'cursor' | 'version'>): boolean {
    return cursor.version === version && this.#cursors.has(cursor)
  }

  #settle({ cursor, version }: Pick<Member, 'cursor' | 'version'>, error: KafkaError | null, beganMs: number): void {
    if (error !== null) this.#fail(cursor, error, beganMs)
    else if (cursor.failures.last !== null) cursor.failures.reset()
    const hasChanged = cursor.hasBatches || cursor.problem !== null || cursor.version !== version || cursor.isFinished
    if (hasChanged || error !== null) this.#due.add(cursor)
    if (hasChanged) this.#owner.onChange(cursor)
  }

  async #fetch(session: FetchSession, beganMs: number): Promise<void> {
    // A cursor that was left out cannot be fetched before this fetch ends. The more recently it moved, the sooner that is.
    const maxWaitMs = Math.round(Math.min(Math.max((beganMs - session.leftOutMs) / 2, waitMs.min), waitMs.max))
    const maxBytes = this.#budget.responseBytes(this.#sessions.size)
    const { asked, request, fields } = session.nextRequest()
    const rackId = this.#cluster.settings.rack ?? ''
    const body = { maxWaitMs, minBytes: 1, maxBytes, isolationLevel: this.#isolationLevel, rackId, ...fields }
    const connection = this.#pool.to(session.broker)
    session.isBusy = true
    const response = await connection
      .request(request, body, this.#cluster.settings.requestTimeoutMs + maxWaitMs)
      .then(async response => {
        // A new connection may lead to another cluster. If the response has only names, metadata must tell first.
        const isNew = session.connection !== null && session.connection !== connection
        if (isNew && response.responses.some(({ topic }) => topic !== '')) await this.refresh()
        session.connection = connection
        return response
      })
      .catch((error: KafkaError) => error)
    session.retryAtMs = connection.throttledUntilMs
    if (response instanceof Error) this.#onFailure(session, response, beganMs)
    else if (session.isIncremental && sessionErrors.includes(response.errorCode)) session.restart()
    else if (response.errorCode !== 0) this.#onFailure(session, brokerError('fetch', response), beganMs)
    else this.#onResponse(session, asked, response, beganMs)
    session.isBusy = false
    this.#stepSoon()
  }

  #onFailure(session: FetchSession, error: KafkaError, beganMs: number): void {
    session.restart()
    for (const member of session.members.values()) if (this.#isCurrent(member)) this.#settle(member, error, beganMs)
  }

  #onResponse(session: FetchSession, asked: readonly Member[], response: Response, beganMs: number): void {
    const { clock } = this.#cluster.host
    const { broker, isIncremental } = session
    session.advance(response.sessionId)
    // Kafka leaves out all partitions while a quota holds back their records.
    if (response.throttleTimeMs > 0 && response.responses.length === 0) {
      if (!isIncremental) session.restart()
      return
    }
    const parts = new Map<Member, Part | undefined>(asked.map(member => [member, undefined]))
    let first: Part | undefined
    let bytes = 0
    for (const entry of response.responses) {
      const topic = session.topicOf(entry)
      for (const part of entry.partitions) {
        const member = session.memberAt({ topic, partition: part.partitionIndex })
        if (member !== undefined) parts.set(member, part)
        if (part.records?.length) first ??= part
        bytes += part.records?.length ?? 0
      }
    }
    // A broker that does not wait must not make the client spin.
    if (first === undefined && clock.monotonicMs() - beganMs < waitMs.min)
      session.retryAtMs = Math.max(session.retryAtMs, beganMs + 2 * waitMs.min)
    const wallMs = clock.nowMs()
    for (const member of session.members.values()) {
      const errorCode = parts.get(member)?.errorCode ?? (isIncremental ? 0 : null)
      if (errorCode === 0 && member.cursor.version === member.version) member.cursor.fetchedAtMs = wallMs
    }
    for (const [member, part] of parts) {
      const { cursor } = member
      if (!this.#isCurrent(member)) {
        this.#due.add(cursor)
        continue
      }
      const { replica } = cursor
      const isUnchanged = part === undefined && isIncremental
      const error = isUnchanged ? null : this.#apply(member, part, { broker, bytes, first })
      // A referral ends no failure, because the replica may be the one that has just failed.
      if (error === null && cursor.replica !== replica) this.#due.add(cursor)
      else this.#settle(member, error, beganMs)
    }
  }

  #apply({ cursor, currentLeaderEpoch }: Member, part: Part | undefined, arrival: Arrival): KafkaError | null {
    const { host } = this.#cluster
    // Only the leader knows the range for sure.
    if (part?.errorCode === kafkaErrors.OFFSET_OUT_OF_RANGE && cursor.replica === null)
      return this.#onOutOfRange(cursor)
    if (part?.errorCode === kafkaErrors.UNKNOWN_TOPIC_ID)
      return readError(cursor, { errorCode: kafkaErrors.UNKNOWN_TOPIC_OR_PARTITION })
    if (part?.errorCode !== 0) return readError(cursor, part)
    const { records, highWatermark, lastStableOffset, abortedTransactions, preferredReadReplica } = part
    if (!records?.length && preferredReadReplica >= 0) {
      const broker = this.#cluster.brokers.get(preferredReadReplica)
      if (broker === undefined) return unknownReplica(cursor, preferredReadReplica)
      const untilMs = host.clock.monotonicMs() + metadataAgeMsMax
      if (broker.key !== arrival.broker.key) cursor.replica = { broker, leaderEpoch: currentLeaderEpoch, untilMs }
    }
    const endOffset = this.#isolationLevel === 1 && lastStableOffset >= 0 ? lastStableOffset : highWatermark
    if (endOffset >= 0) cursor.endOffset = endOffset
    cursor.hasHiddenRecords = endOffset < highWatermark
    cursor.isAtEarliest = false
    if (!records?.length) return null
    const bytes = this.#budget.mayPin(records.length, arrival.bytes) ? records : copyOf(records)
    const aborted = (this.#isolationLevel === 1 && abortedTransactions) || []
    const { batches, problem } = splitBatches(bytes, cursor.fetched.offset, currentLeaderEpoch, aborted, host.codecs)
    cursor.push(batches)
    for (const { header } of batches) this.#budget.noteBatch(header.bytes)
    if (batches.length > 0) cursor.activeMs = host.clock.monotonicMs()
    if (problem !== null) cursor.setUnreadable(problem)
    else if (batches.length === 0 && part === arrival.first)
      cursor.setUnreadable('the response has no whole batch for it')
    return null
  }

  #onOutOfRange(cursor: Cursor): KafkaError | null {
    if (!cursor.isAtEarliest) {
      cursor.setOutOfRange('the records there were deleted, or the partition ends before it', 'earliest')
      return null
    }
    cursor.seek('earliest')
    return readError(cursor, { errorCode: kafkaErrors.OFFSET_OUT_OF_RANGE })
  }

  #fail(cursor: Cursor, error: TidelogError, beganMs: number): void {
    if (cursor.failures.last === null) cursor.activeMs = this.#cluster.host.clock.monotonicMs()
    cursor.replica = null
    if (isPassing(error)) cursor.failures.note(error, beganMs)
    this.#refresher.refresh(cursor.topic)
    const topic = this.#topics.get(cursor.topic)
    // One broker may just not know the topic yet. The next metadata then ends this failure.
    if (error.code === 'NOT_FOUND' && topic?.failures.last === null) {
      topic.failures.note(error)
      this.wake()
    }
    this.#owner.onError(error, error.code === 'NOT_FOUND' ? 0 : cursor.failures.lastedMs)
  }

  #onMetadata(name: string, result: TopicMetadata | TidelogError, askedMs: number): void {
    const topic = this.#topics.get(name)
    if (topic === undefined) return
    this.wake()
    if (result instanceof Error) {
      if (result.code !== topic.failures.last?.code) topic.failures.reset()
      topic.failures.note(result, askedMs)
      this.#owner.onError(result, topic.failures.lastedMs)
      return
    }
    const former = topic.metadata
    topic.metadata = result
    topic.askedMs = askedMs
    topic.failures.reset()
    for (const cursor of this.#cursors) {
      if (cursor.topic !== name || former === null) continue
      const before = former.leaders[cursor.partition]
      const now = result.leaders[cursor.partition]
      if (now != null && before?.epoch !== now.epoch) cursor.failures.retryAtMs = 0
      if (!isNewTopic(former, result) || cursor.start !== null) continue
      cursor.version++
      cursor.setOutOfRange('the topic was created again, or its address leads to another cluster', 'new topic')
      this.#owner.onChange(cursor)
    }
    const listed = new Set(this.#cluster.brokers.values().map(({ key }) => key))
    for (const [key, { members, isBusy }] of this.#sessions)
      if (members.size === 0 && !isBusy && !listed.has(key)) this.#sessions.delete(key)
    this.#owner.onMetadata?.(name, result)
  }
}

function unknownReplica({ topic, partition }: Cursor, nodeId: number): KafkaError {
  const message = `Cannot read ${topic}: its leader names broker ${nodeId} to read from, which the cluster does not list.`
  return new KafkaError('UNREACHABLE', message, { topic, partition })
}
