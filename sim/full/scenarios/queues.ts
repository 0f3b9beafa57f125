/** Scenarios for queues and KIP-848 consumer groups on whole nodes. They run without the main topic's clients. */

import { isUndecided } from '../../../src/base/faults.ts'
import type { NodeId } from '../../../src/base/ids.ts'
import { compactionSettings } from '../../../src/config/compaction-settings.ts'
import { offsetsTopicName } from '../../../src/config/topic-names.ts'
import { resultsTopicName } from '../../../src/services/queues/handles/ends.ts'
import { startLimitMs } from '../cluster.ts'
import { anyFault, stop } from '../faults.ts'
import { replaceDisks, skewClock } from '../operator.ts'
import { drawQueuePlan, groupId, jobsTopic, type QueueContext, type QueuePlan } from '../queues/context.ts'
import { HandleUsers } from '../queues/handle-users.ts'
import { Jobs } from '../queues/jobs.ts'
import { KeptJobs, keptJobsConfigs } from '../queues/kept-jobs.ts'
import { Members, memberConfigs } from '../queues/members.ts'
import {
  type Action,
  beginRevival,
  deleteGroup,
  deleteRecords,
  pauseAndCancel,
  refuseLetters,
  replaceTopic,
  resetPartition,
  retryHalfway,
  retryLetters,
  retryOneLetter,
} from '../queues/operator.ts'
import type { Delivery } from '../queues/oracle.ts'
import { addBatch } from '../queues/producers.ts'
import { restoreFromBackups } from '../restore.ts'
import type { NodesRun, NodesScenario } from '../run.ts'
import { drawTopicConfigs } from '../topics.ts'
import { storedTuning } from './diskless.ts'
import { retire } from './leaving.ts'

type Fault = (run: NodesRun, ground: QueueContext) => Promise<void>

interface Story {
  readonly faults: readonly Fault[]
  /** A fault that is injected once, between the others. */
  readonly climax?: Fault
  readonly actions?: readonly Action[]
  readonly plan?: (run: NodesRun) => Partial<QueuePlan>
  readonly hasMembers?: boolean
}

const wishes = { hasOwnClients: true, isUnhurried: true, rewritesSoon: true, configs: memberConfigs }
const ordinary: readonly Fault[] = [anyFault, anyFault, hitLeader, hitLeader, moveLeader]

