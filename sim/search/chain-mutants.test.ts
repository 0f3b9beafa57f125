import assert from 'node:assert/strict'
import { test } from 'node:test'
import { whyNotPlanted } from '../single/mutants.ts'
import { chainConfigurations } from './chain-configurations.ts'
import { chainMutants } from './chain-mutants.ts'

test('every planted bug for the replication model checker still applies to the source', () => {
  const edits = chainMutants.flatMap(mutant => mutant.edits)
  assert.deepEqual(
    edits.map(whyNotPlanted).filter(why => why !== null),
    [],
  )
})

test('every planted bug for the replication model checker names a model', () => {
  const names = chainConfigurations.map(({ name }) => name)
  for (const { name, model } of chainMutants) assert.ok(names.includes(model), name)
})
