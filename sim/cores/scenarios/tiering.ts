/**
 * Scenarios in which sealed segments are uploaded to tiered storage and deleted from the disks, during load and faults.
 */
import { isReleased } from '../../../src/chain/segment.ts'
import type { ClusterRun, ClusterScenario } from '../run.ts'
import { SimTiering } from '../tiering.ts'
import { close } from './close.ts'
import { story } from './stage.ts'

function tieringInTrouble(run: ClusterRun): void {
  const tiering = new SimTiering(run.cluster, run.prng.fork(), 20)
  run.trouble()
  tiering.stop()
  if (tiering.reached.releases > 0) run.reach('archived')
  for (const [what, count] of Object.entries(tiering.reached)) if (count > 0) run.reach(`archive: ${what}`)
}

const tiered: ClusterScenario = {
  ...close,
  name: 'archived',
  title: 'sealed segments are uploaded, merged, removed from local disks and deleted under faults of all kinds',
  run: tieringInTrouble,
}

const newDisk = story(
  'new-disk-behind-an-archive',
  'a node returns with an empty disk: it gets replicas of the segments that are kept locally, and none of those that are only in tiered storage',
  { tuning: { nodes: 3 }, clients: { producers: 2, producerPauseMs: 15 }, chain: { rollRecords: 50 } },
  stage => {
    stage.begin()
    const { cluster, prng } = stage
    const tiering = new SimTiering(cluster, prng.fork(), 10)
    const released = () => stage.record.chain.filter(isReleased)
    stage.until('some history is in the archive only', () => released().length >= 3)
    tiering.stop()
    const nodeId = prng.pick(stage.others)
    stage.leadWithout(nodeId)
    cluster.crash(nodeId)
    cluster.wipe(nodeId)
    const before = released().map(({ id }) => id)
    cluster.startNode(nodeId)
    const isWhole = () => stage.record.chain.every(one => isReleased(one) || one.replicas.length === 3)
    stage.until('it has what is wanted of it', () => stage.node(nodeId)?.chain != null && isWhole())
    const held = before.filter(id => stage.node(nodeId)?.chain?.segments.has(id) === true)
    stage.promise(held.length === 0, `history that was released is not copied again, but ${held} is`)
    stage.untilWritten()
  },
)

export const tieringScenarios: readonly ClusterScenario[] = [tiered, newDisk]