export const queueScenarios: readonly NodesScenario[] = [
  {
    ...wishes,
    name: 'queues-faults',
    title: 'queue workers and share consumers run while leaders and coordinators are killed, partitioned and moved',
    run: tell({ faults: ordinary }),
  },
  {
    ...wishes,
    name: 'queues-cut-off',
    title:
      'a queue’s leader with a backlog is partitioned from the other nodes but not from its workers, while its successor starts',
    run: tell({
      faults: [(run, ground) => hitLeader(run, ground, 'cut')],
      plan: () => ({ partitions: 1, isOrdered: false, locksMax: 2000, hasTransactions: false }),
    }),
  },
  {
    ...wishes,
    name: 'queues-long-leases',
    title:
      'a queue’s leader is partitioned from the other nodes but not from its workers, after a slow network has lengthened its lease',
    run: tell({
      faults: [(run, ground) => lengthenLeases(run).then(() => hitLeader(run, ground, 'cut'))],
      plan: () => ({ partitions: 1, isOrdered: false, locksMax: 2000, hasTransactions: false }),
    }),
  },
  {
    ...wishes,
    name: 'queues-shared-syncs',
    title: 'fast workers continue while their acknowledgements wait for a sync, and the queue’s leader loses power',
    run: tell({
      faults: [crashAmidBacklog, crashAmidBacklog, crashAmidBacklog, moveLeader],
      plan: ({ prng }) => ({
        sharingWorkers: prng.between(1, 3),
        partitions: prng.between(1, 3),
        isOrdered: false,
        lockMs: 10_000,
        locksMax: 2000,
        hasTransactions: false,
      }),
    }),
  },
  {
    ...wishes,
    name: 'queues-planned',
    title: 'leaders and coordinators move and restart gracefully, and no worker loses a lock',
    run: tell({ faults: [moveLeader, moveLeader, restartLeader], plan: () => ({ keepsLocks: true, lockMs: 3000 }) }),
  },
  {
    ...wishes,
    name: 'queues-priorities',
    title: 'jobs with priorities and their own attempt limits pile up, while leaders and coordinators move',
    run: tell({
      faults: [moveBehindBacklog],
      plan: () => ({ hasJobOptions: true, keepsPriorities: true, hasTransactions: false }),
    }),
  },
  {
    ...wishes,
    name: 'queues-turns',
    title:
      'keys with a concurrency limit take turns in a queue with a backlog, while leaders move and restart gracefully',
    run: tell({
      faults: [moveBehindImport, moveBehindImport, restartLeader],
      plan: run => ({ ...limitedKeys(run), keepsTurns: true, keepsLocks: true, lockMs: 3000, hasTransactions: false }),
    }),
  },
  {
    ...wishes,
    name: 'queues-key-limits',
    title:
      'a queue limits concurrency by key, while leaders fail, records are deleted, and an operator cancels, retries and resets',
    run: tell({
      faults: ordinary,
      actions: [retryLetters, pauseAndCancel, deleteRecords, resetPartition],
      plan: run => ({ ...limitedKeys(run), hasJobOptions: run.prng.chance(0.5) }),
    }),
  },
  {
    ...wishes,
    name: 'queues-job-options',
    title:
      'jobs with priorities run while leaders fail, records are deleted, and an operator cancels, retries and resets',
    run: tell({
      faults: ordinary,
      actions: [retryLetters, pauseAndCancel, deleteRecords, resetPartition],
      plan: () => ({ hasJobOptions: true }),
    }),
  },
  {
    ...wishes,
    fiveShare: 0.3,
    name: 'queues-operator',
    title:
      'a queue runs under faults, with retries of dead letters, resets, a deleted group or topic, and a drain or a replaced disk',
    run: tell({
      faults: ordinary,
      actions: [retryLetters, retryLetters, refuseLetters, resetPartition, deleteGroup, replaceTopic],
      climax: run => {
        const nodeId = run.prng.pick(run.nodeIds)
        return run.nodeIds.length > 3 ? retire(run, nodeId) : replaceDisks(run, [nodeId])
      },
    }),
  },
  {
    ...wishes,
    name: 'queues-controls',
    title: 'an operator pauses a queue, limits its rate, and cancels and retries single jobs, while leaders fail',
    run: tell({ faults: ordinary, actions: [pauseAndCancel, pauseAndCancel, retryOneLetter] }),
  },
  {
    ...wishes,
    name: 'queues-handles',
    title: 'clients skip, replace, find, cancel and promote jobs by id and wait for results, while leaders fail',
    run: async run => {
      const users = new HandleUsers(run)
      await users.begin()
      const topic = () => run.prng.pick([jobsTopic, jobsTopic, resultsTopicName(jobsTopic), offsetsTopicName])
      const hitOne = () => hit(run, partitionOf(run, topic())?.partition.leader ?? null)
      await disturb(run, [anyFault, hitOne, hitOne, () => move(run, topic())], 5)
      heal(run)
      if (!run.isBroken) await users.finish()
    },
  },
  {
    ...wishes,
    name: 'queues-retention',
    title: 'a retention of one second keeps unfinished jobs, and dead jobs run again from their dead letters',
    run: tell({
      faults: ordinary,
      actions: [retryLetters, retryOneLetter],
      plan: () => ({
        topicConfigs: { 'retention.ms': '1000', 'segment.ms': '500', 'tidelog.retention.share.groups': groupId },
      }),
    }),
  },
  {
    ...wishes,
    name: 'queues-dead-letters',
    title: 'many jobs die while their dead-letter topic refuses writes, leaders fail, and an operator retries',
    run: tell({
      faults: [anyFault, hitLeader, moveLeader],
      actions: [refuseLetters, refuseLetters, retryLetters, retryHalfway],
      plan: () => ({ deliveryLimit: 1 }),
    }),
  },
  {
    ...wishes,
    storeShare: 1,
    tuning: prng => ({
      ...storedTuning(prng),
      isStoredByDefault: prng.chance(0.3),
      compaction: { ...compactionSettings, isOn: true, idleMs: 200 },
    }),
    name: 'queues-features',
    title: 'a queue on a tiered, diskless or compacted topic whose writer rotates, and whose records are deleted',
    run: tell({
      faults: ordinary,
      actions: [deleteRecords, deleteRecords, retryLetters, refuseLetters],
      plan: run => {
        const compacted = { 'cleanup.policy': 'compact,delete', 'min.cleanable.dirty.ratio': '0.01' }
        return { topicConfigs: { ...drawTopicConfigs(run), ...(run.prng.chance(0.4) ? compacted : {}) } }
      },
    }),
  },
  {
    ...wishes,
    isStateless: true,
    tuning: storedTuning,
    name: 'queues-stateless',
    title: 'a queue and a consumer group on stateless nodes that lose one disk, or all',
    run: tell({ faults: [anyFault, hitLeader], climax: wipeDisks, actions: [retryLetters], hasMembers: true }),
  },
  {
    ...wishes,
    name: 'queues-lost-tail',
    title: 'a power loss takes the last jobs of a topic with `tidelog.flush=relaxed`, and new jobs get their offsets',
    run: tell({
      faults: [loseTail],
      plan: () => ({ replicas: 1, hasTransactions: false, topicConfigs: { 'tidelog.flush': 'relaxed' } }),
    }),
  },
  {
    ...wishes,
    name: 'queues-restore',
    title: 'all nodes are restored from backups while workers run',
    run: tell({ faults: [moveLeader], climax: restore, plan: () => ({ hasTransactions: false }) }),
  },
  {
    ...wishes,
    name: 'consumer-group-faults',
    title: 'members of a KIP-848 consumer group join, commit, stall and leave while their coordinator fails',
    run: async run => {
      const members = new Members(run)
      await members.begin()
      await disturb(run, [anyFault, hitCoordinator, () => move(run, offsetsTopicName)], 5)
      heal(run)
      await members.finish()
    },
  },
]

