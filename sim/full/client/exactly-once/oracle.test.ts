import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type Attempted, checkProcessed, checkTransactions } from './oracle.ts'

function transacted(outcome: Attempted['outcome'], ...committed: string[]) {
  const kinds: string[] = []
  checkTransactions([{ name: 't', values: ['a', 'b'], outcome }], committed, kind => kinds.push(kind))
  return kinds
}

function processed(input: string, outputs: string[], deadLetters: string[], failed = [input]) {
  const kinds: string[] = []
  checkProcessed({ inputs: [input], outputs, deadLetters }, new Set(failed), kind => kinds.push(kind))
  return kinds
}

test('a transaction of unknown outcome may be whole or absent, but not torn', () => {
  assert.deepEqual(transacted('unknown'), [])
  assert.deepEqual(transacted('unknown', 'a', 'b'), [])
  assert.deepEqual(transacted('unknown', 'b'), ['torn transaction'])
})

test('the oracle reports each outcome of a transaction that the log contradicts', () => {
  assert.deepEqual(transacted('aborted', 'a'), ['aborted transaction is visible'])
  assert.deepEqual(transacted('committed'), ['lost transaction'])
  assert.deepEqual(transacted('committed', 'a', 'b', 'b'), ['duplicate'])
  assert.deepEqual(transacted('committed', 'a', 'b', 'c'), ['invented'])
})

test('an input needs exactly one output, or one dead letter after a failure', () => {
  assert.deepEqual(processed('a', ['a'], []), [])
  assert.deepEqual(processed('a', [], ['a']), [])
  assert.deepEqual(processed('a', [], []), ['lost output'])
  assert.deepEqual(processed('a', ['a'], ['a']), ['duplicate output'])
  assert.deepEqual(processed('a', ['a', 'b'], []), ['aborted read'])
  assert.deepEqual(processed('a', [], ['a'], []), ['wrong dead letter'])
  assert.deepEqual(processed('a poison|', ['a poison|'], []), ['aborted transaction is visible'])
})
