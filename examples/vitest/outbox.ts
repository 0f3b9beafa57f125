/** An example program that publishes events, and retries after retriable errors. */
import { Producer, stringSerializers } from '@platformatic/kafka'

export async function publish(broker: string, events: readonly { id: string; what: string }[]) {
  const producer = new Producer({
    clientId: 'outbox',
    bootstrapBrokers: [broker],
    serializers: stringSerializers,
    // Without this, the retry after a lost response would store the events twice.
    idempotent: true,
    retries: 5,
    retryDelay: 20,
  })
  try {
    await producer.send({ messages: events.map(({ id, what }) => ({ topic: 'events', key: id, value: what })) })
  } finally {
    await producer.close()
  }
}
