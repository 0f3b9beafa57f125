import assert from 'node:assert/strict'
import { test } from 'node:test'
import { GroupOracle, type GroupRules } from './group-oracle.ts'
import type { Logs } from './logs.ts'
import { checkProduced, type Sent } from './produce-oracle.ts'

/** One partition. An empty value stands for an offset without a committed record. */
const logOf = (...values: string[]): Logs =>
  new Map([['t-0', values.flatMap((value, offset) => (value === '' ? [] : [{ offset, value }]))]])

function produced(logs: Logs, outcomes: Record<string, number | 'unknown' | 'not stored'>, partition?: number) {
  const sent = Object.entries(outcomes).map(
    ([value, offset]): Sent => ({
      producer: 'p',
      value,
      partition,
      outcome: typeof offset === 'number' ? { partition: 0, offset } : offset,
    }),
  )
  const kinds: string[] = []
  checkProduced('t', sent, logs, kind => kinds.push(kind))
  return kinds
}

test("the producers' oracle lets a record of unknown outcome be missing or late, but not be stored twice", () => {
  assert.deepEqual(produced(logOf('b'), { a: 'unknown', b: 0 }), [])
  assert.deepEqual(produced(logOf('b', 'a'), { a: 'unknown', b: 0 }), [])
  assert.deepEqual(produced(logOf('a', 'a'), { a: 'unknown' }), ['duplicate'])
})

test("the producers' oracle reports each outcome that the log contradicts", () => {
  assert.deepEqual(produced(logOf(), { a: 0 }), ['lost write'])
  assert.deepEqual(produced(logOf('', 'a'), { a: 0 }), ['wrong offset'])
  assert.deepEqual(produced(logOf('a'), { a: 0 }, 1), ['wrong partition'])
  assert.deepEqual(produced(logOf('b', 'a'), { a: 1, b: 0 }), ['out of order'])
  assert.deepEqual(produced(logOf('a'), { a: 'not stored' }), ['refused write is visible'])
  assert.deepEqual(produced(logOf('a'), {}), ['invented'])
})

/** Plays steps such as `start 0`, one in each millisecond. The log has a, b, an aborted record, and c, all of one key. */
function consumed(history: string, rules: Partial<GroupRules> = {}): string[] {
  const values = ['a', 'b', '', 'c']
  const kinds: string[] = []
  const defaults = {
    from: 'earliest',
    older: new Set(['a']),
    mayRepeat: true,
    mayBeDead: () => true,
    isCompacted: () => false,
  } as const
  const oracle = new GroupOracle({ ...defaults, ...rules }, kind => kinds.push(kind))
  for (const [atMs, step] of history.split(', ').entries()) {
    const action = step.split(' ')[0]
    const offset = Number(step.split(' ')[1])
    const record = { partition: 't-0', offset, value: values[offset] || 'aborted', lane: 'key' }
    if (action === 'start' || action === 'handle') oracle.started([record], atMs)
    if (action === 'handle') oracle.finished(record, atMs)
    if (action === 'dead') oracle.deadLetter(record.value, atMs)
    if (action === 'commit' || action === 'begin')
      oracle.committed({ partition: 't-0', offset, atMs, isOfMember: action === 'commit' })
    if (action === 'ready') oracle.ready(value => values.indexOf(value) >= offset)
    if (action === 'add') oracle.partitionAdded('t-0')
  }
  oracle.check(logOf(...values), new Set(['a', 'b']))
  return kinds
}

test("a group's oracle lets a commit pass a record only after its handler or its dead letter", () => {
  assert.deepEqual(consumed('handle 0, start 1, dead 1, handle 3, commit 4'), [])
  assert.deepEqual(consumed('handle 0, start 1, commit 2, dead 1'), ['commit passes a record'])
  assert.deepEqual(consumed('start 0, commit 1, handle 0'), ['commit passes a record'])
  assert.deepEqual(consumed('dead 0', { mayBeDead: () => false }), ['wrong dead letter'])
  assert.deepEqual(consumed('dead 3'), ['lost write'])
})

test("a group's oracle lets a group from 'latest' skip only what precedes its first position, and nothing of an added partition", () => {
  const rules = { from: 'latest' } as const
  assert.deepEqual(consumed('begin 0, begin 1, handle 1, commit 2', rules), [])
  assert.deepEqual(consumed('begin 3, begin 1, handle 1, commit 2', rules), [])
  assert.deepEqual(consumed('begin 1, commit 2', rules), ['commit passes a record'])
  assert.deepEqual(consumed('begin 1, ready 1', rules), [])
  assert.deepEqual(consumed('ready 1, begin 3', rules), ['missed after ready'])
  assert.deepEqual(consumed('handle 0', rules), ['older than the group'])
  assert.deepEqual(consumed('begin 1, start 1, begin 3', rules), ['commit passes a record'])
  assert.deepEqual(consumed('begin 0, add, begin 1', rules), ['commit passes a record'])
})

test("a group's oracle reports records that are out of order, aborted, or repeated in a calm run", () => {
  assert.deepEqual(consumed('start 0, handle 1, handle 0'), ['handled out of order'])
  assert.deepEqual(consumed('handle 0, handle 1, handle 2'), ['aborted read'])
  assert.deepEqual(consumed('handle 0, handle 0'), [])
  assert.deepEqual(consumed('handle 0, handle 0', { mayRepeat: false }), ['handled twice'])
})
