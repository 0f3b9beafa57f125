/**
 * Scenarios with diskless topics in three zones. Every client has a zone; the clients of other features take it from
 * their listener.
 */
import type { NodeId } from '../../../src/base/ids.ts'
import type { Prng } from '../../../src/base/prng.ts'
import type { TieringSettings } from '../../../src/config/tiering-settings.ts'
import { fairWeather, type SimulatedBucket } from '../../../src/io/testing/object-store.ts'
import { anyFault } from '../faults.ts'
import { disklessTopic, type Load, RelayTraffic, replicatedTopic, zones } from '../relay/traffic.ts'
import type { NodesRun, NodesScenario } from '../run.ts'
import { storedTuning } from './diskless.ts'

const finishLimitMs = 40_000

/** Lowers `relayObjectBytesMin`, so that even a short run relays batches both directly and through the object store. */
function zoneTuning(prng: Prng) {
  const tuning = storedTuning(prng)
  return { ...tuning, tiering: { ...(tuning.tiering as TieringSettings), relayObjectBytesMin: prng.pick([400, 2000]) } }
}

const zoned = { storeShare: 1, isUnhurried: true, hasZones: true, transactionTimeoutMs: 4000, tuning: zoneTuning }
const partitions = 2
const lightLoad: Load = {
  topics: { [disklessTopic]: partitions, [replicatedTopic]: 1 },
  batchBytes: [0, 20, 1500],
  pauseMs: 80,
  rackZone: 'c',
}

/**
 * A topic with LogAppendTime and rotating writers. A batch that one leader has timestamped must still be accepted by
 * the next.
 */
export const rotatingTopic = 'rotating'
const topicConfigs: Readonly<Record<string, Record<string, string>>> = {
  [disklessTopic]: { 'tidelog.flush': 'store', 'tidelog.segment.writer': 'sticky' },
  [replicatedTopic]: { 'tidelog.flush': 'sync' },
  [rotatingTopic]: {
    'tidelog.flush': 'sync',
    'tidelog.segment.writer': 'rotate',
    'tidelog.segment.records': '20',
    'message.timestamp.type': 'LogAppendTime',
  },
}

export const relayObjectsOf = (run: NodesRun) =>
  [...(run.bucket?.objects.keys() ?? [])].filter(key => key.includes('/z/'))

/** Runs the load during `trouble`, heals everything, and waits until every consumer has every acknowledged batch. */
export async function withRelayTraffic(run: NodesRun, load: Load, trouble: () => Promise<void>): Promise<void> {
  for (const [name, count] of Object.entries(load.topics)) await run.createTopic(name, count, topicConfigs[name] ?? {})
  await run.pass(500)
  const traffic = new RelayTraffic(run, load)
  traffic.start()
  await trouble()
  run.heal()
  run.bucket?.heal()
  for (const nodeId of run.nodeIds) run.start(nodeId)
  traffic.drain()
  if (!(await run.poll(() => traffic.unfinished === null, 100, finishLimitMs)) && !run.isBroken)
    run.broken('stuck client', `${traffic.unfinished}`)
  traffic.end()
  run.count('zones: relay objects', relayObjectsOf(run).length)
}

async function moveWriter(run: NodesRun): Promise<void> {
  const topic = run.metadata?.topicNamed(disklessTopic)
  const index = run.prng.between(0, partitions)
  const engine = run.machines.get(topic?.partitions[index]?.chain.at(-1)?.writer ?? 0)?.incarnation?.engine
  if (topic !== undefined) engine?.node.partitions.roll({ topicId: topic.id, index }, 'rotation')
  run.count('zones: writers moved')
  await run.pass(500)
}

/** Kills a relaying node between the put of a relay object and its delivery, or just afterwards. */
async function killRelay(run: NodesRun): Promise<void> {
  const bucket = run.bucket as SimulatedBucket
  let sender = 0
  bucket.intercept = ({ kind, key }) => {
    if (kind === 'put') sender ||= Number(/\/z\/(\d+)-/.exec(key)?.[1] ?? 0)
    return null
  }
  await run.until(() => sender > 0, 2000)
  bucket.intercept = null
  if (sender === 0) return
  await run.pass(100 * run.prng.float())
  run.count('zones: relays killed')
  run.kill(sender)
  await run.pass(3000 * run.prng.float())
  run.start(sender)
}

/**
 * Delays the puts of relay objects, so that several are in flight, and breaks all connections as half of them end.
 * Their batches are lost on the way, and those of the next object arrive.
 */
async function loseDeliveries(run: NodesRun): Promise<void> {
  const bucket = run.bucket as SimulatedBucket
  const lose = () => {
    run.part(...run.nodeIds.map(nodeId => [nodeId]))
    void run.sleep(10).then(() => run.heal())
  }
  bucket.intercept = ({ kind, key }) => {
    if (kind !== 'put' || !key.includes('/z/')) return null
    return { until: run.sleep(400).then(run.prng.chance(0.5) ? lose : undefined), isAfter: true }
  }
  await run.pass(3000)
  bucket.intercept = null
  await run.pass(500)
}

async function loseZone(run: NodesRun): Promise<void> {
  const zone = run.prng.pick(zones)
  const nodeIds = run.nodeIds.filter(nodeId => run.machine(nodeId).rack === zone)
  run.count('zones: zones lost')
  for (const nodeId of nodeIds) run.kill(nodeId)
  await run.pass(4000)
  for (const nodeId of nodeIds) run.start(nodeId)
}

/** Breaks connections too briefly for any node to count as down. Only the messages in flight are lost. */
export async function breakConnection(run: NodesRun): Promise<void> {
  for (let left = 5; left > 0; left--) {
    const [one = 1, other = 2] = run.shuffledNodeIds()
    run.network.separate([one as NodeId, other as NodeId])
    await run.pass(60 * run.prng.float())
    run.heal()
    await run.pass(100)
  }
}

async function badWeather(run: NodesRun): Promise<void> {
  const bucket = run.bucket as SimulatedBucket
  bucket.weather = { ...fairWeather, busy: run.prng.pick([0, 0.3]), late: 0.01, flipped: 0.2, cut: 0.1 }
  await run.pass(1500)
  bucket.heal()
}

const faults = [anyFault, anyFault, moveWriter, moveWriter, killRelay, loseZone, breakConnection, badWeather]

function troubles(run: NodesRun): Promise<void> {
  return withRelayTraffic(run, lightLoad, async () => {
    for (let left = run.prng.between(3, 7); left > 0 && !run.isBroken; left--) {
      await run.pass(1000 * run.prng.float())
      await run.prng.pick(faults)(run)
    }
    await loseDeliveries(run)
  })
}

export const zoneScenarios: readonly NodesScenario[] = [
  {
    ...zoned,
    name: 'nodes-zones',
    title:
      'records of clients in three zones stay in order while leaders move, and forwarding nodes, zones and the object store fail',
    hasOwnClients: true,
    fiveShare: 0.6,
    run: troubles,
  },
  {
    ...zoned,
    name: 'nodes-zones-everything',
    title: 'all features run in three zones under faults, with each client in the zone of the node that it contacts',
    hasEverything: true,
    fiveShare: 0.3,
    run: troubles,
  },
]
