/** For tests of erasure on whole nodes, in virtual time. */
import assert from 'node:assert/strict'
import type { EngineClusterOptions } from '../../broker/testing/engine-cluster.ts'
import { type TimedCluster, timedCluster } from '../../broker/testing/timed-cluster.ts'

export const withinMs = 8000
export const secret = 'ada@example.test'
/** Broker configs for a cluster with an object store. */
export const tiered = { 'remote.log.manager.task.interval.ms': '100', 'tidelog.store.metadata.ms': '100' }

export function erasing(count: number, { set, ...more }: EngineClusterOptions = {}) {
  return timedCluster(count, {
    erasure: { withinMs },
    retentionCheckMs: 250,
    set: { 'log.segment.delete.delay.ms': '100', 'log.cleaner.backoff.ms': '250', ...set },
    ...more,
  })
}

export const filesWith = ({ cluster }: TimedCluster, text: string) =>
  cluster.running.flatMap(id => {
    const { files } = cluster.node(id).disk
    return files.walk().flatMap(path => (files.peek(path).includes(text) ? `${id}: ${path}` : []))
  })

export const lateNotes = ({ cluster }: TimedCluster, id: number) =>
  cluster
    .node(id)
    .engine.health.ownNotes()
    .flatMap(({ code, message }) => (code === 'ERASURE_LATE' ? message : []))

export const erasedThrough = ({ cluster }: TimedCluster, id: number, place: 'disk' | 'store' = 'disk') =>
  cluster.node(id).engine.figures().erasedThrough[place]

export async function mustBeErased(world: TimedCluster): Promise<void> {
  await world.wait(withinMs)
  assert.deepEqual(filesWith(world, secret), [])
}

export async function restart(world: TimedCluster, id: number): Promise<void> {
  await world.cluster.stop(id)
  await world.cluster.restart(id)
  await world.until('it has a leader', () => world.leader() > 0)
}
