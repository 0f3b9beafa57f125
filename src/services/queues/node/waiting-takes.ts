/**
 * The takes (clients' long polls for queue records) that wait at this node for one group and topic. They share
 * requests: each leader has at most one lock request in flight, which carries all waiting takes, and a take is sent to
 * one leader at a time. A leader that had no records gets a WatchQueues long poll instead of repeated lock requests.
 */
import type { NodeId, TopicId } from '../../../base/ids.ts'
import type { Refused } from '../../../engine/api/refusals.ts'
import { failure, failureIn, leaderSilent } from '../../../engine/api/refusals.ts'
import type { Storage } from '../../../engine/api/storage.ts'
import { type Clock, sleep, type Timer } from '../../../io/clock.ts'
import type { KafkaErrorName } from '../../../wire/kafka-errors.ts'
import type { QueueLeaderRouter } from '../leaders/leader-router.ts'
import type { TakenRecord } from '../model/api.ts'

export interface QueueLongPollsDeps {
  readonly storage: Storage
  readonly clock: Clock
  readonly leaders: QueueLeaderRouter
  /** Releases the locks of records that arrived after the client's `take` call had ended. */
  releaseUndelivered(groupId: string, topicId: TopicId, records: readonly TakenRecord[]): void
  /** Makes a shutdown wait for a lock request, so that the records it locks can be released. */
  track(request: Promise<void>): Promise<void>
  /** Converts an exception to the failure to report. */
  failed(error: unknown): Refused
}

export interface LongPollRequest {
  readonly recordsMax: number
  readonly bytesMax: number
  readonly waitMs: number
  readonly signal: AbortSignal | undefined
}

interface Waiter extends Pick<LongPollRequest, 'recordsMax' | 'bytesMax'> {
  /**
   * The take's sequence number, assigned on arrival. It gets a new one if it times out while a leader has a failure, so
   * that every leader is asked again.
   */
  number: number
  /** Until this monotonic time, the `take` call keeps waiting for a leaderless partition even after its own timeout. */
  readonly graceUntilMs: number
  timer: Timer | null
  isInLockRequest: boolean
  end(result: readonly TakenRecord[] | Refused): void
}

/** One leader: its partitions of the topic, and the state of this node's requests to it. */
interface LeaderState {
  readonly partitions: number[]
  mayHaveRecords: boolean
  /** The leader had no records for the waiting `take` calls up to this sequence number. */
  drainedThrough: number
  failure: Refused | null
  isLocking: boolean
  isWatched: boolean
  /** The number of consecutive WatchQueues requests that got no response. */
  missedResponses: number
}

const takesPerRequestMax = 1_000
const watchTimeoutMs = 30_000
const watchRetryMs = 100
const leaderlessGraceMs = 1_900
/**
 * A take fails after this many requests without a response: about ten seconds, normally enough to replace a dead
 * leader.
 */
const missedResponsesMax = 5
/** Permanent errors, which fail all waiting `take` calls immediately. After other errors the calls keep waiting. */
const permanentErrors: ReadonlySet<KafkaErrorName> = new Set(['GROUP_ID_NOT_FOUND', 'INVALID_GROUP_ID'])
const topicDeleted = failure('UNKNOWN_TOPIC_OR_PARTITION', 'The topic was deleted.')

export class QueueLongPolls {
  readonly #deps: QueueLongPollsDeps
  readonly #groupId: string
  readonly #topicId: TopicId
  /** The waiting `take` calls, in order of arrival. */
  readonly #waiters = new Set<Waiter>()
  /**
   * `take` calls that have timed out. Each ends empty once every leader has reported no records since the call arrived.
   */
  readonly #timedOutWaiters = new Set<Waiter>()
  /** Each partition's leader when `#leaderStates` was last built. `#leaderStateOf` maps each partition to its leader's entry. */
  #leaderByPartition: readonly NodeId[] = []
  #leaderStateOf: readonly LeaderState[] = []
  #leaderStates: readonly LeaderState[] = []
  #lastSequenceNumber = 0
  /** Round-robin position: the partition at which the next lock request begins. */
  #nextPartition = 0
  #isScheduled = false

  constructor(deps: QueueLongPollsDeps, groupId: string, topicId: TopicId) {
    this.#deps = deps
    this.#groupId = groupId
    this.#topicId = topicId
  }

  get size(): number {
    return this.#waiters.size
  }

