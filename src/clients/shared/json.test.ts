import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { jsonText, parseJson } from './json.ts'

describe('JSON', () => {
  it('gives a bigint for each whole number beyond the safe range that fits into 64 bits', () => {
    for (const id of [2n ** 53n, -(2n ** 53n), 10n ** 18n, 1790012345678901235n, -(2n ** 63n), 2n ** 64n - 1n]) {
      assert.equal(parseJson(`${id}`), id)
      assert.deepEqual(parseJson(`{"a":[${id},\n${id}.0], "b": ${id}}`), { a: [id, id], b: id })
    }
  })

  it('leaves all other values as JSON.parse gives them', () => {
    const numbers = [2n ** 53n - 1n, 1n - 2n ** 53n, 2n ** 64n, -(2n ** 63n) - 1n, '1e18', '1790012345678901235.5']
    for (const text of [...numbers, '0.1790012345678901235', '"1790012345678901235"', '": 1790012345678901235"']) {
      assert.deepEqual(parseJson(`[${text}]`), JSON.parse(`[${text}]`))
    }
  })

  it('writes a bigint as digits', () => {
    assert.equal(jsonText({ a: '€', b: [1n, -(2n ** 63n)] }), '{"a":"€","b":[1,-9223372036854775808]}')
  })

  it('still refuses a cycle', () => {
    const cycle: unknown[] = [1n]
    cycle.push(cycle)
    assert.throws(() => jsonText(cycle), /circular/)
  })
})
