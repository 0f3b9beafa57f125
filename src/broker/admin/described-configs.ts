/**
 * Builds the config entries of DescribeConfigs: each with its value, its source, and its synonyms in order of
 * precedence.
 */

import { linkStateConfig } from '../../cluster/commands.ts'
import { brokerDefinitionList } from '../../config/config-definitions.ts'
import { fixedBy } from '../../config/config-values.ts'
import type { BrokerConfigs } from '../../config/configs.ts'
import { dynamicConfigsByName } from '../../config/dynamic-config-list.ts'
import { groupConfigList } from '../../config/group-config-list.ts'
import { effectiveValue } from '../../config/group-configs.ts'
import { kafkaOnlyBrokerConfigs } from '../../config/kafka-only-broker-configs.ts'
import { defaultMinInsync, minInsyncConfig } from '../../config/min-insync.ts'
import {
  type ConfigDefinition,
  type ConfigType,
  type Synonym,
  topicConfigList,
} from '../../config/topic-config-list.ts'
import type { TopicSpec } from '../../engine/api/storage.ts'

/** Kafka's codes for the source of a config value. */
export const configSources = { topic: 1, dynamicBroker: 2, dynamicDefault: 3, broker: 4, default: 5 } as const
export type ConfigSource = (typeof configSources)[keyof typeof configSources]
/** Kafka's config source for a group's override. */
const groupSource = 8

const configTypes = {
  boolean: 1,
  string: 2,
  int: 3,
  short: 4,
  long: 5,
  double: 6,
  list: 7,
} as const satisfies Record<ConfigType, number>

export interface DescribedConfig<Source = ConfigSource> {
  readonly name: string
  /** Null for a config without a value, such as `log.retention.ms` when only `log.retention.hours` is set. */
  readonly value: string | null
  readonly source: Source
  readonly readOnly: boolean
  readonly typeCode: number
  readonly doc: string
  /** All settings that supply a value for this config, the effective one first. */
  readonly synonyms: readonly DescribedSynonym<Source>[]
}

export interface DescribedSynonym<Source = ConfigSource> {
  readonly name: string
  readonly value: string
  readonly source: Source
}

/** Describes every config of a topic, sorted by name. `nodes` is the number of nodes in the cluster. */
export function describeTopicConfigs(
  broker: BrokerConfigs,
  { configs: overrides, replicationFactor }: Pick<TopicSpec, 'configs' | 'replicationFactor'>,
  nodes: number,
): DescribedConfig[] {
  const minInsync = String(defaultMinInsync(replicationFactor, nodes))
  const layers = layersOf(broker)
  return topicConfigList.map((row): DescribedConfig => {
    const { value, source } = broker.topicDefaults.get(row.name)!
    // The default of `min.insync.replicas` depends on the topic.
    const isMinInsync = row.name === minInsyncConfig
    const inherited = { value: isMinInsync && source === 'default' ? minInsync : value, source: configSources[source] }
    const synonyms = isMinInsync ? [{ name: row.name, default: minInsync }] : row.synonyms
    const override = overrides.get(row.name)
    const own: DescribedSynonym[] =
      override === undefined ? [] : [{ name: row.name, value: override, source: configSources.topic }]
    return {
      ...factsOf(row),
      readOnly: fixedBy(row, broker.hasStore) !== undefined,
      ...(own[0] ?? inherited),
      name: row.name,
      synonyms: [...own, ...synonymsOf(layers, synonyms)],
    }
  })
}

export function describeLinkState(value: string): DescribedConfig {
  const facts = { typeCode: configTypes.string, doc: 'The state of the link that copies or copied the topic.' }
  return { ...facts, name: linkStateConfig, value, source: configSources.topic, readOnly: true, synonyms: [] }
}

/**
 * Describes every config of a broker, sorted by name. Configs that only Apache Kafka uses appear only if they are set.
 * `facts` are config values that the running node determines itself.
 */
