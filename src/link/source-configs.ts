/** Chooses the configs of a source's topic that its copy gets. */
import { configSources } from '../broker/admin/described-configs.ts'
import { topicDefinition } from '../config/config-definitions.ts'
import { listItems } from '../config/config-values.ts'

export interface Config {
  readonly name: string
  readonly value: string
}

type Described = readonly { readonly name: string; readonly value: string | null; readonly configSource: number }[]

/** Copied even if they are Kafka's defaults, because other defaults of the target would delete records. */
const alwaysCopied: ReadonlySet<string> = new Set(['cleanup.policy', 'retention.ms', 'retention.bytes'])
const timestampLimits = ['message.timestamp.after.max.ms', 'message.timestamp.before.max.ms']
const unlimited = '9223372036854775807'
/** Maps the values with which Redpanda disables a feature to their equivalents in tidelog. */
const equivalents: ReadonlyMap<string, string> = new Map([
  ['cleanup.policy=none', ''],
  // A thousand years.
  ['delete.retention.ms=-1', '31536000000000'],
  ['segment.ms=-1', unlimited],
])

const valueIn = (described: Described, name: string) => described.find(one => one.name === name)?.value ?? null

/**
 * The configs to copy from a source topic. They include defaults that differ from tidelog's, because Redpanda reports
 * every inherited value as a default, even one that an operator has set.
 */
export function copiedConfigs(described: Described): Config[] {
  const set = new Set(described.flatMap(one => (one.configSource === configSources.default ? [] : one.name)))
  return Array.from(valuesInEffect(described), ([name, value]) => ({ name, value })).filter(
    ({ name, value }) =>
      set.has(name) || alwaysCopied.has(name) || !isSameValue(value, topicDefinition(name)?.default ?? value),
  )
}

export const inheritsRetentionIn = (described: Described): boolean =>
  described.some(({ name, configSource }) => name === 'retention.ms' && configSource !== configSources.topic)

/** The configs of a source's topic, as this cluster would state them. */
export function valuesInEffect(described: Described): Map<string, string> {
  const values = new Map<string, string>()
  for (const { name, value } of described)
    if (value !== null) values.set(name, equivalents.get(`${name}=${value}`) ?? value)
  // Before 4.0, Kafka accepts any timestamp by default, and has one config for both limits, which 3.6 falls back on.
  // A Redpanda that has none of the three accepts any timestamp too.
  const ofBoth = values.get('message.timestamp.difference.max.ms') ?? unlimited
  values.delete('message.timestamp.difference.max.ms')
  for (const name of timestampLimits) if ((values.get(name) ?? unlimited) === unlimited) values.set(name, ofBoth)
  return values
}

/** Compares two config values, ignoring the different ways in which brokers print lists and fractions. */
export const isSameValue = (a: string, b: string): boolean => a === b || normalized(a) === normalized(b)

const normalized = (value: string) =>
  listItems(value.toLowerCase())
    .map(item => (Number.isNaN(Number(item)) ? item : Number(item)))
    .sort()
    .join()

/** How long the source keeps tombstones and transaction markers. -1 if it does not compact the topic. */
export function deleteRetentionIn(described: Described): number {
  if (valueIn(described, 'cleanup.policy')?.includes('compact') !== true) return -1
  const name = 'delete.retention.ms'
  const ms = Number.parseInt(valueIn(described, name) ?? topicDefinition(name)?.default ?? '', 10)
  return ms >= 0 ? Math.min(ms, Number.MAX_SAFE_INTEGER) : Number.MAX_SAFE_INTEGER
}
