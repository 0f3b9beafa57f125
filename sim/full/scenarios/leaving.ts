/** Scenarios in which nodes are drained, removed, replaced and rebooted. */

import { TidelogError } from '../../../src/base/errors.ts'
import type { NodeId } from '../../../src/base/ids.ts'
import { ropeOf } from '../../../src/base/rope.ts'
import {
  isDiskless,
  isGivenUp,
  isInDisklessJournal,
  isUploaded,
  type PartitionId,
  type Segment,
} from '../../../src/chain/segment.ts'
import { type DepartureRequest, drainText, type NodeRemovalResult } from '../../../src/engine/api/departures.ts'
import type { SimulatedBucket } from '../../../src/io/testing/object-store.ts'
import { topicsFolder } from '../../../src/log/disk/paths.ts'
import { buildBatch } from '../../../src/wire/build-batch.ts'
import { readBatchHeader } from '../../../src/wire/record-batch.ts'
import { startLimitMs } from '../cluster.ts'
import { pauseReplication } from '../config-changes.ts'
import { anyFault } from '../faults.ts'
import { Joiner } from '../joiner.ts'
import { fillDisk, takeDown } from '../operator.ts'
import type { NodesRun, NodesScenario } from '../run.ts'
import { DiskContents, isInStore } from '../stored-batches.ts'
import { loseAllDisks, storedTuning } from './diskless.ts'

const together = { hasEverything: true, storeShare: 0.6, fiveShare: 1, transactionTimeoutMs: 600_000 }
const rebootMs = 120_000

const drains: NodesScenario = {
  ...together,
  name: 'nodes-drain',
  title:
    'three of five nodes are drained at once and one drain is refused; drains and removals are interrupted by faults, or cancelled',
  run: async run => {
    await warmUp(run)
    const asked = run.shuffledNodeIds().slice(0, 3)
    await run.complete(Promise.all(asked.map(nodeId => send(run, nodeId, 'drain'))), startLimitMs)
    const [first, second, third] = asked.filter(id => run.metadata?.nodes.get(id as NodeId)?.state === 'draining')
    if (first === undefined || second === undefined || third !== undefined) {
      return run.broken('wrong drains', `of nodes ${asked}, these drain: ${[first, second, third]}`)
    }
    const isCancelled = run.prng.chance(0.4)
    if (run.prng.chance(0.6)) await interrupt(run, first)
    if (isCancelled) await must(run, second, 'undrain')
    await remove(run, first)
    if (!isCancelled && !run.isBroken) await remove(run, second)
  },
}

const deaths: NodesScenario = {
  ...together,
  name: 'nodes-remove-dead',
  title: 'a node dies, possibly during a drain, and is removed; a replacement may reuse its id',
  run: async run => {
    await warmUp(run)
    const [dead = 1, draining = 2] = run.shuffledNodeIds()
    if ((await ask(run, dead, 'remove dead', true)).error === 'NONE') run.broken('wrong removal', `node ${dead} is up`)
    const isDraining = run.prng.chance(0.5)
    if (isDraining) await must(run, draining, 'drain')
    await run.pass(100 * run.prng.float())
    await removeDead(run, dead)
    if (isDraining && !run.isBroken) await remove(run, draining)
    if (run.isBroken || run.prng.chance(0.4)) return
    const joiner = new Joiner(run, dead as NodeId)
    joiner.start()
    if ((await run.startJoined(joiner)) !== dead) run.broken('no start', `the replacement is not node ${dead}`)
    run.count('replacements under the old id')
    await run.mustBeHealthy(dead)
  },
}

