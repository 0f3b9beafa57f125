import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { root } from '../../test/support/source.ts'
import { yearMutants } from './mutants.ts'
import { bounds } from './scenarios.ts'

// After a rename, the simulated year would report the table as a leak, or miss a planted one, but only in the slow suite.
test('the size limits and the planted leaks of the simulated year name classes and fields that exist', () => {
  const sources = globSync(join(root, 'src/**/*.ts')).map(path => readFileSync(path, 'utf8'))
  const exists = (name: string) => {
    const [owner, field = ''] = name.split('.')
    const declaration = new RegExp(`\\bclass ${owner}\\b.*?^  (readonly )?${field}\\b`, 'ms')
    return sources.some(source => declaration.test(source))
  }
  const leaks = yearMutants.map(({ says = '' }) => says).filter(says => /^[A-Z]\S+$/.test(says))
  const missing = [...Object.keys(bounds), ...leaks].filter(name => !exists(name))
  assert.deepEqual(missing, [])
})
