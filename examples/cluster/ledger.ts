/** An example service that books each amount once, even if brokers fail. */
import kafkajs from 'kafkajs'

export async function startLedger(brokers: string[]) {
  const kafka = new kafkajs.Kafka({
    clientId: 'ledger',
    brokers,
    logLevel: kafkajs.logLevel.NOTHING,
    retry: { initialRetryTime: 50, retries: 60, maxRetryTime: 500 },
  })
  // The producer is idempotent, so a retry after a lost response creates no duplicate.
  const producer = kafka.producer({
    idempotent: true,
    maxInFlightRequests: 1,
    createPartitioner: kafkajs.Partitioners.DefaultPartitioner,
  })
  await producer.connect()
  let last: Promise<unknown> = Promise.resolve()
  return {
    /** Resolves when the booking is durable. */
    book(account: string, amount: number) {
      // One send at a time, because kafkajs can give the sequence numbers of a failed send to an overlapping one.
      const sent = last.then(() =>
        producer.send({ topic: 'bookings', messages: [{ key: account, value: String(amount) }] }),
      )
      last = sent.catch(() => {})
      return sent
    },
    stop: () => producer.disconnect(),
  }
}