const elastic: NodesScenario = {
  ...together,
  fiveShare: 0.3,
  name: 'nodes-grow-and-shrink',
  title: 'all features together while an operator adds, drains and removes nodes at random',
  run: async run => {
    await warmUp(run)
    for (let left = 4; left > 0 && !run.isBroken; left--) {
      const { length } = run.nodeIds
      const nodeId = run.prng.pick(run.nodeIds)
      if (length === 3 || (length < 6 && run.prng.chance(0.3))) await run.add()
      else if (run.prng.chance(0.3)) {
        await run.mustBeHealthy(nodeId)
        await removeDead(run, nodeId)
      } else {
        await drain(run, nodeId)
        await (run.prng.chance(0.2) ? must(run, nodeId, 'undrain') : remove(run, nodeId))
      }
    }
  },
}

const cost: NodesScenario = {
  fiveShare: 1,
  isUnhurried: true,
  hasOwnClients: true,
  name: 'nodes-drain-cost',
  title: 'two draining nodes lead nothing after 5 s and get no new replica, and each of their replicas is copied once',
  run: async run => {
    await createHistory(run, 'history', 3)
    const leaving = run.shuffledNodeIds().slice(0, 2)
    // Drains one node at a time, because a node may legitimately take the other's replicas until its own drain begins.
    for (const [at, nodeId] of leaving.entries()) await measureDrain(run, nodeId, leaving.slice(0, at + 1))
  },
}

async function measureDrain(run: NodesRun, nodeId: number, draining: readonly number[]): Promise<void> {
  const copies = new ReplicaTracker(run)
  const beganMs = run.scheduler.nowMs
  run.spawn(() => send(run, nodeId, 'drain'))
  const watch = async (what: string, isTrue: () => boolean, limitMs: number) => {
    const isSo = await run.until(() => {
      copies.check()
      const wrong = copies.made.find(({ to }) => draining.includes(to))
      if (wrong !== undefined) run.broken('replica on a draining node', `segment ${wrong.segment.id}, node ${wrong.to}`)
      return isTrue()
    }, limitMs)
    if (!isSo && !run.isBroken) run.broken('slow drain', `node ${nodeId} ${what}`)
  }
  await watch('still writes', () => !run.metadata?.loads.has(nodeId as NodeId), 5000)
  run.count('ms until draining nodes write nothing', Math.round(run.scheduler.nowMs - beganMs))
  await watch('is not drained', () => isDrained(run, nodeId), startLimitMs)
  const held = copies.outsideStore.reduce((sum, one) => sum + (one.nodeId === nodeId ? one.bytes : 0), 0)
  run.count('bytes on draining nodes', held)
  run.count('bytes copied', copies.bytes)
  if (copies.bytes > 1.05 * held) run.broken('needless copies', `${copies.bytes} bytes for ${held}`)
}

const reboot: NodesScenario = {
  ...cost,
  name: 'nodes-reboot',
  title:
    'one of five nodes is down for two minutes: its older segments are re-replicated only if the configured delay is shorter',
  run: async run => {
    await createHistory(run, 'history', 3)
    await run.mustBeHealthy(1)
    const nodeId = run.prng.pick(run.nodeIds) as NodeId
    const held = sealedSegments(run).filter(({ segment }) => segment.complete?.includes(nodeId))
    const copies = new ReplicaTracker(run)
    run.kill(nodeId)
    await writeSegments(run, 'history')
    await run.poll(() => Boolean(copies.check()), 1000, rebootMs)
    run.start(nodeId)
    await run.mustBeHealthy(nodeId)
    copies.check()
    const older = copies.made.filter(made => held.some(({ segment }) => segment.id === made.segment.id))
    const sum = (list: typeof older | typeof held) => list.reduce((bytes, { segment }) => bytes + segment.bytes, 0)
    run.count('bytes on the absent node', sum(held))
    run.count('older bytes copied', sum(older))
    const due = run.plan.settings.controller.absenceMs > rebootMs ? 0 : sum(held)
    if (sum(older) !== due) run.broken('needless copies', `${sum(older)} bytes of older segments, not ${due}`)
  },
}

