/** Tests that every order gets exactly one invoice, with a real broker in the test process. */
import assert from 'node:assert/strict'
import { after, before, beforeEach, describe, it } from 'node:test'
import { type EmbeddedBroker, startBroker } from 'tidelog'
import { connect } from 'tidelog/kafka'
import { underFaults } from 'tidelog/testing'
import { startInvoicing } from './invoicing.ts'

async function createTopics(broker: EmbeddedBroker) {
  await broker.createTopic('orders')
  await broker.createTopic('invoices')
}

/** Waits until the service has handled all orders, and gives the invoices of committed transactions. */
async function invoicesOf(broker: EmbeddedBroker): Promise<string[]> {
  await broker.waitForLag('invoicing', 0, { timeoutMs: 30_000 })
  return Array.fromAsync(broker.read('invoices', { isolation: 'committed' }), ({ value }) => String(value))
}

describe('invoicing', () => {
  let broker: EmbeddedBroker

  before(async () => {
    broker = await startBroker()
  })
  after(() => broker.close())
  beforeEach(async () => {
    await broker.reset()
    await createTopics(broker)
  })

  it('writes no duplicate when the response to a commit is lost', async t => {
    const fault = broker.faults.once('EndTxn', { loseResponse: true })
    t.after(startInvoicing(broker.bootstrap, 'invoicing-0').stop)
    await broker.produce('orders', { value: 'tea' })
    assert.deepEqual(await invoicesOf(broker), ['invoice for tea'])
    await broker.produce('orders', { value: 'bread' })
    assert.deepEqual(await invoicesOf(broker), ['invoice for tea', 'invoice for bread'])
    assert.equal(fault.met, 1)
  })

  it('aborts the invoice that its previous process has not committed', async t => {
    await broker.produce('orders', { value: 'tea' })
    const previous = connect(broker.bootstrap, { transactionalId: 'invoicing-0' })
    t.after(() => previous.close())
    const interrupted = previous.transaction(async tx => {
      await tx.produce(previous.topic('invoices', { codec: 'string' }), { value: 'invoice for tea' })
      t.after(startInvoicing(broker.bootstrap, 'invoicing-0').stop)
      await invoicesOf(broker)
    })
    await assert.rejects(interrupted, { code: 'FENCED' })
    assert.deepEqual(await invoicesOf(broker), ['invoice for tea'])
  })
})

it('writes one invoice for each order, whichever fault it meets', async () => {
  await underFaults(async broker => {
    await createTopics(broker)
    await broker.produce('orders', [{ value: 'tea' }, { value: 'bread' }])
    const service = startInvoicing(broker.bootstrap, 'invoicing-0')
    assert.deepEqual(await invoicesOf(broker).finally(service.stop), ['invoice for tea', 'invoice for bread'])
  })
})
