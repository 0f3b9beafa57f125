/**
 * Commits the offsets of one assignment in transactions, together with their output.
 *
 * An abort by the handler or its output leaves the position where it was, so the task is simply tried again. After any
 * other failure the position in memory may be wrong. The assignment then commits nothing more, and the member joins
 * again, which rewinds it to the group's stable offsets.
 */
import { TidelogError } from '../../../base/errors.ts'
import { onAbort } from '../../../base/on-abort.ts'
import type { KafkaRecord } from '../../../wire/records.ts'
import type { Generation } from '../groups/generation.ts'
import type { Commit } from '../groups/offsets.ts'
import type { Fault } from '../transactions/faults.ts'
import type { OpenTransaction } from '../transactions/transaction.ts'
import type { Transactor } from '../transactions/transactor.ts'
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
  runAttempt(attempt: RunningAttempt, body: (transaction: OpenTransaction) => unknown): Promise<void> {
    const { work, task } = attempt
    const { topic, partition } = work.cursor
    const commits = async (transaction: OpenTransaction) => {
      const { signal } = transaction
      onAbort(signal, () => {
        attempt.isOverdue = transaction.isOverdue
        attempt.abort(signal.reason)
      })
      await body(transaction)
      // A batch may span leader epochs. With its first one, the next owner would take the rest for a truncated tail.
      const end = { offset: (task.records.at(-1) as KafkaRecord).offset + 1, epoch: work.cursor.taken.epoch }
      // After a seek in the handler, the position is the one that it asked for, once that is known.
      const { offset, epoch } = (task.isDone && work.cursor.start === null && work.position) || end
      return [{ topic, partition, offset, epoch, source: work.source, work }]
    }
    return this.#run(commits, attempt)
  }

  /** Commits positions that have moved without output. They are read in the transaction, when no other is open. */
  commitPositions(commits: () => readonly WorkCommit[]): Promise<void> {
    return this.#run(async () => commits(), null)
  }

  #run(
    body: (transaction: OpenTransaction) => Promise<readonly WorkCommit[]>,
    attempt: RunningAttempt | null,
  ): Promise<void> {
    let commits: readonly WorkCommit[] = []
    const perform = async (transaction: OpenTransaction) => {
      if (this.isRewinding) throw new TidelogError('CANCELLED', "The consumer goes back to its group's offsets.")
      commits = await body(transaction)
      await transaction.seal()
      transaction.signal.throwIfAborted()
      if (commits.length > 0)
        await transaction.commitOffsets(this.#generation, commits).catch(error => transaction.fail(error))
    }
    const onEnd = (fault: Fault | null, error: unknown) =>
      fault === null ? this.#onCommit(commits, attempt) : this.#onFault(fault, error, attempt)
    return this.#transactor.run(perform, { signal: attempt?.signal ?? this.#generation.over, onEnd })
  }

  #onCommit(commits: readonly WorkCommit[], attempt: RunningAttempt | null): void {
    for (const { work, offset, epoch } of commits) {
      work.committed = offset
      // While a seek is being looked up, the position is this one. Any other would repeat or skip an output.
      work.beforeSeek = { offset, epoch }
    }
    this.hasCommitted = true
    // The dispatcher has given up on an attempt that timed out, and may already try its task again.
    if (attempt?.isOver) this.#rewind()
    else if (attempt?.task.isDone === false) attempt.work.finish(attempt.task)
  }

  /** Only the handler's own fault may count against the record, or an outage would make dead letters. */
  #onFault(fault: Fault, error: unknown, attempt: RunningAttempt | null): void {
    if (fault === 'callback') return
    // A denied dead letter waits, as it does without transactions.
    const mayWait = fault === 'output' || (fault === 'denial' && attempt?.task.dead != null)
    if (!mayWait && fault !== 'transaction') this.#generation.fail(error)
    // The dispatcher has already counted an attempt that timed out, which only a rewind undoes.
    if (mayWait && attempt?.isOver === false) attempt.isOutputAtFault = true
    else this.#rewind()
  }

  #rewind(): void {
    this.isRewinding = true
    this.#generation.end()
  }
}
