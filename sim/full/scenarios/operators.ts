/**
 * Scenarios with all features enabled and operator actions: each action alone between ordinary faults, and all actions
 * mixed.
 */

import { changeConfigs, throttleReplication } from '../config-changes.ts'
import { corruptAllReplicas, corruptReplica } from '../corruption.ts'
import { anyFault, connectLate, cutAroundSeal, stop } from '../faults.ts'
import { fillDisk, grow, replaceDisks, skewClock } from '../operator.ts'
import { restoreFromBackups } from '../restore.ts'
import type { NodesRun, NodesScenario } from '../run.ts'
import { roleScenarios } from './roles.ts'

const together = { hasEverything: true, storeShare: 0.6, fiveShare: 0.3 }
/** A transaction timeout longer than any run, so that every transaction that times out was aborted too early. */
const patientTransactions = { transactionTimeoutMs: 600_000 }

const mixed: NodesScenario = {
  ...together,
  ...patientTransactions,
  name: 'nodes-operator',
  title:
    'all features together; replaced disks, corrupt replicas, wrong clocks, full disks, config changes and throttles in any order',
  run: run =>
    between(run, 3, () =>
      run.prng.pick([replaceOne, corruptReplica, skewClock, fillDisk, changeConfigs, throttleReplication])(run),
    ),
}

const features: NodesScenario = {
  ...together,
  storeShare: 1,
  name: 'nodes-features',
  title:
    'tiered storage, transactions, compaction, retention, groups and rotating leaders under kills, stops and network partitions',
  run: run => between(run, 3, () => anyFault(run)),
}

const seals: NodesScenario = {
  ...features,
  fiveShare: 0.7,
  name: 'nodes-cuts-around-seals',
  title:
    'a leader restarts and a replica is partitioned while a segment is sealed: aborted records stay hidden, also in tiered storage',
  run: async run => {
    for (let left = 5; left > 0 && !run.isBroken; left--) {
      if (run.prng.chance(run.nodeIds.length === 3 ? 0.7 : 0.2)) await stop(run)
      await cutAroundSeal(run)
    }
  },
}

const lateReplicas: NodesScenario = {
  ...features,
  fiveShare: 1,
  name: 'nodes-late-replicas',
  title: 'a restarted leader reaches a replica while it still fetches the producer state: aborted records stay hidden',
  run: async run => {
    await run.pass(2000)
    await connectLate(run)
  },
}

const wipes: NodesScenario = {
  ...together,
  name: 'nodes-replace-disks',
  title: 'the disks are replaced one after the other, each as soon as the health check says "healthy"',
  run: run => between(run, 1, () => replaceDisks(run, run.shuffledNodeIds())),
}

const growth: NodesScenario = {
  ...together,
  fiveShare: 0,
  beginsAlone: true,
  name: 'nodes-grow',
  title:
    'a single node grows to three, its topics get three replicas, and its disk is replaced once the cluster is healthy',
  run: async run => {
    if (run.prng.chance(0.5)) {
      await run.pass(1000 * run.prng.float())
      await stop(run, 1)
    }
    await warmUp(run)
    await grow(run)
    await replaceDisks(run, [1])
  },
}

const restore: NodesScenario = {
  hasEverything: true,
  trims: false,
  name: 'nodes-restore',
  title: 'all disks are lost, and the nodes are restored from backups of different moments',
  run: async run => {
    await between(run, 1, () => restoreFromBackups(run))
    await run.pass(1000)
    if (run.prng.chance(0.5)) await replaceOne(run)
  },
}

const corruption: NodesScenario = {
  ...together,
  name: 'nodes-corruption',
  title: 'files of replicas are corrupted, truncated or deleted: no consumer notices, and the files are repaired',
  run: async run => {
    await between(run, 2, () => (run.prng.chance(0.3) ? corruptAllReplicas(run) : corruptReplica(run)))
    await replaceOne(run)
  },
}

const skew: NodesScenario = {
  ...together,
  ...patientTransactions,
  name: 'nodes-clock-skew',
  title: 'one node’s clock is wrong by an hour: no record is deleted early, and no transaction is aborted early',
  run: run => between(run, 2, () => skewClock(run)),
}

const fullDisk: NodesScenario = {
  ...together,
  name: 'nodes-full-disk',
  title:
    'one disk is full for a while and the other nodes keep serving; a disk is replaced once the cluster is healthy',
  run: async run => {
    await between(run, 1, () => fillDisk(run))
    await replaceOne(run)
  },
}

const configs: NodesScenario = {
  ...together,
  name: 'nodes-configs',
  title: 'broker configs are changed through several nodes at once, and a disk is replaced under a throttle',
  run: async run => {
    await between(run, 1, () => changeConfigs(run))
    await between(run, 1, () => throttleReplication(run))
  },
}

export const operatorScenarios: readonly NodesScenario[] = [
  mixed,
  features,
  seals,
  lateReplicas,
  wipes,
  growth,
  restore,
  corruption,
  skew,
  fullDisk,
  configs,
  ...roleScenarios,
]

const replaceOne = (run: NodesRun) => replaceDisks(run, [run.prng.pick(run.nodeIds)])

/** Runs until there are sealed segments. */
const warmUp = (run: NodesRun) => run.pass(1500 + 1500 * run.prng.float())

/** Performs `action` `times` times. Each is preceded by an optional fault and a pause. */
async function between(run: NodesRun, times: number, action: () => Promise<void>): Promise<void> {
  await warmUp(run)
  for (let left = times; left > 0 && !run.isBroken; left--) {
    if (run.prng.chance(0.5)) await anyFault(run)
    await run.pass(1000 * run.prng.float())
    if (!run.isBroken) await action()
  }
}
