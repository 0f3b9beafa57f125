/** Chooses the configs of a source's topic that its copy gets. */
import { configSources } from '../broker/admin/described-configs.ts'
import { topicDefinition } from '../config/configs.ts'

export interface Config {
  readonly name: string
  readonly value: string
}

type Described = readonly { readonly name: string; readonly value: string | null; readonly configSource: number }[]

/** Copied even if they are Kafka's defaults, because other defaults of the target would delete records. */
const alwaysCopied: ReadonlySet<string> = new Set(['cleanup.policy', 'retention.ms', 'retention.bytes'])
const timestampLimits = ['message.timestamp.after.max.ms', 'message.timestamp.before.max.ms']
const unlimited = '9223372036854775807'

const valueIn = (described: Described, name: string) => described.find(one => one.name === name)?.value ?? null

export function copiedConfigs(described: Described): Config[] {
  const configs = new Map<string, string>()
  for (const { name, value, configSource } of described) {
    if (value !== null && (configSource !== configSources.default || alwaysCopied.has(name))) configs.set(name, value)
  }
  // Before 4.0, Kafka accepts any timestamp by default, and has one config for both limits, which 3.6 falls back on.
  const ofBoth = valueIn(described, 'message.timestamp.difference.max.ms')
  for (const name of timestampLimits) {
    const own = valueIn(described, name)
    const value = own === null || own === unlimited ? (ofBoth ?? own) : own
    if (value !== null && (configs.has(name) || value !== topicDefinition(name)?.default)) configs.set(name, value)
  }
  return Array.from(configs, ([name, value]) => ({ name, value }))
}

/** How long the source keeps tombstones and transaction markers. -1 if it does not compact the topic. */
export function deleteRetentionIn(described: Described): number {
  if (valueIn(described, 'cleanup.policy')?.includes('compact') !== true) return -1
  const name = 'delete.retention.ms'
  const ms = Number.parseInt(valueIn(described, name) ?? topicDefinition(name)?.default ?? '', 10)
  return ms >= 0 ? Math.min(ms, Number.MAX_SAFE_INTEGER) : Number.MAX_SAFE_INTEGER
}
