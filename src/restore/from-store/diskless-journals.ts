/**
 * A restore takes over all journals before it reads anything else. That fences their writers, if they are still
 * running. Afterwards, diskless segments are like any other fully uploaded segment.
 *
 * A journal on a volume that this node cannot see stays closed, and its partitions wait for a node that can.
 */

import { forEachConcurrently } from '../../base/concurrently.ts'
import { TidelogError } from '../../base/errors.ts'
import { isDiskless, isUploaded } from '../../chain/segment.ts'
import { closeJournal, followJournals, takeIn } from '../../cluster/diskless-journal-changes.ts'
import type { DisklessJournal, DisklessJournalSegment } from '../../cluster/diskless-journals.ts'
import { pendingSegments } from '../../cluster/holdings.ts'
import type { Metadata } from '../../cluster/metadata.ts'
import { lossLines, takeInCommands, takeOverJournal } from '../../objects/diskless/takeover.ts'
import type { RestoreContext } from './restore-io.ts'

/** Each concurrent takeover holds a part of its journal in memory. */
const takeoversMax = 4

export const missingVolumeText = ({ store }: DisklessJournal): string =>
  `it is on the volume ${store}, which this node does not see; start a node with that volume as --journal-store, or with --accept-data-loss if the volume is lost for good`

/** Takes over all journals. Modifies `state`, and opens no segment. */
export async function takeInJournals(io: Omit<RestoreContext, 'knownOutcomes'>, state: Metadata): Promise<void> {
  const { store, nowMs, warn } = io
  const onLoss = (what: string) => {
    const advice = 'put the object back, or start with --accept-data-loss to continue without its records'
    if (io.acceptDataLoss !== true) throw new TidelogError('CONFIG', `${what}; ${advice}`)
    warn(`${what}; acknowledged records are lost`)
  }
  await forEachConcurrently(takeoversMax, [...state.journals.records.values()], async journal => {
    closeJournal(state, journal.id)
    const pending = pendingSegments(state, journal.id)
    if (pending.length === 0) return
    const journalStore = journal.store === '' ? store : io.volume?.id === journal.store ? io.volume.store : null
    if (journalStore === null && pending.every(one => canWait(state, one))) return
    if (journalStore === null && io.acceptDataLoss !== true)
      throw new TidelogError(
        'CONFIG',
        `the restore needs the journal of node ${journal.nodeId}: ${missingVolumeText(journal)}`,
      )
    const taken = await takeOverJournal({ ...io, journalStore, onLoss }, journal, pending)
    for (const command of takeInCommands(journal.id, taken, nowMs, () => null)) {
      const outcome = takeIn(state, command)
      if (!outcome.ok) throw new TidelogError('CORRUPT', `journal ${journal.id} cannot be taken in: ${outcome.message}`)
    }
    for (const line of lossLines(state, taken)) warn(line)
  })
  followJournals(state)
}

/**
 * Whether the partition can stay offline until a node that sees its journal's volume takes the journal over. It cannot
 * if it has lost replicated segments, because the restore must know all its records to repair it.
 */
function canWait(state: Metadata, { partition }: DisklessJournalSegment): boolean {
  const chain = state.partition(partition)?.chain ?? []
  return chain.every(segment => isDiskless(segment) || isUploaded(segment) || segment.state === 'deleting')
}
