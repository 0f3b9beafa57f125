/** All scenarios, in the order in which a search takes them up. */

import type { Scenario } from '../simulation.ts'
import { backup } from './backup.ts'
import { compaction, storedCompaction } from './compaction.ts'
import { corruption } from './corruption.ts'
import { kills, powerLosses } from './crashes.ts'
import { emptiedStore } from './emptied-store.ts'
import { erasure } from './erasure.ts'
import { failedSync } from './failed-sync.ts'
import { fullDisk } from './full-disk.ts'
import { groups } from './groups.ts'
import { lostDisk } from './lost-disk.ts'
import { lostMarkers } from './lost-markers.ts'
import { mixed } from './mixed.ts'
import { oldNode } from './old-node.ts'
import { readAhead } from './read-ahead.ts'
import { retention } from './retention.ts'
import { shortJournal } from './short-journal.ts'
import { stored, storedGroups } from './stored.ts'
import { text } from './text.ts'
import { tiering } from './tiering.ts'
import { transactions } from './transactions.ts'
import { twoRestores } from './two-restores.ts'

export const scenarios: readonly Scenario[] = [
  mixed,
  powerLosses,
  kills,
  fullDisk,
  failedSync,
  corruption,
  groups,
  text,
  transactions,
  tiering,
  lostDisk,
  twoRestores,
  lostMarkers,
  compaction,
  backup,
  shortJournal,
  emptiedStore,
  oldNode,
  stored,
  storedCompaction,
  storedGroups,
  readAhead,
  erasure,
  retention,
]
