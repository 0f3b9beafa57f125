/** Planted bugs in transactions. The others are in `mutant-list.ts`. */
import type { Mutant } from './mutant.ts'

export const transactionMutants: readonly Mutant[] = [
  {
    name: 'readers of committed records are not told what was aborted',
    scenario: 'transactions',
    seedsMax: 20,
    bug: edit('broker/records/fetch-read.ts', 'await partition.abortedIn(from, end)', '[]'),
  },
  {
    name: 'committed records are read up to the high watermark',
    scenario: 'transactions',
    seedsMax: 20,
    bug: edit(
      'broker/records/fetch-read.ts',
      'const to = want.isCommitted ? lastStableOffset : null',
      'const to = want.isCommitted ? partition.highWatermark : null',
    ),
  },
  {
    name: 'an abort commits the offsets of the transaction',
    scenario: 'transactions',
    seedsMax: 40,
    bug: edit('coordinator/groups/classic/durable.ts', 'staged === undefined || !isCommit', 'staged === undefined'),
  },
  {
    name: 'a replay takes staged offsets for committed ones',
    scenario: 'transactions',
    seedsMax: 100,
    bug: edit(
      'coordinator/state/state-log.ts',
      'to.record(this.#deps.setBack?.(record, offset as Offset) ?? record, producer)',
      'to.record(this.#deps.setBack?.(record, offset as Offset) ?? record, null)',
    ),
  },
  {
    name: 'a rewritten log has lost what was staged',
    scenario: 'transactions',
    seedsMax: 200,
    bug: edit('coordinator/state/state-log.ts', 'of staged?.() ?? []) {', 'of [] as LiveStaged<R>[]) {'),
  },
  {
    name: 'a batch that comes late opens a transaction',
    scenario: 'transactions',
    seedsMax: 40,
    bug: edit(
      'broker/records/transactional-appends.ts',
      'queue === undefined && this.#isOpen(asked)',
      'queue === undefined',
    ),
  },
  {
    name: 'a late copy of a stored batch makes the next batch out of order',
    scenario: 'transactions',
    seedsMax: 20,
    bug: edit('engine/partition/missed-batches.ts', ' && isStored?.(missed.sequence) !== true', ''),
  },
  {
    name: 'a batch is appended on an answer that its marker has overtaken',
    scenario: 'transactions',
    seedsMax: 100,
    bug: edit(
      'coordinator/transactions/verifications.ts',
      'question.isOvertaken = true',
      'question.isOvertaken = false',
    ),
  },
  {
    name: 'a late EndTxn ends the next transaction',
    scenario: 'transactions',
    seedsMax: 60,
    bug: edit('coordinator/transactions/end.ts', "return isPresent ? 'decide' : 'PRODUCER_FENCED'", "return 'decide'"),
  },
  {
    name: 'a transaction is over before its markers are written',
    scenario: 'transactions',
    seedsMax: 60,
    bug: edit('coordinator/transactions/writes.ts', '|| unmarked.size > 0 ', ''),
  },
  {
    name: 'offsets are told that a transaction may still change',
    scenario: 'transactions',
    seedsMax: 100,
    bug: edit(
      'coordinator/groups/classic/queries.ts',
      '!requireStable || !isUnstable(group, topic, partition)',
      'true',
    ),
  },
  {
    name: 'a member of the past commits in a transaction',
    scenario: 'transactions',
    seedsMax: 100,
    bug: edit('coordinator/groups/classic/offsets.ts', ': stagingError(group, asked)', ": 'NONE'"),
  },
  {
    name: 'a restart forgets which transactions were open',
    scenario: 'transactions',
    seedsMax: 60,
    bug: edit('log/producers/producer-table.ts', 'row.transactionStart as Offset | -1', '-1'),
  },
  {
    name: 'what a restore left open is aborted, whatever its coordinator knows',
    scenario: 'lost-markers',
    seedsMax: 100,
    bug: edit('coordinator/transactions/dangling-transactions.ts', 'areCommitted[i] === true)', 'false)'),
  },
  {
    name: 'what a restore left open stays open',
    scenario: 'lost-markers',
    seedsMax: 40,
    bug: edit(
      'coordinator/transactions/dangling-transactions.ts',
      'if (left.length === 0) return true',
      'if (left.length >= 0) return true',
    ),
  },
]

function edit(file: string, find: string, replace: string): Mutant['bug'] {
  return { edits: [{ file: `src/${file}`, find, replace }] }
}