const paused: NodesScenario = {
  ...cost,
  name: 'nodes-drain-paused',
  title: 'a replication throttle pauses a drain, and the node is not removed until the throttle is lifted',
  run: async run => {
    await createHistory(run, 'single', 1)
    const [nodeId = 1] = run.prng.pick(sealedSegments(run)).segment.complete ?? []
    const resume = await pauseReplication(run, 'single')
    await must(run, nodeId, 'drain')
    await run.pass(3000)
    const codes = drainOf(run, nodeId)?.obstacles.map(({ code }) => code)
    await ask(run, nodeId, 'remove')
    if (isRemoved(run, nodeId)) return mustHaveAllReplicas(run, nodeId)
    if (codes?.join() !== 'THROTTLED') return run.broken('wrong drains', `the drain is held up by ${codes}`)
    await resume()
    await remove(run, nodeId)
  },
}

const shrinking: NodesScenario = {
  ...cost,
  fiveShare: 0,
  name: 'nodes-shrink-to-one',
  title: 'two of three nodes are drained and removed, one after the other or at once',
  run: async run => {
    await createHistory(run, 'single', 1)
    const [last = 1, ...leaving] = run.shuffledNodeIds()
    if (run.prng.chance(0.5)) {
      for (const nodeId of leaving) await must(run, nodeId, 'drain')
      for (const nodeId of leaving) run.machine(nodeId).mayBeRefused = true
      const removeBoth = () => {
        for (const nodeId of leaving) run.spawn(() => send(run, nodeId, 'remove'))
        return leaving.every(nodeId => isRemoved(run, nodeId))
      }
      await run.poll(removeBoth, 400, limitMs)
      for (const nodeId of leaving) await remove(run, nodeId)
    } else for (const nodeId of leaving) await retire(run, nodeId)
    await run.mustBeHealthy(last)
    const before = sealedSegments(run).length
    await writeSegments(run, 'single')
    if (!(await run.poll(() => sealedSegments(run).length === before + 3, 100, startLimitMs)) && !run.isBroken) {
      run.broken('L2 writable again', `node ${last} does not write all partitions`)
    }
  },
}

const toBroker: NodesScenario = {
  ...cost,
  storeShare: 1,
  name: 'nodes-drain-to-broker',
  title: 'a node with replicas of uploaded segments is drained, restarted with --roles broker, and undrained',
  run: async run => {
    await createHistory(run, 'tiered', 3, [
      ['remote.storage.enable', 'true'],
      ['file.delete.delay.ms', '0'],
    ])
    const uploaded = () => sealedSegments(run).find(({ name, segment }) => /^tiered/.test(name) && isUploaded(segment))
    await run.poll(() => uploaded() !== undefined, 100, startLimitMs)
    const [nodeId = 1] = uploaded()?.segment.complete ?? []
    await drain(run, nodeId)
    await run.poll(() => isDrained(run, nodeId), 50, limitMs)
    await takeDown(run, nodeId)
    const machine = run.machine(nodeId)
    machine.role = 'broker'
    run.start(nodeId)
    await run.until(() => machine.incarnation?.isServing === true, startLimitMs)
    await must(run, nodeId, 'undrain')
    mustHaveAllReplicas(run, nodeId)
    const left = () => machine.files.walk(topicsFolder).filter(path => path.endsWith('.log'))
    if (!(await run.poll(() => left().length === 0, 500, limitMs)) && !run.isBroken) {
      run.broken('roles', `broker ${nodeId} still has ${left()}`)
    }
  },
}

