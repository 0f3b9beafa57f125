import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { NodeId, Offset } from '../../base/ids.ts'
import { brokerConfigs } from '../../config/configs.ts'
import { MarkerWriter } from '../../coordinator/transactions/marker-writer.ts'
import type { VerificationRequest } from '../../coordinator/transactions/verifier.ts'
import type { AppendOutcome, TransactionMarker } from '../../engine/api/storage.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { transactionalBatch } from '../testing/committed-reader.ts'
import { otherNode, settle } from '../testing/test-broker.ts'
import { TestStorage } from '../testing/test-storage.ts'
import { TransactionalAppends } from './transactional-appends.ts'

async function world() {
  const clock = new ManualClock()
  const storage = await TestStorage.open(clock, brokerConfigs())
  const partition = (await storage.add('t')).partitions[0]!
  const questions: (VerificationRequest & { readonly answer: (error: KafkaErrorName) => void })[] = []
  const verify = (question: VerificationRequest) =>
    new Promise<KafkaErrorName>(answer => void questions.push({ ...question, answer }))
  const restored = { end: null as Offset | null }
  const history = { restoredEnd: () => restored.end, whenStored: async () => true }
  Object.assign(storage, { history })
  const markers = new MarkerWriter({ storage, groups: { appendMarker: () => assert.fail('it is no group’s') } })
  const appends = new TransactionalAppends({ verifier: { verify }, markers, clock, storage })
  const told: string[] = []
  const send = (baseSequence: number, { producerId = 7, producerEpoch = 0 } = {}) => {
    const name = `${producerId}/${producerEpoch} ${baseSequence}`
    const batch = transactionalBatch({ producerId, producerEpoch, baseSequence, values: ['x'] })
    const say = (outcome: AppendOutcome) => (outcome.error === 'NONE' ? `at ${outcome.baseOffset}` : outcome.error)
    const asked = { transactionalId: 'tx', topic: 't', partition, batch, acks: -1, adds: true } as const
    void appends.append(asked).then(outcome => told.push(`${name}: ${say(outcome)}`))
  }
  const answer = async (error: KafkaErrorName, which = 0) => {
    questions.splice(which, 1)[0]?.answer(error)
    await settle()
  }
  const end = (marker: Partial<TransactionMarker> = {}) =>
    markers.write(
      { topic: 't', partition: 0 },
      { producerId: 7, producerEpoch: 0, coordinatorEpoch: 0, isCommit: true, ...marker },
    )
  return { partition, restored, questions, told, send, answer, end }
}

