/**
 * Scenarios with losses that no quorum survives: `tidelog cluster recover`, and restores from backups taken far apart.
 */
import type { NodeId } from '../../../src/base/ids.ts'
import { flattenRope, ropeOf, sliceRope } from '../../../src/base/rope.ts'
import { isReplica, type Partition } from '../../../src/chain/segment.ts'
import { isLost } from '../../../src/cluster/chain-changes.ts'
import { proposeAtLevel } from '../../../src/engine/api/propose-at-level.ts'
import type { Engine } from '../../../src/engine/engine.ts'
import { type RecoverRequest, type RecoverResponse, recoverClusterApi } from '../../../src/restore/requests.ts'
import { decodeResponse, encodeRequest } from '../../../src/wire/exchange.ts'
import { frameLengthBytes } from '../../../src/wire/frame.ts'
import { startLimitMs } from '../cluster.ts'
import { type Entry, Ledger, type PartitionLedger } from '../ledger.ts'
import { takeBackup } from '../restore.ts'
import type { NodesRun, NodesScenario } from '../run.ts'
import { retire } from './leaving.ts'
import { drawRoles } from './roles.ts'

const wishes = { fiveShare: 0.4, storeShare: 0.3, isUnhurried: true, hasOwnClients: true }

const majorityLost: NodesScenario = {
  ...wishes,
  name: 'nodes-recover',
  title: 'a majority of the disks is lost; `cluster recover` keeps all data of the surviving nodes, and new nodes join',
  run: async run => {
    const ledger = await beginLedger(run)
    const order = run.shuffledNodeIds()
    const survivors = order.slice(0, order.length === 5 ? run.prng.pick([1, 2, 2, 2]) : 1)
    await loseMajority(run, ledger, order, survivors)
  },
}

const votersLost: NodesScenario = {
  ...wishes,
  fiveShare: 0,
  name: 'nodes-recover-learner',
  title: 'a cluster of four nodes loses two or all three Raft voters; `cluster recover` keeps all data of the learner',
  run: async run => {
    const ledger = await beginLedger(run)
    const learner = await run.add()
    await run.pass(2000 + 1000 * run.prng.float())
    const voters = run.shuffledNodeIds().filter(nodeId => nodeId !== learner)
    if (run.engines.some(engine => engine.quorum().observers[0]?.nodeId !== learner)) {
      return run.broken('no learner', 'the fourth node is not a learner')
    }
    const order = [learner, ...voters]
    await loseMajority(run, ledger, order, order.slice(0, run.prng.pick([1, 2])))
  },
}

/** Destroys all nodes but `survivors`, and recovers the cluster. `order` lists all nodes, the survivors first. */
async function loseMajority(
  run: NodesRun,
  ledger: Ledger,
  order: readonly number[],
  survivors: number[],
): Promise<void> {
  const { prng } = run
  const lost = order.slice(survivors.length)
  // Survivors fall behind one after the other, so that their logs differ.
  for (const [i, nodeId] of survivors.entries()) {
    if (prng.chance(0.6)) run.part(order.slice(0, i + 1), order.slice(i + 1))
    await run.pass(2500 * prng.float())
    const ahead = run.engines.find(engine => engine.nodeId === order[i + 1])
    ahead
      ?.createTopic({ name: `after-${nodeId}`, partitions: 1, replicationFactor: 1, configs: new Map() })
      .catch(() => {})
    await run.pass(500 * prng.float())
  }
  const used = usedNumbers(run)
  await destroy(run, ledger, lost)
  const had = whatTheyHave(run, survivors)
  for (const nodeId of survivors) if (prng.chance(0.4)) restart(run, nodeId)
  const returning = prng.chance(0.4) ? (lost[0] as number) : null
  for (const nodeId of lost) if (nodeId !== returning && prng.chance(0.5)) await replace(run, nodeId)
  const advises = (nodeId: number) => run.machine(nodeId).warnings.some(text => text.includes('cluster recover'))
  if (!(await run.poll(() => survivors.every(advises), 100, startLimitMs))) {
    return run.broken('silent survivor', 'a node without a majority does not say what to do')
  }
  await recoverCluster(run, survivors, lost)
  if (returning !== null) await returnInVain(run, returning)
  for (const nodeId of lost) if (run.machine(nodeId).incarnation === null) await replace(run, nodeId)
  await allServe(run)
  await ledger.check(had.whyKept)
  if (run.isBroken) return
  const gone = had.topics.find(name => run.engines[0]?.topicByName(name) === undefined)
  if (gone !== undefined) return run.broken('lost', `topic ${gone}, although a survivor knew it`)
  checkNewGeneration(run, ledger, used)
  await mustHeal(run)
}

