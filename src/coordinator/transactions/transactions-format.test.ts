import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from '../../base/testing/fast-check.ts'
import { storedText } from './testing/world.ts'
import type { StoredTransaction } from './transaction-record.ts'
import { decodeTransactionRecord, encodeTransactionRecord } from './transactions-format.ts'

const running: StoredTransaction = {
  state: 'Ongoing',
  producerId: 7,
  producerEpoch: 3,
  formerEpoch: -1,
  previousProducerId: -1,
  nextProducerId: -1,
  timeoutMs: 60_000,
  partitions: new Map([['t', new Set([0, 2])]]),
  startMs: 1_000,
  updatedMs: 2_000,
  version: 0,
}

test('a transaction record has the same bytes as in Kafka', () => {
  const { key, value } = encodeTransactionRecord({ transactionalId: 'tx', value: running })
  assert.equal(key.toString('hex'), '000000027478')
  const wanted = [
    ...['0001', '0000000000000007', '0003', '0000ea60', '01'],
    ...['02', '0274', '03', '00000000', '00000002', '00'],
    ...['00000000000007d0', '00000000000003e8', '00'],
  ]
  assert.equal(value?.toString('hex'), wanted.join(''))
})

test('the former epoch is a tagged field, which readers that do not know it skip', () => {
  const bytesOf = (formerEpoch: number) =>
    encodeTransactionRecord({ transactionalId: 'tx', value: { ...running, formerEpoch } }).value?.toString('hex') ?? ''
  assert.equal(bytesOf(2), [bytesOf(-1).slice(0, -2), '01', '904e', '02', '0002'].join(''))
})

const ids = fc.constantFrom(-1, 0, 5)
const stored: fc.Arbitrary<StoredTransaction> = fc.record(
  {
    state: fc.constantFrom('Ongoing', 'PrepareCommit', 'PrepareAbort', 'CompleteCommit', 'CompleteAbort'),
    producerId: fc.nat(),
    producerEpoch: fc.nat(32_767),
    formerEpoch: fc.nat(32_766),
    previousProducerId: ids,
    nextProducerId: ids,
    timeoutMs: fc.nat(),
    partitions: fc
      .uniqueArray(fc.tuple(fc.string({ minLength: 1 }), fc.uniqueArray(fc.nat(), { minLength: 1 })), {
        selector: ([topic]) => topic,
        minLength: 1,
      })
      .map(topics => new Map(topics.map(([topic, indexes]) => [topic, new Set(indexes)]))),
    startMs: fc.integer({ min: -1, max: 1e12 }),
    updatedMs: fc.nat(),
    version: fc.constantFrom(0, 1, 2),
  },
  { noNullPrototype: true },
)

test('any transaction record is decoded as it was encoded', () => {
  fc.assert(
    fc.property(fc.string(), fc.option(stored), (transactionalId, value) => {
      const record = { transactionalId, value }
      const { key, value: bytes } = encodeTransactionRecord(record)
      assert.deepEqual(decodeTransactionRecord(key, bytes), record)
    }),
  )
})

test('a malformed transaction record is decoded as unknown with a reason, and never throws', () => {
  const { key, value } = encodeTransactionRecord({ transactionalId: 'tx', value: running })
  const unknownState = Buffer.from(value as Buffer)
  unknownState.writeInt8(9, 16)
  for (const [odd, why] of [
    [decodeTransactionRecord(null, value), /no key/],
    [decodeTransactionRecord(Buffer.from([0, 9, 0, 0]), value), /unknown version 9/],
    [decodeTransactionRecord(key, Buffer.from([0])), /too short/],
    [decodeTransactionRecord(key, unknownState), /unknown state 9/],
  ] as const) {
    assert.match('why' in odd ? odd.why : '', why)
  }
  fc.assert(
    fc.property(fc.uint8Array(), bytes => {
      decodeTransactionRecord(key, Buffer.from(bytes))
    }),
  )
})

test('transaction records that Apache Kafka 4.3.1 wrote are decoded', () => {
  const key = Buffer.from('0000000162', 'hex')
  const written = [
    '0001000000000000000100000000ea600000000001a2a4007dcaffffffffffffffff0100080000000000000001',
    '0001000000000000000100000000ea600102027403000000010000000000000001a2a4007dd9000001a2a4007dd9020008000000000000000102020002',
    '0001000000000000000100010000ea600202027403000000010000000000000001a2a4007e18000001a2a4007dd9020008000000000000000102020002',
    '0001000000000000000100010000ea600401000001a2a4007e35000001a2a4007dd9020008000000000000000102020002',
  ]
  const found = written.map(value => decodeTransactionRecord(key, Buffer.from(value, 'hex')))
  assert.deepEqual(
    found.map(record =>
      'of' in record ? record.why : [record.transactionalId, record.value && storedText(record.value)],
    ),
    [
      ['b', 'Empty 1/0 previous=1'],
      ['b', 'Ongoing 1/0 t-1 t-0 previous=1'],
      ['b', 'PrepareCommit 1/1 t-1 t-0 previous=1'],
      ['b', 'CompleteCommit 1/1 previous=1'],
    ],
  )
  assert.deepEqual(
    found.map(record => 'value' in record && record.value?.formerEpoch),
    [-1, -1, 0, 0],
  )
})