const storedDrain: NodesScenario = {
  storeShare: 1,
  isUnhurried: true,
  hasTransactions: true,
  transactionTimeoutMs: 4000,
  tuning: storedTuning,
  name: 'nodes-drain-stored',
  title:
    'with diskless topics, a new node takes its share and a founding node leaves while uploads hang; then all disks may be lost',
  run: async run => {
    await createHistory(run, 'history', 3)
    const added = await run.add()
    if (!(await run.poll(() => (run.metadata?.loads.get(added)?.writers ?? 0) > 0, 100, 10_000))) {
      return run.broken('no balance', `node ${added} writes no stored partition`)
    }
    const bucket = run.bucket as SimulatedBucket
    const until = run.sleep(8000)
    bucket.intercept = ({ kind, key }) => (kind === 'put' && key.includes('/p/') ? { until, isAfter: false } : null)
    await writeSegments(run, 'history')
    const waiting = sealedSegments(run).filter(
      ({ segment }) => isInDisklessJournal(segment) && [2, 3].includes(segment.writer),
    )
    if (waiting.length > 0) run.count('drains that wait for a journal')
    await retire(run, waiting[0]?.segment.writer ?? 2)
    bucket.intercept = null
    await run.mustTake(startLimitMs)
    if (run.prng.chance(0.5) && !run.isBroken) await loseAllDisks(run)
  },
}

export const leavingScenarios: readonly NodesScenario[] = [
  ...[drains, deaths, elastic, cost, reboot],
  ...[paused, shrinking, toBroker, storedDrain],
]

export async function retire(run: NodesRun, nodeId: number): Promise<void> {
  await drain(run, nodeId)
  await remove(run, nodeId)
}

/** Runs until there are sealed segments, including some of a topic with one replica. */
async function warmUp(run: NodesRun): Promise<void> {
  await createHistory(run, 'single', 1)
  await run.pass(1500 * run.prng.float())
}

// ── the operator, which retries requests that get no response

/** A long time limit, because a disk that was full gets no replicas for a while. */
const limitMs = 90_000
const responseMs = 12_000

type Action = DepartureRequest['action']

/** Sends the request to a random serving node. Resolves to null if there is no response. */
function send(run: NodesRun, nodeId: number, action: Action, acceptsDataLoss = false) {
  if (run.engines.length === 0) return Promise.resolve(null)
  const { health } = run.prng.pick(run.engines)
  return health.departures.change({ nodeId: nodeId as NodeId, action, acceptsDataLoss }).catch(error => {
    if (error instanceof TidelogError && error.code === 'CLOSED') return null
    throw error
  })
}

async function ask(run: NodesRun, nodeId: number, action: Action, accepts = false): Promise<NodeRemovalResult> {
  for (const untilMs = run.scheduler.nowMs + limitMs; !run.isBroken && run.scheduler.nowMs < untilMs; ) {
    const result = (await run.complete(send(run, nodeId, action, accepts), responseMs))?.value
    if (result != null && result.error !== 'REQUEST_TIMED_OUT') return result
    await run.pass(200)
  }
  if (!run.isBroken) run.broken('no answer', `${action} of node ${nodeId} gets no response`)
  return { error: 'REQUEST_TIMED_OUT', message: null, isChanged: false }
}

async function must(run: NodesRun, nodeId: number, action: Action, accepts = false): Promise<void> {
  const { error, message } = await ask(run, nodeId, action, accepts)
  if (error !== 'NONE' && !run.isBroken) run.broken('refused', `${action} of node ${nodeId}: ${message}`)
}

const drainOf = (run: NodesRun, nodeId: number) =>
  run.engines
    .find(({ node }) => node.isLeader)
    ?.health.departures.drains()
    .find(one => one.nodeId === nodeId)

const isDrained = (run: NodesRun, nodeId: number) => drainOf(run, nodeId)?.isRemovable === true
const isRemoved = (run: NodesRun, nodeId: number) => run.metadata?.nodes.has(nodeId as NodeId) === false

/**
 * Interrupts a drain or removal at random: kills the node or the controller, fills a disk, injects any other fault, or
 * often does nothing.
 */
