import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from '../../base/testing/fast-check.ts'
import { Cursor } from './cursor.ts'
import { doubleAt, longAt } from './json-tokens.ts'

test('the JSON decoder for tables accepts and refuses the same short numbers as JSON.parse', () => {
  const word = fc.string({ unit: fc.constantFrom(...'00123456789.-'), minLength: 1, maxLength: 15 })
  const property = fc.property(word, text => {
    const at = () => new Cursor(Buffer.from(`${text},`))
    const parsed = (() => {
      try {
        return JSON.parse(text) as number
      } catch {
        return null
      }
    })()
    if (parsed === null) for (const read of [doubleAt, longAt]) assert.throws(() => read(at()), /not JSON/)
    else assert.equal(doubleAt(at()), parsed)
    if (parsed !== null && !text.includes('.')) assert.equal(longAt(at()), parsed)
  })
  fc.assert(property, { numRuns: 5000 })
})