const partitionLost: NodesScenario = {
  ...wishes,
  fiveShare: 1,
  name: 'nodes-recover-partition',
  title:
    'two of five nodes are lost with open segments; `cluster recover --topic` makes the partitions available again, and a lost node may return',
  run: async run => {
    const { prng } = run
    const ledger = await beginLedger(run)
    const order = run.shuffledNodeIds()
    const lost = order.slice(0, 2)
    const survivors = order.slice(2)
    await destroy(run, ledger, lost)
    const had = whatTheyHave(run, survivors)
    for (const nodeId of lost) if (prng.chance(0.3)) await replace(run, nodeId)
    await run.pass(4000)
    const whole = await ask(run, prng.pick(survivors), {})
    if (!whole?.refusal?.includes('has a controller'))
      return run.broken('no refusal', 'a cluster with a controller is recovered')
    await recoverPartitions(run, survivors)
    await run.pass(2000 * prng.float())
    // Restarts the nodes that were presumed lost.
    for (const nodeId of lost) run.start(nodeId)
    await allServe(run)
    await giveUpLostSegments(run)
    await ledger.check(had.whyKept)
    await mustHeal(run)
  },
}

const backupsApart: NodesScenario = {
  ...wishes,
  storeShare: 0,
  name: 'nodes-restore-apart',
  title: 'nodes restored from backups of different times start in any order, and report the missing data',
  run: async run => restoreApart(run, await beginLedger(run)),
}

const grownBackups: NodesScenario = {
  ...backupsApart,
  fiveShare: 0,
  name: 'nodes-restore-grown',
  title:
    'nodes are restored from backups of different times after the membership has changed; the newest backup may be a learner’s',
  run: async run => {
    const ledger = await beginLedger(run)
    await run.add()
    if (run.prng.chance(0.5)) {
      await run.add()
      await retire(run, run.prng.pick([1, 2, 3]))
    }
    await run.mustBeHealthy(run.prng.pick(run.nodeIds))
    if (!run.isBroken) await restoreApart(run, ledger)
  },
}

const rolesLost: NodesScenario = {
  ...majorityLost,
  roles: drawRoles,
  name: 'nodes-recover-roles',
  title:
    'a cluster with separate brokers and storage nodes loses two voters or more; `cluster recover` keeps all data of the surviving nodes',
  run: async run => {
    const ledger = await beginLedger(run)
    await run.pass(2000)
    const voters: number[] = run.engines[0]?.quorum().voters.map(({ nodeId }) => nodeId) ?? []
    const lost = run
      .shuffledNodeIds()
      .filter(nodeId => voters.includes(nodeId))
      .slice(0, (voters.length + 1) >> 1)
    const others = run.shuffledNodeIds().filter(nodeId => !lost.includes(nodeId))
    await loseMajority(run, ledger, [...others, ...lost], others.slice(0, run.prng.between(1, others.length + 1)))
  },
}

/** How long a simulated disk may take to sync a record that it has written. */
const unsyncedMsMax = 1_000

/** A backup has what a power loss would have left, so it may lack the last records of a relaxed topic. */
export function keptByBackupAt(firstMs: number) {
  return ({ isRelaxed }: { isRelaxed: boolean }, { atMs }: { atMs: number }) =>
    atMs + (isRelaxed ? unsyncedMsMax : 0) < firstMs ? 'it was acknowledged before the first backup' : null
}

