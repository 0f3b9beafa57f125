/** What the scenarios of consumer groups (KIP-848) and share groups ask the broker over a connection of the harness's own. */
import { apis } from '../../src/wire/api-keys.ts'
import { kafkaErrorName } from '../../src/wire/kafka-errors.ts'
import { KafkaClient } from '../../test/support/kafka-client.ts'
import { eventually } from '../../test/support/waiting.ts'
import { Unsupported } from '../harness/agent.ts'
import type { Broker } from '../harness/broker.ts'
import { same } from '../harness/expect.ts'
import type { NewProtocol } from '../harness/protocol.ts'
import { unique } from '../harness/stage.ts'
import { connectToCoordinator, coordinatorOf } from './coordinator.ts'
import { serves } from './served.ts'

const groupResource = 32
const waitMs = 30_000

export type GroupConfigs = Readonly<Record<string, string | number>>

/** A new group ID. With these protocols, sessions and heartbeats are configs of the group and not of its members. */
export async function newGroup(broker: Broker, protocol: NewProtocol, more: GroupConfigs = {}): Promise<string> {
  if (protocol === 'share' && broker.directPort !== undefined)
    throw new Unsupported('share consumers need an address for each broker')
  if (protocol === 'consumer' && !(await serves(broker, apis.consumerGroupHeartbeat)))
    throw new Unsupported('the broker has no consumer protocol')
  const group = unique(`${protocol}-group`)
  await configureGroup(broker, group, {
    [`${protocol}.session.timeout.ms`]: 6_000,
    [`${protocol}.heartbeat.interval.ms`]: 500,
    ...more,
  })
  return group
}

export async function configureGroup(broker: Broker, group: string, values: GroupConfigs): Promise<void> {
  await using client = await KafkaClient.connect(broker.port, broker.host)
  const resource = { resourceType: groupResource, resourceName: group }
  const configs = Object.entries(values).map(([name, value]) => ({ name, value: String(value), configOperation: 0 }))
  const { responses } = await client.call(apis.incrementalAlterConfigs, 1, {
    resources: [{ ...resource, configs }],
    validateOnly: false,
  })
  const { errorCode, errorMessage } = responses[0]!
  const error = kafkaErrorName(errorCode)
  if (broker.kind === 'running' && error === 'INVALID_CONFIG') throw new Unsupported(`the broker says: ${errorMessage}`)
  same(`the result of setting the group's configs (${errorMessage})`, error, 'NONE')
  // Apache Kafka's controller responds before its broker knows.
  await eventually(waitMs, "that the broker has the group's configs", async () => {
    const { results } = await client.call(apis.describeConfigs, 4, {
      resources: [{ ...resource, configurationKeys: Object.keys(values) }],
    })
    return configs.every(({ name, value }) => results[0]!.configs.some(it => it.name === name && it.value === value))
  })
}

/** Some libraries fall back to the classic protocol without a word. */
export async function expectType(broker: Broker, group: string, type: NewProtocol | 'classic'): Promise<void> {
  const { groupType } = await eventually(waitMs, 'that the group is listed', async () => {
    await using client = await connectToCoordinator(broker, group)
    return (await client?.call(apis.listGroups, 5, {}))?.groups.find(({ groupId }) => groupId === group)
  })
  same('the type of the group', groupType.toLowerCase(), type)
}

export async function assignorOf(broker: Broker, group: string): Promise<string | undefined> {
  await using client = await eventually(waitMs, 'a coordinator', () => connectToCoordinator(broker, group))
  const { groups } = await client.call(apis.consumerGroupDescribe, 1, { groupIds: [group] })
  return groups[0]?.assignorName
}

/** For `Broker.restart`. */
export async function coordinatorPort(broker: Broker, group: string): Promise<number> {
  const direct = { ...broker, port: broker.directPort ?? broker.port }
  return (await eventually(waitMs, 'a coordinator', () => coordinatorOf(direct, group))).port
}
