/** Reads and changes configs as Kafka's admin client does. */
import { apis } from '../../wire/api-keys.ts'
import { errorIn, type TestClient } from './test-broker.ts'

type Client = Pick<TestClient, 'ask'>

/** A node's id, the cluster-wide defaults, a topic or a group. */
export type ConfigTarget = number | 'cluster' | { readonly topic: string } | { readonly group: string }

const resourceOf = (target: ConfigTarget) =>
  typeof target === 'object'
    ? 'topic' in target
      ? { resourceType: 2, resourceName: target.topic }
      : { resourceType: 32, resourceName: target.group }
    : { resourceType: 4, resourceName: target === 'cluster' ? '' : String(target) }

/** Null removes a config. Rejects with `ERROR_NAME: message`. */
export async function alterConfigs(
  client: Client,
  target: ConfigTarget,
  changes: Readonly<Record<string, string | null>>,
  { validateOnly = false } = {},
): Promise<void> {
  const configs = Object.entries(changes).map(([name, value]) => ({
    name,
    value,
    configOperation: value === null ? 1 : 0,
  }))
  const resources = [{ ...resourceOf(target), configs }]
  const [response] = (await client.ask(apis.incrementalAlterConfigs, 1, { resources, validateOnly })).responses
  if (errorIn(response) !== 'NONE') throw new Error(`${errorIn(response)}: ${response?.errorMessage}`)
}

/** By name: `VALUE from SOURCE: SOURCE:SYNONYM=VALUE …`, with Kafka's numbers for the sources. */
export async function describeConfigs(client: Client, target: ConfigTarget): Promise<Record<string, string>> {
  const resources = [{ ...resourceOf(target), configurationKeys: null }]
  const [result] = (await client.ask(apis.describeConfigs, 4, { resources, includeSynonyms: true })).results
  if (result === undefined || errorIn(result) !== 'NONE') throw new Error(`${errorIn(result)}: ${result?.errorMessage}`)
  return Object.fromEntries(
    result.configs.map(({ name, value, configSource, synonyms }) => {
      const behind = synonyms.map(one => `${one.source}:${one.name}=${one.value}`)
      return [name, `${value} from ${configSource}: ${behind.join(' ')}`]
    }),
  )
}