/** It is not among `queueScenarios`, so that each seed keeps its scenario. It runs only by its name. */
export const keptJobs: NodesScenario = {
  ...wishes,
  configs: keptJobsConfigs,
  fiveShare: 1,
  tuning: prng => ({ retentionCheckMs: prng.pick([100, 400]) }),
  name: 'queues-kept',
  title: 'by default, retention waits for unfinished and dead jobs and then deletes them, while nodes and clocks fail',
  run: async run => {
    const jobs = new KeptJobs(run)
    await jobs.begin()
    const topic = () => run.prng.pick([jobsTopic, jobs.letters, offsetsTopicName, offsetsTopicName])
    const hitOne = () => hit(run, partitionOf(run, topic())?.partition.leader ?? null)
    const faults = [anyFault, hitOne, hitOne, () => move(run, topic()), skewClock]
    for (let left = 6; left > 0; left--) {
      jobs.ground.isResting = run.prng.chance(0.4)
      await disturb(run, faults, 1)
    }
    jobs.ground.isResting = false
    heal(run)
    if (!run.isBroken) await jobs.finish()
  },
}

function tell({ faults, climax, actions = [], plan, hasMembers = false }: Story): NodesScenario['run'] {
  return async run => {
    const jobs = new Jobs(run, { ...drawQueuePlan(run.prng), ...plan?.(run) }, actions)
    const features = [jobs, ...(hasMembers ? [new Members(run)] : [])]
    for (const feature of features) if (!run.isBroken) await feature.begin()
    const bound = faults.map(fault => () => fault(run, jobs.ground))
    await disturb(run, bound, 2)
    if (!run.isBroken) await climax?.(run, jobs.ground)
    await disturb(run, bound, climax === undefined ? 3 : 1)
    heal(run)
    for (const feature of features) if (!run.isBroken) await feature.finish()
  }
}

