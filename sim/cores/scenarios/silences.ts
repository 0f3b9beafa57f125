/** A scenario in which a replica stops responding. It covers the time before the failure is detected. */
import type { ClusterScenario } from '../run.ts'
import { story } from './stage.ts'

const pauseMsMax = 250

const silentReplica = story(
  'silent-replica',
  'a follower is partitioned, and the other replicas commit without it even before it is dropped',
  { clients: { producers: 2, producerPauseMs: 20 } },
  stage => {
    stage.begin()
    const { cluster, prng } = stage
    const replica = prng.pick(stage.others)
    stage.leadAwayFrom(replica)
    stage.begin()
    cluster.cut([replica], stage.allBut(replica))
    const { replicaTimeoutMs } = stage.run.conditions.tuning.chain
    let reached = stage.committed()
    let sinceMs = cluster.nowMs
    for (const untilMs = cluster.nowMs + replicaTimeoutMs - pauseMsMax; cluster.nowMs < untilMs; ) {
      stage.wait(10)
      if (stage.committed() > reached || !stage.isInFlight) sinceMs = cluster.nowMs
      reached = Math.max(reached, stage.committed())
      const pausedMs = cluster.nowMs - sinceMs
      stage.promise(pausedMs < pauseMsMax, `L4: a silent replica stopped commits for ${Math.round(pausedMs)} ms`)
    }
    stage.untilWritten()
    cluster.heal([replica], stage.allBut(replica))
  },
)

export const silences: readonly ClusterScenario[] = [silentReplica]
