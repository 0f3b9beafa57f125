import assert from 'node:assert/strict'
import { createRequire } from 'node:module'
import { test } from 'node:test'
import { topicPattern } from './topic-patterns.ts'

function matching(source: string, ...names: string[]): string[] | string {
  const pattern = topicPattern(source)
  return pattern.ok ? names.filter(pattern.matches) : pattern.message
}

test('the RE2 library is loaded only when the first pattern is compiled', () => {
  const require = createRequire(import.meta.url)
  assert.equal(require.resolve('re2js') in require.cache, false)
  topicPattern('a')
  assert.equal(require.resolve('re2js') in require.cache, true)
})

test('a subscription pattern uses the syntax of RE2, and must match the whole topic name', () => {
  assert.deepEqual(matching('orders', 'orders', 'orders2', 'my-orders'), ['orders'])
  assert.deepEqual(matching('a|ab', 'a', 'ab', 'abc'), ['a', 'ab'])
  assert.deepEqual(matching('(^a.*)|(^b$)', 'ax', 'b', 'bx'), ['ax', 'b'])
  assert.deepEqual(matching('(?i)eu\\.[[:digit:]]{2}', 'EU.12', 'eu.1', 'eux12'), ['EU.12'])
  assert.deepEqual(matching('\\Qa.b\\E', 'a.b', 'axb'), ['a.b'])
})

test('a subscription pattern that makes other regex engines backtrack without end is evaluated without hanging', () => {
  assert.deepEqual(matching('(a+)+b', 'a'.repeat(249)), [])
})

test('an invalid subscription pattern is refused with the reason', () => {
  assert.equal(matching('['), 'SubscribedTopicRegex `[` is not a valid regular expression: missing closing ].')
  for (const source of ['(?=a)a', '(a)\\1', 'a{1001}', '*', 'a)']) assert.match(String(matching(source)), /not a valid/)
})

test('a subscription pattern that is too long or too complex is refused, but an ordinary long one is accepted', () => {
  assert.match(String(matching('a'.repeat(8193))), /^.{100,200}more than 8192 characters\.$/)
  assert.match(String(matching('a{1000}'.repeat(1000))), /too complex/)
  assert.match(String(matching(`(${'[ab]'.repeat(1000)}){1,1000}`)), /too complex/)
  const id = '[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}'
  const many = Array.from({ length: 100 }, (_, index) => `tenant${index}\\.${id}`).join('|')
  const name = 'tenant99.01234567-0123-0123-0123-0123456789ab'
  assert.deepEqual(matching(many, name, 'tenant99'), [name])
})

test('the cache of compiled subscription patterns keeps those in use, and drops the others', () => {
  const used = topicPattern('used')
  const unused = topicPattern('unused')
  for (let index = 0; index < 100; index++) {
    topicPattern(`t${index}`)
    assert.equal(topicPattern('used'), used)
  }
  assert.notEqual(topicPattern('unused'), unused)
})
