import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type Symptom, sickNodes } from './sickness.ts'

/** `lag 1 2` means that node 1 sees node 2 lag. */
function sickOf(count: number, ...reports: string[]): number[] | null {
  const symptoms = reports.map(report => {
    const [kind, nodeId, peerId = nodeId] = report.split(' ')
    return { kind, nodeId: Number(nodeId), peerId: Number(peerId) } as Symptom
  })
  const sick = sickNodes(symptoms, count)
  return sick && [...sick].sort()
}

test('the node that all bad links have in common is sick, whichever end reports them', () => {
  assert.deepEqual(sickOf(3, 'lag 1 3', 'breaks 2 3'), [3])
  assert.deepEqual(sickOf(3, 'lag 3 1', 'lag 3 2'), [3])
  assert.deepEqual(sickOf(5, ...[1, 2, 3].flatMap(id => [`lag ${id} 4`, `lag ${id} 5`])), [4, 5])
})

test('no node is sick for one bad link, or if all links are bad', () => {
  assert.deepEqual(sickOf(3, 'breaks 1 2', 'breaks 2 1'), [])
  assert.deepEqual(sickOf(3, 'lag 1 2', 'lag 2 3', 'lag 3 1'), [])
})

test('a slow disk makes a node sick only if it lags behind others', () => {
  assert.deepEqual(sickOf(3, 'disk 2'), [])
  assert.deepEqual(sickOf(3, 'disk 2', 'lag 2 2'), [2])
  assert.deepEqual(sickOf(5, 'disk 2', 'disk 3', 'lag 1 2', 'lag 1 3'), [2, 3])
})

test('nothing moves if most nodes are slow', () => {
  assert.equal(sickOf(3, 'cpu 1', 'lag 1 3', 'lag 2 3'), null)
  assert.equal(sickOf(3, 'disk 1', 'disk 2', 'lag 3 2'), null)
})

test("silences are the link's, unless one of its ends stalls", () => {
  assert.deepEqual(sickOf(3, 'silences 1 3', 'silences 3 2'), [3])
  assert.deepEqual(sickOf(3, 'silences 1 3', 'silences 2 3', 'cpu 3'), [])
  assert.deepEqual(sickOf(3, 'silences 3 1', 'silences 3 2', 'cpu 3'), [])
})

test('one end of a cut link is sick, if both report it and neither leads last already', () => {
  const cut = (a: number, b: number) => [`cut ${a} ${b}`, `cut ${b} ${a}`]
  assert.deepEqual(sickOf(3, ...cut(3, 2)), [3])
  assert.deepEqual(sickOf(3, 'cut 2 1', 'cut 3 1'), [])
  assert.deepEqual(sickOf(5, ...cut(2, 3), ...cut(2, 4)), [2])
  assert.deepEqual(sickOf(3, ...cut(2, 3), 'dns 2'), [])
})