  /**
   * The fast path for a take of one record. It applies if no other take is waiting, and this node leads the next
   * partition in round-robin order and can lock its next record without a wait. Otherwise returns null.
   */
  tryTakeCached(bytesMax: number): Promise<readonly TakenRecord[]> | null {
    const topicId = this.#topicId
    const partition = this.#nextPartition % (this.#deps.storage.topicById(topicId)?.partitions.length ?? 1)
    if (this.#waiters.size > 0) return null
    const taking = this.#deps.leaders.tryLockCached(this.#groupId, { topicId, partition }, bytesMax)
    if (taking !== null) this.#nextPartition = partition + 1
    return taking
  }

  take(take: LongPollRequest): Promise<readonly TakenRecord[] | Refused> {
    // Fail the take if a leader does not respond, so that the client tries another node, which may reach that leader.
    // Without an error the client would stay here while other partitions have records.
    const unresponsive = this.#leaderStates.find(leaderState => leaderState.missedResponses >= missedResponsesMax)
    if (unresponsive !== undefined) {
      unresponsive.missedResponses = 0
      return Promise.resolve(leaderSilent)
    }
    const { recordsMax, bytesMax, waitMs, signal } = take
    return new Promise(resolve => {
      const abort = () => waiter.end([])
      const end: Waiter['end'] = result => {
        this.#waiters.delete(waiter)
        this.#timedOutWaiters.delete(waiter)
        waiter.timer?.cancel()
        signal?.removeEventListener('abort', abort)
        resolve(result)
      }
      const waiter: Waiter = {
        recordsMax,
        bytesMax,
        number: ++this.#lastSequenceNumber,
        graceUntilMs: this.#deps.clock.monotonicMs() + leaderlessGraceMs,
        timer: null,
        isInLockRequest: false,
        end,
      }
      // A leader that was not watched while no client was waiting may have received new records.
      if (this.#waiters.size === 0)
        for (const leaderState of this.#leaderStates)
          leaderState.mayHaveRecords ||= !leaderState.isWatched && leaderState.failure === null
      this.#waiters.add(waiter)
      signal?.addEventListener('abort', abort)
      if (waitMs > 0) this.#setWaitTimer(waiter, waitMs)
      else this.#timedOutWaiters.add(waiter)
      this.schedule()
    })
  }

  endAll(result: Refused): void {
    for (const waiter of this.#waiters) waiter.end(result)
  }

  /**
   * Schedules sending the waiting `take` calls to the leaders, once for all calls of the same event loop iteration.
   * Also call it after a metadata change.
   */
  schedule(): void {
    if (this.#isScheduled || this.#waiters.size === 0) return
    this.#isScheduled = true
    this.#failAllOnError(
      Promise.resolve().then(() => {
        this.#isScheduled = false
        this.#dispatch()
      }),
    )
  }

  #dispatch(): void {
    if (!this.#regroupByLeader()) {
      this.endAll(topicDeleted)
      return
    }
    const drainedThrough = Math.min(...this.#leaderStates.map(leaderState => leaderState.drainedThrough))
    let newestOverdue = 0
    for (const waiter of this.#timedOutWaiters) {
      if (waiter.isInLockRequest) continue
      if (waiter.number <= drainedThrough) this.#endWithoutRecords(waiter)
      else newestOverdue = Math.max(newestOverdue, waiter.number)
    }
    const first =
      this.#nextPartitionToAsk(leaderState => leaderState.mayHaveRecords) ??
      this.#nextPartitionToAsk(leaderState => leaderState.drainedThrough < newestOverdue)
    const unsent = first === null ? [] : this.#unsentWaiters()
    if (first !== null && unsent.length > 0) {
      this.#nextPartition = first + 1
      this.#failAllOnError(this.#deps.track(this.#lock(this.#leaderStateOf[first] as LeaderState, first, unsent)))
    }
    if (this.#waiters.size === 0) return
    for (const leaderState of this.#leaderStates)
      if (!leaderState.mayHaveRecords && !leaderState.isWatched && !leaderState.isLocking)
        this.#failAllOnError(this.#watch(leaderState))
  }

  /** Returns the oldest waiting `take` calls that are not part of a lock request in flight. */
  #unsentWaiters(): Waiter[] {
    const unsent: Waiter[] = []
    for (const waiter of this.#waiters) if (!waiter.isInLockRequest && unsent.push(waiter) === takesPerRequestMax) break
    return unsent
  }

  /**
   * Returns the next partition, in round-robin order, whose leader has no lock request in flight and passes
   * `isWorthAsking`.
   */
  #nextPartitionToAsk(isWorthAsking: (leaderState: LeaderState) => boolean): number | null {
    const count = this.#leaderStateOf.length
    for (let i = 0; i < count; i++) {
      const index = (this.#nextPartition + i) % count
      const leaderState = this.#leaderStateOf[index] as LeaderState
      if (!leaderState.isLocking && isWorthAsking(leaderState)) return index
    }
    return null
  }

  /**
   * Ends a `take` call that got no records: with a leader's failure if there is one, otherwise empty. During its grace
   * period, the call keeps waiting for a leaderless partition instead.
   */
  #endWithoutRecords(waiter: Waiter): void {
    const failure = this.#leaderStates.find(leaderState => leaderState.failure !== null)?.failure ?? null
    const mayRecover =
      failure?.error === 'NOT_LEADER_OR_FOLLOWER' && this.#deps.clock.monotonicMs() < waiter.graceUntilMs
    if (mayRecover) this.#setWaitTimer(waiter, watchRetryMs)
    else waiter.end(failure ?? [])
  }

  #setWaitTimer(waiter: Waiter, waitMs: number): void {
    this.#timedOutWaiters.delete(waiter)
    waiter.timer = this.#deps.clock.setTimer(waitMs, () => {
      this.#timedOutWaiters.add(waiter)
      // A leader's recorded failure may be outdated. A new sequence number makes this call query every leader again.
      if (this.#leaderStates.some(leaderState => leaderState.failure !== null))
        waiter.number = ++this.#lastSequenceNumber
      this.schedule()
    })
  }

  async #lock(leaderState: LeaderState, first: number, waiters: readonly Waiter[]): Promise<void> {
    const at = leaderState.partitions.indexOf(first)
    const partitions = [...leaderState.partitions.slice(at), ...leaderState.partitions.slice(0, at)]
    const arrivals = this.#lastSequenceNumber
    leaderState.isLocking = true
    // A WatchQueues long poll that completes during the lock request sets this to true again.
    leaderState.mayHaveRecords = false
    for (const waiter of waiters) waiter.isInLockRequest = true
    if (waiters.length === takesPerRequestMax) this.schedule()
    try {
      const request = { groupId: this.#groupId, topicId: this.#topicId, partitions, takes: waiters }
      const result = await this.#deps.leaders.lock(request)
      const takes = result?.takes ?? []
      for (const [i, records] of takes.entries()) {
        const waiter = waiters[i] as Waiter
        if (this.#waiters.has(waiter)) waiter.end(records)
        else this.#deps.releaseUndelivered(this.#groupId, this.#topicId, records)
      }
      leaderState.failure = failureIn(result)
      leaderState.mayHaveRecords ||= result?.isDrained === false
      // Also treat the leader as empty if it searched without finding a record, for example among records that do not
      // decode. Otherwise the leader could keep a `take` call waiting beyond its timeout.
      if (result?.isDrained !== false || takes.length === 0) leaderState.drainedThrough = arrivals
      if (leaderState.failure !== null && permanentErrors.has(leaderState.failure.error))
        this.endAll(leaderState.failure)
    } finally {
      leaderState.isLocking = false
      for (const waiter of waiters) waiter.isInLockRequest = false
      this.schedule()
    }
  }

  async #watch(leaderState: LeaderState): Promise<void> {
    const { leaders, clock } = this.#deps
    const { partitions } = leaderState
    leaderState.isWatched = true
    try {
      const response = await leaders.watch({
        groupId: this.#groupId,
        topicId: this.#topicId,
        partitions,
        waitMs: watchTimeoutMs,
      })
      leaderState.missedResponses = response === null ? leaderState.missedResponses + 1 : 0
      // Send no lock requests to an unresponsive leader, because clients would wait for it while other leaders have
      // records.
      if (failureIn(response) === null) leaderState.mayHaveRecords = true
      else await sleep(clock, watchRetryMs)
    } finally {
      leaderState.isWatched = false
      this.schedule()
    }
  }

  /**
   * Regroups the partitions by leader after a leader change. Returns false if the topic was deleted. Lock requests to
   * former leaders run to completion, and their records are still delivered.
   */
  #regroupByLeader(): boolean {
    const partitions = this.#deps.storage.topicById(this.#topicId)?.partitions
    if (partitions === undefined) return false
    const known = this.#leaderByPartition
    if (partitions.length === known.length && partitions.every(({ leader }, i) => leader === known[i])) return true
    const statesByLeader = new Map<NodeId, LeaderState>()
    this.#leaderByPartition = partitions.map(({ leader }) => leader)
    this.#leaderStateOf = this.#leaderByPartition.map((leader, index) => {
      const leaderState = statesByLeader.get(leader) ?? newLeaderState()
      statesByLeader.set(leader, leaderState)
      leaderState.partitions.push(index)
      return leaderState
    })
    this.#leaderStates = [...statesByLeader.values()]
    return true
  }

  #failAllOnError(work: Promise<void>): void {
    work.catch(error => this.endAll(this.#deps.failed(error)))
  }
}

function newLeaderState(): LeaderState {
  return {
    partitions: [],
    mayHaveRecords: true,
    drainedThrough: 0,
    failure: null,
    isLocking: false,
    isWatched: false,
    missedResponses: 0,
  }
}
