/**
 * Everything that somebody can have written down about a release of tidelog: names of functions, commands with their flags,
 * settings, routes with the fields of their answers, metrics, versions of Kafka's APIs. Gathered the same way from any checkout,
 * so that what a release had can be held against today.
 *
 *     node test/released/surface.ts CHECKOUT >test/released/NAME/surface.json
 *
 * records a release. Only the record of the previous release is kept, and it is never edited: it is what people use.
 */
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { Command } from 'commander'
import { Kafka, logLevel } from 'kafkajs'
import { apis } from '../../src/wire/api-keys.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { avroOf, registryAt } from '../support/registry.ts'
import { TextClient } from '../support/text-client.ts'

export interface Surface {
  /** What `import 'tidelog'` gives at run time. */
  readonly exports: readonly string[]
  readonly exitCodes: Readonly<Record<string, number>>
  readonly commands: Readonly<Record<string, CommandSurface>>
  /** The flags of `start`; null for a switch. */
  readonly flags: Readonly<Record<string, string | null>>
  /** What may be set, with a value that is taken: the default, where there is one. */
  readonly brokerConfigs: Readonly<Record<string, string>>
  readonly topicConfigs: Readonly<Record<string, string>>
  readonly groupConfigs: Readonly<Record<string, string>>
  readonly formatTokens: readonly string[]
  readonly templateFields: readonly string[]
  readonly textCommands: readonly string[]
  /** Each path with the fields of its answer and what they are. */
  readonly routes: Readonly<Record<string, Readonly<Record<string, string>>>>
  /** Each with its type and labels. */
  readonly metrics: Readonly<Record<string, readonly string[]>>
  /** As ApiVersions tells them. */
  readonly apis: Readonly<Record<string, readonly [min: number, max: number]>>
}

export interface CommandSurface {
  /** How many words it takes; null for any number. */
  readonly words: readonly [min: number, max: number | null]
  /** As in the help, but for what stands for the value: `--partition VALUE`. */
  readonly options: readonly string[]
}

type Index = typeof import('../../src/index.ts')

const topic = 'surface'
const group = 'readers'
const paths = [
  '/livez',
  '/readyz',
  '/api/v1/topics',
  `/api/v1/topics/${topic}`,
  `/api/v1/topics/${topic}/segments`,
  '/api/v1/groups',
  `/api/v1/groups/${group}`,
  '/api/v1/node',
  '/api/v1/cluster',
  '/api/v1/health',
  '/api/v1/listeners',
  '/api/v1/session',
  '/api/v1/sessions',
  '/api/v1/users',
  '/api/v1/acls',
  '/api/v1/summaries/topics',
  `/api/v1/topics/${topic}/partitions`,
  `/api/v1/topics/${topic}/records`,
  `/api/v1/topics/${topic}/partitions/0/records/0`,
  '/api/v1/summaries/schedules',
  '/subjects',
  `/subjects/${topic}-value/versions/1`,
  '/schemas/ids/1',
  '/config',
  '/mode',
  '/iceberg/v1/config',
  '/iceberg/v1/namespaces',
]

export async function surfaceOf(checkout: string): Promise<Surface> {
  const load = <T>(path: string): Promise<T> => import(pathToFileURL(join(checkout, path)).href)
  const index = await load<Index>('src/index.ts')
  const { exitCodes } = await load<typeof import('../../src/base/errors.ts')>('src/base/errors.ts')
  const { tokens } = await load<typeof import('../../src/cli/consume/format.ts')>('src/cli/consume/format.ts')
  const { fields } = await load<typeof import('../../src/cli/produce/template.ts')>('src/cli/produce/template.ts')
  const { groupConfigList } = await load<typeof import('../../src/config/group-config-list.ts')>(
    'src/config/group-config-list.ts',
  )
  return {
    exports: Object.keys(index).sort(),
    exitCodes,
    commands: await commandsOf((await load<typeof import('../../src/cli/verbs.ts')>('src/cli/verbs.ts')).verbs),
    ...(await configsOf(load)),
    groupConfigs: Object.fromEntries(groupConfigList.map(row => [row.name, row.default])),
    formatTokens: Object.keys(tokens),
    templateFields: Object.keys(fields),
    metrics: await metricsOf(load),
    ...(await servedBy(index)),
  }
}

type Load = <T>(path: string) => Promise<T>

async function commandsOf(verbs: typeof import('../../src/cli/verbs.ts').verbs) {
  const program = new Command('tidelog')
  for (const { load } of verbs) (await load()).define(program)
  const found: Record<string, CommandSurface> = {}
  const visit = (words: string, command: Command) => {
    if (command.commands.length === 0) found[words] = commandSurface(command)
    for (const each of command.commands) {
      for (const name of [each.name(), ...each.aliases()]) visit(`${words} ${name}`, each)
    }
  }
  visit('tidelog', program)
  return found
}

function commandSurface({ registeredArguments: words, options }: Command): CommandSurface {
  const min = words.filter(({ required }) => required).length
  return {
    words: [min, words.some(({ variadic }) => variadic) ? null : words.length],
    options: options.flatMap(({ short, long, required, optional }) => {
      const value = required ? ' VALUE' : optional ? ' [VALUE]' : ''
      return [short, long].flatMap(flag => (flag === undefined ? [] : [`${flag}${value}`]))
    }),
  }
}

