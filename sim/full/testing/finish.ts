/** Lets a test await work of simulated nodes, whose time passes only while the run is driven. */
import assert from 'node:assert/strict'
import type { NodesRun } from '../run.ts'

/** Returns a function that drives `run` until its argument has settled, and fails on an anomaly or after a minute. */
export const finisherOf =
  (run: NodesRun) =>
  async <T>(work: Promise<T>): Promise<T> => {
    const settled = await run.complete(Promise.allSettled([work]), 60_000)
    assert.deepEqual(run.anomalies, [])
    assert.notEqual(settled, null, 'it ends')
    return work
  }
