/** Tests the service against a broker and its schema registry, which both run in the test process. */
import assert from 'node:assert/strict'
import { afterEach, beforeEach, describe, it } from 'node:test'
import { SchemaRegistry, SchemaType } from '@kafkajs/confluent-schema-registry'
import { type EmbeddedBroker, startBroker } from 'tidelog'
import { startShipping } from './shipping.ts'

describe('shipping', () => {
  let broker: EmbeddedBroker
  let registry: SchemaRegistry

  beforeEach(async () => {
    broker = await startBroker({ http: true })
    registry = new SchemaRegistry({ host: broker.schemaRegistry })
    await broker.createTopic('orders', { partitions: 1 })
    await broker.createTopic('shipments', { partitions: 1 })
  })
  afterEach(() => broker.close())

  async function registerOrder(...added: object[]): Promise<number> {
    const schema = JSON.stringify({
      type: 'record',
      name: 'shop.Order',
      fields: [{ name: 'id', type: 'string' }, ...added],
    })
    return (await registry.register({ type: SchemaType.AVRO, schema }, { subject: 'orders-value' })).id
  }

  it('ships orders of the old schema and of the new one', async () => {
    const first = await registerOrder()
    const second = await registerOrder({ name: 'express', type: 'boolean', default: false })
    await broker.produce('orders', [
      { value: await registry.encode(first, { id: 'a' }) },
      { value: await registry.encode(second, { id: 'b', express: true }) },
    ])
    const service = await startShipping(broker.bootstrap, broker.schemaRegistry)
    await broker.waitForLag('shipping').finally(service.stop)

    const records = await Array.fromAsync(broker.read('shipments'))
    const shipments = await Promise.all(records.map(({ value }) => registry.decode(value!)))
    assert.deepEqual(
      shipments.map(({ order, by }) => `${order} by ${by}`),
      ['a by ROAD', 'b by AIR'],
    )
  })

  it('cannot register a field that old orders have no value for', async () => {
    await registerOrder()
    await assert.rejects(registerOrder({ name: 'express', type: 'boolean' }), /Order\.express: .* no default/)
  })
})
