/**
 * `topic config`: shows a topic's configs, or changes some and leaves the others as they are. Also adds partitions and
 * changes the replication factor.
 */
import { ConfigResourceTypes, ConfigSources, IncrementalAlterConfigOperationTypes } from '@platformatic/kafka'
import { exitCodes } from '../../base/errors.ts'
import { type ClusterConnection, type TopicFacts, withCluster } from '../client/connection.ts'
import { attempt, CliError } from '../terminal/failure.ts'
import type { BrokerFlags, OutputFlags } from '../terminal/options.ts'
import { counted, note, paint, show, tableOf } from '../terminal/output.ts'
import { replicateTopic } from './replicas.ts'

interface ConfigFlags extends BrokerFlags, OutputFlags {
  readonly addConfig?: readonly (readonly [string, string])[]
  readonly deleteConfig?: readonly string[]
  readonly partitions?: number
  readonly replicationFactor?: number
  readonly unassign?: boolean
}

/** One entry in the output of `topic config -o json`. */
export interface ShownConfig {
  readonly name: string
  readonly value: string | null
  readonly source: 'topic' | 'broker' | 'default'
  readonly readOnly: boolean
}

export async function configureTopic(name: string, flags: ConfigFlags): Promise<void> {
  const { addConfig = [], deleteConfig = [], partitions, replicationFactor, unassign = false } = flags
  const changesReplicas = replicationFactor !== undefined || unassign
  await withCluster(flags.brokers, async cluster => {
    const topic = await cluster.topic(name)
    if (partitions !== undefined) await growTopic(cluster, topic, partitions)
    if (changesReplicas) {
      const grown = partitions === undefined ? topic : await cluster.createdTopic(name)
      await replicateTopic(cluster, grown, { count: replicationFactor ?? null, unassigns: unassign })
    }
    const hasGrown = partitions !== undefined || changesReplicas
    if (hasGrown && addConfig.length + deleteConfig.length === 0) return
    const known = await attempt(`read the configs of topic ${name}`, () => configsOf(cluster, name))
    if (addConfig.length + deleteConfig.length === 0) return await showConfigs(known, flags)
    await refuseUnknown([...addConfig.map(([config]) => config), ...deleteConfig], known)
    await attempt(`change the configs of topic ${name}`, () =>
      cluster.admin.incrementalAlterConfigs({ resources: [changeOf(name, addConfig, deleteConfig)] }),
    )
    const changed = [
      ...addConfig.map(([config, value]) => `${config}=${value}`),
      ...deleteConfig.map(each => `${each} back to its default`),
    ]
    note(`topic ${name}: ${changed.join(', ')}`)
  })
}

async function growTopic(cluster: ClusterConnection, { name, partitions }: TopicFacts, count: number): Promise<void> {
  await attempt(`add partitions to topic ${name}`, () => cluster.admin.createPartitions({ topics: [{ name, count }] }))
  note(`topic ${name}: ${counted(count, 'partition')} instead of ${partitions.length}`)
}

export function changeOf(name: string, added: readonly (readonly [string, string])[], deleted: readonly string[]) {
  const { SET, DELETE } = IncrementalAlterConfigOperationTypes
  return {
    resourceType: ConfigResourceTypes.TOPIC,
    resourceName: name,
    configs: [
      ...added.map(([config, value]) => ({ name: config, configOperation: SET, value })),
      ...deleted.map(config => ({ name: config, configOperation: DELETE, value: null })),
    ],
  }
}

/**
 * Rejects unknown config names before any config is changed. The broker would reject them too, but without suggesting a
 * similar name.
 */
async function refuseUnknown(names: readonly string[], known: readonly ShownConfig[]): Promise<void> {
  const { nearestName } = await import('../../config/nearest-name.ts')
  const all = known.map(({ name }) => name)
  for (const name of names) {
    if (all.includes(name)) continue
    const near = nearestName(name, all)
    const hint = near === null ? `'tidelog topic config' without changes lists them` : `did you mean ${near}?`
    throw new CliError(exitCodes.runtime, `there is no topic config '${name}'; ${hint}`)
  }
}

export async function configsOf(cluster: ClusterConnection, name: string): Promise<ShownConfig[]> {
  return (await configsOfAll(cluster, [name])).get(name) ?? []
}

export async function configsOfAll(
  cluster: ClusterConnection,
  names: readonly string[],
): Promise<Map<string, ShownConfig[]>> {
  const described = await cluster.admin.describeConfigs({
    resources: names.map(resourceName => ({
      resourceType: ConfigResourceTypes.TOPIC,
      resourceName,
      configurationKeys: null,
    })),
  })
  return new Map(
    described.map(({ resourceName, configs }) => [
      resourceName,
      configs
        .map(config => ({
          name: config.name,
          value: config.value ?? null,
          source: sourceOf(config.configSource),
          readOnly: config.readOnly,
        }))
        .sort((a, b) => (a.name < b.name ? -1 : 1)),
    ]),
  )
}

function sourceOf(source: number): ShownConfig['source'] {
  if (source === ConfigSources.DYNAMIC_TOPIC_CONFIG) return 'topic'
  return source === ConfigSources.DEFAULT_CONFIG ? 'default' : 'broker'
}

async function showConfigs(configs: readonly ShownConfig[], { output }: OutputFlags): Promise<void> {
  await show(output, {
    data: configs.map(config => ({ ...config })),
    names: () => configs.map(({ name }) => name),
    table: () =>
      tableOf<ShownConfig>(
        [
          { title: 'name', of: config => config.name },
          { title: 'value', of: config => config.value },
          { title: 'set by', of: config => config.source },
        ],
        configs,
      ).replaceAll(/^(\S+ .*\S {2,}topic)$/gm, line => paint('bold', line)),
  })
}
