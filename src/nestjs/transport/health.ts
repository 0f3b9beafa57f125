/** The indicator of a server or a client, for Terminus. */
import type { Kafka } from '../../kafka.ts'
import { type HealthOptions, type HealthResult, healthOf } from '../shared/health.ts'
import type { KafkaClient } from './client.ts'
import { KafkaServer } from './server.ts'

/** Down if no broker responds in time, or if a server is not listening. */
export function checkKafka<Key extends string>(
  key: Key,
  transport: KafkaServer | KafkaClient,
  options: HealthOptions = {},
): Promise<HealthResult<Key>> {
  return healthOf(key, options, async timeoutMs => {
    if (transport instanceof KafkaServer && !transport.isListening) throw new Error('The server is not listening.')
    await transport.unwrap<Kafka>().ping({ timeoutMs })
  })
}
