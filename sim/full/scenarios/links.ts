/** Scenarios in which two copiers link a topic into the cluster, and the topic is promoted while things are killed. */
import { anyFault } from '../faults.ts'
import { Linking } from '../links/linking.ts'
import type { NodesRun, NodesScenario } from '../run.ts'
import { drawTopicConfigs } from '../topics.ts'
import { storedTuning } from './diskless.ts'

const wishes = { hasOwnClients: true, isUnhurried: true }
const promotedLimitMs = 90_000
/** After a fault, a node may serve an old view for this long. */
const staleMs = 1000

export const linkScenarios: readonly NodesScenario[] = [
  {
    ...wishes,
    name: 'links-faults',
    title:
      'two link processes compete while they, the source cluster and the nodes fail; then kills interrupt the promotion',
    run: run => tell(run, { 'tidelog.segment.records': String(run.prng.pick([0, 40])) }),
  },
  {
    ...wishes,
    storeShare: 1,
    tuning: prng => ({ ...storedTuning(prng), isStoredByDefault: prng.chance(0.5) }),
    name: 'links-features',
    title: 'link processes compete and fail while they copy to a tiered or diskless topic whose leader rotates',
    run: run => tell(run, drawTopicConfigs(run)),
  },
  {
    ...wishes,
    name: 'links-outage',
    title:
      'the source deletes records while no link runs, a node dies at the offset gap, and a group’s offset moves back before the promotion',
    run: trimAndRewind,
  },
  {
    ...wishes,
    name: 'links-tombstones',
    title: 'link processes and nodes lose their state, once within the retention of tombstones and once beyond it',
    run: missTombstones,
  },
]

async function trimAndRewind(run: NodesRun): Promise<void> {
  const { prng } = run
  const link = new Linking(run, {})
  link.isWhole = false
  await link.begin()
  await run.pass(2000 + 2000 * prng.float())
  await link.trimUnseen()
  await run.pass(25 * link.source.latencyMs * prng.float())
  await powerCut(run, [prng.pick(run.nodeIds)])
  await run.pass(4000)
  link.stopClients()
  link.rewindGroup()
  await powerCut(
    run,
    run.nodeIds.filter(() => prng.chance(0.5)),
  )
  await promoteWithKills(run, link, true)
  await link.mustProduce()
  if (!run.isBroken) await link.finish(true)
}

async function missTombstones(run: NodesRun): Promise<void> {
  const retentionMs = 30_000
  const ofSource = { 'cleanup.policy': 'compact', 'delete.retention.ms': String(retentionMs) }
  const link = new Linking(run, { 'cleanup.policy': 'delete' }, ofSource)
  link.isWhole = false
  await link.begin()
  await run.pass(retentionMs)
  link.killCopiers()
  await powerCut(run, run.nodeIds)
  link.restartCopier(0)
  await run.pass(8000)
  link.killCopiers()
  await run.pass(retentionMs + 1000)
  await powerCut(run, run.nodeIds)
  if (!run.isBroken) await link.mustStop()
}

async function powerCut(run: NodesRun, nodeIds: NodesRun['nodeIds']): Promise<void> {
  for (const nodeId of nodeIds) run.losePower(nodeId)
  await run.pass(2000 * run.prng.float())
  for (const nodeId of nodeIds) run.start(nodeId)
}

async function tell(run: NodesRun, configs: Readonly<Record<string, string>>): Promise<void> {
  const { prng } = run
  const link = new Linking(run, configs)
  await link.begin()
  const nodeFault = async () => {
    link.isWhole = false
    await anyFault(run)
    await run.pass(staleMs)
    link.isWhole = true
  }
  const sourceFault = async () => {
    link.source.stop()
    await run.pass(1500 * prng.float())
    link.source.start()
  }
  const copierFault = async () => link.restartCopier(prng.between(0, 2))
  for (let left = 5; left > 0 && !run.isBroken; left--) {
    await run.pass(300 + 1000 * prng.float())
    await prng.pick([nodeFault, nodeFault, sourceFault, copierFault])()
  }
  const isPlanned = prng.chance(0.5)
  if (isPlanned && prng.chance(0.5)) link.killCopiers()
  await run.pass(1000 * prng.float())
  if (isPlanned) link.stopClients()
  link.isWhole = false
  await promoteWithKills(run, link, isPlanned)
  await link.mustProduce()
  if (!run.isBroken) await nodeFault()
  await link.mustProduce()
  if (!run.isBroken) await link.finish(isPlanned)
}

async function promoteWithKills(run: NodesRun, link: Linking, isPlanned: boolean): Promise<void> {
  const { prng } = run
  let command = link.promote(isPlanned)
  if (prng.chance(0.3)) {
    await run.pass(3000 * prng.float())
    command.kill()
    command = link.promote(isPlanned)
  }
  await run.until(() => link.state !== 'linked', promotedLimitMs)
  await run.pass(prng.pick([0, 0, 20]) * prng.float())
  if (link.state === 'promoting') run.count('links: kills during a promotion')
  const isCommandKilled = prng.chance(0.6)
  if (isCommandKilled) command.kill()
  await powerCut(run, prng.chance(0.5) ? run.nodeIds : [prng.pick(run.nodeIds)])
  const isDone = () => link.state === 'promoted' && (isCommandKilled || command.isDone)
  if (!(await run.until(isDone, promotedLimitMs)) && !run.isBroken)
    run.broken('not promoted', `the topic is ${link.state}`)
}
