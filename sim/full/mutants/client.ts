/** Planted bugs in the client `tidelog/kafka`. */
import type { Edit } from '../../single/mutant.ts'
import type { NodesMutant } from './mutant.ts'

const edit = (file: string, find: string, replace: string): Edit => ({
  file: `src/clients/kafka/${file}`,
  find,
  replace,
})
const queue = 'producing/partition-queue.ts'
const transactor = 'transactions/transactor.ts'
const exactlyOnce = 'consuming/exactly-once.ts'
const work = 'consuming/partition-work.ts'

const mutants: readonly Omit<NodesMutant, 'seedsMax'>[] = [
  {
    name: 'a batch of unknown outcome gets new sequence numbers',
    scenario: 'client-connections',
    kinds: ['duplicate'],
    edits: [
      edit(queue, 'filter(mayBeStored)) {', "filter(({ state }) => state.is === 'stored')) {"),
      edit(queue, 'if (!isSequenceLost) return', ''),
    ],
  },
  {
    name: 'a batch whose response is lost counts as not stored',
    scenario: 'client-connections',
    kinds: ['refused write is visible', 'duplicate'],
    edits: [edit(queue, "is: 'failed', failure, doubt }", "is: 'failed', failure }")],
  },
  {
    name: 'a refused record fails its whole batch',
    scenario: 'client-calm',
    kinds: ['good record fails'],
    edits: [edit(queue, '!isContent || half === 0', 'true')],
  },
  {
    name: 'a call overtakes one whose codec is slow',
    scenario: 'client-calm',
    kinds: ['out of order'],
    edits: [
      edit(
        'producing/producer.ts',
        'call.entries === null || call.cancelled !== null) return',
        'call.entries === null || call.cancelled !== null) continue',
      ),
    ],
  },
  {
    name: "close leaves the producer's timer",
    scenario: 'client-members',
    kinds: ['leak'],
    edits: [edit('producing/producer.ts', 'this.#deadlines.clear()', '')],
  },
  {
    name: 'a failed fetch refreshes no metadata',
    scenario: 'client-connections',
    kinds: ['stuck group', 'stuck reader'],
    edits: [edit('reading/fetcher.ts', 'this.#refresher.refresh(cursor.topic)', '')],
  },
  {
    name: 'aborted records are delivered',
    scenario: 'client-transactions',
    kinds: ['aborted read'],
    edits: [edit('reading/fetched-batches.ts', 'isControl || isAborted', 'isControl')],
  },
  {
    name: 'a read from the middle of a batch delivers its start',
    scenario: 'client-members',
    kinds: ['wrong read'],
    edits: [edit('reading/fetched-batches.ts', 'record.offset < from', 'false')],
  },
  {
    name: 'a commit passes a record whose handler still runs',
    scenario: 'client-members',
    kinds: ['commit passes a record'],
    edits: [edit(work, 'return this.#window[0] as Task', 'return this.#window.at(-1) as Task')],
  },
  {
    name: 'a commit does not wait for the dead letter',
    scenario: 'client-connections',
    kinds: ['commit passes a record'],
    edits: [edit('consuming/dispatcher.ts', 'this.#writing.add(attempt)', 'this.#onSuccess(attempt)')],
  },
  {
    name: 'records of one key run side by side',
    scenario: 'client-members',
    kinds: ['handled out of order'],
    edits: [edit(work, 'if (predecessor === undefined)', 'if (true)')],
  },
  {
    name: 'a member gives up its partitions without a commit',
    scenario: 'client-calm',
    kinds: ['handled twice'],
    edits: [edit('consuming/consumer.ts', 'assignment.commitLast(signal)', 'Promise.resolve()')],
  },
  {
    name: 'a handler that outlasts a rebalance gives up its key and its slot',
    scenario: 'client-members',
    kinds: ['handled out of order', 'too many handlers'],
    edits: [edit('consuming/late-handlers.ts', 'if (this.#isClosed || ', 'if (true || ')],
  },
  {
    name: 'a member does not notice that its event loop was blocked',
    scenario: 'client-blocking-calm',
    kinds: ['partitions lost'],
    edits: [edit('groups/session.ts', 'nowMs - this.#checkMs > stallMs', 'false')],
  },
  {
    name: 'a consumer opens a batch of each partition at once',
    scenario: 'client-wide',
    kinds: ['memory'],
    edits: [edit('reading/budget.ts', 'this.openBytes < bytesMax.open', 'true')],
  },
  {
    name: "a group's leader does not notice an added partition",
    scenario: 'client-minutes',
    kinds: ['stuck group'],
    edits: [edit('groups/classic-member.ts', 'before; isAssigned(counts)', 'before; true')],
  },
  {
    name: 'a postponed record counts as handled',
    scenario: 'client-members',
    kinds: ['commit passes a record', 'handled out of order'],
    edits: [edit('consuming/dispatcher.ts', 'if (attempt.postponedMs === null)', 'if (true)')],
  },
  {
    name: 'a consumer is ready before its start is fixed',
    scenario: 'client-members',
    kinds: ['missed after ready'],
    edits: [
      edit(
        'consuming/consumer.ts',
        'this.#needsStarts = settings.from',
        'this.#ready.reach(); this.#needsStarts = settings.from',
      ),
    ],
  },
  {
    name: 'a read has caught up when it has fetched its records',
    scenario: 'client-members',
    kinds: ['wrong read'],
    edits: [edit('reading/reader.ts', 'cursor.taken.offset < stopAt', 'cursor.fetched.offset < stopAt')],
  },
  {
    name: 'a pattern finds no later topic',
    scenario: 'client-calm',
    kinds: ['stuck group'],
    edits: [edit('groups/subscription.ts', 'this.#patterns.length === 0 ? Number', 'true ? Number')],
  },
  {
    name: 'a member confirms its new assignment before its last commit',
    scenario: 'client-calm-848',
    kinds: ['handled twice'],
    edits: [
      edit(
        'groups/heartbeat-member.ts',
        'this.#target = share',
        'this.#target = this.#owned = share; this.#isDue = true',
      ),
    ],
  },
  {
    name: 'a producer keeps its epoch after a repeated EndTxn',
    scenario: 'client-once-late',
    kinds: ['aborted transaction is visible', 'torn transaction', 'duplicate output'],
    edits: [edit(transactor, '      attemptIn(epoch, async', '      attemptIn({ ...epoch }, async')],
  },
  {
    name: 'a consumer does not rewind after a commit of unknown outcome',
    scenario: 'client-once-connections',
    kinds: ['duplicate output'],
    edits: [edit(exactlyOnce, "if (fault === 'callback')", "if (fault === 'callback' || error.outcome === 'unknown')")],
  },
  {
    name: 'a batch that spans leader epochs commits the first of them',
    scenario: 'client-once-zombies',
    kinds: ['duplicate output', 'wrong epoch'],
    edits: [edit(exactlyOnce, 'epoch: work.cursor.taken.epoch', 'epoch: task.epoch')],
  },
  {
    name: 'a commit whose response is lost counts as aborted',
    scenario: 'client-once-connections',
    kinds: ['aborted transaction is visible'],
    edits: [edit(transactor, 'return end.wasRepeated', 'return false')],
  },
  {
    name: 'a producer asks for a new epoch without its old one',
    scenario: 'client-once-zombies',
    kinds: ['zombie takes its id back'],
    edits: [edit(transactor, ', ...former?.identity }', ' }')],
  },
]

export const clientMutants: readonly NodesMutant[] = mutants.map(mutant => ({ ...mutant, seedsMax: 20 }))
