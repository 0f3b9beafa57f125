/** Finds the definition of a topic or broker config by its name, and suggests a name for an unknown one. */
import { brokerConfigList } from './broker-config-list.ts'
import { shorten } from './config-values.ts'
import { kafkaOnlyBrokerConfigs } from './kafka-only-broker-configs.ts'
import { nearestName } from './nearest-name.ts'
import {
  type ConfigDefinition,
  type Synonym,
  type TopicConfigDefinition,
  topicConfigList,
} from './topic-config-list.ts'

export const topicDefinitions: ReadonlyMap<string, TopicConfigDefinition> = new Map(
  topicConfigList.map(row => [row.name, row]),
)
export const brokerDefinitions = buildBrokerDefinitions()

/** The definition of a topic config, or undefined if the name is unknown. */
export function topicDefinition(name: string): TopicConfigDefinition | undefined {
  return topicDefinitions.get(name)
}

/** The definition of a broker config that `--set` accepts, or undefined if the name is unknown. */
export function brokerDefinition(name: string): ConfigDefinition | undefined {
  return brokerDefinitions.get(name)
}

/** Every config that `--set` accepts, including the defaults of topic configs, sorted by name. */
export function brokerDefinitionList(): readonly ConfigDefinition[] {
  return [...brokerDefinitions.values()].sort((a, b) => (a.name < b.name ? -1 : 1))
}

/** The names `--set` takes, for help and suggestions. */
export function brokerConfigNames(): readonly string[] {
  return brokerDefinitionList().map(({ name }) => name)
}

function buildBrokerDefinitions(): ReadonlyMap<string, ConfigDefinition> {
  const definitions = new Map<string, ConfigDefinition>(
    [...kafkaOnlyBrokerConfigs, ...brokerConfigList].map(row => [row.name, row]),
  )
  for (const topic of topicDefinitions.values()) {
    for (const synonym of topic.synonyms) definitions.set(synonym.name, synonymDefinition(topic, synonym))
  }
  return definitions
}

function synonymDefinition(topic: TopicConfigDefinition, synonym: Synonym): ConfigDefinition {
  const { min, max, ...rest } = topic
  const isScaled = synonym.scale !== 1
  return {
    ...rest,
    name: synonym.name,
    default: synonym.default,
    // Kafka's hour and minute configs are ints; -1 keeps its meaning of no limit.
    type: isScaled ? 'int' : topic.type,
    ...(min === undefined ? {} : { min: min > 0 && isScaled ? 1 : min }),
    ...(max === undefined ? {} : { max }),
  }
}

export function unknownBrokerConfig(name: string): string {
  const own = topicDefinitions.get(name)?.synonyms[0]?.name
  const nearest = own ?? nearestName(name, brokerDefinitions.keys())
  return `There is no broker config '${shorten(name)}'${nearest === null ? '.' : `; did you mean ${nearest}?`}`
}

export function unknownTopicConfig(name: string): string {
  const nearest = nearestName(name, topicDefinitions.keys())
  return `Unknown topic config name: ${shorten(name)}${nearest === null ? '.' : `; did you mean ${nearest}?`}`
}
