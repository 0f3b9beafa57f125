/**
 * Scenarios with the client `tidelog/kafka`. The length of a list decides which scenario a seed runs, so these are
 * separate lists, and not among `nodesScenarios`.
 */

import {
  delayIntoNextTransaction,
  loseOutcome,
  startZombie,
  transactionalFaults,
} from '../client/exactly-once/faults.ts'
import { ExactlyOnceWorkload } from '../client/exactly-once/workload.ts'
import { type ClientFault, delayRequests, networkFaults, programFaults, stopGracefully } from '../client/faults.ts'
import { consumerProtocolConfigs } from '../client/group.ts'
import { partitionName } from '../client/logs.ts'
import { ClientProcess } from '../client/process.ts'
import { type Programs, withPrograms } from '../client/programs.ts'
import { transactionTimeoutMs, Workload } from '../client/workload.ts'
import { startLimitMs } from '../cluster.ts'
import { anyFault, crash, partitionNetwork, stop } from '../faults.ts'
import { fillDisk, replaceDisks, skewClock } from '../operator.ts'
import { type NodesRun, type NodesScenario, topicName } from '../run.ts'
import { moveLeaders } from './forwarding.ts'
import { retire } from './leaving.ts'
import { breakConnection } from './zones.ts'

type NodeFault = (run: NodesRun) => Promise<void>

const common = { hasOwnClients: true, isUnhurried: true, rollsOften: true, fiveShare: 0.3 }
const allClientFaults = [...networkFaults, ...programFaults]
const allNodeFaults = [anyFault, anyFault, anyFault, moveLeaders, breakConnection]
const kill: NodeFault = run => crash(run, nodeId => run.kill(nodeId))
const cutPower: NodeFault = run => crash(run, nodeId => run.losePower(nodeId))
const rest: NodeFault = run => run.pass(1000)
const withClients = (run: NodesRun, trouble: (workload: Workload) => Promise<void>) =>
  withPrograms(new Workload(run), trouble)

export const clientScenarios: readonly NodesScenario[] = [
  {
    ...common,
    name: 'client-mixed',
    title: 'nodes, connections and programs fail at the same time',
    storeShare: 0.2,
    run: run => withClients(run, workload => troubles(workload, allNodeFaults, allClientFaults)),
  },
  {
    ...common,
    name: 'client-crashes',
    title: 'nodes are killed, lose power, stop and are partitioned, while programs close in a hurry or go on',
    run: run =>
      withClients(run, workload => troubles(workload, [kill, cutPower, stop, partitionNetwork], programFaults)),
  },
  {
    ...common,
    name: 'client-connections',
    title: 'connections are reset, fall silent and deliver late, while leaders and coordinators move',
    run: run => withClients(run, workload => troubles(workload, [rest, moveLeaders], networkFaults)),
  },
  {
    ...common,
    name: 'client-members',
    title: 'members of groups crash, stop, are frozen and are cut off',
    run: run => withClients(run, workload => troubles(workload, [rest], programFaults)),
  },
  {
    ...common,
    name: 'client-calm',
    title: 'members are replaced gracefully while leaders and coordinators move: no record is handled twice',
    isCalm: true,
    run: run => withClients(run, workload => troubles(workload, [rest, moveLeaders], [stopGracefully])),
  },
  {
    ...common,
    name: 'client-one-address',
    title: 'everything fails behind one address, where each connection reaches a random node',
    hasOneAddress: true,
    run: run => withClients(run, workload => troubles(workload, allNodeFaults, allClientFaults)),
  },
  {
    ...common,
    name: 'client-transactions',
    title: 'under all faults, groups and readers hide aborted transactions, and follow a compacted topic',
    hasTransactions: true,
    transactionTimeoutMs,
    hasTable: true,
    run: run => withClients(run, workload => troubles(workload, allNodeFaults, allClientFaults, 3)),
  },
  {
    ...common,
    name: 'client-operator',
    title: 'a node is added and another removed, disks are replaced or fill up, and clocks are wrong',
    run: run =>
      withClients(run, workload =>
        troubles(workload, [replaceNode, replaceDisk, fillDisk, skewClock], allClientFaults, 2),
      ),
  },
  {
    ...common,
    name: 'client-minutes',
    title: 'requests arrive minutes late on abandoned connections, and the clients find added partitions by themselves',
    fiveShare: 0,
    run: run => withClients(run, minutes),
  },
]

const ofConsumerProtocol = { configs: consumerProtocolConfigs, groupProtocols: ['consumer'] } as const
const ofBothProtocols = { configs: consumerProtocolConfigs, groupProtocols: ['classic', 'consumer'] } as const

/** Some of the scenarios above, with KIP-848. */
export const newGroupScenarios: readonly NodesScenario[] = clientScenarios
  .filter(({ name }) => /-(mixed|connections|members|calm|one-address|minutes)$/.test(name))
  .flatMap(scenario => [
    { ...scenario, ...ofConsumerProtocol, name: `${scenario.name}-848`, title: `${scenario.name} with KIP-848` },
    {
      ...scenario,
      ...ofBothProtocols,
      name: `${scenario.name}-both`,
      title: `${scenario.name} with both protocols in a group`,
    },
  ])

