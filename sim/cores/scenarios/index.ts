/**
 * The scenarios that can be run by name. The first two mix all faults. The others together cover the interleavings that
 * the protocol must survive (docs/internals/protocol.md). By subject, with the file that holds them:
 *
 *      1  a writer that is stalled while it is replaced              zombies
 *      2  a writer partitioned from some other nodes                 cuts
 *      3  crashes that lose unsynced writes                          crashes
 *      4  delayed, duplicated and reordered appends                  delays
 *      5  two recoveries, dying recoverers, the writer's own seal    recoveries
 *      6  a leader change or lost response while a seal is decided   leaders
 *         partially connected members, unreachable leaders           elections
 *      7  fences and disks that are lost in a recovery               disks
 *      8  full disks                                                 (single node: full-disk)
 *      9  failed syncs                                               crashes (sync-fails-at-…)
 *         read errors, corruption, torn tails                        (single node: `failed-sync`, `rot`, `sweep`)
 *     10  slow disks, links and event loops; backlogs                slowness, silences, loads
 *         timeouts that follow them, and sick nodes                  degraded
 *     11  clocks                                                     clocks, idleness
 *     12  more failures than are tolerated                           disks
 *     13  empty, smallest and full segments                          sizes
 *     14  deletion racing with repair, recovery and readers          removals
 *     15  readers at replicas that hold more than is sealed          retries
 *     16  retries across seals, failovers and dropped tails; acks=1  retries
 *     17  power losses, rolling restarts                             wholes (a reused node id: disks)
 *         new clusters, graceful shutdowns                           comings
 *         partition reassignments                                    moves
 *         voter replacement, and learners                            voters
 *         load balancing between nodes                               balance
 *         brokers separate from storage nodes                        roles
 *         tiered storage                                             tiering
 *
 * Entries marked "single node" need a file system, which the nodes of this simulator lack. The single-node simulator
 * covers them: it runs one node's production code down to the journal.
 */
import type { ClusterScenario } from '../run.ts'
import { balanceStories } from './balance.ts'
import { clocks } from './clocks.ts'
import { close } from './close.ts'
import { comings } from './comings.ts'
import { crashes } from './crashes.ts'
import { cuts } from './cuts.ts'
import { degradedStories } from './degraded.ts'
import { delays } from './delays.ts'
import { disks } from './disks.ts'
import { leaderships } from './elections.ts'
import { idlenesses } from './idleness.ts'
import { leaders } from './leaders.ts'
import { loads } from './loads.ts'
import { moves } from './moves.ts'
import { recoveries } from './recoveries.ts'
import { removals } from './removals.ts'
import { retries } from './retries.ts'
import { rivalries } from './rivals.ts'
import { roles } from './roles.ts'
import { silences } from './silences.ts'
import { sizes } from './sizes.ts'
import { slownesses } from './slowness.ts'
import { storm, stormInTurns } from './storm.ts'
import { tieringScenarios } from './tiering.ts'
import { voterStories } from './voters.ts'
import { wholes } from './wholes.ts'
import { zombies } from './zombies.ts'

export const clusterScenarios: readonly ClusterScenario[] = [
  storm,
  close,
  ...zombies,
  ...cuts,
  ...crashes,
  ...delays,
  ...rivalries,
  ...recoveries,
  ...leaders,
  ...leaderships,
  ...disks,
  ...silences,
  ...slownesses,
  ...loads,
  ...clocks,
  ...idlenesses,
  ...sizes,
  ...removals,
  ...retries,
  ...wholes,
  ...comings,
  ...moves,
  ...voterStories,
  ...balanceStories,
  ...tieringScenarios,
  roles,
  ...degradedStories,
  stormInTurns,
]
