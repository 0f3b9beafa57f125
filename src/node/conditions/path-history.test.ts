import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type Symptom, slowNodes } from '../../cluster/control/sickness.ts'
import { PathHistory } from './path-history.ts'

/** Each step has the bad paths of one moment, such as `13`. Returns the sick nodes of each. */
function sickAfter(stepMs: number, ...steps: string[][]): string[] {
  const history = new PathHistory()
  return steps.map((paths, i) => {
    const symptoms = paths.map(([a, b]) => ({ kind: 'lag', nodeId: Number(a), peerId: Number(b) }) as Symptom)
    return [...(slowNodes(history.complete(symptoms, 3, i * stepMs), 3) ?? [])].join()
  })
}

test('a node whose network links are bad one after another is judged unhealthy while one of them is bad', () => {
  assert.deepEqual(sickAfter(7000, ['31'], [], ['21'], [], ['13']), ['', '', '1', '', '1'])
})

test('a node is not judged unhealthy for one repeatedly bad link, or for two that are over a minute apart', () => {
  assert.deepEqual(sickAfter(7000, ['31'], ['13']), ['', ''])
  assert.deepEqual(sickAfter(61_000, ['31'], ['21']), ['', ''])
})

test("a recovered node's earlier bad links neither count against it nor hide another unhealthy node", () => {
  assert.deepEqual(sickAfter(7000, ['21', '31'], ['23'], ['13', '23']), ['1', '', '3'])
})