describe('a transactional batch', () => {
  it('is appended only after the coordinator confirms that its partition is in the transaction', async () => {
    const { questions, told, send, answer } = await world()
    send(0)
    send(1)
    send(0, { producerId: 8 })
    const [question] = questions
    assert.equal(questions.length, 2, 'each producer is asked for once')
    assert.deepEqual([question?.producerId, question?.topic, question?.partition, question?.adds], [7, 't', 0, true])
    await answer('NONE', 1)
    assert.deepEqual(told, ['8/0 0: at 0'], 'nobody waits for another producer')
    await answer('NONE')
    assert.deepEqual(told.slice(1), ['7/0 0: at 1', '7/0 1: at 2'])
    send(2)
    await settle()
    assert.deepEqual([questions.length, told.at(-1)], [0, '7/0 2: at 3'], 'the transaction is open here')
  })

  it("that is refused blocks the producer's later batches until it is retried", async () => {
    const { questions, told, send, answer } = await world()
    send(0)
    send(1)
    await answer('NOT_ENOUGH_REPLICAS')
    assert.deepEqual(told, ['7/0 0: NOT_ENOUGH_REPLICAS', '7/0 1: NOT_ENOUGH_REPLICAS'])
    send(2)
    await answer('NONE')
    assert.equal(told.at(-1), '7/0 2: OUT_OF_ORDER_SEQUENCE_NUMBER')
    send(0)
    send(1)
    await answer('NONE')
    assert.deepEqual(told.slice(-2), ['7/0 0: at 0', '7/0 1: at 1'])
    assert.equal(questions.length, 0)
  })

  it('that one leader refused and the next one stored does not block later batches', async () => {
    const { partition, told, send, answer } = await world()
    send(0)
    await answer('NOT_ENOUGH_REPLICAS')
    partition.moveTo(otherNode)
    // The other leader also ends the transaction, so that the next batch has to be verified.
    const producer = { producerId: 7, producerEpoch: 0 }
    await partition.append(transactionalBatch({ ...producer, baseSequence: 0, values: ['x'] }), -1)
    await partition.appendMarker({ ...producer, coordinatorEpoch: 0, isCommit: true })
    partition.moveTo(1 as NodeId)
    send(1)
    await answer('NONE')
    assert.equal(told.at(-1), '7/0 1: at 2')
  })

  it("that is a refused duplicate of a stored batch does not block the producer's later batches", async () => {
    const { told, send, answer, end } = await world()
    send(0)
    await answer('NONE')
    await end()
    send(0)
    await answer('INVALID_TXN_STATE')
    send(1)
    send(2)
    await answer('NONE')
    assert.deepEqual(told.slice(1), ['7/0 0: INVALID_TXN_STATE', '7/0 1: at 2', '7/0 2: at 3'])
  })

  it("gets a retriable error after a refused duplicate while the producer's state is unknown", async () => {
    const { partition, told, send, answer, end } = await world()
    send(0)
    await answer('NONE')
    await end()
    send(0)
    await answer('INVALID_TXN_STATE')
    const unknown = { lastStableOffset: null, producers: () => [] }
    for (const [name, value] of Object.entries(unknown))
      Object.defineProperty(partition, name, { value, configurable: true })
    send(1)
    await answer('NONE')
    for (const name of Object.keys(unknown)) Reflect.deleteProperty(partition, name)
    send(1)
    await answer('NONE')
    assert.deepEqual(told.slice(2), ['7/0 1: NOT_ENOUGH_REPLICAS', '7/0 1: at 2'])
  })

  it('that is refused blocks later batches, even if an older epoch used its sequence number', async () => {
    const { partition, told, send, answer, end } = await world()
    send(0)
    await answer('NONE')
    await end()
    send(0, { producerEpoch: 1 })
    await answer('NOT_ENOUGH_REPLICAS')
    partition.append = () => assert.fail('after a restore, the log would accept any sequence number')
    send(1, { producerEpoch: 1 })
    await answer('NONE')
    assert.equal(told.at(-1), '7/1 1: OUT_OF_ORDER_SEQUENCE_NUMBER')
  })

  it('is verified with the coordinator again if a transaction marker arrives during its verification', async () => {
    const { partition, questions, told, send, answer, end } = await world()
    send(0)
    assert.equal(await end(), 'NONE')
    await answer('NONE')
    assert.deepEqual(told, [])
    await answer('TRANSACTION_ABORTABLE')
    assert.deepEqual(told, ['7/0 0: TRANSACTION_ABORTABLE'])
    assert.equal(partition.openTransaction(7), null)
    send(0)
    while (questions.length > 0) {
      assert.equal(await end(), 'NONE')
      await answer('NONE')
    }
    assert.equal(told.at(-1), '7/0 0: NOT_ENOUGH_REPLICAS', 'not for ever')
  })

  it("is verified with the coordinator if it arrives while its transaction's marker is being written", async () => {
    const { partition, questions, told, send, answer, end } = await world()
    send(0)
    await answer('NONE')
    const marked = Promise.withResolvers<AppendOutcome>()
    partition.appendMarker = () => marked.promise
    const ending = end()
    send(1)
    assert.equal(questions.length, 1)
    await answer('TRANSACTION_ABORTABLE')
    assert.equal(told.at(-1), '7/0 1: TRANSACTION_ABORTABLE')
    marked.resolve({ error: 'NOT_ENOUGH_REPLICAS', message: 'no' })
    await ending
    send(1)
    assert.equal(questions.length, 0)
  })

  it('is not appended if the leader changed during its verification', async () => {
    const { partition, told, send, answer } = await world()
    send(0)
    partition.moveTo(otherNode)
    partition.moveTo(1 as NodeId)
    await answer('NONE')
    assert.deepEqual(told, ['7/0 0: NOT_ENOUGH_REPLICAS'])
  })

  it("is not verified again when the previous transaction's marker arrives, with transaction version 2", async () => {
    const { told, send, answer, end } = await world()
    send(0, { producerEpoch: 1 })
    await end({ producerEpoch: 1, transactionVersion: 2 })
    await answer('NONE')
    assert.deepEqual(told, ['7/1 0: at 1'])
  })

  it('is verified with the coordinator again when the producer epoch changes', async () => {
    const { partition, questions, told, send, answer } = await world()
    send(0)
    await answer('NONE')
    await partition.appendMarker({ producerId: 7, producerEpoch: 1, coordinatorEpoch: 0, isCommit: true })
    send(0, { producerEpoch: 1 })
    send(0, { producerEpoch: 2 })
    await answer('NONE')
    assert.deepEqual([questions.length, questions[0]?.producerEpoch], [1, 2])
    await answer('INVALID_PRODUCER_EPOCH')
    assert.deepEqual(told, ['7/0 0: at 0', '7/1 0: at 2', '7/2 0: INVALID_PRODUCER_EPOCH'])
  })

  it('cannot continue a transaction that was open when the partition was restored from the object store', async () => {
    const { partition, restored, told, send, answer } = await world()
    send(0)
    await answer('NONE')
    restored.end = partition.logEndOffset
    send(1)
    await answer('NONE')
    assert.equal(told.at(-1), '7/0 1: NOT_ENOUGH_REPLICAS')
    await partition.appendMarker({ producerId: 7, producerEpoch: 0, coordinatorEpoch: 0, isCommit: false })
    send(1)
    await answer('NONE')
    assert.equal(told.at(-1), '7/0 1: at 2')
  })
})