async function restoreApart(run: NodesRun, ledger: Ledger): Promise<void> {
  const { prng, scheduler } = run
  const taken: { nodeId: number; files: ReadonlyMap<string, Buffer>; had: ReturnType<typeof whatTheyHave> }[] = []
  const firstMs = scheduler.nowMs
  for (const nodeId of run.shuffledNodeIds()) {
    const engine = run.machine(nodeId).incarnation?.engine as Engine
    // Sometimes saves a metadata snapshot first, because a snapshot cannot be truncated as a log can.
    if (prng.chance(0.5)) await run.complete(engine.saveMetadata(), startLimitMs)
    const had = whatTheyHave(run, [nodeId])
    const files = (await run.complete(takeBackup(engine.backups), startLimitMs))?.value ?? 'it does not end'
    if (typeof files === 'string') return run.broken('refused backup', `node ${nodeId}: ${files}`)
    taken.push({ nodeId, files, had })
    if (prng.chance(0.3)) {
      const restarted = prng.pick(run.nodeIds)
      await run.stop(restarted)
      run.start(restarted)
      await allServe(run)
    }
    await run.pass(200 + 1500 * prng.float())
    if (run.isBroken) return
  }
  const used = usedNumbers(run)
  const voters: number[] = run.engines[0]?.quorum().voters.map(({ nodeId }) => nodeId) ?? []
  await destroy(run, ledger, run.nodeIds)
  for (const { nodeId, files } of taken) await run.machine(nodeId).restore(files)
  // A backup contains no addresses, so the manual says to start every node with `--peers`.
  for (const machine of run.machines.values()) machine.hasJoined = false
  const newest = taken.at(-1) as (typeof taken)[number]
  if (!voters.includes(newest.nodeId)) run.count('newest backups of learners')
  const late = prng.pick([null, null, newest.nodeId, newest.nodeId, prng.pick(run.nodeIds)])
  for (const nodeId of run.shuffledNodeIds().filter(nodeId => nodeId !== late)) {
    run.start(nodeId)
    await run.pass(prng.pick([1, 1500]) * prng.float())
  }
  if (prng.chance(0.3)) restart(run, prng.pick(run.nodeIds.filter(nodeId => nodeId !== late)))
  if (late !== null) {
    run.count('late backups')
    await run.until(() => run.engines.length === run.nodeIds.length - 1, startLimitMs)
    await run.pass(prng.pick([1, 3000]) * prng.float())
    run.start(late)
  }
  await allServe(run)
  await giveUpLostSegments(run)
  await ledger.check(keptByBackupAt(firstMs))
  await run.pass(1000)
  // A record that only the newest backup has must either survive or be reported as missing in that node's log.
  await ledger.check((book, entry) => {
    const isNamed = run.machine(newest.nodeId).warnings.some(text => namesOffset(text, book, entry))
    const why = newest.had.whyKept(book, entry)
    return why === null || isNamed ? null : `${why}, which does not say that it is missing`
  })
  checkNewGeneration(run, ledger, used)
  await mustHeal(run)
}

export const lossScenarios: readonly NodesScenario[] = [
  ...[majorityLost, votersLost, rolesLost, partitionLost],
  ...[backupsApart, grownBackups],
]

export async function beginLedger(run: NodesRun): Promise<Ledger> {
  const ledger = new Ledger(run)
  await ledger.begin()
  await run.pass(500 + 2000 * run.prng.float())
  return ledger
}

/** Stops the ledger's producers and kills the nodes at the same moment. */
async function destroy(run: NodesRun, ledger: Ledger, nodeIds: readonly number[]): Promise<void> {
  ledger.stop()
  for (const nodeId of nodeIds) run.kill(nodeId)
  run.heal()
  await run.pass(200)
  run.forgetMetadata()
}

/**
 * Captures the topics and records that these nodes hold. It reads their chain cores and applied metadata directly, so
 * it is independent of what a recovery computes.
 */