async function configsOf(load: Load): Promise<Pick<Surface, 'flags' | 'brokerConfigs' | 'topicConfigs'>> {
  const { optionList } = await load<typeof import('../../src/server/settings/settings.ts')>(
    'src/server/settings/settings.ts',
  )
  const { brokerConfigNames } = await load<typeof import('../../src/config/config-definitions.ts')>(
    'src/config/config-definitions.ts',
  )
  const configs = await load<typeof import('../../src/config/configs.ts')>('src/config/configs.ts')
  const { brokerConfigList } = await load<typeof import('../../src/config/broker-config-list.ts')>(
    'src/config/broker-config-list.ts',
  )
  const { topicConfigList } = await load<typeof import('../../src/config/topic-config-list.ts')>(
    'src/config/topic-config-list.ts',
  )
  const synonyms = topicConfigList.flatMap(row => ('synonyms' in row ? row.synonyms : []))
  const defaults = new Map([...synonyms, ...brokerConfigList].map(row => [row.name as string, row.default]))
  // Its default is empty, which cannot be set.
  defaults.set('tidelog.store.url', 'off')
  const ofBroker = Array.from(brokerConfigNames(), name => [name, defaults.get(name) ?? '1'] as const)
  const ofTopic = topicConfigList.map(row => [row.name, row.default ?? '1'] as const)
  return {
    flags: Object.fromEntries(optionList.map(({ name, value }) => [`--${name}`, value])),
    brokerConfigs: Object.fromEntries(ofBroker.filter(each => configs.parseBrokerConfigs([each]).ok)),
    topicConfigs: Object.fromEntries(ofTopic.filter(each => configs.checkTopicConfigs([each]).error === null)),
  }
}

async function metricsOf(load: Load): Promise<Surface['metrics']> {
  const { nodeMetrics } = await load<typeof import('../../src/server/http/node-metrics.ts')>(
    'src/server/http/node-metrics.ts',
  )
  const { exporterMetrics } = await load<typeof import('../../src/server/http/exporter-metrics.ts')>(
    'src/server/http/exporter-metrics.ts',
  )
  const metrics = [...nodeMetrics, ...exporterMetrics]
  return Object.fromEntries(metrics.map(({ name, type, labels = [] }) => [name, [type, ...labels]]))
}

/** What only a running broker can tell. */
async function servedBy({ startBroker }: Index): Promise<Pick<Surface, 'textCommands' | 'routes' | 'apis'>> {
  await using broker = await startBroker({ text: true, http: true })
  const portOf = (address: string | null) => Number(address?.split(':')[1])
  await using kafka = await KafkaClient.connect(portOf(broker.bootstrap))
  const { apiKeys } = await kafka.call(apis.apiVersions, 3, {
    clientSoftwareName: 'test',
    clientSoftwareVersion: '1',
  })
  await using text = await TextClient.connect(portOf(broker.text))
  const help = await text.say('HELP')
  return {
    textCommands: help.replace(/^OK /, '').split(' | '),
    routes: await routesOf(broker),
    apis: Object.fromEntries(apiKeys.map(({ apiKey, minVersion, maxVersion }) => [apiKey, [minVersion, maxVersion]])),
  }
}

/** With a topic, a record, a schema and a group that has a member and an offset, so that every field is there. */
async function routesOf(broker: Awaited<ReturnType<Index['startBroker']>>): Promise<Surface['routes']> {
  await broker.createTopic(topic)
  await broker.produce(topic, { value: 'something' })
  const client = new Kafka({ brokers: [broker.bootstrap], logLevel: logLevel.NOTHING })
  const consumer = client.consumer({ groupId: group, maxWaitTimeInMs: 50 })
  await consumer.connect()
  await consumer.subscribe({ topics: [topic], fromBeginning: true })
  await consumer.run({ eachMessage: async () => {} })
  await broker.waitForLag(group)
  await registryAt(broker.schemaRegistry).add(`${topic}-value`, avroOf('id'))
  const routes: Record<string, Record<string, string>> = {}
  for (const path of paths) {
    const response = await fetch(`http://${broker.http}${path}`)
    if (response.status !== 200) throw new Error(`${path}: ${response.status} ${await response.text()}`)
    routes[path] = fieldsOf(await response.json())
  }
  await consumer.disconnect()
  return routes
}

/** `{ 'partitions.0.leader': 'number' }`: of lists the first entry, of configs any. */
function fieldsOf(value: unknown, at: readonly (string | number)[] = []): Record<string, string> {
  if (typeof value !== 'object' || value === null) return { [at.join('.')]: value === null ? 'null' : typeof value }
  const entries: [string | number, unknown][] = Array.isArray(value)
    ? [...value.slice(0, 1).entries()]
    : at.at(-1) === 'configs'
      ? [['*', Object.values(value)[0]]]
      : Object.entries(value)
  return Object.assign({}, ...entries.map(([name, each]) => fieldsOf(each, [...at, name])))
}

if (import.meta.main) {
  const [checkout] = process.argv.slice(2)
  if (checkout === undefined) throw new Error('usage: node test/released/surface.ts CHECKOUT')
  process.stdout.write(`${JSON.stringify(await surfaceOf(checkout), null, 2)}\n`)
}