async function disturb(run: NodesRun, faults: readonly ((run: NodesRun) => Promise<void>)[], count: number) {
  for (let left = count; left > 0 && !run.isBroken; left--) {
    await run.pass(500 + 1500 * run.prng.float())
    await run.prng.pick(faults)(run)
  }
}

function heal(run: NodesRun): void {
  run.heal()
  run.bucket?.heal()
  for (const nodeId of run.nodeIds) run.start(nodeId)
}

function partitionOf(run: NodesRun, topic: string) {
  const engine = run.engines.length === 0 ? undefined : run.prng.pick(run.engines)
  const partitions = engine?.topicByName(topic)?.partitions
  return engine === undefined || partitions === undefined ? null : { engine, partition: run.prng.pick(partitions) }
}

/** A queue's leader or its coordinator fails while the workers are busy with a backlog. */
async function hitLeader(run: NodesRun, ground: QueueContext, how?: 'cut'): Promise<void> {
  const { deliveries } = ground.oracle
  ground.isResting = true
  await run.pass(1500)
  ground.isResting = false
  const known = deliveries.length
  await run.until(() => deliveries.length > known, 1000)
  await run.pass(30 * run.prng.float())
  const topic = how === 'cut' ? jobsTopic : run.prng.pick([jobsTopic, jobsTopic, jobsTopic, offsetsTopicName])
  ground.favorite = partitionOf(run, topic)?.partition.leader ?? null
  await hit(run, ground.favorite, how)
  ground.favorite = null
}

/** With slow disks, the workers are as far ahead of their confirmations as they may be. */
async function crashAmidBacklog(run: NodesRun, ground: QueueContext): Promise<void> {
  await run.complete(Promise.all(Array.from({ length: 60 }, () => addBatch(ground, run.prng))), 1000)
  const slowness = run.prng.pick([1, 200])
  for (const machine of run.machines.values()) machine.slowness = slowness
  await run.pass(100 * run.prng.float())
  const leader = partitionOf(run, jobsTopic)?.partition.leader ?? -1
  if (run.machines.has(leader)) run.losePower(leader)
  for (const machine of run.machines.values()) machine.slowness = 1
  await run.pass(1000)
  heal(run)
  await run.pass(5000)
}

async function moveBehindBacklog(run: NodesRun, ground: QueueContext): Promise<void> {
  ground.isResting = true
  await run.pass(2000)
  ground.isResting = false
  await run.pass(100 * run.prng.float())
  await moveLeader(run)
}

function limitedKeys({ prng }: NodesRun): Partial<QueuePlan> {
  return { isOrdered: false, keyConcurrency: prng.between(1, 4), partitions: prng.between(1, 3) }
}

/** One key gets many jobs at once, and the other keys' jobs come behind them. */
async function moveBehindImport(run: NodesRun, ground: QueueContext): Promise<void> {
  await run.complete(Promise.all(Array.from({ length: 12 }, () => addBatch(ground, run.prng, 'key-0'))), 1000)
  await run.pass(300 * run.prng.float())
  await move(run, jobsTopic)
}

async function restartLeader(run: NodesRun): Promise<void> {
  const leader = partitionOf(run, jobsTopic)?.partition.leader ?? -1
  if (run.machines.has(leader)) await stop(run, leader)
  await run.until(() => run.engines.length === run.nodeIds.length, startLimitMs)
  await run.pass(2000)
}

