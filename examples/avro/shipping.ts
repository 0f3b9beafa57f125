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
  const producer = kafka.producer()
  const consumer = kafka.consumer({ groupId: 'shipping' })
  await Promise.all([producer.connect(), consumer.connect()])
  await consumer.subscribe({ topics: ['orders'], fromBeginning: true })
  await consumer.run({
    async eachMessage({ message }) {
      if (message.value === null) return
      const order: { id: string; express?: boolean } = await registry.decode(message.value)
      const value = await registry.encode(id, { order: order.id, by: order.express ? 'AIR' : 'ROAD' })
      await producer.send({ topic: 'shipments', messages: [{ key: order.id, value }] })
    },
  })
  return { stop: () => consumer.disconnect().then(() => producer.disconnect()) }
}
