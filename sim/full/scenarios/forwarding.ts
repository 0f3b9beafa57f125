/**
 * Scenarios with clients that do not talk to the leader: their batches are forwarded, or all their requests go to one
 * shared address.
 */
import type { NodeId } from '../../../src/base/ids.ts'
import { anyFault } from '../faults.ts'
import { disklessTopic, type Load, replicatedTopic } from '../relay/traffic.ts'
import type { NodesRun, NodesScenario } from '../run.ts'
import { lateRequests } from './late-requests.ts'
import { breakConnection, rotatingTopic, withRelayTraffic } from './zones.ts'

const movesPerRun = 100

const loadOf = (run: NodesRun, isCalm: boolean): Load => ({
  topics: { [replicatedTopic]: 2, [rotatingTopic]: 1, ...(run.bucket === null ? {} : { [disklessTopic]: 1 }) },
  batchBytes: [0, 20, 1500],
  pauseMs: run.prng.pick([30, 80]),
  rackZone: null,
  ignoresLeaders: true,
  isCalm,
})

/** The total number of leader changes so far, including those of the coordinators' partitions. */
function leaderChanges({ metadata }: NodesRun): number {
  const partitions = [...(metadata?.topics.values() ?? [])].flatMap(topic => topic.partitions)
  return partitions.reduce((sum, { leaderEpoch }) => sum + leaderEpoch, 0)
}

/**
 * Moves the leader of a random partition by an election or a reassignment. It does not wait, so a move may overtake the
 * previous one.
 */
function moveLeader(run: NodesRun): void {
  const { prng } = run
  const engine = run.engines.length === 0 ? undefined : prng.pick(run.engines)
  const topic = engine && prng.pick(engine.topics())
  if (engine === undefined || topic === undefined) return
  const { index: partition, replicas } = prng.pick(topic.partitions)
  const shuffled = run.shuffledNodeIds().slice(0, replicas.length) as NodeId[]
  const moving =
    prng.chance(0.7) || topic.settings.flush === 'store'
      ? engine.electLeaders(topic.id, [{ partition, leader: prng.pick(replicas) }])
      : engine.reassign(topic.id, [{ partition, replicas: shuffled.slice(0, 3) }])
  // Ignores errors, because the node that handles the request may stop meanwhile.
  moving.catch(() => {})
}

/** Counts the batches forwarded by the processes that are still running. */
function countForwarded(run: NodesRun): void {
  for (const { incarnation } of run.machines.values())
    run.count('batches forwarded', incarnation?.broker?.relay?.forwardedBatches ?? 0)
}

function plannedMoves(run: NodesRun): Promise<void> {
  return withRelayTraffic(run, loadOf(run, true), async () => {
    const before = leaderChanges(run)
    while (leaderChanges(run) - before < movesPerRun && !run.isBroken) {
      moveLeader(run)
      await run.pass(100 * run.prng.float())
    }
    run.count('planned moves', leaderChanges(run) - before)
    countForwarded(run)
  })
}

export async function moveLeaders(run: NodesRun): Promise<void> {
  for (let left = 10; left > 0; left--) {
    moveLeader(run)
    await run.pass(50 * run.prng.float())
  }
}

/** Breaks a leader's connection while it has an append in flight, so that a relay may lose the response. */
async function loseResponses(run: NodesRun): Promise<void> {
  const isAppending = (engine: NodesRun['engines'][number]) =>
    engine
      .topics()
      .filter(({ name }) => name === replicatedTopic)
      .some(({ partitions }) =>
        partitions.some(one => one.leader === engine.nodeId && one.logEndOffset > one.highWatermark),
      )
  for (let polls = 1000, left = 10; polls > 0 && left > 0; polls--) {
    await run.pass(1)
    const leader = run.engines.find(isAppending)?.nodeId
    if (leader === undefined) continue
    run.network.separate([leader, run.shuffledNodeIds().find(nodeId => nodeId !== leader) as NodeId])
    await run.pass(1)
    run.heal()
    await run.pass(100)
    left--
  }
}

function troubles(run: NodesRun): Promise<void> {
  return withRelayTraffic(run, loadOf(run, false), async () => {
    for (let left = run.prng.between(3, 7); left > 0 && !run.isBroken; left--) {
      await run.pass(1000 * run.prng.float())
      await run.prng.pick([anyFault, anyFault, breakConnection, loseResponses, moveLeaders])(run)
    }
    countForwarded(run)
  })
}

const common = { isUnhurried: true, storeShare: 0.3, fiveShare: 0.3 }
const late = { isUnhurried: true, hasOwnClients: true, rollsOften: true, fiveShare: 0.2, run: lateRequests }

export const forwardingScenarios: readonly NodesScenario[] = [
  {
    ...common,
    name: 'nodes-planned-moves',
    title: 'leaders and coordinators move all the time: no producer gets an error, whichever node it sends to',
    hasTransactions: true,
    isCalm: true,
    run: plannedMoves,
  },
  {
    ...common,
    name: 'nodes-forwarding',
    title: 'forwarded batches keep their order, and no broker writes one twice, while nodes and connections fail',
    hasOwnClients: true,
    run: troubles,
  },
  {
    ...common,
    name: 'nodes-one-address',
    title:
      'batches are forwarded under faults and with all features, for clients that see one broker and reach any node',
    hasEverything: true,
    hasOneAddress: true,
    transactionTimeoutMs: 4000,
    run: troubles,
  },
  {
    ...late,
    name: 'nodes-late-requests',
    title: 'requests on abandoned connections reach former coordinators up to minutes late, and change nothing',
  },
  {
    ...late,
    name: 'nodes-late-one-address',
    title: 'requests on abandoned connections arrive up to minutes late behind one address, and change nothing',
    hasOneAddress: true,
  },
]
