/** Decides which topics and groups get their own series in `/metrics`, and how many series there may be. */
import { type BrokerConfigName, brokerConfigList } from './broker-config-list.ts'
import { listItems } from './config-values.ts'
import type { BrokerConfigs } from './configs.ts'

export interface ShownMetrics {
  /** The limit on per-partition and per-group series. Totals are always included. */
  readonly seriesMax: number
  readonly hasTopic: (name: string) => boolean
  readonly hasGroup: (id: string) => boolean
}

export function shownMetrics({ given }: BrokerConfigs): ShownMetrics {
  const textOf = (name: BrokerConfigName) =>
    given.get(name) ?? brokerConfigList.find(row => row.name === name)?.default ?? ''
  return {
    seriesMax: Number(textOf('tidelog.metrics.series.max')),
    hasTopic: matcherOf(listItems(textOf('tidelog.metrics.topics'))),
    hasGroup: matcherOf(listItems(textOf('tidelog.metrics.groups'))),
  }
}

/** Matches names against patterns in which `*` stands for any characters. */
function matcherOf(patterns: readonly string[]): (name: string) => boolean {
  if (patterns.includes('*')) return () => true
  const one = (pattern: string) => pattern.split('*').map(literal).join('.*')
  const any = new RegExp(`^(?:${patterns.map(one).join('|')})$`, 's')
  return name => any.test(name)
}

const literal = (text: string) => text.replaceAll(/[\\^$.+?()[\]{}|]/g, '\\$&')
