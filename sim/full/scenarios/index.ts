/** The whole-node scenarios. Those defined here apply each kind of fault alone, and all kinds together. */

import { anyFault, crash, partitionNetwork, slow, stop } from '../faults.ts'
import type { NodesRun, NodesScenario } from '../run.ts'
import { addScenarios } from './adds.ts'
import { balanceScenarios } from './balance.ts'
import { busyMetadata } from './busy-metadata.ts'
import { damagedJournals } from './damaged-journals.ts'
import { disklessScenarios } from './diskless.ts'
import { erasure } from './erasure.ts'
import { forwardingScenarios } from './forwarding.ts'
import { hungDisks } from './hung-disks.ts'
import { idlePartitions } from './idle-partitions.ts'
import { joinScenarios } from './joins.ts'
import { leavingScenarios } from './leaving.ts'
import { linkScenarios } from './links.ts'
import { longOutage } from './long-outage.ts'
import { lossScenarios } from './losses.ts'
import { operatorScenarios } from './operators.ts'
import { pipelinedLookupScenarios } from './pipelined-lookups.ts'
import { queueScenarios } from './queues.ts'
import { rackScenarios } from './racks.ts'
import { refusedDiskScenarios } from './refused-disks.ts'
import { relaxedCrashes } from './relaxed.ts'
import { scheduleScenarios } from './schedules.ts'
import { schemaScenarios } from './schemas.ts'
import { staggeredBackupScenarios } from './staggered-backups.ts'
import { statelessScenarios } from './stateless.ts'
import { volumeScenarios } from './volumes.ts'
import { zoneScenarios } from './zones.ts'

/** Time limit for a dead node to be detected and for other nodes to take over its work. */
const awayLimitMs = 30_000

const kills: NodesScenario = {
  name: 'nodes-kills',
  title: 'nodes are killed and restarted one at a time, and sometimes all at once',
  run: run => again(run, () => crash(run, nodeId => run.kill(nodeId))),
}

const powerLosses: NodesScenario = {
  name: 'nodes-power-losses',
  title: 'nodes lose power and restart, and may lose unsynced writes',
  run: run => again(run, () => crash(run, nodeId => run.losePower(nodeId))),
}

const truncatedFiles: NodesScenario = {
  name: 'nodes-truncated-files',
  title: 'a node loses power when its journal has recorded a truncation that its segment file still lacks',
  // Only the tiering of an engine shows its replicas.
  storeShare: 1,
  tuning: () => ({ clusterWritesOnce: true, straightBytesMin: 1 }),
  run: run =>
    again(run, async () => {
      const truncating = () =>
        run.engines.find(({ tiering }) => tiering?.deps.replicas.all().some(one => one.cutsUnderWay > 0))
      await partitionNetwork(run)
      await run.until(() => truncating() !== undefined, 1000)
      const engine = truncating()
      if (engine === undefined) return
      await run.until(() => truncating() !== engine, 1000)
      run.count('power losses after a truncation')
      run.losePower(engine.nodeId)
      run.start(engine.nodeId)
    }),
}

const partitions: NodesScenario = {
  name: 'nodes-partitions',
  title: 'nodes are partitioned from the other nodes, while clients still reach them',
  run: run => again(run, () => partitionNetwork(run)),
}

const slowDisks: NodesScenario = {
  name: 'nodes-slow-disks',
  title: 'a disk is fifty times slower for a while, and nodes stop gracefully',
  run: run => again(run, () => (run.prng.chance(0.5) ? slow(run) : stop(run))),
}

const mixed: NodesScenario = {
  name: 'nodes-mixed',
  title: 'kills, power losses, network partitions, slow disks and graceful stops',
  run: run => again(run, () => anyFault(run)),
}

const transactions: NodesScenario = {
  ...mixed,
  name: 'nodes-transactions',
  title: 'transactional producers, consume-transform-produce loops and read_committed consumers run under mixed faults',
  hasTransactions: true,
}

const compaction: NodesScenario = {
  ...mixed,
  name: 'nodes-compaction',
  title:
    'under mixed faults, a compacted topic keeps the newest value of each key, and removed records do not reappear',
  hasTable: true,
}

const oneAway: NodesScenario = {
  name: 'nodes-one-away',
  title: 'one node stays down and blocks one topic: the other topics stay writable, even with very small journals',
  hasStrict: true,
  run: async run => {
    for (let count = run.prng.between(1, 4); count > 0 && !run.isBroken; count--) {
      await run.pass(run.prng.pick([100, 1000]) * run.prng.float())
      const nodeId = run.prng.pick(run.nodeIds)
      run.kill(nodeId)
      for (let i = run.prng.between(2, 8); i > 0; i--) {
        await run.mustTake(awayLimitMs)
        await run.pass(5000 * run.prng.float())
      }
      run.start(nodeId)
      await run.mustTake(awayLimitMs)
      if (run.prng.chance(0.5)) await crash(run, id => run.losePower(id))
    }
  },
}

export const nodesScenarios: readonly NodesScenario[] = [
  ...[mixed, kills, powerLosses, partitions, slowDisks],
  ...[transactions, compaction, oneAway],
  ...operatorScenarios,
  ...lossScenarios,
  ...statelessScenarios,
  ...disklessScenarios,
  ...volumeScenarios,
  ...balanceScenarios,
  ...joinScenarios,
  ...rackScenarios,
  ...zoneScenarios,
  ...leavingScenarios,
  ...queueScenarios,
  idlePartitions,
  ...forwardingScenarios,
  busyMetadata,
  longOutage,
  relaxedCrashes,
  ...refusedDiskScenarios,
  damagedJournals,
  ...addScenarios,
  ...scheduleScenarios,
  ...linkScenarios,
  ...schemaScenarios,
  truncatedFiles,
  hungDisks,
  erasure,
  ...staggeredBackupScenarios,
  ...pipelinedLookupScenarios,
]

/** Injects a fault a random number of times, with a pause before each. */
async function again(run: NodesRun, trouble: () => Promise<void>): Promise<void> {
  for (let count = run.prng.between(2, 12); count > 0 && !run.isBroken; count--) {
    await run.pass(run.prng.pick([50, 300, 300, 1500]) * run.prng.float())
    await trouble()
  }
}
