import { apis } from '../../src/wire/api-keys.ts'
import { KafkaClient } from '../../test/support/kafka-client.ts'
import type { Broker } from '../harness/broker.ts'

/** A connection to the coordinator of a group; null while it has none. */
export async function connectToCoordinator({ host, port }: Broker, groupId: string): Promise<KafkaClient | null> {
  await using client = await KafkaClient.connect(port, host)
  const { coordinators } = await client.call(apis.findCoordinator, 4, { keyType: 0, coordinatorKeys: [groupId] })
  const [coordinator] = coordinators
  return coordinator?.errorCode === 0 ? await KafkaClient.connect(coordinator.port, coordinator.host) : null
}
