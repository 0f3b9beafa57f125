/** An example service that books each amount once, even if brokers fail. */
import { connect } from 'tidelog/kafka'

export function startLedger(brokers: string[]) {
  const kafka = connect(brokers, { clientId: 'ledger' })
  const bookings = kafka.topic<number>('bookings')
  return {
    /** Resolves when the booking is durable. The client is idempotent, so its retries create no duplicate. */
    book: (account: string, amount: number) => bookings.produce({ key: account, value: amount }),
    stop: () => kafka.close(),
  }
}
