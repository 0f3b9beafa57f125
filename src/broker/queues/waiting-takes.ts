/**
 * The takes (clients' long polls for queue records) that wait at this node for one group and topic. They share
 * requests: each leader has at most one lock request in flight, which carries all waiting takes, and a take is sent to
 * one leader at a time. A leader that had no records gets a WatchQueues long poll instead of repeated lock requests.
 */
import type { NodeId, TopicId } from '../../base/ids.ts'
import type { Refused } from '../../engine/api/refusals.ts'
import { failure, failureIn, leaderSilent } from '../../engine/api/refusals.ts'
import type { Storage } from '../../engine/api/storage.ts'
import { type Clock, sleep, type Timer } from '../../io/clock.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import type { TakenRecord } from './api.ts'
import type { QueueLeaderRouter } from './leader-router.ts'

export interface QueueLongPollsDeps {
  readonly storage: Storage
  readonly clock: Clock
  readonly leaders: QueueLeaderRouter
  /** Releases the locks of records that arrived after the client's `take` call had ended. */
  giveBack(groupId: string, topicId: TopicId, records: readonly TakenRecord[]): void
  /** Makes a shutdown wait for a lock request, so that its records can be given back. */
  track(request: Promise<void>): Promise<void>
  /** Converts an exception to the failure to report. */
  failed(error: unknown): Refused
}

export interface PooledTake {
  readonly recordsMax: number
  readonly bytesMax: number
  readonly waitMs: number
  readonly signal: AbortSignal | undefined
}

interface Waiter extends Pick<PooledTake, 'recordsMax' | 'bytesMax'> {
  /** Sequence number, in order of arrival. */
  number: number
  /** Until this monotonic time, the `take` call keeps waiting for a leaderless partition even after its own timeout. */
  readonly graceUntilMs: number
  timer: Timer | null
  isAtLeader: boolean
  end(result: readonly TakenRecord[] | Refused): void
}

/** One leader: its partitions of the topic, and the state of this node's requests to it. */
interface Source {
  readonly partitions: number[]
  mayHaveRecords: boolean
  /** The leader had no records for the waiting `take` calls up to this sequence number. */
  drainedThrough: number
  failure: Refused | null
  isLocking: boolean
  isWatched: boolean
  /** The WatchQueues requests in a row that got no response. */
  silences: number
}

const takesPerRequestMax = 1_000
const watchMs = 30_000
const watchAgainMs = 100
const leaderlessMsMax = 1_900
/** A take fails after this many unanswered requests: about ten seconds, normally enough to replace a dead leader. */
const silencesMax = 5
/** Permanent errors, which fail all waiting `take` calls immediately. After other errors the calls keep waiting. */
const lasting: ReadonlySet<KafkaErrorName> = new Set(['GROUP_ID_NOT_FOUND', 'INVALID_GROUP_ID', 'UNSUPPORTED_VERSION'])
const topicGone = failure('UNKNOWN_TOPIC_OR_PARTITION', 'The topic was deleted.')

