import assert from 'node:assert/strict'
import { test } from 'node:test'
import { whyNotPlanted } from '../single/mutants.ts'
import type { SearchLimits } from './engine.ts'
import { models } from './models.ts'
import { findSearchMutant, searchMutants } from './mutants.ts'

const limits: SearchLimits = { statesMax: 2_000_000, timeMs: 50_000, now: () => performance.now() }
const model = (name: string) => models.find(other => other.name === name)!

test("no state of the Raft model of a member's removal has a violation (all models: npm run search)", () => {
  const { end, violation, sights } = model('raft-removal').search(limits)
  assert.deepEqual(violation, null)
  assert.equal(end, 'complete')
  assert.ok((sights.get('leader of term 2') ?? 0) > 0, 'the rival came to lead')
})

test('a random walk through each Raft model finds no violation', () => {
  for (const each of models.filter(({ name }) => name.startsWith('raft'))) {
    const { violation, walks } = each.walk({ seed: 1, timeMs: 300, actionsMax: 200, now: limits.now })
    assert.deepEqual(violation, null, each.name)
    assert.ok(walks > 0)
  }
})

test('every planted bug for the model checker still applies to the source, and names a model', () => {
  const problems = searchMutants.flatMap(({ edits }) => edits.map(whyNotPlanted)).filter(why => why !== null)
  assert.deepEqual(problems, [])
  for (const { name, model: wanted } of searchMutants) assert.ok(model(wanted) !== undefined, name)
})

test('the model checker finds a planted bug (all bugs: npm run search -- --mutants)', async () => {
  const mutant = searchMutants.find(({ model: wanted }) => wanted === 'raft-removal')
  assert.ok(mutant !== undefined)
  const { violation } = await findSearchMutant(mutant, limits)
  assert.match(violation?.sentence ?? '', /committed|leader/)
})
