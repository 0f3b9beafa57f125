/**
 * Commits the offsets of one assignment in transactions, together with their output.
 *
 * A certain abort leaves the position where it was, so the task is simply tried again. After any other failure the
 * position in memory may be wrong. The assignment then commits nothing more, and the member joins again, which rewinds
 * it to the group's stable offsets.
 */
import { TidelogError } from '../../../base/errors.ts'
import type { KafkaRecord } from '../../../wire/records.ts'
import { ProduceError, TransactionError } from '../api/errors.ts'
import type { Generation } from '../groups/generation.ts'
import type { Commit } from '../groups/offsets.ts'
import type { OpenTransaction } from '../transactions/transaction.ts'
import type { Ending, Transactor } from '../transactions/transactor.ts'
import type { RunningAttempt } from './attempt.ts'
import type { PartitionWork } from './partition-work.ts'

export interface WorkCommit extends Commit {
  readonly work: PartitionWork
}

export class ExactlyOnce {
  /** Once set, no position of this assignment is committed. */
  isRewinding = false
  hasCommitted = false
  readonly #transactor: Transactor
  readonly #generation: Generation

  constructor(transactor: Transactor, generation: Generation) {
    this.#transactor = transactor
    this.#generation = generation
  }

  /** Runs the attempt in a transaction that also commits the offset after its task. */
  async runAttempt(attempt: RunningAttempt, body: (transaction: OpenTransaction) => unknown): Promise<void> {
    const { work, task } = attempt
    const { topic, partition } = work.cursor
    const commits = async (transaction: OpenTransaction) => {
      await body(transaction)
      // A batch may span leader epochs. With its first one, the next owner would take the rest for a truncated tail.
      const end = { offset: (task.records.at(-1) as KafkaRecord).offset + 1, epoch: work.cursor.taken.epoch }
      // After a seek in the handler, the position is the one that it asked for, once that is known.
      if (task.isDone) work.beforeSeek = end
      const after = task.isDone ? work.position : end
      return after === null ? [] : [{ topic, partition, offset: after.offset, epoch: after.epoch, work }]
    }
    await this.#run(commits, attempt.signal, task.dead !== null, () => {
      // The dispatcher has given up on an attempt that timed out, and may already try its task again.
      if (attempt.isOver) this.#rewind()
      else if (!task.isDone) work.finish(task)
    })
  }

  /** Commits positions that have moved without output. They are read in the transaction, when no other is open. */
  commitPositions(commits: () => readonly WorkCommit[]): Promise<void> {
    return this.#run(
      async () => commits(),
      this.#generation.over,
      false,
      () => {},
    )
  }

  async #run(
    body: (transaction: OpenTransaction) => Promise<readonly WorkCommit[]>,
    signal: AbortSignal,
    isLetter: boolean,
    onCommitted: () => void,
  ): Promise<void> {
    let commits: readonly WorkCommit[] = []
    let isOffsetsStep = false
    let open: OpenTransaction | null = null
    const hasTimedOut = () => open?.signal.reason?.code === 'TIMED_OUT'
    const onEnd = (ending: Ending) => {
      if (ending === 'unknown' || (ending === 'aborted' && isOffsetsStep)) this.#rewind()
      // A timeout counts against the record only if the handler was not waiting for a broker.
      if (ending === 'aborted' && hasTimedOut() && open?.wasWaiting) this.#rewind()
      if (ending !== 'committed') return
      for (const { work, offset } of commits) work.committed = offset
      this.hasCommitted = true
      onCommitted()
    }
    const perform = async (transaction: OpenTransaction) => {
      if (this.isRewinding) throw new TidelogError('CANCELLED', "The consumer goes back to its group's offsets.")
      open = transaction
      commits = await body(transaction)
      await transaction.seal()
      transaction.signal.throwIfAborted()
      isOffsetsStep = true
      if (commits.length > 0)
        await transaction.commitOffsets(this.#generation, commits).catch(error => transaction.fail(error))
    }
    try {
      await this.#transactor.run(perform, { signal, onEnd })
    } catch (error) {
      if (!(error instanceof TransactionError)) throw error
      const isHandlers = isRecordsFault(error.cause) || (hasTimedOut() && error.code === 'TIMED_OUT')
      // A denied dead letter waits, as it does without transactions.
      const mayWait = isLetter && error.brokerError === 'TOPIC_AUTHORIZATION_FAILED'
      if (!isHandlers && !mayWait) this.#onFailure(error, signal)
      throw error
    }
  }

  /** A failure of the transaction itself must not count against the record, or an outage would make dead letters. */
  #onFailure(error: TransactionError, signal: AbortSignal): void {
    if (error.code === 'FENCED' || error.code === 'CONFIG' || isDenial(error)) this.#generation.fail(error)
    if (error.cause !== signal.reason || error.code === 'FENCED') this.#rewind()
  }

  #rewind(): void {
    this.isRewinding = true
    this.#generation.end()
  }
}

/** An output record that was refused, and not one that an outage has kept from its partition. */
const isRecordsFault = (cause: unknown) =>
  cause instanceof ProduceError &&
  ['USAGE', 'INVALID_RECORD', 'TOO_LARGE', 'NOT_FOUND', 'REFUSED'].includes(cause.code) &&
  !/TXN|TRANSACTION|AUTH/.test(cause.brokerError ?? '') &&
  cause.outcomes.every(({ status }) => status !== 'unknown')

const isDenial = ({ brokerError = '' }: TransactionError) =>
  /AUTHORIZATION_FAILED|AUTHENTICATION_FAILED|FENCED_INSTANCE_ID|INVALID_TRANSACTION_TIMEOUT/.test(brokerError)
