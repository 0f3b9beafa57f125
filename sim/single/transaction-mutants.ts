/** Planted bugs in transactions. The others are in `mutant-list.ts`. */
import type { Mutant } from './mutant.ts'

export const transactionMutants: readonly Mutant[] = [
  {
    name: 'read_committed fetches omit the list of aborted transactions',
    scenario: 'transactions',
    seedsMax: 20,
    bug: edit('broker/records/fetch-read.ts', 'await partition.abortedIn(from, end)', '[]'),
  },
  {
    name: 'read_committed fetches read up to the high watermark',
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
    name: 'a replay treats pending transactional offsets as committed',
    scenario: 'transactions',
    seedsMax: 100,
    bug: edit(
      'coordinator/state/state-log.ts',
      'to.record(this.#deps.setBack?.(record, offset as Offset) ?? record, producer)',
      'to.record(this.#deps.setBack?.(record, offset as Offset) ?? record, null)',
    ),
  },
  {
    name: 'a rewrite of the offsets log loses pending transactional offsets',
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
    name: 'a late duplicate of a stored batch makes the next batch out of order',
    scenario: 'transactions',
    seedsMax: 20,
    bug: edit('engine/partition/missed-batches.ts', ' && isStored?.(missed.sequence) !== true', ''),
  },
  {
    name: 'a batch is appended although its transaction’s marker overtook the verification',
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
    name: 'OffsetFetch with requireStable returns offsets that a transaction may still change',
    scenario: 'transactions',
    seedsMax: 100,
    bug: edit(
      'coordinator/groups/classic/queries.ts',
      '!requireStable || !isUnstable(group, topic, partition)',
      'true',
    ),
  },
  {
    name: 'a member of an old generation commits offsets in a transaction',
    scenario: 'transactions',
    seedsMax: 100,
    bug: edit('coordinator/groups/classic/offsets.ts', ': stagingError(group, asked)', ": 'NONE'"),
  },
  {
    name: 'a restart forgets which transactions were open',
    scenario: 'transactions',
    seedsMax: 60,
    bug: edit('log/producers/producer-schema.ts', 'row.transactionStart as Offset | -1', '-1'),
  },
  {
    name: 'transactions that a restore left open are aborted, whatever their coordinator decided',
    scenario: 'lost-markers',
    seedsMax: 100,
    bug: edit('coordinator/transactions/dangling-transactions.ts', 'areCommitted[i] === true)', 'false)'),
  },
  {
    name: 'transactions that a restore left open stay open',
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
