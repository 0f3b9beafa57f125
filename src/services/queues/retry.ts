/**
 * Retries dead letters by requeuing their original offsets. No record is copied, so other groups see no duplicates.
 * A job that retention has deleted is delivered from its letter (`revived-jobs.ts`).
 *
 * An internal group consumes the dead-letter topic as a queue. That group's state shows durably which dead letters were
 * retried, and lets two retries run concurrently. A dead letter is acknowledged only after its record is requeued, so
 * after a crash in between it comes again, and the job's queue skips it (`queues/retried.ts`). A retry succeeds only when no earlier dead letter remains; a previous, failed
 * retry may still hold locks on some.
 */

import { addressOf, outdatedAmong } from '../../broker/queues/dead-letters.ts'
import type { NamedLetter } from '../../broker/queues/revived-jobs.ts'
import { retryGroupPrefix } from '../../coordinator/groups/model/internal-groups.ts'
import type { QueueStorage } from '../../coordinator/groups/share/queue-storage.ts'
import type { Done, Refused } from '../../engine/api/refusals.ts'
import { failure, failureIn, leaderSilent } from '../../engine/api/refusals.ts'
import type { Storage, Topic } from '../../engine/api/storage.ts'
import { type Clock, sleep } from '../../io/clock.ts'
import { keyHash } from '../../queues/key-order.ts'
import { isOwnLetterTopic } from '../../security/own-letter-topics.ts'
import { kafkaErrorName } from '../../wire/kafka-errors.ts'
import type { QueueLeaderRouter } from './leaders/leader-router.ts'
import { withAction } from './leaders/messages.ts'
import type { JobAddress, JobPosition, Retried, TakenRecord } from './model/api.ts'
import type { JobHandles } from './node/job-handles.ts'
import { replacedAmong } from './replaced-jobs.ts'

export interface DeadLetterRetryDeps {
  readonly storage: Storage
  readonly clock: Clock
  readonly queueStorage: QueueStorage
  readonly leaders: Pick<QueueLeaderRouter, 'describe' | 'lock' | 'retry' | 'acknowledge' | 'changeJobs'>
  readonly handles: Pick<JobHandles, 'find'>
  /** The letters are handled without requeuing their jobs. */
  readonly discards: boolean
  /** In each partition, the work stops before the first dead letter with a later timestamp than this. */
  readonly diedUntilMs: number
  /** Returns the authorization error if the caller may not read the topic, otherwise null. */
  refuseSource(topic: string): Refused | null
}

export type OneLetter = { readonly job: JobAddress; readonly letter: JobPosition }

export type Letter = Pick<TakenRecord, 'partition' | 'offset' | 'key' | 'value' | 'headers'>

/** The dead letters whose original records are in one partition. */
interface Named {
  readonly topic: Topic
  readonly partition: number
  readonly jobs: { readonly offset: number; readonly letterEpoch: number; readonly letter: Letter }[]
}

const take = { recordsMax: 1_000, bytesMax: 4 << 20 }
/** How long to wait for a concurrent retry to finish the dead letters that it has locked. */
const lockedMsMax = 2_000
const lockedAgainMs = 100
const lettersLocked = failure(
  'REQUEST_TIMED_OUT',
  'Some dead letters are locked by another retry, which is running or has failed; try again when its locks have ended.',
)

/** `run` chooses the letters. */
export async function retryDeadLetters(
  deps: DeadLetterRetryDeps,
  groupId: string,
  letterTopic: Topic,
  run: (retry: DeadLetterRetry) => Promise<Refused | null>,
): Promise<Done<Retried>> {
  const retry = new DeadLetterRetry(deps, groupId, letterTopic)
  const failed = await run(retry)
  const { retried, skipped } = retry
  if (failed === null) return { error: 'NONE', retried, skipped }
  return retried === 0
    ? failed
    : failure(
        failed.error,
        `${failed.message} Before that, ${retried} records were ${deps.discards ? 'discarded' : 'retried'}.`,
      )
}

export const isLetterOf = (job: JobAddress, address: JobAddress | null): boolean =>
  address?.topic === job.topic && address.partition === job.partition && address.offset === job.offset

export class DeadLetterRetry {
  retried = 0
  skipped = 0
  readonly #deps: DeadLetterRetryDeps
  readonly #groupId: string
  readonly #letterTopic: Topic
  /** Where the work ends in each partition. */
  readonly #ends: number[] = []
  readonly #letterQueues: { readonly groupId: string; readonly topicId: Topic['id'] }

  constructor(deps: DeadLetterRetryDeps, groupId: string, letterTopic: Topic) {
    this.#deps = deps
    this.#groupId = groupId
    this.#letterTopic = letterTopic
    this.#letterQueues = { groupId: retryGroupPrefix + groupId, topicId: letterTopic.id }
  }

