import assert from 'node:assert/strict'
import { test } from 'node:test'
import { whyNotPlanted } from '../../single/mutants.ts'
import { wholeNodeScenarios } from '../../worlds.ts'
import { yearMutants } from '../../year/mutants.ts'
import { clientMutants } from './client.ts'
import { nodesMutants } from './index.ts'

const all = [...nodesMutants, ...clientMutants, ...yearMutants]

test('every planted bug for the whole-node simulator still applies to the source', () => {
  const edits = all.flatMap(mutant => mutant.edits)
  assert.deepEqual(
    edits.map(whyNotPlanted).filter(why => why !== null),
    [],
  )
})

test('every planted bug for the whole-node simulator names a scenario, and has a unique name', () => {
  const names = new Set(wholeNodeScenarios.map(({ name }) => name))
  for (const { name, scenario } of all) assert.ok(names.has(scenario), `${name}: ${scenario}`)
  assert.equal(new Set(all.map(({ name }) => name)).size, all.length)
})
