/** The search for aborted transactions in a partition that has no open segment, as while too few nodes are up for one. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Offset } from '../base/ids.ts'
import { PartitionTransactions } from './partition/transactions.ts'

test('the search for aborted transactions stops at the log end, even if a transaction is open there', async () => {
  const aborted = { producerId: 1, firstOffset: 0, lastOffset: 3 }
  let reads = 0
  const transactions = async () => {
    assert.ok(++reads < 100, 'the same segment is read again and again')
    return { aborted: [aborted], open: [{ producerId: 2, firstOffset: 4 }] }
  }
  const partition = new PartitionTransactions({
    node: { partitions: { readLimit: () => ({ kind: 'here' }) } },
    log: { replicas: [{ id: 1, transactions, holding: (read: () => unknown) => read() }] },
    record: { chain: [{ id: 1, state: 'sealed', base: 0, end: 10 }] },
  } as never)
  assert.deepEqual(await partition.abortedIn(0 as Offset, 10 as Offset), [{ producerId: 1, firstOffset: 0 }])
})