export function describeBrokerConfigs(broker: BrokerConfigs, facts: ReadonlyMap<string, string>): DescribedConfig[] {
  const layers = layersOf({ dynamic: broker.dynamic, given: new Map([...broker.given, ...facts]) })
  return brokerDefinitionList().flatMap((known): DescribedConfig[] => {
    const { name } = known
    const layer = layers.find(({ configs }) => configs.has(name))
    if (layer === undefined && kafkaOnly.has(name)) return []
    const dynamic = dynamicConfigsByName.get(name)
    const row = layer?.source === configSources.broker && kafkaOnly.has(name) ? known : (dynamic ?? known)
    return [
      {
        ...factsOf(row),
        readOnly: dynamic === undefined,
        name,
        value: layer?.configs.get(name) ?? row.default,
        source: layer?.source ?? configSources.default,
        synonyms: synonymsOf(layers, coarserUnits.get(name) ?? [known]),
      },
    ]
  })
}

/** Describes only the configs that are set cluster-wide, sorted by name. */
export function describeClusterConfigs({ dynamic }: BrokerConfigs): DescribedConfig[] {
  return [...dynamicConfigsByName.values()].flatMap(row => {
    const value = dynamic.cluster.get(row.name)
    if (value === undefined) return []
    const own = { name: row.name, value, source: configSources.dynamicDefault }
    return [{ ...factsOf(row), ...own, readOnly: false, synonyms: [own] }]
  })
}

/** Every config of a group, in order of name, whether the group exists or not. */
export function describeGroupConfigs(
  broker: BrokerConfigs,
  overrides: ReadonlyMap<string, string>,
): DescribedConfig<number>[] {
  const layers = layersOf(broker)
  return groupConfigList.map(row => {
    const { name, synonym } = row
    const value = effectiveValue(broker, overrides, row)
    const synonyms = [
      ...(overrides.has(name) ? [{ name, value, source: groupSource }] : []),
      ...synonymsOf(layers, synonym === undefined ? [] : [{ name: synonym, default: row.default }]),
    ]
    return {
      ...factsOf(row),
      name,
      value,
      source: synonyms[0]?.source ?? configSources.default,
      readOnly: false,
      synonyms,
    }
  })
}

interface Layer {
  readonly source: ConfigSource
  readonly configs: ReadonlyMap<string, string>
}

/** Returns the sources of a broker's config values, in order of precedence. */
function layersOf({ dynamic, given }: Pick<BrokerConfigs, 'dynamic' | 'given'>): readonly Layer[] {
  return [
    { source: configSources.dynamicBroker, configs: dynamic.node },
    { source: configSources.dynamicDefault, configs: dynamic.cluster },
    { source: configSources.broker, configs: given },
  ]
}

const kafkaOnly: ReadonlySet<string> = new Set(kafkaOnlyBrokerConfigs.map(({ name }) => name))

/**
 * Maps a config to itself and its fallbacks in coarser units. For example, `log.retention.ms` falls back to
 * `log.retention.minutes` and then `log.retention.hours`.
 */
const coarserUnits: ReadonlyMap<string, readonly Defaulted[]> = new Map(
  topicConfigList.flatMap(({ synonyms }: { readonly synonyms: readonly Synonym[] }) =>
    synonyms.map(({ name }, index) => [name, synonyms.slice(index)] as const),
  ),
)

type Defaulted = Pick<ConfigDefinition, 'name' | 'default'>

function factsOf({ type, doc, unused }: ConfigDefinition) {
  return { typeCode: configTypes[type], doc: unused === undefined ? doc : `${doc} No effect here: ${unused}.` }
}

/** Lists a config's synonyms in order of precedence: by source, with the defaults last, and finer units first. */
function synonymsOf(layers: readonly Layer[], synonyms: readonly Defaulted[]): DescribedSynonym[] {
  const described: DescribedSynonym[] = []
  for (const { source, configs } of layers) {
    for (const { name } of synonyms) {
      const value = configs.get(name)
      if (value !== undefined) described.push({ name, value, source })
    }
  }
  for (const { name, default: value } of synonyms) {
    if (value !== null) described.push({ name, value, source: configSources.default })
  }
  return described
}