/** These take longer than the others, or need more memory. */
export const heavyScenarios: readonly NodesScenario[] = [
  {
    ...common,
    ...ofBothProtocols,
    name: 'client-wide',
    title: 'a backlog of hundreds of partitions with large batches is consumed in bounded memory, while members fail',
    fiveShare: 0,
    hasWideTopic: true,
    run: run => withClients(run, backlog),
  },
  {
    ...common,
    ...ofBothProtocols,
    name: 'client-blocking-calm',
    title: 'handlers block for most of a session: no member loses its partitions, and no record is handled twice',
    isCalm: true,
    blockedShareMax: 0.7,
    run: run => withClients(run, workload => troubles(workload, [rest], [stopGracefully], 12)),
  },
  {
    ...common,
    ...ofBothProtocols,
    name: 'client-blocking',
    title: 'handlers block for more than a session and ignore their signal, while connections and members fail',
    blockedShareMax: 1.3,
    run: run => withClients(run, workload => troubles(workload, [rest, moveLeaders], allClientFaults, 10)),
  },
]

const exactlyOnce = (ofNodes: readonly NodeFault[], ofClients: readonly ClientFault<ExactlyOnceWorkload>[]) => ({
  ...common,
  ...ofBothProtocols,
  run: (run: NodesRun) =>
    withPrograms(new ExactlyOnceWorkload(run), workload => troubles(workload, ofNodes, ofClients)),
})
const allTransactionalFaults = [...networkFaults, ...transactionalFaults, delayIntoNextTransaction, loseOutcome]

export const exactlyOnceScenarios: readonly NodesScenario[] = [
  {
    ...exactlyOnce(allNodeFaults, allTransactionalFaults),
    name: 'client-once-mixed',
    title: 'transactions and transactional consumers, while nodes, connections and programs fail at the same time',
  },
  {
    ...exactlyOnce([kill, cutPower, stop, partitionNetwork], transactionalFaults),
    name: 'client-once-crashes',
    title: 'nodes and transactional programs crash and stop',
  },
  {
    ...exactlyOnce([rest, moveLeaders], [...networkFaults, ...networkFaults.map(() => loseOutcome)]),
    name: 'client-once-connections',
    title: 'the requests and responses of transactions are lost, while leaders and coordinators move',
  },
  {
    ...exactlyOnce([rest, rest, moveLeaders], [delayIntoNextTransaction]),
    name: 'client-once-late',
    title: "a request of a transaction arrives during its producer's next one",
  },
  {
    ...exactlyOnce([rest], [...transactionalFaults, startZombie]),
    name: 'client-once-zombies',
    title: 'transactional programs crash, are frozen, and live on beside their successors',
  },
  {
    ...exactlyOnce(allNodeFaults, allTransactionalFaults),
    name: 'client-once-one-address',
    title: 'transactions under all faults behind one address',
    hasOneAddress: true,
  },
]

/** Injects `count` faults into the nodes one after another, and meanwhile two series of faults into the clients. */
async function troubles<P extends Programs>(
  workload: P,
  ofNodes: readonly NodeFault[],
  ofClients: readonly ClientFault<NoInfer<P>>[],
  count = 6,
): Promise<void> {
  const { run } = workload
  let isOver = false
  let series = 2
  for (let i = series; i > 0; i--) {
    run.spawn(async prng => {
      for (await run.sleep(1000 * prng.float()); !isOver; await run.sleep(1000 * prng.float())) {
        await prng.pick(ofClients)(workload)
      }
      series--
    })
  }
  for (let left = count; left > 0 && !run.isBroken; left--) {
    await run.pass(1500 * run.prng.float())
    await run.prng.pick(ofNodes)(run)
  }
  isOver = true
  if (!(await run.until(() => series === 0, 60_000)) && !run.isBroken) run.broken('stuck', 'a fault does not end')
}

async function replaceNode(run: NodesRun): Promise<void> {
  const nodeId = run.prng.pick(run.nodeIds)
  await run.add()
  await retire(run, nodeId)
}

function replaceDisk(run: NodesRun): Promise<void> {
  return replaceDisks(run, [run.prng.pick(run.nodeIds)])
}

async function backlog(workload: Workload): Promise<void> {
  const { run } = workload
  const measure = () => ClientProcess.checkMemory(workload.processes)
  // A client holds the most just after its first fetches.
  for (let left = 12; left > 0; left--) await run.pass(50).then(measure)
  await troubles(workload, [measure], programFaults)
}

async function minutes(workload: Workload): Promise<void> {
  const { run } = workload
  const lateMs = 130_000
  await run.pass(2000)
  for (let left = 4; left > 0; left--) run.spawn(() => delayRequests(workload, lateMs))
  await run.pass(5000)
  // A light load keeps these minutes cheap.
  for (const producer of workload.producers) producer.pauseMs *= 20
  // The groups have settled by then, so no rebalance shows them the partition.
  await run.pass(20_000)
  await addPartition(workload)
  await run.pass(lateMs - 26_000)
  for (const producer of workload.producers) producer.pauseMs /= 20
  await run.pass(3000)
}

async function addPartition({ run, groups }: Workload): Promise<void> {
  const engine = run.prng.pick(run.engines)
  const topic = engine.topicByName(topicName)
  if (topic === undefined) return
  const partition = topic.partitions.length
  for (const { oracle } of groups) oracle.partitionAdded(partitionName({ topic: topicName, partition }))
  const outcome = await run.complete(engine.createPartitions(topic.id, partition + 1), startLimitMs)
  if (outcome?.value.error !== 'NONE') return run.broken('no growth', `${topicName}: ${outcome?.value.error}`)
  run.count('partitions added')
}