async function lengthenLeases(run: NodesRun): Promise<void> {
  const { sessionMs } = run.plan.settings.liveness
  for (let left = 20; run.metadata?.leaseLength.newMs === 0 && !run.isBroken; left--) {
    if (left === 0) run.broken('no start', 'leases stay short')
    for (const nodeId of run.nodeIds) run.hang(nodeId, run.nodeIds, sessionMs)
    await run.pass(sessionMs + 1000)
  }
  await run.pass(500)
}

function hitCoordinator(run: NodesRun): Promise<void> {
  return hit(run, partitionOf(run, offsetsTopicName)?.partition.leader ?? null)
}

async function hit(run: NodesRun, nodeId: number | null, given?: 'cut'): Promise<void> {
  const { prng } = run
  if (nodeId === null || !run.machines.has(nodeId)) return
  const ms = prng.pick([300, 3500, 3500]) * (0.5 + prng.float() / 2)
  const how = given ?? prng.pick(['power', 'cut', 'cut', 'hang'] as const)
  const others = run.nodeIds.filter(other => other !== nodeId)
  if (how === 'power') run.losePower(nodeId)
  else if (how === 'cut') run.part([nodeId])
  else run.hang(nodeId, others, ms)
  await run.pass(ms)
  heal(run)
}

function moveLeader(run: NodesRun): Promise<void> {
  return move(run, run.prng.pick([jobsTopic, offsetsTopicName]))
}

async function move(run: NodesRun, topic: string): Promise<void> {
  const found = partitionOf(run, topic)
  if (found === null) return
  const { topicId, index, replicas } = found.partition
  const election = { partition: index, leader: run.prng.pick([...replicas, found.engine.nodeId]) as NodeId }
  const electing = found.engine.electLeaders(topicId, [election]).catch(error => {
    if (!isUndecided(error)) throw error
  })
  await run.complete(electing, 2000)
  run.count(topic === jobsTopic ? 'leaders moved' : 'coordinators moved')
}

async function wipeDisks(run: NodesRun): Promise<void> {
  const nodeIds = run.prng.chance(0.7) ? run.shuffledNodeIds() : [run.prng.pick(run.nodeIds)]
  for (const nodeId of nodeIds) run.wipe(nodeId)
  heal(run)
  await run.until(() => run.engines.length === run.nodeIds.length, 2 * startLimitMs)
}

/** A leader with a slow disk loses power just after a worker has accepted one of its newest jobs. */
async function loseTail(run: NodesRun, ground: QueueContext): Promise<void> {
  const { deliveries, jobs } = ground.oracle
  const partition = partitionOf(run, jobsTopic)?.partition
  const machine = run.machines.get(partition?.leader ?? -1)
  if (partition === undefined || machine === undefined) return
  const known = deliveries.length
  const firstSerial = jobs.length
  const isNewAndAccepted = ({ job, partition: index, end }: Delivery) =>
    job.serial >= firstSerial && index === partition.index && end?.confirmedMs != null
  machine.slowness = 200
  await run.poll(() => deliveries.slice(known).some(isNewAndAccepted), 5, 3000)
  const end = machine.incarnation?.engine?.topicByName(jobsTopic)?.partitions[partition.index]?.highWatermark ?? 0
  run.losePower(machine.nodeId)
  machine.slowness = 1
  heal(run)
  const again = () => machine.incarnation?.engine?.topicByName(jobsTopic)?.partitions[partition.index]
  if (await run.until(() => again()?.isReady === true, startLimitMs))
    ground.count('offsets lost', end - (again()?.logEndOffset ?? end))
}

async function restore(run: NodesRun, ground: QueueContext): Promise<void> {
  const ended = beginRevival(ground, 'all')
  await restoreFromBackups(run)
  ground.oracle.lettersLostMs = ground.nowMs
  ended(false)
}