  async run(): Promise<Refused | null> {
    // Get all end offsets first: a retried record may fail again immediately, and its new dead letter belongs to the
    // next retry.
    const responses = await Promise.all(
      this.#letterTopic.partitions.map(({ index }) =>
        this.#deps.leaders.describe({ ...this.#letterQueues, partitions: [{ partition: index, isStored: false }] }),
      ),
    )
    for (const [index, response] of responses.entries()) {
      const told = response?.partitions[0] ?? null
      this.#ends[index] = told?.endOffset ?? 0
      const failed = failureIn(response) ?? failureIn(told) ?? (await this.#partition(index))
      if (failed !== null) return failed
    }
    const untilMs = this.#deps.clock.monotonicMs() + lockedMsMax
    for (const [index, end] of this.#ends.entries()) {
      const failed = end === 0 ? null : await this.#leftByOthers(index, untilMs)
      if (failed !== null) return failed
    }
    return null
  }

  /** Locks the one letter, so that concurrent retries requeue its job once. */
  async runOne(job: JobAddress, { partition, offset }: JobPosition): Promise<Refused | null> {
    const { leaders, clock } = this.#deps
    if (partition >= this.#letterTopic.partitions.length) return null
    for (const untilMs = clock.monotonicMs() + lockedMsMax; ; await sleep(clock, lockedAgainMs)) {
      const result = await leaders.lock({ ...this.#letterQueues, partitions: [partition], takes: [take], only: offset })
      if (result === null || result.errorCode !== 0 || result.isDrained) return failureIn(result)
      const records = result.takes[0] ?? []
      if (records.length === 0 && clock.monotonicMs() >= untilMs) return lettersLocked
      if (records.length === 0) continue
      const handled = new Set<TakenRecord>()
      const named = records.filter(letter => isLetterOf(job, addressOf(letter)))
      const failed = await this.#revive(named, handled)
      const notStored = await this.#acknowledge(records, handled)
      return failed ?? notStored
    }
  }

  /**
   * Discards the jobs of some letters, and then cancels those letters. It locks none, because a take would keep returning
   * the other letters. The job's queue decides between this and a concurrent retry, as it does for a letter that comes twice.
   */
  async discard(letters: readonly Letter[]): Promise<Refused | null> {
    const failed = await this.#revive(letters, new Set())
    if (failed !== null) return failed
    for (const [partition, some] of Map.groupBy(letters, letter => letter.partition)) {
      const offsets = some.map(({ offset }) => offset)
      const done = await this.#deps.leaders.changeJobs(
        { ...this.#letterQueues, partition },
        { to: 'cancelled', offsets },
      )
      if (done.error !== 'NONE') return done
    }
    return null
  }

  /** Waits until other retries have finished the dead letters below the end, and takes over any that they release. */
  async #leftByOthers(index: number, untilMs: number): Promise<Refused | null> {
    const { leaders, clock } = this.#deps
    for (;;) {
      const response = await leaders.describe({
        ...this.#letterQueues,
        partitions: [{ partition: index, isStored: true }],
      })
      const told = response?.partitions[0] ?? null
      const unknown = failureIn(response) ?? failureIn(told)
      if (unknown !== null || told === null) return unknown
      // Check the counts too: behind an open transaction, the start offset stays below the end although no dead letter is
      // left to take.
      if (told.startOffset >= this.#ends[index]! || told.ready + told.locked + told.delayed === 0) return null
      if (clock.monotonicMs() >= untilMs) return lettersLocked
      await sleep(clock, lockedAgainMs)
      const failed = await this.#partition(index)
      if (failed !== null) return failed
    }
  }

  async #partition(index: number): Promise<Refused | null> {
    for (let isOver = this.#ends[index] === 0; !isOver; ) {
      const result = await this.#deps.leaders.lock({ ...this.#letterQueues, partitions: [index], takes: [take] })
      const records = result?.takes[0] ?? []
      const tooNew = records.filter(({ timestampMs }) => timestampMs > this.#deps.diedUntilMs)
      const end = Math.min(this.#ends[index]!, ...tooNew.map(({ offset }) => offset))
      this.#ends[index] = end
      const handled = new Set<TakenRecord>()
      const failed =
        failureIn(result) ??
        (await this.#revive(
          records.filter(({ offset }) => offset < end),
          handled,
          !this.#deps.discards,
        ))
      const notStored = await this.#acknowledge(records, handled)
      if (failed !== null || notStored !== null) return failed ?? notStored
      isOver = result?.isDrained === true || handled.size < records.length
    }
    return null
  }

  /** Requeues the records of the dead letters. Adds to `handled` the dead letters that need no further retry. */
  async #revive(letters: readonly Letter[], handled: Set<Letter>, skipsReplaced = false): Promise<Refused | null> {
    const { storage, queueStorage, handles, refuseSource, discards } = this.#deps
    if (letters.length === 0) return null
    // Catch up with the metadata first, because a dead letter whose source topic is unknown to this node is skipped
    // permanently.
    if (!(await storage.catchUp())) return leaderSilent
    const { error, queues } = await queueStorage.summaries(this.#groupId)
    if (error !== 'NONE' && error !== 'GROUP_ID_NOT_FOUND')
      return failure(error, `The coordinator of ${this.#groupId} does not respond; try again.`)
    const isOutdated = outdatedAmong(queues)
    const named = new Map<string, Named>()
    for (const letter of letters) {
      const address = addressOf(letter)
      // Skip other groups' dead letters; groups may share a dead-letter topic.
      if (address?.groupId !== this.#groupId) {
        handled.add(letter)
        continue
      }
      const refusal = refuseSource(address.topic)
      if (refusal !== null) return refusal
      const { partition, offset } = address
      const topic = storage.topicByName(address.topic)
      if (topic === undefined || isOutdated(topic, address)) {
        this.skipped++
        handled.add(letter)
        continue
      }
      const key = `${partition} ${topic.name}`
      const ofPartition = named.get(key) ?? { topic, partition, jobs: [] }
      named.set(key, ofPartition)
      const epoch = address.origin?.ownerEpoch ?? -1
      ofPartition.jobs.push({ offset, letterEpoch: Number.isSafeInteger(epoch) ? epoch : -1, letter })
    }
    const failures = await Promise.all(
      [...named.values()].map(async one => {
        const queue = { groupId: this.#groupId, topicId: one.topic.id, partition: one.partition }
        const found = await replacedAmong(handles, queue, skipsReplaced ? one.jobs : [])
        if (found.error !== 'NONE') return found
        const { replaced } = found
        return (
          (await this.#send({ ...one, jobs: one.jobs.filter(job => !replaced.has(job)) }, discards, handled)) ??
          this.#send({ ...one, jobs: [...replaced] }, true, handled)
        )
      }),
    )
    return failures.find(failed => failed !== null) ?? null
  }

  async #send({ topic, partition, jobs }: Named, discards: boolean, handled: Set<Letter>): Promise<Refused | null> {
    if (jobs.length === 0) return null
    // A tenant can write any letter to its own topic. That content must not become a job outside the tenant.
    const { tenants } = this.#deps.storage.security.state
    const isCrossing =
      !isOwnLetterTopic(this.#letterTopic.name) &&
      tenants.ofTopic(topic.name) !== tenants.ofTopic(this.#letterTopic.name)
    const copies = isCrossing || discards ? [] : jobs.flatMap(({ letter, offset }) => this.#copyIn(letter, offset))
    const response = await this.#deps.leaders.retry({
      groupId: this.#groupId,
      topicId: topic.id,
      partition,
      offsets: jobs.map(({ offset }) => offset),
      letterEpochs: jobs.map(({ letterEpoch }) => letterEpoch),
      letters: copies,
      discards,
    })
    if (response === null || response.errorCode !== 0) return failureIn(response)
    const retried = discards === this.#deps.discards ? response.retried : 0
    this.retried += retried
    this.skipped += jobs.length - retried
    for (const { letter } of jobs) handled.add(letter)
    return null
  }

  /** A letter without a key and a value may have been written without its record's content. */
  #copyIn({ key, value, partition: letterPartition, offset: letterOffset }: Letter, offset: number): NamedLetter[] {
    if (key === null && value === null) return []
    return [
      {
        offset,
        key: key === null ? -1 : keyHash(key),
        letterTopicId: this.#letterTopic.id,
        letterPartition,
        letterOffset,
      },
    ]
  }

  async #acknowledge(records: readonly TakenRecord[], handled: ReadonlySet<TakenRecord>): Promise<Refused | null> {
    if (records.length === 0) return null
    const receipts = records.map(record => withAction(record, handled.has(record) ? 'accept' : 'giveBack'))
    const response = await this.#deps.leaders.acknowledge({ ...this.#letterQueues, receipts, mayWait: false })
    if (response === null) return leaderSilent
    const code = response.errorCodes.find(errorCode => errorCode !== 0)
    const message = 'It was not stored which letters were retried; try again when their locks have ended.'
    return failureIn(response) ?? (code === undefined ? null : failure(kafkaErrorName(code), message))
  }
}
