/**
 * Scenarios in which stateless nodes lose their disks while producers, transactions and consumer groups run. No
 * acknowledged record may be lost or duplicated.
 */

import { ropeOf } from '../../../src/base/rope.ts'
import { hasObjects } from '../../../src/cluster/uploaded-segments.ts'
import type { Engine } from '../../../src/engine/engine.ts'
import type { SimulatedBucket } from '../../../src/io/testing/object-store.ts'
import { silentMs } from '../../../src/objects/heartbeat.ts'
import { partitionFolder } from '../../../src/objects/keys.ts'
import { newestEra, parseMetadataListing } from '../../../src/objects/store-ownership.ts'
import { absentMs } from '../../../src/restore/stateless/absent-nodes.ts'
import { buildBatch } from '../../../src/wire/build-batch.ts'
import { readBatchHeader } from '../../../src/wire/record-batch.ts'
import { startLimitMs } from '../cluster.ts'
import { anyFault } from '../faults.ts'
import { takeBackup } from '../restore.ts'
import { Rival } from '../rival.ts'
import type { NodesRun, NodesScenario } from '../run.ts'
import { storedTuning } from './diskless.ts'
import { storeBackup } from './store-backup.ts'

/** Time limit from the start of the last empty node until every partition has acknowledged a write. */
const writableMs = 15_000
/**
 * Time limit for a cluster restart. Detecting a lost majority takes ten seconds, and a client may be waiting on a node
 * that is about to shut down.
 */
const restartedMs = 30_000

const stateless = { isStateless: true, hasTransactions: true, hasGroups: true, isUnhurried: true, tuning: storedTuning }

const allDisks: NodesScenario = {
  ...stateless,
  name: 'stateless-all-disks',
  title:
    'stateless nodes lose all disks at any step of a segment roll, a journal trim or a takeover, and again at any step of the restart',
  run: async run => {
    const { prng } = run
    const changes = new Changes(run)
    await run.pass(prng.pick([500, 3000]) * prng.float())
    const before = prng.pick(['work', 'change', 'takeover', 'stop'] as const)
    if (before === 'takeover') run.kill(prng.pick(run.nodeIds))
    if (before === 'stop') void run.machine(prng.pick(run.nodeIds)).stop()
    if (before === 'change') await changes.makeOne()
    else await afterRequests(run, prng.between(0, 25))
    if (before !== 'change' && prng.chance(0.5)) await run.next('acknowledged', 1000)
    await wipeAndStart(run, run.nodeIds)
    while (prng.chance(0.35) && !run.isBroken) {
      run.count('restarts that are cut off')
      await run.pass(1900)
      await afterRequests(run, prng.between(0, 60))
      await wipeAndStart(run, run.nodeIds)
    }
    const startedMs = run.scheduler.nowMs
    await run.mustTake(writableMs)
    run.count('restarts timed')
    run.count('ms from empty disks to writable', Math.round(run.scheduler.nowMs - startedMs))
    await changes.check()
    await run.pass(1000 * prng.float())
  },
}

const majority: NodesScenario = {
  ...stateless,
  name: 'stateless-majority',
  title:
    'one of three stateless voters loses its disk and rejoins; if two do, the cluster restarts from the object store automatically',
  run: async run => {
    const { prng } = run
    await run.pass(2000 * prng.float())
    const era = eraOf(run)
    await wipeAndStart(run, [prng.pick(run.nodeIds)])
    await whenWhole(run)
    if (eraOf(run) !== era && !run.isBroken) run.broken('needless restart', 'the cluster had its majority')
    await afterRequests(run, prng.between(0, 20))
    const [, second = 2, third = 3] = run.shuffledNodeIds()
    const staysAway = prng.chance(0.3)
    run.wipe(third)
    await wipeAndStart(run, staysAway ? [second] : [second, third])
    await run.until(() => eraOf(run) > era, restartedMs)
    await run.mustTake(writableMs)
  },
}

