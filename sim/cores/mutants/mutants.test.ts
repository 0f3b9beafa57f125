import assert from 'node:assert/strict'
import { test } from 'node:test'
import { whyNotPlanted } from '../../single/mutants.ts'
import { clusterScenarios } from '../scenarios/index.ts'
import { clusterMutants } from './mutant-list.ts'
import { editsOf, findClusterMutant } from './mutants.ts'

test('every planted bug for the cluster simulator still applies to the source, and names a scenario', () => {
  const problems = clusterMutants.flatMap(editsOf).map(whyNotPlanted)
  assert.deepEqual(
    problems.filter(why => why !== null),
    [],
  )
  const names = new Set(clusterScenarios.map(({ name }) => name))
  for (const { name, scenario } of clusterMutants) assert.ok(names.has(scenario), `${name}: ${scenario}`)
  assert.equal(new Set(clusterMutants.map(({ name }) => name)).size, clusterMutants.length)
})

test('the cluster simulator finds three planted bugs (all bugs: npm run sim -- --cluster --mutants)', async () => {
  const wanted = ['seals without copying the tail', 'votes twice in a term', 'keeps the leader epoch over a recovery']
  for (const name of wanted) {
    const mutant = clusterMutants.find(each => each.name === name) ?? assert.fail(`there is no bug "${name}"`)
    assert.notEqual(await findClusterMutant(mutant, () => {}), null, mutant.name)
  }
})
