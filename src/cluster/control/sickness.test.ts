import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { NodeId } from '../../base/ids.ts'
import { Prng } from '../../base/prng.ts'
import { overloadedNodes, type Symptom, sickNodes, slowNodes, withRecentlySick } from './sickness.ts'

/** `lag 1 2` means that node 1 sees node 2 lag. */
function symptomOf(report: string): Symptom {
  const [kind, nodeId, peerId = nodeId] = report.split(' ')
  return { kind, nodeId: Number(nodeId), peerId: Number(peerId) } as Symptom
}

const idsUpTo = (count: number) => Array.from({ length: count }, (_, at) => (at + 1) as NodeId)
const cut = (a: number, b: number) => [`cut ${a} ${b}`, `cut ${b} ${a}`]
const sickOf = (count: number, ...reports: string[]): number[] =>
  [...sickNodes(reports.map(symptomOf), { count, able: idsUpTo(count) })].sort()

test('a node is judged unhealthy if all bad network links lead to it, whichever end reports them', () => {
  assert.deepEqual(sickOf(3, 'lag 1 3', 'breaks 2 3'), [3])
  assert.deepEqual(sickOf(3, 'lag 3 1', 'lag 3 2'), [3])
  assert.deepEqual(sickOf(5, ...[1, 2, 3].flatMap(id => [`lag ${id} 4`, `lag ${id} 5`])), [4, 5])
})

test('no node is judged unhealthy if only one network link is bad, or if all are', () => {
  assert.deepEqual(sickOf(3, 'breaks 1 2', 'breaks 2 1'), [])
  assert.deepEqual(sickOf(3, 'lag 1 2', 'lag 2 3', 'lag 3 1'), [])
})

test('a node with a slow disk is judged unhealthy only if it also lags behind other nodes', () => {
  assert.deepEqual(sickOf(3, 'disk 2'), [])
  assert.deepEqual(sickOf(3, 'disk 2', 'lag 2 2'), [2])
  assert.deepEqual(sickOf(5, 'disk 2', 'disk 3', 'lag 1 2', 'lag 1 3'), [2, 3])
})

test('no node is judged unhealthy for being slow if most nodes are slow', () => {
  assert.deepEqual(sickOf(3, 'cpu 1', 'lag 1 3', 'lag 2 3'), [])
  assert.deepEqual(sickOf(3, 'disk 1', 'disk 2', 'lag 3 2'), [])
})

test('a silent connection counts as a bad network link, unless the process at one end stalls', () => {
  assert.deepEqual(sickOf(3, 'silences 1 3', 'silences 3 2'), [3])
  assert.deepEqual(sickOf(3, 'silences 1 3', 'silences 2 3', 'cpu 3'), [])
  assert.deepEqual(sickOf(3, 'silences 3 1', 'silences 3 2', 'cpu 3'), [])
})

test('if two nodes both report that they cannot connect, one is judged unhealthy, unless DNS is the cause', () => {
  assert.deepEqual(sickOf(3, ...cut(3, 2)), [3])
  assert.deepEqual(sickOf(3, 'cut 2 1', 'cut 3 1'), [])
  assert.deepEqual(sickOf(5, ...cut(2, 3), ...cut(2, 4)), [2])
  assert.deepEqual(sickOf(3, ...cut(2, 3), 'dns 2'), [])
})

test('one of two nodes that cannot connect is judged unhealthy even if most nodes are slow', () => {
  assert.deepEqual(sickOf(3, ...cut(2, 3), 'cpu 1'), [3])
  assert.deepEqual(sickOf(3, ...cut(2, 3), 'cpu 1', 'cpu 2', 'cpu 3'), [3])
})

test('nodes that keep crashing are judged unhealthy, unless too few other nodes would remain', () => {
  assert.deepEqual(sickOf(3, 'crashes 2 1', 'crashes 2 3'), [1, 3])
  assert.deepEqual(sickOf(3, 'crashes 2 1', 'cpu 2', 'cpu 3'), [1])
  assert.deepEqual(sickOf(5, ...[1, 2, 3, 4].map(id => `crashes 5 ${id}`)), [])
})

test('an overloaded node is not judged unhealthy because its followers lag, but is for broken connections', () => {
  assert.deepEqual(sickOf(3, 'lag 1 2', 'lag 1 3', 'load 1'), [])
  assert.deepEqual(sickOf(3, 'breaks 1 2', 'breaks 1 3', 'load 1'), [1])
  assert.deepEqual(sickOf(3, 'lag 1 3', 'lag 2 3', 'load 1'), [3])
})

test('a node with lagging followers counts as overloaded only if it has more traffic than the healthy nodes', () => {
  const overloaded = (kilobytes: number[], before: number[] = []) => {
    const traffic = new Map(kilobytes.map((size, at) => [(at + 1) as NodeId, size << 10]))
    return overloadedNodes(['lag 3 1', 'lag 3 2'].map(symptomOf), traffic, new Set(before as NodeId[]))
  }
  assert.deepEqual(overloaded([10, 2000, 3000]), [3])
  assert.deepEqual(overloaded([10, 3000, 3000]), [])
  assert.deepEqual(overloaded([0, 0, 100]), [])
  assert.deepEqual([overloaded([0, 0]), overloaded([0, 0], [3])], [[], [3]])
})

