import { apis } from '../../src/wire/api-keys.ts'
import { KafkaClient } from '../../test/support/kafka-client.ts'
import type { Broker } from '../harness/broker.ts'

/** The address of a group's coordinator; null while it has none. */
export async function coordinatorOf(
  { host, port }: Broker,
  groupId: string,
): Promise<{ host: string; port: number } | null> {
  await using client = await KafkaClient.connect(port, host)
  const { coordinators } = await client.call(apis.findCoordinator, 4, { keyType: 0, coordinatorKeys: [groupId] })
  const [coordinator] = coordinators
  return coordinator?.errorCode === 0 ? coordinator : null
}

/** A connection to the coordinator of a group; null while it has none. */
export async function connectToCoordinator(broker: Broker, groupId: string): Promise<KafkaClient | null> {
  const coordinator = await coordinatorOf(broker, groupId)
  return coordinator === null ? null : await KafkaClient.connect(coordinator.port, coordinator.host)
}
