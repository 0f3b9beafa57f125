/**
 * Resolves dynamic broker configs for one node. As in Kafka, the first of these that has a value wins: the topic's own
 * config, the node's dynamic config, the cluster-wide dynamic default, the startup config, the built-in default.
 */

import { brokerDefinition, unknownBrokerConfig } from './config-definitions.ts'
import { checkValue, toNumber } from './config-values.ts'
import {
  type BrokerConfigs,
  type BrokerSettings,
  type DynamicConfigs,
  type TopicDefault,
  topicDefault,
} from './configs.ts'
import { dynamicConfigsByName, dynamicTopicDefaults } from './dynamic-config-list.ts'
import { type TopicConfigName, topicConfigList } from './topic-config-list.ts'

/** The numeric value of a dynamic config, or `atStart` if it is not set. */
export function dynamicNumber({ node, cluster }: DynamicConfigs, name: string, atStart: number): number {
  const value = node.get(name) ?? cluster.get(name)
  return value === undefined ? atStart : toNumber(value)
}

/** The topic defaults that dynamic configs set, by the topic config's name. */
export function topicDefaultsIn({ node, cluster }: DynamicConfigs): Map<TopicConfigName, TopicDefault> {
  const defaults = new Map<TopicConfigName, TopicDefault>()
  for (const [topicName, name] of dynamicTopicDefaults) {
    const value = node.get(name) ?? cluster.get(name)
    const source = node.has(name) ? 'dynamicBroker' : 'dynamicDefault'
    if (value !== undefined) defaults.set(topicName as TopicConfigName, { value, source })
  }
  return defaults
}

/** Returns `configs` with its dynamic configs replaced by `dynamic`. */
export function withDynamic(configs: BrokerConfigs, dynamic: DynamicConfigs): BrokerConfigs {
  const atStart = topicConfigList.map(row => [row.name, topicDefault(row, configs.given)] as const)
  return { ...configs, dynamic, topicDefaults: new Map([...atStart, ...topicDefaultsIn(dynamic)]) }
}

/**
 * Like `withDynamic`, but always reflects the current dynamic configs. `current` must return a new object after each
 * change.
 */
export function liveConfigs(atStart: BrokerConfigs, current: () => DynamicConfigs): BrokerConfigs {
  let known = atStart
  return {
    ...atStart,
    get dynamic() {
      return current()
    },
    get topicDefaults() {
      if (known.dynamic !== current()) known = withDynamic(atStart, current())
      return known.topicDefaults
    },
  }
}

export type ConnectionQuotas = Pick<
  BrokerSettings,
  'connectionsMax' | 'connectionsPerAddressMax' | 'arrivalsPerSecondMax'
>

export function connectionQuotas({ settings, dynamic }: BrokerConfigs): ConnectionQuotas {
  return {
    connectionsMax: dynamicNumber(dynamic, 'max.connections', settings.connectionsMax),
    connectionsPerAddressMax: dynamicNumber(dynamic, 'max.connections.per.ip', settings.connectionsPerAddressMax),
    arrivalsPerSecondMax: dynamicNumber(dynamic, 'max.connection.creation.rate', settings.arrivalsPerSecondMax),
  }
}

// ── validation

export interface DynamicRefusal {
  /** The error codes that Kafka 4.4 returns in the same cases. */
  readonly error: 'INVALID_REQUEST' | 'INVALID_CONFIG'
  readonly message: string
}

/**
 * Why a config cannot be set to this value at run time, or null if it can. The value of a read-only or unknown config
 * may be a secret, so it is not quoted.
 */
export function whyNotDynamic(name: string, value: string, scope: 'cluster' | 'node'): DynamicRefusal | null {
  const definition = dynamicConfigsByName.get(name)
  const invalid = (message: string) => ({ error: 'INVALID_REQUEST', message }) as const
  if (definition === undefined) return invalid(whyReadOnly(name))
  if (definition.onlyFor === 'cluster' && scope === 'node') {
    const message = `Broker-level ${name} cannot be altered. Set it for the whole cluster (--entity-default), or for a topic.`
    return { error: 'INVALID_CONFIG', message }
  }
  if (definition.onlyFor === 'node' && scope === 'cluster') {
    return invalid(`Cannot update these configs at default cluster level, broker id must be specified: [${name}]`)
  }
  const problem = checkValue(definition, value)
  return problem === null ? null : invalid(problem)
}

/**
 * The error message for a config that cannot be changed at run time. It starts with Kafka's wording, which tools and
 * users search for.
 */
function whyReadOnly(name: string): string {
  const unprefixed = name.replace(/^listener\.name\.[^.]*\./, '')
  if (brokerDefinition(unprefixed) === undefined) return unknownBrokerConfig(name)
  return `Cannot update these configs dynamically: [${name.slice(0, 200)}]. ${adviceFor(unprefixed)}`
}

function adviceFor(name: string): string {
  const finest = topicConfigList.find(({ synonyms }) => synonyms.some(one => one.name === name))?.synonyms[0]?.name
  if (finest !== undefined && dynamicConfigsByName.has(finest)) return `Set ${finest} instead.`
  if (dynamicConfigsByName.has(name)) return `Set ${name} instead, which holds for all listeners.`
  if (/^ssl\.(keystore|key)\./.test(name)) {
    return 'To renew the certificate, overwrite its files: the broker reads them again within seconds.'
  }
  const { fixed, unused } = brokerDefinition(name) ?? {}
  if (fixed !== undefined) return `In tidelog ${fixed}.`
  if (unused !== undefined) return `It has no effect in tidelog: ${unused}.`
  return `Restart the broker with --set ${name}=VALUE.`
}
