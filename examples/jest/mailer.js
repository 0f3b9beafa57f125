/** An example service that sends an email for every order. */
import kafkajs from 'kafkajs'

export async function startMailer(broker, send) {
  const kafka = new kafkajs.Kafka({ clientId: 'mailer', brokers: [broker], logLevel: kafkajs.logLevel.NOTHING })
  const consumer = kafka.consumer({ groupId: 'mailer' })
  await consumer.connect()
  await consumer.subscribe({ topics: ['orders'], fromBeginning: true })
  // Kafka may deliver a record again. A real service keeps these offsets in its database.
  const mailed = new Map()
  await consumer.run({
    async eachMessage({ partition, message }) {
      if (Number(message.offset) <= (mailed.get(partition) ?? -1)) return
      await send(`to ${message.key}: ${message.value}`)
      mailed.set(partition, Number(message.offset))
    },
  })
  return { stop: () => consumer.disconnect() }
}
