/**
 * `topic config`: shows a topic's configs, or changes some and leaves the others as they are. Also adds partitions and
 * changes the replication factor.
 */
import { apis } from '../../wire/api-keys.ts'
import { type ClusterConnection, requestMsMax, type TopicFacts, withCluster } from '../client/connection.ts'
import {
  type ConfigFlags,
  describeConfigs,
  hasChanges,
  type ResourceConfig,
  showOrChangeConfigs,
  sourceOf,
} from '../client/resource-configs.ts'
import { attempt } from '../terminal/failure.ts'
import { counted, note } from '../terminal/output.ts'
import { replicateTopic } from './replicas.ts'

interface TopicConfigFlags extends ConfigFlags {
  readonly partitions?: number
  readonly replicationFactor?: number
  readonly unassign?: boolean
}

/** One entry in the output of `topic config -o json`. */
export interface ShownConfig extends ResourceConfig<'topic'> {
  readonly readOnly: boolean
}

export async function configureTopic(name: string, flags: TopicConfigFlags): Promise<void> {
  const { partitions, replicationFactor, unassign = false } = flags
  const changesReplicas = replicationFactor !== undefined || unassign
  await withCluster(flags.brokers, async cluster => {
    const topic = await cluster.topic(name)
    if (partitions !== undefined) await growTopic(cluster, topic, partitions)
    if (changesReplicas) {
      const grown = partitions === undefined ? topic : await cluster.createdTopic(name)
      await replicateTopic(cluster, grown, { count: replicationFactor ?? null, unassigns: unassign })
    }
    const hasGrown = partitions !== undefined || changesReplicas
    if (hasGrown && !hasChanges(flags)) return
    await showOrChangeConfigs(cluster, { kind: 'topic', name }, flags, () => configsOf(cluster, name))
  })
}

async function growTopic(cluster: ClusterConnection, { name, partitions }: TopicFacts, count: number): Promise<void> {
  const body = { topics: [{ name, count, assignments: null }], timeoutMs: requestMsMax, validateOnly: false }
  await attempt(`add partitions to topic ${name}`, () => cluster.callWithRetries(apis.createPartitions, body))
  note(`topic ${name}: ${counted(count, 'partition')} instead of ${partitions.length}`)
}

export async function configsOf(cluster: ClusterConnection, name: string): Promise<ShownConfig[]> {
  return (await configsOfAll(cluster, [name])).get(name) ?? []
}

export async function configsOfAll(
  cluster: ClusterConnection,
  names: readonly string[],
): Promise<Map<string, ShownConfig[]>> {
  const described = await describeConfigs(cluster, 'topic', names)
  return new Map(
    described.map(({ resourceName, configs }) => [
      resourceName,
      configs
        .map(config => ({
          name: config.name,
          value: config.value ?? null,
          source: sourceOf('topic', config.configSource),
          readOnly: config.readOnly,
        }))
        .sort((a, b) => (a.name < b.name ? -1 : 1)),
    ]),
  )
}