const oldDirectories: NodesScenario = {
  ...stateless,
  name: 'stateless-old-directories',
  title:
    'all nodes start from old copies of their directories, and the cluster restarts from the object store automatically',
  run: async run => {
    const changes = new Changes(run)
    await whenWhole(run)
    const taking = Promise.all(
      run.engines.map(async ({ nodeId, backups }) => [nodeId, await takeBackup(backups)] as const),
    )
    const backups = (await run.complete(taking, startLimitMs))?.value ?? []
    await run.pass(3000 * run.prng.float())
    await changes.makeOne()
    const era = eraOf(run)
    for (const nodeId of run.nodeIds) run.kill(nodeId)
    run.forgetMetadata()
    for (const [nodeId, backup] of backups) {
      if (typeof backup === 'string') return run.broken('refused backup', backup)
      await run.machine(nodeId).restore(backup)
    }
    for (const nodeId of run.shuffledNodeIds()) run.start(nodeId)
    await run.until(() => eraOf(run) > era, restartedMs)
    await run.mustTake(writableMs)
    await changes.check()
  },
}

const besideLiving: NodesScenario = {
  ...stateless,
  name: 'stateless-beside-living',
  title:
    'a partitioned node restarts the cluster from the object store while the others still run: they are fenced, and join it',
  run: async run => {
    const { prng } = run
    const changes = new Changes(run)
    await run.pass(2000 * prng.float())
    const nodeId = prng.pick(run.nodeIds)
    const era = eraOf(run)
    run.wipe(nodeId)
    run.part([nodeId])
    await run.mustTake(restartedMs)
    const old = run.engines
    run.machine(nodeId).guessesWrong = true
    run.start(nodeId)
    changes.keepMaking(old)
    await run.until(() => eraOf(run) > era, restartedMs)
    run.machine(nodeId).guessesWrong = false
    await run.pass(prng.pick([500, 3000]))
    run.heal()
    await whenWhole(run)
    await changes.check()
  },
}

const oldClusterWakes: NodesScenario = {
  ...stateless,
  name: 'stateless-old-cluster-wakes',
  title: 'a frozen cluster resumes after another cluster has taken over its object store, and stops using the store',
  run: async run => {
    const { prng } = run
    await run.pass(1000)
    for (const nodeId of run.nodeIds) run.wipe(nodeId)
    using old = new Rival(run, 3)
    old.start()
    if (!(await run.until(() => old.isServing, restartedMs))) return run.broken('no start', 'of the old cluster')
    await run.pass(4000 * prng.float())
    old.freeze(prng.chance(0.7))
    await wipeAndStart(run, run.nodeIds)
    await run.mustTake(writableMs)
    const era = storedEra(run)
    const steps = [() => old.wake(), () => old.reconnect()]
    for (const step of prng.chance(0.7) ? steps : steps.reverse()) {
      step()
      await run.pass(prng.pick([0, 2000]))
    }
    await mustKeepStore(run, era)
    // The old cluster must not take over the store even while the new cluster is down for a restart.
    if (old.machines.some(({ incarnation }) => incarnation?.isServing)) return
    for (const nodeId of run.nodeIds) run.kill(nodeId)
    await mustKeepStore(run, era, 2 * silentMs)
  },
}

const stray: NodesScenario = {
  name: 'stateless-stray',
  title: 'a node with other --peers starts on the store of an idle cluster, also during an outage of the store',
  isStateless: true,
  isUnhurried: true,
  hasOwnClients: true,
  run: async run => {
    const { prng } = run
    const bucket = run.bucket as SimulatedBucket
    await run.pass(20_000 * prng.float())
    const era = storedEra(run)
    using other = new Rival(run, prng.pick([1, 3]))
    other.start()
    if (prng.chance(0.6)) {
      await run.pass(3000 * prng.float())
      bucket.trouble = prng.pick(['STORE_BUSY', 'silent'] as const)
      await run.pass(20_000)
      bucket.heal()
    }
    await mustKeepStore(run, era)
  },
}

async function mustKeepStore(run: NodesRun, era: number, forMs = 25_000): Promise<void> {
  if (await run.poll(() => storedEra(run) > era, 500, forMs))
    run.broken('needless restart', 'another cluster has taken the store')
}

