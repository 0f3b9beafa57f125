/** Tests the service against a broker and its schema registry, which both run in the test process. */
import assert from 'node:assert/strict'
import { afterEach, beforeEach, describe, it } from 'node:test'
import { SchemaRegistryClient } from '@confluentinc/schemaregistry'
import { type EmbeddedBroker, startBroker } from 'tidelog'
import { connect } from 'tidelog/kafka'
import { underFaults } from 'tidelog/testing'
import { avro } from './avro.ts'
import { type Order, type Shipment, startShipping } from './shipping.ts'

/** Creates the topics, and plays the programs that write the orders and read the shipments. */
async function openShop(broker: EmbeddedBroker) {
  for (const topic of ['orders', 'orders.dead', 'shipments']) await broker.createTopic(topic)
  const registry = new SchemaRegistryClient({ baseURLs: [broker.schemaRegistry] })
  const kafka = connect(broker.bootstrap)
  return {
    /** Registers the schema of orders with these fields beside `id`, and writes the order with it. */
    async order(value: Order, ...added: object[]) {
      const fields = [{ name: 'id', type: 'string' }, ...added]
      const schema = JSON.stringify({ type: 'record', name: 'shop.Order', fields })
      const useSchemaId = await registry.register('orders-value', { schema })
      await kafka.topic('orders', { codec: avro<Order>(registry, { useSchemaId }) }).produce({ value })
    },
    /** Runs the service until it has handled all orders. */
    async ship(): Promise<string[]> {
      const service = await startShipping(broker.bootstrap, broker.schemaRegistry)
      await broker.waitForLag('shipping', 0, { timeoutMs: 30_000 }).finally(service.stop)
      const shipments = kafka.topic('shipments', { codec: avro<Shipment>(registry) })
      return Array.fromAsync(shipments.read(), ({ value }) => `${value?.order} by ${value?.by}`)
    },
    close: () => kafka.close(),
  }
}

describe('shipping', () => {
  let broker: EmbeddedBroker
  let shop: Awaited<ReturnType<typeof openShop>>

  beforeEach(async () => {
    broker = await startBroker({ http: true })
    shop = await openShop(broker)
  })
  afterEach(async () => {
    await shop.close()
    await broker.close()
  })

  it('makes a dead letter of an order that is not in Avro, and ships the next', async () => {
    await broker.produce('orders', { value: 'tea' })
    await shop.order({ id: 'a' })
    assert.deepEqual(await shop.ship(), ['a by ROAD'])
    assert.deepEqual(await Array.fromAsync(broker.read('orders.dead'), ({ value }) => String(value)), ['tea'])
  })

  it('cannot register a field that old orders have no value for', async () => {
    await shop.order({ id: 'a' })
    const ordered = shop.order({ id: 'b', express: true }, { name: 'express', type: 'boolean' })
    await assert.rejects(ordered, /Order\.express: .* no default/)
  })
})

it('ships orders of the old schema and of the new one once, whichever fault it meets', async () => {
  await underFaults(
    async broker => {
      const shop = await openShop(broker)
      try {
        await shop.order({ id: 'a' })
        await shop.order({ id: 'b', express: true }, { name: 'express', type: 'boolean', default: false })
        assert.deepEqual(await shop.ship(), ['a by ROAD', 'b by AIR'])
      } finally {
        await shop.close()
      }
    },
    { broker: { http: true } },
  )
})