function whatTheyHave(run: NodesRun, nodeIds: readonly number[]) {
  const nodes = run.engines.filter(({ nodeId }) => nodeIds.includes(nodeId)).map(({ node }) => node)
  const newest = nodes.reduce((best, node) => (node.metadata.applied > best.metadata.applied ? node : best))
  const held = nodes.flatMap(({ chain, peer }) =>
    [...(chain?.segments.values() ?? [])].flatMap(({ partition, id, base, syncedEnd }) => {
      const segment = newest.partitions.segmentRecord(partition, id)
      if (segment === null || !isReplica(segment, peer)) return []
      return [{ ...partition, base, end: Math.min(syncedEnd, segment.end ?? syncedEnd), nodeId: peer.nodeId }]
    }),
  )
  const { nowMs } = run.scheduler
  return {
    topics: [...newest.metadata.byName.keys()],
    whyKept({ id }: PartitionLedger, { offset, atMs }: Entry): string | null {
      if (atMs > nowMs) return null
      const isIn = (one: (typeof held)[number]) =>
        one.topicId === id.topicId && one.index === id.index && one.base <= offset && offset < one.end
      const holder = held.find(isIn)
      return holder === undefined ? null : `node ${holder.nodeId} had it`
    },
  }
}

function usedNumbers({ metadata }: NodesRun) {
  return {
    segmentId: metadata?.nextSegmentId ?? 0,
    partitions: new Map(Array.from(metadata?.topics ?? [], ([id, { partitions }]) => [id, partitions])),
  }
}

/**
 * Checks I15: partitions must continue with unused segment ids and leader epochs, although the lost nodes may have
 * issued some that no survivor knows.
 */
function checkNewGeneration(run: NodesRun, ledger: Ledger, used: ReturnType<typeof usedNumbers>): void {
  for (const { id, name } of run.isBroken ? [] : ledger.books) {
    const before = used.partitions.get(id.topicId)?.[id.index] as Partition
    const open = run.metadata?.partition(id)?.chain.at(-1)
    if (open === undefined || open.id < used.segmentId || open.leaderEpoch <= before.leaderEpoch) {
      run.broken('I15 NewLife', `${name} goes on in segment ${open?.id} with leader epoch ${open?.leaderEpoch}`)
    }
  }
}

/**
 * Runs `cluster recover` as an operator would: requests the plan, then accepts it. Sometimes the power fails during the
 * recovery, which is then repeated if needed.
 */
export async function recoverCluster(
  run: NodesRun,
  survivors: readonly number[],
  lost: readonly number[],
): Promise<void> {
  const { prng } = run
  const nodeId = prng.pick(survivors)
  const plan = await ask(run, nodeId, {})
  const missingNodes = lost.toSorted() as NodeId[]
  if (plan?.missingNodes.join() !== missingNodes.join())
    return run.broken('no recovery', `the plan: ${JSON.stringify(plan)}`)
  const accepted = { isAccepted: true, missingNodes }
  const hasController = () =>
    survivors.some(one => (run.machine(one).incarnation?.engine?.node.leader ?? null) !== null)
  if (hasController()) return run.broken('no plan', 'asking for the plan has changed the cluster')
  if (prng.chance(0.5)) {
    run.count('recoveries cut short')
    void send(run, nodeId, accepted)
    await run.pass(prng.pick([3, 10, 50]) * prng.float())
    for (const one of survivors) if (one === plan.source || prng.chance(0.5)) restart(run, one)
    if (await run.until(hasController, 3000)) return
  }
  const done = await ask(run, nodeId, accepted)
  if (done?.refusal !== null) run.broken('no recovery', `${done?.refusal}`)
}

async function returnInVain(run: NodesRun, nodeId: number): Promise<void> {
  run.count('old voters returned')
  run.machine(nodeId).mayBeRefused = true
  run.start(nodeId)
  await run.pass(2000)
  const { incarnation, diskId } = run.machine(nodeId)
  const hasSeat = run.engines.some(({ raft }) => raft.membership.some(seat => seat.diskId === diskId))
  if (incarnation?.isServing === true || hasSeat)
    run.broken('old voter', `node ${nodeId} is back with the disk that was given up`)
  run.kill(nodeId)
  run.machine(nodeId).mayBeRefused = false
}

