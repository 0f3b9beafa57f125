import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { NodeId, TopicId } from '../../base/ids.ts'
import type { Neighbor, StatelessFacts } from '../../io/network.ts'
import { decide, type Situation } from './decision.ts'

const clusterId = 'c1'.repeat(16) as TopicId
const stored = { clusterId, era: 4 }

/** A phase; with `!` the node is overdue. */
function factsOf(state: string, era = stored.era): StatelessFacts {
  return { era, phase: state.replace('!', '') as StatelessFacts['phase'], isOverdue: state.endsWith('!') }
}

function neighbor(nodeId: number, state: string, era = stored.era): Neighbor {
  const stateless = state === 'ordinary' ? null : factsOf(state, era)
  const isEmpty = /empty|fenced|restoring/.test(state)
  return { nodeId: nodeId as NodeId, clusterId: isEmpty ? null : clusterId, stateless, lostDisks: [] }
}

/** The states of nodes 1, 2, 3 …, `-` for one that cannot be reached. Nodes 1 to 3 are the founders. */
function decisionOf(nodeId: number, states: string, more: Partial<Situation> = {}): string {
  const all = states.split(' ')
  const neighbors = all.flatMap((state, i) => (state === '-' || i + 1 === nodeId ? [] : [neighbor(i + 1, state)]))
  const self = factsOf(all[nodeId - 1] as string)
  const founders = [1, 2, 3] as NodeId[]
  const situation = { nodeId: nodeId as NodeId, self, waitedMs: 3000, founders, removed: [], neighbors, stored }
  return decide({ ...situation, isSilent: true, ...more }).do
}

for (const [states, expected] of [
  ['empty empty empty', 'restart wait wait'],
  ['empty empty led', 'join join'],
  ['empty empty empty led', 'join join join'],
  ['empty empty leaderless', 'wait wait wait'],
  ['empty empty leaderless!', 'restart wait wait'],
  ['leaderless! empty empty', 'restart wait wait'],
  ['empty empty -', 'wait wait'],
  ['- empty! empty', '- restart wait'],
  ['empty! - - empty!', 'wait - - wait'],
  ['empty! restoring empty!', 'wait'],
  ['fenced! empty! fenced!', 'wait restart wait'],
  ['fenced! fenced! fenced!', 'wait wait wait'],
  ['empty ordinary ordinary', 'refuse'],
] as const) {
  test(`stateless nodes that start in the states "${states}" decide to "${expected}"`, () => {
    const decisions = expected.split(' ').map((one, i) => (one === '-' ? one : decisionOf(i + 1, states)))
    assert.equal(decisions.join(' '), expected)
  })
}

test('stateless nodes wait for latecomers before a restart, and for all initial nodes in a new cluster', () => {
  assert.equal(decisionOf(1, 'empty empty empty', { waitedMs: 0 }), 'wait')
  assert.equal(decisionOf(1, 'empty empty empty', { waitedMs: 0, stored: null }), 'restart')
  assert.equal(decisionOf(1, 'empty! empty! -', { stored: null }), 'wait')
})

test('a stateless cluster restarts only after writes to the object store stop, but a node joins at once', () => {
  assert.equal(decisionOf(1, 'empty! empty! empty!', { isSilent: false }), 'wait')
  assert.equal(decisionOf(1, 'fenced empty led', { isSilent: false }), 'join')
})

test('a stateless node joins no controller from before a restore, or unknown to the object store', () => {
  assert.equal(decisionOf(1, 'empty!', { neighbors: [neighbor(2, 'led', 3), neighbor(3, 'empty!')] }), 'wait')
  assert.equal(decisionOf(1, 'empty', { neighbors: [neighbor(2, 'led', 5)] }), 'refuse')
  assert.equal(decisionOf(1, 'empty led', { stored: null }), 'refuse')
})

test('at most one side of a network partition restarts a stateless cluster, whichever nodes were removed', () => {
  const founders = [1, 2, 3, 4, 5] as NodeId[]
  const subset = (bits: number) => founders.filter(id => bits & (1 << (id - 1)))
  for (let gone = 0; gone < 32; gone++) {
    const restarts = (side: readonly NodeId[]) => {
      const states = founders.map(id => (side.includes(id) ? 'empty!' : '-')).join(' ')
      return side.some(id => decisionOf(id, states, { founders, removed: subset(gone) }) === 'restart')
    }
    for (let side = 0; side < 32; side++) assert.ok(!restarts(subset(side)) || !restarts(subset(~side)))
    assert.equal(restarts(subset(~gone)), gone !== 31)
  }
  assert.equal(decisionOf(2, '- empty! empty!', { removed: [2 as NodeId] }), 'restart')
})
