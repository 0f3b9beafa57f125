/**
 * A restore takes over all journals before it looks at anything else. That fences their writers, if they still run, and leaves stored segments
 * like any that are whole in the store.
 */
import { TidelogError } from '../../base/errors.ts'
import { sideBySide } from '../../base/side-by-side.ts'
import { closeJournal, followJournals, takeIn } from '../../cluster/journal-changes.ts'
import type { Metadata } from '../../cluster/metadata.ts'
import type { Taking } from '../restore-io.ts'
import { pendingSegments, takeInCommands, takeOverJournal } from './takeover.ts'

/** Each holds a part of its journal in memory. */
const takeoversMax = 4

/** Changes `state`, and opens no segment. */
export async function takeInJournals(io: Omit<Taking, 'knownOutcomes'>, state: Metadata): Promise<void> {
  const { store, nowMs, warn } = io
  const onLoss = (what: string) => {
    const advice = 'put the object back, or start with --accept-data-loss to continue without its records'
    if (io.acceptDataLoss !== true) throw new TidelogError('CONFIG', `${what}; ${advice}`)
    warn(`${what}; acknowledged records are lost`)
  }
  await sideBySide(takeoversMax, [...state.journals.records.values()], async journal => {
    closeJournal(state, journal.id)
    const pending = pendingSegments(state, journal.id)
    if (pending.length === 0) return
    if (journal.store !== '')
      throw new TidelogError('CONFIG', `journal ${journal.id} is in ${journal.store}, which this node cannot reach`)
    const taken = await takeOverJournal({ ...io, journalStore: store, onLoss }, journal, pending)
    for (const command of takeInCommands(journal.id, taken, nowMs, () => null)) {
      const outcome = takeIn(state, command)
      if (!outcome.ok) throw new TidelogError('CORRUPT', `journal ${journal.id} cannot be taken in: ${outcome.message}`)
    }
  })
  followJournals(state)
}
