/** docs/configs.md is written by this test: with `REWRITE=1` from the tables of configs as they are, else compared with them. */
import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { brokerConfigList } from '../src/config/broker-config-list.ts'
import { dynamicConfigsByName, dynamicTopicDefaults } from '../src/config/dynamic-config-list.ts'
import { type GroupConfigDefinition, groupConfigList } from '../src/config/group-config-list.ts'
import { kafkaOnlyBrokerConfigs } from '../src/config/kafka-only-broker-configs.ts'
import { type ConfigDefinition, type TopicConfigDefinition, topicConfigList } from '../src/config/topic-config-list.ts'
import { root } from './support/source.ts'

const { REWRITE } = process.env
const path = join(root, 'docs', 'configs.md')

const intro = `# Configs

Names, defaults and ranges are the same as in Kafka, except for \`tidelog.*\`, \`text.*\` and where this page says otherwise.

- Set topic configs when you create the topic, or change them with any Kafka tool (\`kafka-configs\`, an admin client).
- Set broker configs at startup, with \`--set NAME=VALUE\`, the environment or a config file. Those in the columns "broker"
  are the defaults for topics and groups. [Some can be changed](#dynamic-broker-configs) while the broker runs.
- Configs marked *No effect here* are still validated, stored and reported, because tools copy configs between clusters.
- A config marked *Read-only* accepts only its default, unless its row says how to set it.
- Some default sizes are lower under a [memory limit](running.md#memory).
`

const groups: readonly GroupConfigDefinition[] = groupConfigList

function page(): string {
  const topics: readonly TopicConfigDefinition[] = topicConfigList
  const ofGroups = new Set<string | undefined>(
    groups.flatMap(row => [row.synonym, row.lowerBound?.name, row.upperBound?.name]),
  )
  const allBrokers: readonly ConfigDefinition[] = brokerConfigList
  const brokers = allBrokers.filter(({ name }) => !ofGroups.has(name))
  return [
    intro,
    '## Topic configs\n',
    table(
      ['config', 'default', 'values', 'broker', 'what it does'],
      topics.map(row => [code(row.name), code(row.default), valuesOf(row), synonymsOf(row), effectOf(row)]),
    ),
    ...groupSection(),
    '## Broker configs\n',
    'The two tables above have the broker configs that belong to topic and group configs.\n',
    table(
      ['config', 'default', 'values', 'what it does'],
      brokers.map(row => [code(row.name), code(row.default ?? ''), valuesOf(row), effectOf(row)]),
    ),
    ...dynamicSection(),
    '## Other Apache Kafka broker configs\n',
    'These are accepted and have no effect, grouped by reason:\n',
    reasons('unused'),
    'These are rejected, grouped by reason:\n',
    reasons('fixed'),
  ].join('\n')
}

function groupSection(): string[] {
  const withBounds = (row: GroupConfigDefinition) => ({
    ...row,
    ...(row.lowerBound === undefined ? {} : { min: Number(row.lowerBound.default) }),
    ...(row.upperBound === undefined ? {} : { max: Number(row.upperBound.default) }),
  })
  for (const row of groups.filter(({ synonym, unused }) => synonym !== undefined && unused === undefined))
    assert.equal(row.min, Math.min(1, withBounds(row).min ?? 1), `the page is wrong about the minimum of ${row.name}`)
  return [
    '## Group configs\n',
    'These apply to consumer, share and streams groups, and not to classic groups.',
    'Change them with `tidelog group config` or `kafka-configs --entity-type groups`. They can be set before the group exists, and stay when it is deleted; those of a queue then expire after `offsets.retention.minutes`. At most 10,000 groups can have configs.\n',
    'The column "broker" names the broker config that provides the default, and those that set the ends of the range. These accept any positive int, and 0 where the range begins there. Share groups have wider ranges than in Kafka.\n',
    table(
      ['config', 'default', 'values', 'broker', 'what it does'],
      groups.map(row => [
        code(row.name),
        code(row.default),
        valuesOf(withBounds(row)),
        [row.synonym, row.lowerBound?.name, row.upperBound?.name].flatMap(name => (name ? code(name) : [])).join(', '),
        effectOf(row),
      ]),
    ),
  ]
}

