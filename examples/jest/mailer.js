/** An example service that sends an email for every order. */
import { connect } from 'tidelog/kafka'

export function startMailer(broker, send) {
  const kafka = connect(broker, { clientId: 'mailer' })
  // Kafka may deliver a record again. A real service keeps these offsets in its database.
  const mailed = new Map()
  kafka.topic('orders', { codec: 'string' }).consume(
    async ({ partition, offset, key, value }) => {
      if (offset <= (mailed.get(partition) ?? -1)) return
      await send(`to ${key}: ${value}`)
      mailed.set(partition, offset)
    },
    { group: 'mailer' },
  )
  return { stop: () => kafka.close() }
}
