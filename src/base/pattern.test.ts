import assert from 'node:assert/strict'
import { test } from 'node:test'
import { namePattern } from './pattern.ts'
import fc from './testing/fast-check.ts'

function compiled(source: string) {
  const pattern = namePattern(source)
  return pattern.ok ? pattern : null
}

const atoms = ['a', 'b', '.', '[ab]', '[^a]', '\\d', '\\w', '(?:a|b)', '(ab|a)', '[a-c]', '\\.', '1']
const repeats = ['', '*', '+', '?', '{2}', '{1,2}', '{1,}', '*?']
const patterns = fc
  .array(fc.tuple(fc.constantFrom(...atoms), fc.constantFrom(...repeats)), { maxLength: 6 })
  .map(parts => parts.flat().join(''))
const choices = fc.array(patterns, { minLength: 1, maxLength: 3 }).map(parts => parts.join('|'))
const texts = fc.string({ unit: fc.constantFrom('a', 'b', 'c', '.', '1', '\n'), maxLength: 8 })

test('a name pattern matches whole names exactly as a JavaScript regular expression does', () => {
  fc.assert(
    fc.property(choices, texts, (source, text) => {
      assert.equal(compiled(source)?.matches(text), new RegExp(`^(?:${source})$`).test(text), `${source} ${text}`)
    }),
    { numRuns: 300 },
  )
})

test('a name pattern may have ^ and $ at its ends', () => {
  const pattern = compiled('^orders-.*$')
  assert.deepEqual(
    ['orders-1', 'my-orders-1', 'orders'].map(text => pattern?.matches(text)),
    [true, false, false],
  )
})

test('a pattern that is invalid or too large is refused', () => {
  for (const source of [
    '(',
    ')',
    'a**',
    '[',
    '[b-a]',
    '*',
    'a{2,1}',
    '(?=a)',
    '\\1',
    '\\',
    'a{1001}',
    'a'.repeat(8193),
  ]) {
    assert.equal(compiled(source), null, source)
  }
  assert.equal(compiled('(((a{100}){100}){100})'), null)
})

test('a pattern that causes catastrophic backtracking in other engines finishes on a long name', () => {
  assert.equal(compiled('(a+)+b')?.matches('a'.repeat(20_000)), false)
})