/** A config that the tables above describe is only named here, with what differs when it is dynamic. */
function dynamicSection(): string[] {
  const rows = [...dynamicConfigsByName.values()]
  const ofTopics = new Set(dynamicTopicDefaults.values())
  const atStartup = new Map<string, ConfigDefinition>(brokerConfigList.map(row => [row.name, row]))
  const named = (row: (typeof rows)[number]) => {
    if (row.onlyFor !== undefined) return `${code(row.name)} (only for the ${row.onlyFor})`
    const usual = valuesOf(atStartup.get(row.name) ?? row)
    return usual === valuesOf(row) ? code(row.name) : `${code(row.name)} (${valuesOf(row)})`
  }
  const effective = rows.filter(row => row.unused === undefined)
  const others = effective.filter(({ name }) => !ofTopics.has(name))
  const ofBroker = others.filter(({ name }) => atStartup.has(name))
  return [
    '## Dynamic broker configs\n',
    'These can be [changed while the broker runs](running.md#change-broker-configs-at-run-time), for the cluster or for one node. All others are read-only.\n',
    `- Defaults of [topic configs](#topic-configs): ${effective.flatMap(row => (ofTopics.has(row.name) ? named(row) : [])).join(', ')}.`,
    `- Other [broker configs](#broker-configs): ${ofBroker.map(named).join(', ')}.`,
    `- Accepted as in Kafka, without an effect: ${rows.flatMap(row => (row.unused === undefined ? [] : code(row.name))).join(', ')}.\n`,
    'These exist only as dynamic configs:\n',
    table(
      ['config', 'values', 'what it does'],
      others.filter(row => !ofBroker.includes(row)).map(row => [code(row.name), valuesOf(row), row.doc]),
    ),
  ]
}

function table(head: readonly string[], rows: readonly (readonly string[])[]): string {
  const lines = [head, head.map(() => '---'), ...rows]
  return `${lines.map(cells => `| ${cells.join(' | ')} |`).join('\n')}\n`
}

function code(text: string): string {
  return text === '' ? '' : `\`${text}\``
}

function valuesOf({ type, min, max, oneOf }: ConfigDefinition): string {
  if (oneOf !== undefined) return `${type === 'list' ? 'list of ' : ''}${oneOf.map(code).join(', ')}`
  if (min === undefined && max === undefined) return type
  const range = max === undefined ? `from ${min}` : `${min} to ${max}`
  return `${type}, ${range}`
}

function synonymsOf({ synonyms }: TopicConfigDefinition): string {
  return synonyms.map(({ name }) => code(name)).join(', ')
}

function effectOf({ doc, unused, fixed, fixedWithoutStore }: ConfigDefinition): string {
  if (fixedWithoutStore !== undefined) return `${doc} *Read-only without \`--store\`.*`
  if (unused !== undefined) return `${doc} *No effect here: ${unused}.*`
  // The page says at its top that broker configs are set at startup.
  return fixed === undefined || fixed === 'it is set at startup' ? doc : `${doc} *Read-only: ${fixed}.*`
}

/** A line for each reason, with the names that it is the reason of. */
function reasons(of: 'unused' | 'fixed'): string {
  const names = new Map<string, string[]>()
  for (const { [of]: reason, name } of kafkaOnlyBrokerConfigs) {
    if (reason !== undefined) names.set(reason, [...(names.get(reason) ?? []), code(name)])
  }
  return [...names].map(([reason, all]) => `- ${reason}: ${all.join(', ')}\n`).join('')
}

describe('docs/configs.md', () => {
  it('matches the config tables in the code', () => {
    const expected = page()
    if (REWRITE === '1') writeFileSync(path, expected)
    assert.equal(readFileSync(path, 'utf8'), expected, 'REWRITE=1 writes it anew')
  })
})