// ── the rules in the first comment of sickness.ts

const pairsOf = (nodeIds: readonly NodeId[]) =>
  nodeIds.flatMap(a => nodeIds.filter(b => b > a).map(b => [a, b] as const))
const subsetsOf = <T>(items: readonly T[]): T[][] =>
  items.reduce<T[][]>((sets, item) => sets.flatMap(set => [set, [...set, item]]), [[]])

/** Every list that has one of the `choices` for each item. */
const combinations = <T>(items: readonly T[], choices: (item: T) => string[][]): string[][] =>
  items.reduce<string[][]>((lists, item) => lists.flatMap(list => choices(item).map(one => [...list, ...one])), [[]])

const linkStates = ([a, b]: readonly [NodeId, NodeId]) => [
  [],
  cut(a, b),
  [`lag ${a} ${b}`],
  [`lag ${b} ${a}`],
  [`breaks ${a} ${b}`],
  [`silences ${b} ${a}`],
  [`cut ${a} ${b}`],
]
const nodeStates = (id: NodeId) => [
  [],
  [`cpu ${id}`],
  [`crashes ${id === 1 ? 2 : 1} ${id}`],
  [`disk ${id}`, `lag ${id}`],
  [`load ${id}`],
]

function checkRules(count: number, reports: readonly string[], prng: Prng, able = idsUpTo(count)): void {
  const holds = (isTrue: boolean, rule: string) =>
    isTrue || assert.fail(`${rule}: ${reports.join(', ')}; able: ${able}`)
  const reported = new Set(reports)
  const isCut = (a: NodeId, b: NodeId) => cut(a, b).every(report => reported.has(report))
  const areConnected = (nodeIds: readonly NodeId[]) => !pairsOf(nodeIds).some(([a, b]) => isCut(a, b))
  const shuffled = <T>(items: readonly T[]) =>
    items
      .map(item => ({ item, lot: prng.float() }))
      .sort((a, b) => a.lot - b.lot)
      .map(({ item }) => item)
  const symptoms = reports.map(symptomOf)
  const sick = sickNodes(symptoms, { count, able })
  const leaders = able.filter(id => !sick.has(id))
  const recent = idsUpTo(count).filter(() => prng.chance(0.3))
  const barred = withRecentlySick(sick, recent, symptoms, { count, able })
  holds(able.some(id => !barred.has(id)) && [...sick].every(id => barred.has(id)), 'some node leads')
  holds(areConnected(leaders), 'the leaders reach each other')
  const crashing = symptoms.flatMap(({ kind, peerId }) => (kind === 'crashes' ? peerId : []))
  const slow = [...(slowNodes(symptoms, count) ?? [])]
  const faulty = [...new Set([...crashing, ...slow])]
  for (const nodeIds of [crashing, faulty]) {
    const leavesEnough = 3 * (count - nodeIds.length) >= count && able.some(id => !nodeIds.includes(id))
    holds(!leavesEnough || nodeIds.every(id => sick.has(id)), 'a faulty node does not lead')
  }
  const hasReason = (id: NodeId) => faulty.includes(id) || leaders.some(leader => isCut(id, leader))
  holds([...sick].every(hasReason), 'every other node leads')
  if (faulty.length === 0 && count <= 5)
    holds(!subsetsOf(able).some(set => set.length > leaders.length && areConnected(set)), 'as many as possible lead')
  const again = sickNodes(shuffled(symptoms), { count, able: shuffled(able) })
  holds(again.size === sick.size && [...again].every(id => sick.has(id)), 'the order does not matter')
}

/** For each cluster size, how many of the path states and node states above are tried. */
const searches = [
  { count: 3, ofLinks: 7, ofNodes: 5 },
  { count: 4, ofLinks: 2, ofNodes: 5 },
  { count: 4, ofLinks: 5, ofNodes: 1 },
  { count: 5, ofLinks: 3, ofNodes: 1 },
  { count: 5, ofLinks: 2, ofNodes: 3 },
]

for (const { count, ofLinks, ofNodes } of searches) {
  test(`unhealthy nodes are chosen correctly among ${count} nodes, with ${ofLinks} link and ${ofNodes} node states`, () => {
    const prng = new Prng(count)
    const ofAllNodes = combinations(idsUpTo(count), id => nodeStates(id).slice(0, ofNodes))
    for (const paths of combinations(pairsOf(idsUpTo(count)), pair => linkStates(pair).slice(0, ofLinks)))
      for (const nodes of ofAllNodes) checkRules(count, [...paths, ...nodes], prng)
  })
}

test('unhealthy nodes are chosen correctly in random clusters of five and seven nodes', () => {
  for (let seed = 1; seed <= 10_000; seed++) {
    const prng = new Prng(seed)
    const count = prng.pick([5, 7])
    const share = prng.float()
    const draw = (states: string[][]) => (prng.chance(share) ? prng.pick([...states, states[1]!, states[1]!]) : [])
    const reports = [...pairsOf(idsUpTo(count)).map(linkStates), ...idsUpTo(count).map(nodeStates)].flatMap(draw)
    const sure = prng.pick(idsUpTo(count))
    checkRules(
      count,
      reports,
      prng,
      idsUpTo(count).filter(id => id === sure || prng.chance(0.8)),
    )
  }
})
