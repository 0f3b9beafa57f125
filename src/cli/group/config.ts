/** `group config`: shows the configs of a group, or changes some and leaves the others as they are. The group need not exist. */
import { ConfigResourceTypes, ConfigSources, IncrementalAlterConfigOperationTypes } from '@platformatic/kafka'
import { exitCodes } from '../../base/errors.ts'
import { nearestName } from '../../config/nearest-name.ts'
import { type ClusterConnection, withCluster } from '../client/connection.ts'
import { attempt, CliError } from '../terminal/failure.ts'
import type { BrokerFlags, OutputFlags } from '../terminal/options.ts'
import { note, paint, show, tableOf } from '../terminal/output.ts'

interface ConfigFlags extends BrokerFlags, OutputFlags {
  readonly addConfig?: readonly (readonly [string, string])[]
  readonly deleteConfig?: readonly string[]
}

/** One element of the list that `group config -o json` prints. */
interface ShownConfig {
  readonly name: string
  readonly value: string | null
  readonly source: 'group' | 'broker' | 'default'
}

export async function configureGroup(id: string, flags: ConfigFlags): Promise<void> {
  const { addConfig = [], deleteConfig = [] } = flags
  const { SET, DELETE } = IncrementalAlterConfigOperationTypes
  const configs = [
    ...addConfig.map(([name, value]) => ({ name, configOperation: SET, value })),
    ...deleteConfig.map(name => ({ name, configOperation: DELETE, value: null })),
  ]
  await withCluster(flags.brokers, async cluster => {
    const known = await attempt(`read the configs of group ${id}`, () => configsOf(cluster, id))
    if (configs.length === 0) return await showConfigs(known, flags)
    for (const { name } of configs) refuseUnknown(name, known)
    const resources = [{ resourceType: ConfigResourceTypes.GROUP, resourceName: id, configs }]
    await attempt(`change the configs of group ${id}`, () => cluster.admin.incrementalAlterConfigs({ resources }))
    const changed = configs.map(({ name, value }) =>
      value === null ? `${name} back to its default` : `${name}=${value}`,
    )
    note(`group ${id}: ${changed.join(', ')}`)
  })
}

/** Throws if the config name is unknown. The broker itself would accept the deletion of a misspelled name. */
function refuseUnknown(name: string, known: readonly ShownConfig[]): void {
  const names = known.map(config => config.name)
  if (names.includes(name)) return
  const near = nearestName(name, names)
  const hint = near === null ? `'tidelog group config' without changes lists them` : `did you mean ${near}?`
  throw new CliError(exitCodes.runtime, `there is no group config '${name}'; ${hint}`)
}

async function configsOf(cluster: ClusterConnection, id: string): Promise<ShownConfig[]> {
  const [described] = await cluster.admin.describeConfigs({
    resources: [{ resourceType: ConfigResourceTypes.GROUP, resourceName: id, configurationKeys: null }],
  })
  return (described?.configs ?? [])
    .map(({ name, value, configSource }) => ({ name, value: value ?? null, source: sourceOf(configSource) }))
    .sort((a, b) => (a.name < b.name ? -1 : 1))
}

function sourceOf(source: number): ShownConfig['source'] {
  if (source === ConfigSources.GROUP_CONFIG) return 'group'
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
      ).replaceAll(/^(\S+ .*\S {2,}group)$/gm, line => paint('bold', line)),
  })
}
