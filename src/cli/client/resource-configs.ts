/** What `topic config` and `group config` share: they show the configs of a resource, or change some of them. */

import { exitCodes } from '../../base/errors.ts'
import { apis } from '../../wire/api-keys.ts'
import { attempt, CliError } from '../terminal/failure.ts'
import type { BrokerFlags, OutputFlags } from '../terminal/options.ts'
import { note, paint, show, tableOf } from '../terminal/output.ts'
import type { ClusterConnection } from './connection.ts'

/** Kafka's codes for the type of a resource, and for the source of a config that is set on it. */
export const kinds = { topic: { resourceType: 2, ownSource: 1 }, group: { resourceType: 32, ownSource: 8 } }
const defaultSource = 5
const operations = { SET: 0, DELETE: 1 }
type ResourceKind = keyof typeof kinds

interface Resource {
  readonly kind: ResourceKind
  readonly name: string
}

interface ConfigChanges {
  readonly addConfig?: readonly (readonly [string, string])[]
  readonly deleteConfig?: readonly string[]
}

export interface ConfigFlags extends ConfigChanges, BrokerFlags, OutputFlags {}

/** One element of the list that `-o json` prints. */
export interface ResourceConfig<Kind extends ResourceKind = ResourceKind> {
  readonly name: string
  readonly value: string | null
  readonly source: Kind | 'broker' | 'default'
}

export const hasChanges = ({ addConfig = [], deleteConfig = [] }: ConfigChanges): boolean =>
  addConfig.length + deleteConfig.length > 0

/** Describes all configs of these resources, or only those in `configurationKeys`. */
export async function describeConfigs(
  cluster: ClusterConnection,
  kind: ResourceKind,
  names: readonly string[],
  configurationKeys: readonly string[] | null = null,
) {
  const { resourceType } = kinds[kind]
  const resources = names.map(resourceName => ({ resourceType, resourceName, configurationKeys }))
  return (await cluster.callWithRetries(apis.describeConfigs, { resources })).results
}

/** Makes the changes that the flags name. If they name none, shows the configs that `read` returns. */
export async function showOrChangeConfigs(
  cluster: ClusterConnection,
  resource: Resource,
  flags: ConfigFlags,
  read: () => Promise<readonly ResourceConfig[]>,
): Promise<void> {
  const { kind, name } = resource
  const known = await attempt(`read the configs of ${kind} ${name}`, read)
  if (!hasChanges(flags)) return await showConfigs(kind, known, flags)
  const change = changeOf(resource, flags)
  await refuseUnknown(kind, change.configs, known)
  await attempt(`change the configs of ${kind} ${name}`, () =>
    cluster.callWithRetries(apis.incrementalAlterConfigs, { resources: [change], validateOnly: false }),
  )
  const changed = change.configs.map(config =>
    config.value === null ? `${config.name} back to its default` : `${config.name}=${config.value}`,
  )
  note(`${kind} ${name}: ${changed.join(', ')}`)
}

/** The resource's entry in an IncrementalAlterConfigs request. */
export function changeOf({ kind, name }: Resource, { addConfig = [], deleteConfig = [] }: ConfigChanges) {
  const { SET, DELETE } = operations
  return {
    resourceType: kinds[kind].resourceType,
    resourceName: name,
    configs: [
      ...addConfig.map(([config, value]) => ({ name: config, configOperation: SET, value })),
      ...deleteConfig.map(config => ({ name: config, configOperation: DELETE, value: null })),
    ],
  }
}

export function sourceOf<Kind extends ResourceKind>(kind: Kind, source: number): ResourceConfig<Kind>['source'] {
  if (source === kinds[kind].ownSource) return kind
  return source === defaultSource ? 'default' : 'broker'
}

/**
 * Rejects unknown config names before any config is changed. The broker would suggest no similar name, and would accept
 * the deletion of a misspelled group config.
 */
async function refuseUnknown(
  kind: ResourceKind,
  changed: readonly { readonly name: string }[],
  known: readonly ResourceConfig[],
): Promise<void> {
  const { nearestName } = await import('../../config/nearest-name.ts')
  const all = known.map(({ name }) => name)
  for (const { name } of changed) {
    if (all.includes(name)) continue
    const near = nearestName(name, all)
    const hint = near === null ? `'tidelog ${kind} config' without changes lists them` : `did you mean ${near}?`
    throw new CliError(exitCodes.runtime, `there is no ${kind} config '${name}'; ${hint}`)
  }
}

async function showConfigs(
  kind: ResourceKind,
  configs: readonly ResourceConfig[],
  { output }: OutputFlags,
): Promise<void> {
  const setOnResource = new RegExp(String.raw`^(\S+ .*\S {2,}${kind})$`, 'gm')
  await show(output, {
    data: configs.map(config => ({ ...config })),
    names: () => configs.map(({ name }) => name),
    table: () =>
      tableOf<ResourceConfig>(
        [
          { title: 'name', of: config => config.name },
          { title: 'value', of: config => config.value },
          { title: 'set by', of: config => config.source },
        ],
        configs,
      ).replaceAll(setOnResource, line => paint('bold', line)),
  })
}
