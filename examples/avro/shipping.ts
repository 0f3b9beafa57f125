/** An example service that reads orders and writes one shipment for each, both in Avro. */
import { SchemaRegistryClient } from '@confluentinc/schemaregistry'
import { connect } from 'tidelog/kafka'
import { avro } from './avro.ts'

export type Order = { id: string; express?: boolean }
export type Shipment = { order: string; by: 'ROAD' | 'AIR' }

const shipmentSchema = JSON.stringify({
  type: 'record',
  name: 'shop.Shipment',
  fields: [
    { name: 'order', type: 'string' },
    { name: 'by', type: { type: 'enum', name: 'Carrier', symbols: ['ROAD', 'AIR'] } },
  ],
})

export async function startShipping(broker: string, schemaRegistry: string) {
  const registry = new SchemaRegistryClient({ baseURLs: [schemaRegistry] })
  const useSchemaId = await registry.register('shipments-value', { schema: shipmentSchema })
  const kafka = connect(broker, { clientId: 'shipping', transactionalId: 'shipping-0' })
  const orders = kafka.topic('orders', { codec: avro<Order>(registry) })
  const shipments = kafka.topic('shipments', { codec: avro<Shipment>(registry, { useSchemaId }) })
  orders.consume(
    async ({ value: order, tx }) => {
      if (order === null) return
      await tx.produce(shipments, { key: order.id, value: { order: order.id, by: order.express ? 'AIR' : 'ROAD' } })
    },
    { group: 'shipping', transactional: true, deadLetters: 'orders.dead' },
  )
  return { stop: () => kafka.close() }
}
