/** An example service that reads orders and writes shipments, both in Avro. */
import { SchemaRegistry, SchemaType } from '@kafkajs/confluent-schema-registry'
import kafkajs from 'kafkajs'

const shipmentSchema = JSON.stringify({
  type: 'record',
  name: 'shop.Shipment',
  fields: [
    { name: 'order', type: 'string' },
    { name: 'by', type: { type: 'enum', name: 'Carrier', symbols: ['ROAD', 'AIR'] } },
  ],
})

export async function startShipping(broker: string, schemaRegistry: string) {
  const registry = new SchemaRegistry({ host: schemaRegistry })
  const { id } = await registry.register(
    { type: SchemaType.AVRO, schema: shipmentSchema },
    { subject: 'shipments-value' },
  )
  const kafka = new kafkajs.Kafka({ clientId: 'shipping', brokers: [broker], logLevel: kafkajs.logLevel.NOTHING })
  const producer = kafka.producer({ idempotent: true })
  const consumer = kafka.consumer({ groupId: 'shipping' })
  await Promise.all([producer.connect(), consumer.connect()])
  await consumer.subscribe({ topics: ['orders'], fromBeginning: true })
  // Kafka may deliver an order again. To survive a crash too, use a transaction, as the example exactly-once does.
  const shipped = new Map<number, number>()
  await consumer.run({
    async eachMessage({ partition, message }) {
      if (message.value === null || Number(message.offset) <= (shipped.get(partition) ?? -1)) return
      const order: { id: string; express?: boolean } = await registry.decode(message.value)
      const value = await registry.encode(id, { order: order.id, by: order.express ? 'AIR' : 'ROAD' })
      await producer.send({ topic: 'shipments', messages: [{ key: order.id, value }] })
      shipped.set(partition, Number(message.offset))
    },
  })
  return { stop: () => consumer.disconnect().then(() => producer.disconnect()) }
}