/** Runs `tidelog cluster recover --topic` for every topic that needs it. */
export async function recoverPartitions(run: NodesRun, survivors: readonly number[]): Promise<void> {
  for (const { name: topic } of run.isBroken ? [] : (run.engines[0] as Engine).topics()) {
    const nodeId = run.prng.pick(survivors)
    const recover = async () => {
      const plan = await ask(run, nodeId, { topic })
      if (plan?.refusal?.includes('needs no recovery')) return plan
      return ask(run, nodeId, { topic, isAccepted: true, missingNodes: plan?.missingNodes ?? [] })
    }
    let done = await recover()
    for (let retries = 0; retries < 3 && done?.refusal?.endsWith('try again'); retries++) done = await recover()
    if (done?.refusal?.includes('needs no recovery')) continue
    if (done?.refusal !== null) return run.broken('no recovery', `${topic}: ${done?.refusal}`)
    run.count('partitions recovered', done.losses.filter(({ to }) => to < 0).length)
  }
}

/**
 * Does what `tidelog cluster give-up` does: gives up lost sealed segments of partitions that can otherwise continue.
 */
export async function giveUpLostSegments(run: NodesRun): Promise<void> {
  await run.pass(1500)
  const engine = run.engines[0]
  if (run.isBroken || engine === undefined) return
  const { metadata } = engine.node
  for (const id of metadata.allPartitions()) {
    const segments = (metadata.partition(id)?.chain ?? []).filter(one => isLost(one, metadata)).map(one => one.id)
    if (segments.length === 0) continue
    const command = {
      do: 'giveUpSegments',
      topicId: id.topicId,
      partition: id.index,
      segments,
      areCorrupt: false,
    } as const
    await run.complete(proposeAtLevel(engine.node, command), startLimitMs)
  }
}

const namesOffset = (text: string, { name }: PartitionLedger, { offset }: Entry) =>
  [...text.matchAll(/offsets (\d+) to (\d+) of ([\w-]+)/g)].some(
    ([, from, to, of]) => of === name && Number(from) <= offset && offset <= Number(to),
  )

function restart(run: NodesRun, nodeId: number): void {
  run.losePower(nodeId)
  run.start(nodeId)
}

async function replace(run: NodesRun, nodeId: number): Promise<void> {
  await run.format(nodeId, 'joins')
  run.start(nodeId)
}

export async function allServe(run: NodesRun): Promise<void> {
  if (!(await run.until(() => run.engines.length === run.nodeIds.length, startLimitMs)) && !run.isBroken) {
    run.broken('no start', `not all nodes run: ${run.state}`)
  }
}

export async function mustHeal(run: NodesRun): Promise<void> {
  if (!run.isBroken) await run.mustBeHealthy(run.prng.pick(run.nodeIds))
  const stopped = run.engines.find(({ tiering }) => (tiering?.problem ?? null) !== null)
  if (stopped !== undefined) run.broken('store stopped', `node ${stopped.nodeId}: ${stopped.tiering?.problem}`)
}

async function ask(
  run: NodesRun,
  nodeId: number,
  request: Partial<RecoverRequest>,
): Promise<RecoverResponse | undefined> {
  return (await run.complete(send(run, nodeId, request), 2 * startLimitMs))?.value
}

async function send(
  run: NodesRun,
  nodeId: number,
  request: Partial<RecoverRequest>,
): Promise<RecoverResponse | undefined> {
  const { incarnation } = run.machine(nodeId)
  const body = { topic: null, partition: -1, isAccepted: false, missingNodes: [], ...request }
  const whole = encodeRequest(recoverClusterApi, 0, { correlationId: 1, clientId: 'operator' }, body)
  const answer = await incarnation?.broker?.handle(sliceRope(whole, frameLengthBytes, whole.length), {
    ...incarnation.connection,
  })
  return answer == null
    ? undefined
    : decodeResponse(recoverClusterApi, 0, ropeOf(flattenRope(answer).subarray(frameLengthBytes))).body
}