async function interrupt(run: NodesRun, nodeId: number): Promise<void> {
  const { prng } = run
  await run.pass(prng.pick([2, 30, 300]) * prng.float())
  const what = prng.pick(['node', 'controller', 'any', 'full', 'none', 'none', 'none'] as const)
  if (what === 'none' || run.isBroken) return
  run.count('departures interrupted')
  if (what === 'any') return anyFault(run)
  if (what === 'full') return fillDisk(run)
  const victim = what === 'node' ? nodeId : (run.engines.find(({ node }) => node.isLeader)?.nodeId ?? nodeId)
  run.kill(victim)
  await run.pass(prng.pick([100, 2500]) * prng.float())
  run.start(victim)
}

async function drain(run: NodesRun, nodeId: number): Promise<void> {
  run.spawn(() => send(run, nodeId, 'drain'))
  await interrupt(run, nodeId)
  await must(run, nodeId, 'drain')
}

/**
 * Requests the node's removal repeatedly, from the start of its drain. The removal must be refused as long as it would
 * lose a last replica.
 */
async function remove(run: NodesRun, nodeId: number): Promise<void> {
  run.machine(nodeId).mayBeRefused = true
  let isInterrupted = false
  for (const untilMs = run.scheduler.nowMs + limitMs; !run.isBroken && !isRemoved(run, nodeId); ) {
    if (run.scheduler.nowMs > untilMs) {
      const found = drainOf(run, nodeId)
      return run.broken('no removal', found === undefined ? `node ${nodeId} stays` : drainText(found))
    }
    run.spawn(() => send(run, nodeId, 'remove'))
    if (!isInterrupted && isDrained(run, nodeId)) {
      isInterrupted = true
      await interrupt(run, nodeId)
    }
    await run.until(() => isRemoved(run, nodeId), 400)
  }
  mustHaveAllReplicas(run, nodeId)
  const inJournal = sealedSegments(run).find(({ segment }) => segment.writer === nodeId && isInDisklessJournal(segment))
  if (inJournal !== undefined && !run.isBroken)
    run.broken('a removal took a journal', `segment ${inJournal.segment.id} of ${inJournal.name} needs it`)
  await run.pass(200 * run.prng.float())
  run.takeAway(nodeId)
  run.count('nodes removed')
}

/**
 * Kills the node for good, with its disk, and removes it. If that disk had a last replica, the removal must be refused,
 * and is then repeated with the data loss accepted.
 */
async function removeDead(run: NodesRun, nodeId: number): Promise<void> {
  await takeDown(run, nodeId)
  run.takeAway(nodeId)
  const isDown = () => run.metadata?.nodes.get(nodeId as NodeId)?.isUp === false
  await run.until(isDown, limitMs)
  const hasLast = onNoOtherDisk(run, nodeId).length > 0
  let accepts = false
  for (const untilMs = run.scheduler.nowMs + limitMs; !run.isBroken && !isRemoved(run, nodeId); ) {
    const { message } = await ask(run, nodeId, 'remove dead', accepts)
    if (run.scheduler.nowMs > untilMs) return run.broken('no removal', `node ${nodeId}: ${message}`)
    // Accepts the loss only if it is limited to the topic with one replica.
    accepts ||= /^only node \d+ has (offsets [^,;]* of single-\d+(, | and \d+ more|; ))+/.test(message ?? '')
    await run.pass(100)
  }
  if (hasLast && !accepts && !run.isBroken)
    run.broken(lastReplica, `node ${nodeId} was removed as dead without a refusal`)
  mustHaveAllReplicas(run, nodeId)
  run.count(accepts ? 'dead nodes removed with a loss' : 'dead nodes removed')
}

const lastReplica = 'a removal took a last replica'

function mustHaveAllReplicas(run: NodesRun, nodeId: number): void {
  const [lost] = run.isBroken ? [] : onNoOtherDisk(run, nodeId)
  if (lost !== undefined) run.broken(lastReplica, `segment ${lost.segment.id} of ${lost.name} went with node ${nodeId}`)
}

// ── sealed segments and their replicas

