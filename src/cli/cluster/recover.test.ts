import assert from 'node:assert/strict'
import { test } from 'node:test'
import { refusalOf } from '../../restore/requests.ts'
import { planText } from './recover.ts'

test('the plan of `cluster recover` has one row for similar empty internal partitions, and one for each other loss', () => {
  const open = (topic: string, partition: number, kind: string, from = 0) => ({ topic, partition, kind, from, to: -1 })
  const losses = [
    ...Array.from({ length: 47 }, (_, partition) => open('__consumer_offsets', partition, 'truncated')),
    open('__consumer_offsets', 47, 'truncated', 12),
    ...[48, 49].map(partition => open('__consumer_offsets', partition, 'lost')),
    ...[0, 1].map(partition => open('orders', partition, 'truncated')),
    open('orders', 2, 'lost', 450),
  ]
  const text = planText({ ...refusalOf(''), losses }, true)
  const rows = text.slice(text.indexOf('TOPIC')).trimEnd().split('\n').slice(1)
  const expected = [
    /^__consumer_offsets +47 of them +from 0 +perhaps: they are empty/,
    /^__consumer_offsets +47 +from 12 +perhaps: the log continues/,
    /^__consumer_offsets +2 of them +from 0 +certain/,
    /^orders +0 +from 0 +perhaps/,
    /^orders +1 +from 0 +perhaps/,
    /^orders +2 +from 450 +certain: everything written from offset 450 on is lost/,
  ]
  assert.equal(rows.length, expected.length)
  for (const [i, row] of rows.entries()) assert.match(row, expected[i] as RegExp)
})
