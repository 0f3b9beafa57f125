import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { root } from '../../test/support/source.ts'
import { bounds } from './scenarios.ts'

// After a rename, the simulated year would report the table as a leak, but only in the slow suite.
test('each size limit of the simulated year names a class and its field', () => {
  const sources = globSync(join(root, 'src/**/*.ts')).map(path => readFileSync(path, 'utf8'))
  const exists = (name: string) => {
    const [owner, field] = name.split('.')
    const declaration = new RegExp(`\\bclass ${owner}\\b.*?^  (readonly )?${field}\\b`, 'ms')
    return sources.some(source => declaration.test(source))
  }
  const missing = Object.keys(bounds).filter(name => !exists(name))
  assert.deepEqual(missing, [])
})
