import assert from 'node:assert/strict'
import { it } from 'node:test'
import { idleStates, packTransaction, unpackTransaction } from './packed-transaction.ts'
import { noPartitions } from './partition-sets.ts'

it('the compact in-memory form of an idle transactional id keeps every field, for numbers of any size and sign', () => {
  for (let bits = 0; bits <= 53; bits++) {
    for (const first of [Math.min(2 ** bits - 4, Number.MAX_SAFE_INTEGER - 8), 1 - 2 ** bits]) {
      const stored = {
        state: idleStates[bits % idleStates.length]!,
        partitions: noPartitions,
        producerId: first,
        producerEpoch: first + 1,
        previousProducerId: first + 2,
        nextProducerId: first + 3,
        timeoutMs: first + 4,
        startMs: first + 5,
        updatedMs: first + 6,
        version: first + 7,
        formerEpoch: first + 8,
      }
      assert.deepEqual(unpackTransaction(packTransaction(stored)), stored)
    }
  }
})