const storedEra = ({ bucket }: NodesRun) =>
  newestEra(parseMetadataListing([...(bucket?.objects.keys() ?? [])].map(key => ({ key, size: 0 }))))

const deletions: NodesScenario = {
  ...stateless,
  name: 'stateless-deletions',
  title:
    'a topic is deleted and the metadata does not reach the store; after the restart the topic is back, with its objects',
  run: async run => {
    const bucket = run.bucket as SimulatedBucket
    const name = 'doomed'
    await run.createTopic(name, 1, { 'file.delete.delay.ms': '0', 'retention.ms': '-1' })
    const writerOf = () => run.engines.find(engine => engine.topicByName(name)?.partitions[0]?.isReady === true)
    await run.until(() => writerOf() !== undefined, startLimitMs)
    const writer = writerOf()
    const topic = writer?.topicByName(name)
    if (writer === undefined || topic === undefined) return run.broken('no start', `topic ${name} has no writer`)
    const id = { topicId: topic.id, index: 0 }
    const bytes = buildBatch([{ value: 'there' }])
    void topic.partitions[0]?.append({ header: readBatchHeader(bytes), bytes: ropeOf(bytes) }, -1)
    await run.until(() => topic.partitions[0]?.highWatermark === 1, startLimitMs)
    await run.complete(writer.seal(topic.id, 0), startLimitMs)
    const isUploaded = () => writer.node.metadata.topics.get(topic.id)?.partitions.some(hasObjects) === true
    if (!(await run.poll(isUploaded, 50, startLimitMs))) return run.broken('stuck', `topic ${name} is not uploaded`)
    await run.complete(writer.node.stored.wait(writer.node.metadata.applied, startLimitMs), startLimitMs)
    const objects = () =>
      [...bucket.objects.keys()].filter(key => key.startsWith(partitionFolder(writer.identity.clusterId, id)))
    const before = objects()
    const never = { until: new Promise<void>(() => {}), isAfter: false }
    bucket.intercept = ({ kind, key }) => (kind === 'put' && /^\w{32}\/[lm]\//.test(key) ? never : null)
    let isConfirmed = false
    const confirm = () => {
      isConfirmed = true
    }
    writer.deleteTopic(topic.id).then(confirm, () => {})
    await run.pass(3000)
    await wipeAndStart(run, run.nodeIds)
    bucket.intercept = null
    await run.mustTake(writableMs)
    if (isConfirmed) run.broken('lost change', `the deletion of ${name} was confirmed before it was stored`)
    if (before.some(key => !bucket.objects.has(key)))
      run.broken('missing object', `topic ${name} is back without its objects`)
  },
}

const mixed: NodesScenario = {
  ...stateless,
  name: 'stateless-mixed',
  title:
    'stateless nodes, including ones that joined later, lose disks during kills, network partitions, stops and outages of the object store',
  run: async run => {
    const { prng } = run
    if (prng.chance(0.4)) run.addStateless()
    for (let count = prng.between(2, 6); count > 0 && !run.isBroken; count--) {
      await run.pass(prng.pick([300, 3000]) * prng.float())
      if (prng.chance(0.5)) await anyFault(run)
      else await wipeAndStart(run, run.shuffledNodeIds().slice(prng.between(0, run.nodeIds.length)))
    }
    await whenWhole(run)
  },
}

const absent: NodesScenario = {
  name: 'stateless-absent',
  title:
    'a stateless node that is down for five minutes is removed; when it returns, it empties its directory and joins again',
  isStateless: true,
  isUnhurried: true,
  hasOwnClients: true,
  tuning: storedTuning,
  run: async run => {
    await run.createTopic('quiet', 3, {})
    const nodeId = run.prng.pick(run.nodeIds)
    const era = eraOf(run)
    const isKnown = () => run.engines.some(engine => engine.nodes().some(node => node.nodeId === nodeId))
    run.kill(nodeId)
    if (await run.poll(() => !isKnown(), 1000, absentMs - 5000))
      run.broken('early removal', `node ${nodeId} is removed`)
    if (!(await run.poll(() => !isKnown(), 1000, restartedMs))) run.broken('no removal', `node ${nodeId} stays`)
    run.start(nodeId)
    await whenWhole(run)
    if (eraOf(run) !== era && !run.isBroken) run.broken('needless restart', 'the cluster had its majority')
  },
}

export const statelessScenarios: readonly NodesScenario[] = [
  allDisks,
  majority,
  oldDirectories,
  besideLiving,
  oldClusterWakes,
  stray,
  storeBackup,
  deletions,
  mixed,
  absent,
]

const eraOf = (run: NodesRun) => Math.max(0, ...run.engines.map(({ identity }) => identity.statelessEra))

/**
 * Waits for `count` more object store requests. Every step of a roll, trim, takeover or restart ends with one, so a
 * fault can follow any step.
 */
async function afterRequests(run: NodesRun, count: number): Promise<void> {
  const made = () =>
    ['put', 'get', 'list', 'remove'].reduce((sum, kind) => sum + (run.counts.get(`store: ${kind}`) ?? 0), 0)
  const wanted = made() + count
  await run.until(() => made() >= wanted, 5000)
  await run.pass(run.prng.pick([0, 30]) * run.prng.float())
}

async function wipeAndStart(run: NodesRun, nodeIds: readonly number[]): Promise<void> {
  for (const nodeId of nodeIds) run.wipe(nodeId)
  for (const nodeId of run.shuffledNodeIds().filter(one => nodeIds.includes(one))) {
    await run.pass(run.prng.pick([1, 500]) * run.prng.float())
    run.start(nodeId)
  }
}

/** Waits until all nodes serve in the same era, and at least three of them are voters. */
async function whenWhole(run: NodesRun): Promise<void> {
  const isWhole = () =>
    run.engines.length === run.nodeIds.length &&
    run.engines.every(({ identity, node }) => {
      const voters = node.raft.membership.filter(
        ({ role, nodeId, diskId }) => role === 'voter' && run.machine(nodeId).diskId === diskId,
      )
      return identity.statelessEra === eraOf(run) && node.leader !== null && voters.length >= 3
    })
  if (!(await run.poll(isWhole, 50, startLimitMs + restartedMs)) && !run.isBroken) {
    run.broken('no start', `the nodes do not come together: ${run.state}`)
  }
}

/** Makes metadata changes, and checks that each one that was acknowledged to the client survives. */
class Changes {
  readonly #run: NodesRun
  readonly #confirmed: string[] = []
  #count = 0
  #isOver = false

  constructor(run: NodesRun) {
    this.#run = run
  }

  /** Makes one change, and returns at the moment of its response. */
  async makeOne(): Promise<void> {
    await this.#run.complete(this.#make(this.#run.prng.pick(this.#run.engines)), startLimitMs)
  }

  keepMaking(engines: readonly Engine[]): void {
    for (const engine of engines) {
      this.#run.spawn(async prng => {
        while (!this.#isOver && !engine.node.isOver) {
          void this.#make(engine)
          await this.#run.sleep(100 + 200 * prng.float())
        }
      })
    }
  }

  async check(): Promise<void> {
    const run = this.#run
    this.#isOver = true
    await run.until(() => run.engines.some(({ node }) => node.isLeader), startLimitMs)
    const users = run.engines.find(({ node }) => node.isLeader)?.node.metadata.security.quotas
    const kept = new Set([...(users?.values() ?? [])].map(({ entity }) => entity.get('user')))
    const lost = this.#confirmed.filter(user => !kept.has(user))
    run.count('changes confirmed', this.#confirmed.length)
    if (lost.length > 0 && !run.isBroken)
      run.broken('lost change', `the quotas of ${lost} were confirmed, and are gone`)
  }

  async #make({ node }: Engine): Promise<void> {
    const name = `user-${this.#count++}`
    const change = { entity: [{ type: 'user', name }], key: 'producer_byte_rate', value: 1e9, isRemoved: false }
    const outcome = await node.propose({ do: 'changeQuotas', changes: [change] }).catch(() => null)
    if (outcome?.ok === true) this.#confirmed.push(name)
  }
}
