/** An example service that writes payments to a broker that requires authentication. */
import { type ConnectOptions, connect } from 'tidelog/kafka'

export async function pay(broker: string, access: ConnectOptions, account: string, amount: number): Promise<void> {
  const kafka = connect(broker, access)
  try {
    await kafka.topic<number>('payments').produce({ key: account, value: amount })
  } finally {
    await kafka.close()
  }
}
