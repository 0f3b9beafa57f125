/** Compares the configs that are in effect for topics and share groups, whether they are set or inherited. */
import { resourceTypes } from '../../broker/admin/config-resources.ts'
import { topicDefinition } from '../../config/config-definitions.ts'
import { isLocalConfig } from '../../config/topic-link.ts'
import { apis } from '../../wire/api-keys.ts'
import { slices } from '../linked-topics.ts'
import { errorText, messageOf, type RemoteCluster } from '../remote-cluster.ts'
import { isSameValue, valuesInEffect } from '../source-configs.ts'
import type { Finding } from './side.ts'

export type Configs = ReadonlyMap<
  string,
  { readonly name: string; readonly value: string; readonly configSource: number }
>

export interface Clusters {
  readonly source: RemoteCluster
  readonly target: RemoteCluster
  readonly ignoredConfigs: readonly string[]
}

const namesAtOnce = 100
/** The `configSource` of a config that the resource itself sets. */
const ownSources = { topic: 1, group: 8 }
/** These decide which records a topic accepts and keeps, so a source must state them. */
const essential = ['cleanup.policy', 'retention.ms', 'retention.bytes', 'max.message.bytes', 'message.timestamp.type']

/** `described` has the configs at the source and here, if both are known. */
export async function compareConfigs(
  { source, target, ignoredConfigs }: Clusters,
  kind: 'topic' | 'group',
  names: readonly string[],
) {
  const findings: Finding[] = []
  const described = new Map<string, readonly [Configs, Configs]>()
  const ownIn = (configs: Configs) => [...configs.values()].filter(one => one.configSource === ownSources[kind])
  const isCompared = (name: string) =>
    !ignoredConfigs.includes(name) &&
    (kind === 'group' || (!isLocalConfig(name) && topicDefinition(name) !== undefined))
  for (const some of slices(names, namesAtOnce)) {
    const [atSource, atTarget] = await Promise.all([describe(source, kind, some), describe(target, kind, some)])
    for (const resource of some) {
      const a = atSource(resource)
      const b = atTarget(resource)
      const subject = kind === 'topic' ? resource : `group ${resource}`
      if (typeof a === 'string' || typeof b === 'string') {
        findings.push({ kind: 'unknown', text: `${subject}: ${typeof a === 'string' ? a : b}` })
        continue
      }
      described.set(resource, [a, b])
      const ofShares = [...a.values()].filter(({ name }) => name.includes('share.') && b.has(name))
      const expected =
        kind === 'topic'
          ? valuesInEffect([...a.values()])
          : new Map([...ownIn(a), ...ofShares].map(({ name, value }) => [name, value]))
      for (const { name } of ownIn(b)) if (!expected.has(name)) expected.set(name, a.get(name)?.value ?? 'not set')
      for (const name of new Set([...expected.keys(), ...(kind === 'topic' ? essential : [])].filter(isCompared))) {
        const value = expected.get(name)
        const found = b.get(name)?.value ?? 'not set'
        if (value === undefined)
          findings.push({
            kind: 'unknown',
            text: `${subject}: the source does not describe ${name}, which is ${found} here`,
          })
        else if (!isSameValue(value, found))
          findings.push({
            kind: 'different',
            text: `${subject}: ${name} is ${value || 'empty'} in the source, and ${found || 'empty'} here`,
          })
      }
    }
  }
  return { findings, described }
}

async function describe(cluster: RemoteCluster, kind: 'topic' | 'group', names: readonly string[]) {
  const resources = names.map(resourceName => ({
    resourceType: resourceTypes[kind],
    resourceName,
    configurationKeys: null,
  }))
  const response = await cluster.ask(null, apis.describeConfigs, { resources }).catch(messageOf)
  return (resource: string): Configs | string => {
    if (typeof response === 'string') return response
    const result = response.results.find(one => one.resourceName === resource) ?? { errorCode: -1, configs: [] }
    if (result.errorCode !== 0) return `${cluster.name} does not describe it: ${errorText(result)}`
    return new Map(
      result.configs.flatMap(({ name, value, configSource }) =>
        value === null ? [] : [[name, { name, value, configSource }]],
      ),
    )
  }
}
