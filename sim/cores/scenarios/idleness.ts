/** Scenarios with idle nodes, whose cores seldom receive a clock tick. */
import type { ClusterScenario } from '../run.ts'
import { type Stage, story } from './stage.ts'

/** No client reaches the cluster until the returned function is called. */
function idle(stage: Stage): () => void {
  const { hiddenFromClients } = stage.cluster
  for (const nodeId of stage.allNodes) hiddenFromClients.add(nodeId)
  stage.wait(stage.prng.between(1200, 1500))
  return () => hiddenFromClients.clear()
}

const leaseEnds = story(
  'idle-writer-sleeps-past-lease',
  'an idle partition leader gets an acks=1 batch and is suspended until its lease expires: it checks the lease against the current time',
  { tuning: { isIdle: true } },
  stage => {
    stage.begin()
    const { cluster, writer } = stage
    stage.leadAwayFrom(writer)
    const resume = idle(stage)
    const writing = stage.writing() ?? stage.cut('the writer writes')
    const { next } = writing
    cluster.cut([writer], stage.allBut(writer))
    stage.addProducer({ acks: 1, isIdempotent: false, pauseMs: 1, timeoutMs: 300 })
    resume()
    stage.until('the writer has a batch to sync', () => writing.next > next)
    cluster.stall(writer, 2 * cluster.tuning.liveness.sessionMs)
    stage.until('the writer goes on', () => !cluster.host(writer).isStalled)
    stage.wait(100)
    cluster.heal([writer], stage.allBut(writer))
    stage.untilWritten()
  },
)

export const idlenesses: readonly ClusterScenario[] = [leaseEnds]
