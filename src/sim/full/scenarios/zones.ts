/** Diskless topics in three zones. All clients have a zone: those of the other features by their listener. */
import type { NodeId } from '../../../base/ids.ts'
import type { Prng } from '../../../base/prng.ts'
import type { ArchiveSettings } from '../../../config/tiering-settings.ts'
import { fairWeather, type SimulatedBucket } from '../../fakes/object-store.ts'
import { anyFault } from '../faults.ts'
import type { NodesRun, NodesScenario } from '../run.ts'
import { disklessTopic, type Load, replicatedTopic, ZoneTraffic, zones } from '../zones/traffic.ts'
import { storedTuning } from './diskless.ts'

const finishLimitMs = 40_000

/** Objects are so small that the batches of a short run go both ways. */
function zoneTuning(prng: Prng) {
  const tuning = storedTuning(prng)
  return { ...tuning, archive: { ...(tuning.archive as ArchiveSettings), relayObjectBytesMin: prng.pick([400, 2000]) } }
}

const zoned = { storeShare: 1, isUnhurried: true, hasZones: true, transactionTimeoutMs: 4000, tuning: zoneTuning }
const lightLoad: Load = { partitions: 2, hasReplicated: true, batchBytes: [0, 20, 1500], pauseMs: 80, rackZone: 'c' }

export const relayObjectsOf = (run: NodesRun) =>
  [...(run.bucket?.objects.keys() ?? [])].filter(key => key.includes('/z/'))

/** Runs the load during `trouble`, heals everything, and waits until every consumer has every acknowledged batch. */
export async function withZoneTraffic(run: NodesRun, load: Load, trouble: () => Promise<void>): Promise<void> {
  await run.createTopic(disklessTopic, load.partitions, {
    'tidelog.flush': 'store',
    'tidelog.segment.writer': 'sticky',
  })
  if (load.hasReplicated) await run.createTopic(replicatedTopic, 1, { 'tidelog.flush': 'sync' })
  await run.pass(500)
  const traffic = new ZoneTraffic(run, load)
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
  const index = run.prng.between(0, lightLoad.partitions)
  const engine = run.machines.get(topic?.partitions[index]?.chain.at(-1)?.writer ?? 0)?.life?.engine
  if (topic !== undefined) engine?.node.partitions.roll({ topicId: topic.id, index }, 'rotation')
  run.count('zones: writers moved')
  await run.pass(500)
}

/** The sender dies between the put and its delivery, or just afterwards. */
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

async function loseZone(run: NodesRun): Promise<void> {
  const zone = run.prng.pick(zones)
  const nodeIds = run.nodeIds.filter(nodeId => run.machine(nodeId).rack === zone)
  run.count('zones: zones lost')
  for (const nodeId of nodeIds) run.kill(nodeId)
  await run.pass(4000)
  for (const nodeId of nodeIds) run.start(nodeId)
}

/** Too short for anybody to count as down: only what is on its way is lost. */
async function breakConnection(run: NodesRun): Promise<void> {
  for (let left = 5; left > 0; left--) {
    const [one = 1, other = 2] = run.shuffledNodeIds()
    run.links.separate([one as NodeId, other as NodeId])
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
  return withZoneTraffic(run, lightLoad, async () => {
    for (let left = run.prng.between(3, 7); left > 0 && !run.isBroken; left--) {
      await run.pass(1000 * run.prng.float())
      await run.prng.pick(faults)(run)
    }
  })
}

export const zoneScenarios: readonly NodesScenario[] = [
  {
    ...zoned,
    name: 'nodes-zones',
    title:
      'producers and consumers in three zones keep their order while writers move, and relays, zones and the store fail',
    hasOwnClients: true,
    fiveShare: 0.6,
    run: troubles,
  },
  {
    ...zoned,
    name: 'nodes-zones-everything',
    title: 'the same with all features, whose clients are in the zone of the node that they ask',
    hasEverything: true,
    fiveShare: 0.3,
    run: troubles,
  },
]
