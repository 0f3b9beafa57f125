/**
 * Scenarios in which load must not be mistaken for failure: lagging replicas, segments that fill in bursts, and network
 * partitions that the controller does not see.
 */
import type { NodeId } from '../../../src/base/ids.ts'
import type { ClusterScenario } from '../run.ts'
import { close } from './close.ts'
import { slowDown } from './slowness.ts'
import { type Stage, story } from './stage.ts'

const clients = { producers: 4, producerPauseMs: 8 }

const laggingReplica = story(
  'lagging-replica-sets-the-pace',
  'producers send faster than one follower can append: they are slowed down, and the follower is not dropped',
  {
    clients,
    chain: {
      inflightBytesMax: 1000,
      appendBytesMax: 1000,
      lagBytesMax: 2000,
      backlogBytesMax: 15_000,
      lagWaitMs: 1000,
      replicaTimeoutMs: 5000,
    },
  },
  stage => {
    stage.begin()
    const { open, prng, writer } = stage
    const replica = prng.pick(stage.others)
    stage.leadAwayFrom(replica)
    slowDown(stage, replica, prng.between(50, 90))
    const waits = () => (stage.writing(writer, open.id)?.buffer.length ?? 1) > 0
    stage.until('batches wait', waits)
    keepsCommitting(stage, 3000)
    stage.promise(stage.open.id === open.id, 'a replica that makes progress is not given up')
    stage.cluster.host(replica).disk.settings = stage.run.conditions.disk
    stage.untilWritten()
  },
)

const stalledReplica = story(
  'stalled-replica-sets-no-pace',
  'one follower’s disk hangs: the other replicas commit without it, long before it is dropped',
  { clients, chain: { lagBytesMax: 2000, lagWaitMs: 200, replicaTimeoutMs: 20_000 } },
  stage => {
    stage.begin()
    const replica = stage.prng.pick(stage.others)
    stage.leadAwayFrom(replica)
    const { disk } = stage.cluster.host(replica)
    disk.hold()
    keepsCommitting(stage, 3000)
    disk.letGo()
    keepsCommitting(stage, 1500)
  },
)

/** Checks L4 (commits keep advancing), also while batches are still waiting to be appended. */
function keepsCommitting(stage: Stage, forMs: number): void {
  const stepMs = 1500
  const committed = () => Math.max(stage.open.base, stage.committed())
  for (let ms = 0; ms < forMs; ms += stepMs) {
    const before = committed()
    stage.wait(stepMs)
    stage.promise(committed() > before, `L4: nothing was committed for ${stepMs} ms`)
  }
}

const segmentLimits = { segmentBytes: 3000, segmentRecords: 0 }
/** The largest batch that the simulated producers send, rounded up. */
const batchBytesMax = 500

const segmentsAtLimit = story(
  'segments-end-at-their-limit',
  'bursts fill segments faster than they can be rolled: each segment still ends within one batch of its size limit',
  { clients, tuning: { segmentLimits }, chain: { drainMs: 5 } },
  stage => {
    const { prng } = stage
    stage.until('there are all copies', () => stage.open.replicas.length === stage.cluster.tuning.replicas)
    const from = stage.open.id
    for (const nodeId of stage.allNodes) slowDown(stage, nodeId, prng.between(10, 40))
    const full = () => stage.record.chain.filter(({ id, sealReason }) => id > from && sealReason === 'size')
    stage.untilNowAndThen('ten segments are full', () => full().length >= 10)
    const { segmentBytes } = segmentLimits
    for (const { id, bytes } of full()) {
      const isAtLimit = bytes <= segmentBytes && bytes > segmentBytes - batchBytesMax
      stage.promise(isAtLimit, `segment ${id} has ${bytes} bytes, and its limit is ${segmentBytes}`)
    }
  },
)

const lastingCut = (from: 'writer' | 'controller'): ClusterScenario =>
  story(
    `follower-cut-from-the-${from}`,
    `a follower and the ${from} lose their connection, and both reach the third node: segments do not keep rolling`,
    { tuning: { nodes: 3 } },
    stage => {
      stage.begin()
      const { cluster, writer } = stage
      const controller = stage.leadAwayFrom(writer)
      const [follower] = stage.allBut(writer, controller) as [NodeId]
      const heal = stage.disconnect(follower, from === 'writer' ? writer : controller)
      // If the writer has the higher id, it hands over once (decision 112).
      if (from === 'writer' && writer > follower) stage.until('the writer hands over', () => stage.writer !== writer)
      stage.wait(3000)
      const { id } = stage.open
      keepsCommitting(stage, 3 * cluster.tuning.controller.growPauseMs)
      stage.promise(stage.open.id === id, 'segments keep rolling during the cut')
      heal()
      stage.until('there are all copies again', () => stage.open.replicas.length === cluster.tuning.replicas)
      stage.untilWritten()
    },
  )

const closeUnderLoad: ClusterScenario = {
  name: 'close-under-load',
  title:
    'frequent random faults, while segments roll at their topic’s limits and lagging followers slow down the producers',
  conditions(drawn, prng) {
    const { tuning, ...rest } = close.conditions?.(drawn, prng) ?? drawn
    const limits = { segmentBytes: prng.pick([500, 4000]), segmentRecords: prng.pick([0, 10, 100]) }
    const lag = { lagBytesMax: prng.pick([300, 2000]), lagBatchesMax: prng.pick([2, 100]), lagWaitMs: 100 }
    return {
      ...rest,
      tuning: { ...tuning, segmentLimits: limits, chain: { ...tuning.chain, ...lag, rollRecords: 1000 } },
    }
  },
}

export const loads: readonly ClusterScenario[] = [
  closeUnderLoad,
  laggingReplica,
  stalledReplica,
  segmentsAtLimit,
  lastingCut('writer'),
  lastingCut('controller'),
]
