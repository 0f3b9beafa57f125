/** `connect()`: the client on Node.js, Bun or Deno. */
import type { ConnectOptions, Kafka } from '../api/types.ts'
import { KafkaClient } from '../client.ts'
import { settingsOf } from '../core/settings.ts'
import { nodeHost } from './host.ts'

/**
 * Creates a client, which connects on first use. Any one broker's address is enough to find the others. Throws `CONFIG`
 * for an invalid address or option.
 *
 *     await using kafka = connect('a.example:9092', { user, password, tls: true })
 *     await kafka.topic<Order>('orders').produce({ key: 'ada', value: { amount: 3 } })
 */
export function connect(brokers: string | readonly string[], options: ConnectOptions = {}): Kafka {
  const settings = settingsOf(brokers, options)
  return new KafkaClient(nodeHost(options.tls ?? false), settings)
}
