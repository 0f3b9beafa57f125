/** `group config`: shows the configs of a group, or changes some and leaves the others as they are. The group need not exist. */
import { type ClusterConnection, withCluster } from '../client/connection.ts'
import {
  type ConfigFlags,
  describeConfigs,
  type ResourceConfig,
  showOrChangeConfigs,
  sourceOf,
} from '../client/resource-configs.ts'

export async function configureGroup(id: string, flags: ConfigFlags): Promise<void> {
  await withCluster(flags.brokers, cluster =>
    showOrChangeConfigs(cluster, { kind: 'group', name: id }, flags, () => configsOf(cluster, id)),
  )
}

async function configsOf(cluster: ClusterConnection, id: string): Promise<ResourceConfig<'group'>[]> {
  const [described] = await describeConfigs(cluster, 'group', [id])
  return (described?.configs ?? [])
    .map(({ name, value, configSource }) => ({ name, value: value ?? null, source: sourceOf('group', configSource) }))
    .sort((a, b) => (a.name < b.name ? -1 : 1))
}