export class QueueLongPolls {
  readonly #deps: QueueLongPollsDeps
  readonly #groupId: string
  readonly #topicId: TopicId
  /** The waiting `take` calls, in order of arrival. */
  readonly #waiters = new Set<Waiter>()
  /**
   * `take` calls that have timed out. Each ends empty once every leader has reported no records since the call arrived.
   */
  readonly #overdue = new Set<Waiter>()
  /** Each partition's leader when `#sources` was last built. `#sourceOf` maps each partition to its leader's entry. */
  #leaders: readonly NodeId[] = []
  #sourceOf: readonly Source[] = []
  #sources: readonly Source[] = []
  #arrivals = 0
  /** Round-robin position: the partition at which the next lock request begins. */
  #turn = 0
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
   * Locks one record without joining the waiting takes, if there are none, and if this node has the next record of the
   * partition whose turn it is at hand. Otherwise returns null.
   */
  takeAtHand(bytesMax: number): Promise<readonly TakenRecord[]> | null {
    const topicId = this.#topicId
    const partition = this.#turn % (this.#deps.storage.topicById(topicId)?.partitions.length ?? 1)
    if (this.#waiters.size > 0) return null
    const taking = this.#deps.leaders.lockAtHand(this.#groupId, { topicId, partition }, bytesMax)
    if (taking !== null) this.#turn = partition + 1
    return taking
  }

  take(take: PooledTake): Promise<readonly TakenRecord[] | Refused> {
    // Fail the take if a leader does not respond, so that the client tries another node, which may reach that leader.
    // Without an error the client would stay here while other partitions have records.
    const silent = this.#sources.find(source => source.silences >= silencesMax)
    if (silent !== undefined) {
      silent.silences = 0
      return Promise.resolve(leaderSilent)
    }
    const { recordsMax, bytesMax, waitMs, signal } = take
    return new Promise(resolve => {
      const abort = () => waiter.end([])
      const end: Waiter['end'] = result => {
        this.#waiters.delete(waiter)
        this.#overdue.delete(waiter)
        waiter.timer?.cancel()
        signal?.removeEventListener('abort', abort)
        resolve(result)
      }
      const waiter: Waiter = {
        recordsMax,
        bytesMax,
        number: ++this.#arrivals,
        graceUntilMs: this.#deps.clock.monotonicMs() + leaderlessMsMax,
        timer: null,
        isAtLeader: false,
        end,
      }
      // A leader that was not watched while no client was waiting may have received new records.
      if (this.#waiters.size === 0)
        for (const source of this.#sources) source.mayHaveRecords ||= !source.isWatched && source.failure === null
      this.#waiters.add(waiter)
      signal?.addEventListener('abort', abort)
      if (waitMs > 0) this.#postpone(waiter, waitMs)
      else this.#overdue.add(waiter)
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
    this.#guard(
      Promise.resolve().then(() => {
        this.#isScheduled = false
        this.#step()
      }),
    )
  }

  #step(): void {
    if (!this.#followLeaders()) {
      this.endAll(topicGone)
      return
    }
    const drainedThrough = Math.min(...this.#sources.map(source => source.drainedThrough))
    let newestOverdue = 0
    for (const waiter of this.#overdue) {
      if (waiter.isAtLeader) continue
      if (waiter.number <= drainedThrough) this.#endEmpty(waiter)
      else newestOverdue = Math.max(newestOverdue, waiter.number)
    }
    const first =
      this.#next(source => source.mayHaveRecords) ?? this.#next(source => source.drainedThrough < newestOverdue)
    const free = first === null ? [] : this.#free()
    if (first !== null && free.length > 0) {
      this.#turn = first + 1
      this.#guard(this.#deps.track(this.#lock(this.#sourceOf[first] as Source, first, free)))
    }
    if (this.#waiters.size === 0) return
    for (const source of this.#sources)
      if (!source.mayHaveRecords && !source.isWatched && !source.isLocking) this.#guard(this.#watch(source))
  }

  /** Returns the oldest waiting `take` calls that are not part of a lock request in flight. */
  #free(): Waiter[] {
    const free: Waiter[] = []
    for (const waiter of this.#waiters) if (!waiter.isAtLeader && free.push(waiter) === takesPerRequestMax) break
    return free
  }

  /**
   * Returns the next partition, in round-robin order, whose leader has no lock request in flight and passes
   * `isWorthAsking`.
   */
  #next(isWorthAsking: (source: Source) => boolean): number | null {
    const count = this.#sourceOf.length
    for (let i = 0; i < count; i++) {
      const index = (this.#turn + i) % count
      const source = this.#sourceOf[index] as Source
      if (!source.isLocking && isWorthAsking(source)) return index
    }
    return null
  }

  /**
   * Ends a `take` call that got no records. The result is empty only if no leader failed; otherwise it is that failure.
   */
  #endEmpty(waiter: Waiter): void {
    const failure = this.#sources.find(source => source.failure !== null)?.failure ?? null
    const mayPass = failure?.error === 'NOT_LEADER_OR_FOLLOWER' && this.#deps.clock.monotonicMs() < waiter.graceUntilMs
    if (mayPass) this.#postpone(waiter, watchAgainMs)
    else waiter.end(failure ?? [])
  }

  #postpone(waiter: Waiter, waitMs: number): void {
    this.#overdue.delete(waiter)
    waiter.timer = this.#deps.clock.setTimer(waitMs, () => {
      this.#overdue.add(waiter)
      // A leader's recorded failure may be outdated. A new sequence number makes this call query every leader again.
      if (this.#sources.some(source => source.failure !== null)) waiter.number = ++this.#arrivals
      this.schedule()
    })
  }

  async #lock(source: Source, first: number, waiters: readonly Waiter[]): Promise<void> {
    const at = source.partitions.indexOf(first)
    const partitions = [...source.partitions.slice(at), ...source.partitions.slice(0, at)]
    const arrivals = this.#arrivals
    source.isLocking = true
    // A WatchQueues long poll that completes during the lock request sets this to true again.
    source.mayHaveRecords = false
    for (const waiter of waiters) waiter.isAtLeader = true
    if (waiters.length === takesPerRequestMax) this.schedule()
    try {
      const request = { groupId: this.#groupId, topicId: this.#topicId, partitions, takes: waiters }
      const result = await this.#deps.leaders.lock(request)
      const takes = result?.takes ?? []
      for (const [i, records] of takes.entries()) {
        const waiter = waiters[i] as Waiter
        if (this.#waiters.has(waiter)) waiter.end(records)
        else this.#deps.giveBack(this.#groupId, this.#topicId, records)
      }
      source.failure = failureIn(result)
      source.mayHaveRecords ||= result?.isDrained === false
      // Also treat the leader as empty if it searched without finding a record, for example among records that do not
      // decode. Otherwise the leader could keep a `take` call waiting beyond its timeout.
      if (result?.isDrained !== false || takes.length === 0) source.drainedThrough = arrivals
      if (source.failure !== null && lasting.has(source.failure.error)) this.endAll(source.failure)
    } finally {
      source.isLocking = false
      for (const waiter of waiters) waiter.isAtLeader = false
      this.schedule()
    }
  }

  async #watch(source: Source): Promise<void> {
    const { leaders, clock } = this.#deps
    const { partitions } = source
    source.isWatched = true
    try {
      const response = await leaders.watch({
        groupId: this.#groupId,
        topicId: this.#topicId,
        partitions,
        waitMs: watchMs,
      })
      source.silences = response === null ? source.silences + 1 : 0
      // Send no lock requests to an unresponsive leader, because clients would wait for it while other leaders have
      // records.
      if (failureIn(response) === null) source.mayHaveRecords = true
      else await sleep(clock, watchAgainMs)
    } finally {
      source.isWatched = false
      this.schedule()
    }
  }

  /**
   * Regroups the partitions by leader after a leader change. Returns false if the topic was deleted. Lock requests to
   * former leaders run to completion, and their records are still delivered.
   */
  #followLeaders(): boolean {
    const partitions = this.#deps.storage.topicById(this.#topicId)?.partitions
    if (partitions === undefined) return false
    const known = this.#leaders
    if (partitions.length === known.length && partitions.every(({ leader }, i) => leader === known[i])) return true
    const sources = new Map<NodeId, Source>()
    this.#leaders = partitions.map(({ leader }) => leader)
    this.#sourceOf = this.#leaders.map((leader, index) => {
      const source = sources.get(leader) ?? newSource()
      sources.set(leader, source)
      source.partitions.push(index)
      return source
    })
    this.#sources = [...sources.values()]
    return true
  }

  #guard(work: Promise<void>): void {
    work.catch(error => this.endAll(this.#deps.failed(error)))
  }
}

function newSource(): Source {
  return {
    partitions: [],
    mayHaveRecords: true,
    drainedThrough: 0,
    failure: null,
    isLocking: false,
    isWatched: false,
    silences: 0,
  }
}
