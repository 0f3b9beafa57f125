/** An example service that adds up each customer's orders. */
import kafkajs from 'kafkajs'

export async function startTotals(broker: string) {
  const totals = new Map<string, number>()
  // Kafka may deliver a record again. A real service keeps these offsets in its database, together with its results.
  const handled = new Map<number, number>()
  const kafka = new kafkajs.Kafka({ clientId: 'totals', brokers: [broker], logLevel: kafkajs.logLevel.NOTHING })
  const consumer = kafka.consumer({ groupId: 'totals' })
  await consumer.connect()
  await consumer.subscribe({ topics: ['orders'], fromBeginning: true })
  await consumer.run({
    async eachMessage({ partition, message }) {
      if (Number(message.offset) <= (handled.get(partition) ?? -1)) return
      handled.set(partition, Number(message.offset))
      const customer = String(message.key)
      const { amount } = JSON.parse(String(message.value)) as { amount: number }
      totals.set(customer, (totals.get(customer) ?? 0) + amount)
    },
  })
  return { totals, stop: () => consumer.disconnect() }
}
