import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Offset } from '../../base/ids.ts'
import { batchOf, testBroker } from '../../broker/testing/test-broker.ts'
import { readBatchHeaderOfRope } from '../../wire/record-batch.ts'
import { MarkerWriter } from './marker-writer.ts'

test('a later transaction’s marker does not end a transaction that was restored without its marker', async () => {
  const { storage } = await testBroker()
  await storage.add('t', 1)
  Object.assign(storage, { history: { restoredEnd: () => 1 as Offset, whenStored: () => Promise.resolve(true) } })
  const partition = storage.topicByName('t')!.partitions[0]!
  const append = async (producerEpoch: number) => {
    const bytes = batchOf(['x'], { producerId: 7, producerEpoch, baseSequence: 0, transactional: true })
    await partition.append({ header: readBatchHeaderOfRope(bytes)!, bytes }, -1)
  }
  await append(4)
  const writer = new MarkerWriter({ storage, groups: { appendMarker: () => assert.fail('it is no group’s') } })
  const place = { topic: 't', partition: 0 }
  const marker = { producerId: 7, producerEpoch: 9, isCommit: true, coordinatorEpoch: 0 }
  assert.equal(await writer.write(place, marker), 'NOT_ENOUGH_REPLICAS')
  partition.knowsTransactions = false
  assert.equal(await writer.write(place, { ...marker, producerId: 8 }), 'NOT_ENOUGH_REPLICAS')
  partition.knowsTransactions = true
  assert.deepEqual(partition.markers, [])
  assert.equal(await writer.write(place, { ...marker, producerEpoch: 5, isCommit: false }, true), 'NONE')
  await append(8)
  assert.equal(await writer.write(place, marker), 'NONE')
  assert.deepEqual(
    partition.markers.map(({ isCommit }) => isCommit),
    [false, true],
  )
})
