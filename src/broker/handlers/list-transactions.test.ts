import assert from 'node:assert/strict'
import { test } from 'node:test'
import { apis, transactionApis } from '../../wire/api-keys.ts'
import { versionsOf } from '../../wire/messages/schema.ts'
import { errorIn, testBroker } from '../testing/test-broker.ts'
import { TransactionClient } from '../testing/transaction-client.ts'

/** One that runs, `orders-1`, and one that does nothing, `bills`. */
async function two() {
  const broker = await testBroker()
  await broker.storage.add('t')
  const running = new TransactionClient(broker, 'orders-1')
  const identity = await running.init()
  await running.add(identity, { t: [0] })
  const idle = await new TransactionClient(broker, 'bills').init()
  const list = async (version: number, filter: Record<string, unknown> = {}) => {
    const request = { stateFilters: [], producerIdFilters: [], ...filter }
    const answer = await broker.ask(apis.listTransactions, version, request)
    const found = answer.transactionStates.map(each => `${each.transactionalId} ${each.transactionState}`)
    return { error: errorIn(answer), unknown: answer.unknownStateFilters, found: found.sort() }
  }
  return { broker, identity, idle, list }
}

test('ListTransactions lists transactions, filtered by state, producer id, duration or pattern', async () => {
  const { broker, idle, list } = await two()
  const both = ['bills Empty', 'orders-1 Ongoing']
  for (const version of versionsOf(apis.listTransactions.request)) {
    assert.deepEqual(await list(version), { error: 'NONE', unknown: [], found: both })
  }
  assert.deepEqual((await list(0, { stateFilters: ['Ongoing'] })).found, ['orders-1 Ongoing'])
  assert.deepEqual(await list(0, { stateFilters: ['nope'] }), { error: 'NONE', unknown: ['nope'], found: [] })
  assert.deepEqual((await list(0, { producerIdFilters: [idle.producerId] })).found, ['bills Empty'])
  await broker.clock.run(1_000)
  assert.deepEqual((await list(1, { stateFilters: ['Ongoing'], durationFilter: 500 })).found, ['orders-1 Ongoing'])
  assert.deepEqual((await list(1, { stateFilters: ['Ongoing'], durationFilter: 5_000 })).found, [])
  assert.deepEqual((await list(2, { transactionalIdPattern: 'orders-.*' })).found, ['orders-1 Ongoing'])
  assert.equal((await list(2, { transactionalIdPattern: '(' })).error, 'INVALID_REGULAR_EXPRESSION')
})

test('DescribeTransactions returns one result for each distinct transactional id', async () => {
  const { broker, identity } = await two()
  const transactionalIds = ['orders-1', 'unknown', '', 'orders-1']
  const { transactionStates } = await broker.ask(transactionApis.describeTransactions, 0, { transactionalIds })
  assert.deepEqual(
    transactionStates.map(each => [each.transactionalId, errorIn(each)]),
    [
      ['orders-1', 'NONE'],
      ['unknown', 'TRANSACTIONAL_ID_NOT_FOUND'],
      ['', 'INVALID_REQUEST'],
    ],
  )
  const [found] = transactionStates
  assert.deepEqual([found?.producerId, found?.producerEpoch], [identity.producerId, identity.producerEpoch])
  assert.equal(found?.transactionTimeoutMs, 60_000)
})
