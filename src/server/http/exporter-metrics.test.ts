/** The sums of a group's lag, when a part of them is unknown. */
import assert from 'node:assert/strict'
import { it } from 'node:test'
import { exporterMetrics } from './exporter-metrics.ts'
import { linesOf } from './metric.ts'
import type { Snapshot } from './snapshot-types.ts'

const metric = exporterMetrics.find(({ name }) => name === 'kafka_consumergroup_lag_sum') ?? assert.fail()
const onlyA = ['kafka_consumergroup_lag_sum{consumergroup="g",topic="a"} 3\n']
const known = [
  { topic: 'a', lag: 1 },
  { topic: 'a', lag: 2 },
  { topic: 'b', lag: 5 },
]

function sumsOf(offsets: readonly object[], leftOut: number): string[] {
  const snapshot = { groups: [{ described: { groupId: 'g' }, offsets, leftOut }] } as unknown as Snapshot
  return [...linesOf(metric, snapshot)].slice(2)
}

it("a node leaves out a topic's sum of lag if the lag of one partition is unknown", () => {
  assert.deepEqual(sumsOf([...known, { topic: 'b', lag: 0, unknown: true }], 0), onlyA)
})

it("a node leaves out a topic's sum of lag if the series limit has cut off some of its offsets", () => {
  assert.deepEqual(sumsOf(known, 1), onlyA)
})