async function createHistory(
  run: NodesRun,
  name: string,
  replicationFactor: number,
  more: readonly [string, string][] = [],
): Promise<void> {
  const configs = new Map([['retention.ms', '-1'], ...more])
  const spec = { name, partitions: run.nodeIds.length, replicationFactor, configs }
  await run.complete(run.prng.pick(run.engines).createTopic(spec), startLimitMs)
  for (let round = 0; round < 3; round++) await writeSegments(run, name)
}

/** Writes and seals one more segment in each partition that has a leader. */
async function writeSegments(run: NodesRun, name: string): Promise<void> {
  const led = () =>
    run.engines.flatMap(engine =>
      (engine.topicByName(name)?.partitions ?? []).filter(one => one.isReady).map(partition => ({ engine, partition })),
    )
  await run.poll(() => led().length === run.engines[0]?.topicByName(name)?.partitions.length, 50, 5000)
  const bytes = buildBatch([{ value: 'x'.repeat(2000) }])
  for (const { partition } of led())
    partition.append({ header: readBatchHeader(bytes), bytes: ropeOf(Buffer.from(bytes)) }, -1)
  await run.pass(150)
  for (const { engine, partition } of led()) void engine.seal(partition.topicId, partition.index).catch(() => {})
  await run.pass(150)
}

interface Sealed {
  readonly name: string
  readonly partition: PartitionId
  readonly segment: Segment
}

/** The sealed segments that hold retained records. */
function sealedSegments({ metadata }: NodesRun): Sealed[] {
  return [...(metadata?.topics.values() ?? [])].flatMap(({ id: topicId, name, isDeleting, partitions }) =>
    (isDeleting ? [] : partitions).flatMap(({ chain, logStartOffset }, index) =>
      chain
        .filter(one => one.state === 'sealed' && !isGivenUp(one) && one.bytes > 0 && (one.end ?? 0) > logStartOffset)
        .map(segment => ({ name: `${name}-${index}`, partition: { topicId, index }, segment })),
    ),
  )
}

/** Segments that are neither in the object store nor on the disk of any other machine. */
function onNoOtherDisk(run: NodesRun, nodeId: number): Sealed[] {
  const { bucket, clusterId, machines } = run
  const disks = [...machines.values()].filter(one => one.nodeId !== nodeId).map(({ files }) => new DiskContents(files))
  return sealedSegments(run).filter(
    ({ partition, segment }) =>
      !isDiskless(segment) &&
      !disks.some(disk => disk.has(partition, segment, segment.end as number)) &&
      (bucket === null || !isInStore(bucket, clusterId, partition, segment)),
  )
}

/** Tracks the sealed segments that are copied to a new replica from now on. Call `check` after every event. */
class ReplicaTracker {
  readonly made: { readonly to: NodeId; readonly segment: Segment }[] = []
  /** The replicas of segments that were not in the object store when first seen. */
  readonly outsideStore: { readonly nodeId: NodeId; readonly bytes: number }[] = []
  readonly #run: NodesRun
  #replicas = new Map<number, readonly NodeId[]>()
  #applied = -1

  constructor(run: NodesRun) {
    this.#run = run
    this.check()
  }

  get bytes(): number {
    return this.made.reduce((sum, { segment }) => sum + segment.bytes, 0)
  }

  check(): void {
    const applied = this.#run.metadata?.applied ?? -1
    if (applied === this.#applied) return
    this.#applied = applied
    for (const { segment } of sealedSegments(this.#run)) {
      const before = this.#replicas.get(segment.id)
      const now = segment.replicas.map(({ nodeId }) => nodeId)
      this.#replicas.set(segment.id, now)
      for (const nodeId of now) {
        if (before === undefined && !isUploaded(segment)) this.outsideStore.push({ nodeId, bytes: segment.bytes })
        if (before?.includes(nodeId) === false) this.made.push({ to: nodeId, segment })
      }
    }
  }
}
