/** An example program that publishes events. The client retries after retriable errors, and stores each event once. */
import { connect } from 'tidelog/kafka'

export async function publish(broker: string, events: readonly { id: string; what: string }[]) {
  const kafka = connect(broker, { clientId: 'outbox' })
  try {
    await kafka.topic('events', { codec: 'string' }).produce(events.map(({ id, what }) => ({ key: id, value: what })))
  } finally {
    await kafka.close()
  }
}
