import assert from 'node:assert/strict'
import { test } from 'node:test'
import { whyNotPlanted } from '../../single/mutants.ts'
import { nodesScenarios } from '../scenarios/index.ts'
import { nodesMutants } from './index.ts'

test('every planted bug of whole nodes still finds the text that it changes', () => {
  const edits = nodesMutants.flatMap(mutant => mutant.edits)
  assert.deepEqual(
    edits.map(whyNotPlanted).filter(why => why !== null),
    [],
  )
})

test('every planted bug of whole nodes names a scenario, and has a name of its own', () => {
  const names = new Set(nodesScenarios.map(({ name }) => name))
  for (const { name, scenario } of nodesMutants) assert.ok(names.has(scenario), `${name}: ${scenario}`)
  assert.equal(new Set(nodesMutants.map(({ name }) => name)).size, nodesMutants.length)
})
