/**
 * The user's manual can be searched by Kafka's terms, every flag, config, variable and metric that it names exists, and
 * its tables agree with the code.
 */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { describe, it } from 'node:test'
import { Command } from 'commander'
import { parse } from 'yaml'
import { newestFeatureLevel } from '../src/base/feature-levels.ts'
import { takeClientConfig } from '../src/cli/client/client-config.ts'
import { verbs } from '../src/cli/verbs.ts'
import { brokerConfigNames, topicDefinition } from '../src/config/config-definitions.ts'
import { groupDefinition } from '../src/config/group-configs.ts'
import { exporterMetrics } from '../src/server/http/exporter-metrics.ts'
import { nodeMetrics } from '../src/server/http/node-metrics.ts'
import { readEnvironment } from '../src/server/settings/environment.ts'
import { isOfListener } from '../src/server/settings/listener-settings.ts'
import { withinMemory } from '../src/server/settings/memory-limit.ts'
import { optionList, readSettings } from '../src/server/settings/settings.ts'
import { blocksOf } from './operations/page.ts'
import { filesIn, root } from './support/source.ts'

const textOf = (page: string) => readFileSync(join(root, page), 'utf8')
const manual = filesIn('docs').filter(path => dirname(path) === 'docs' && path.endsWith('.md'))

/** Other tests generate two of these from the code. The third names the settings of other products. */
const unchecked = ['docs/configs.md', 'docs/metrics.md', 'docs/benchmarks.md']
const codeBlock = /^ *```(\w*)\n([\s\S]*?)^ *```$/gm

/** A page's inline code, and the lines of its blocks that a reader types or saves. Help and program output are left out. */
function codeOf(page: string): string[] {
  const text = textOf(page)
  const typed = [...text.matchAll(codeBlock)].flatMap(([, language = '', block = '']) => {
    const lines = block.replaceAll('\\\n', ' ').split('\n')
    if (language === 'console') return lines.filter(line => /^[$>] /.test(line)).map(line => line.slice(2))
    return ['sh', 'properties', 'yaml'].includes(language) ? lines : []
  })
  const inline = [...text.replace(codeBlock, '').matchAll(/`([^`]+)`/g)].map(([, code = '']) => code)
  return [...typed, ...inline].map(code => code.trim())
}

/** The names that `pattern` finds in the pages' code and that do not exist, each with its page. */
function unknownNames(pattern: RegExp, exists: (name: string, code: string) => boolean): string[] {
  const pages = ['README.md', ...filesIn('docs/http'), ...manual].filter(page => !unchecked.includes(page))
  const found = pages.flatMap(page =>
    codeOf(page).flatMap(code => [...code.matchAll(pattern)].map(([name]) => ({ page, code, name }))),
  )
  assert.ok(found.length >= 5, `${pattern} matches only ${found.length} names`)
  return [...new Set(found.filter(({ name, code }) => !exists(name, code)).map(({ page, name }) => `${page}: ${name}`))]
}

describe('a search of the manual', () => {
  const pageOfTerm = {
    ACL: 'security.md',
    SASL: 'security.md',
    mTLS: 'security.md',
    replica: 'replication.md',
    ISR: 'replication.md',
    'tiered storage': 'object-storage.md',
    'rolling restart': 'cluster.md',
    retention: 'running.md',
    'exactly-once': 'clients.md',
    backpressure: 'running.md',
    troubleshooting: 'troubleshooting.md',
  }
  for (const [term, page] of Object.entries(pageOfTerm)) {
    it(`finds "${term}" in a heading of ${page}, and in that page's row of the index`, () => {
      const word = new RegExp(`\\b${term}s?\\b`, 'i')
      const headings =
        textOf(`docs/${page}`)
          .replace(codeBlock, '')
          .match(/^#+ .*$/gm) ?? []
      assert.match(headings.join('\n'), word)
      const index = textOf('docs/README.md').split('\n')
      assert.match(index.find(line => line.startsWith('|') && line.includes(`](${page})`)) ?? '', word)
    })
  }

  it('finds every page in the index', () => {
    const index = textOf('docs/README.md')
    const missing = manual.filter(page => page !== 'docs/README.md' && !index.includes(`](${basename(page)})`))
    assert.deepEqual(missing, [])
  })
})

describe('the manual', () => {
  it('names only flags that exist', async () => {
    const program = new Command('tidelog')
    for (const { load } of verbs) (await load()).define(program)
    takeClientConfig(program)
    const flagsOf = (command: Command): (string | undefined)[] => [
      ...command.options.map(({ long }) => long),
      ...command.commands.flatMap(flagsOf),
    ]
    // A secret option can be set in the environment or a file, but is no flag.
    const ofStart = optionList.filter(option => !('isSecret' in option)).map(({ name }) => `--${name}`)
    const ours = new Set([...flagsOf(program), ...ofStart, '--help', '--version'])
    const ofOtherPrograms = new Set([
      '--additional',
      '--delete',
      '--entity-default',
      '--entity-name',
      '--entity-type',
      '--verify',
      '--omit',
      '--allow-git',
      '--no-hooks',
      '--force-conflicts',
    ])
    const isOtherProgram = (code: string) =>
      /^(?:npm|docker|kubectl|helm|sudo|kafka-[a-z-]+) |^NODE_OPTIONS=/.test(code)
    // Kafka's own command lines are translated before they are parsed.
    const isKafkaSyntax = (code: string) => code.includes(' --bootstrap-server ')
    const exists = (flag: string, code: string) =>
      ours.has(flag) || ofOtherPrograms.has(flag) || isOtherProgram(code) || isKafkaSyntax(code)
    assert.deepEqual(unknownNames(/(?<![\w-])--[a-z][a-z-]*/g, exists), [])
  })

  it('names only configs that exist', () => {
    const ofBroker = new Set(brokerConfigNames())
    const ofChart = Object.entries<object>(parse(textOf('deploy/helm/tidelog/values.yaml'))).flatMap(([name, value]) =>
      Object.keys(value).map(key => `${name}.${key}`),
    )
    /** Client configs, and names that only look like configs. */
    const others = new Set([
      ...ofChart,
      ...'clock.now clock.advance faults.once faults.always faults.clear faults.met faults.remove'.split(' '),
      ...'spring.embedded.kafka.brokers tidelog.command tidelog.junit'.split(' '),
      'application.id',
      'auto.commit.interval.ms',
      'auto.offset.reset',
      'batch.size',
      'bootstrap.servers',
      'buffer.memory',
      'check.crcs',
      'client.id',
      'client.rack',
      'enable.idempotence',
      'exactly.once.source.support',
      'googleapis.com',
      'group.instance.id',
      'group.protocol',
      'group.remote.assignor',
      'https.ca.location',
      'linger.ms',
      'max.partition.fetch.bytes',
      'max.poll.interval.ms',
      'max.request.size',
      'normalize.schemas',
      'oauth.audience',
      'replication.factor',
      'rest.auth.basic.password',
      'rest.auth.basic.username',
      'rest.auth.type',
      'sasl.login.read.timeout.ms',
      'sasl.mechanism',
      'sasl.oauthbearer.header.urlencode',
      'sasl.oauthbearer.extensions',
      'sasl.oauthbearer.token.endpoint.url',
      'sasl.password',
      'sasl.username',
      'security.protocol',
      'eligible.leader.replicas.version',
      'kraft.version',
      'metadata.version',
      'share.version',
      'spark.sql.catalog.tidelog',
      'spark.sql.catalog.tidelog.type',
      'spark.sql.catalog.tidelog.uri',
      'tidelog.oauthbearer.token.command',
      'transaction.version',
      'broker.bootstrap',
      'broker.catalog',
      'shop.orders',
      'topics.shop.orders',
      'job.raw',
      'job.signal',
      'journal.bytes',
      'rule.met',
      // It is gone, and has an upgrade step.
      'tidelog.fetch.sendfile',
      'use.latest.version',
      'use.schema.id',
      'worker.done',
    ])
    const isFile = (name: string) => /\.(?:pem|key|properties|json|ya?ml|m?ts|js|md|log|conf|service)$/.test(name)
    const exists = (name: string) =>
      ofBroker.has(name) ||
      topicDefinition(name) !== undefined ||
      groupDefinition(name) !== undefined ||
      isOfListener(name) ||
      others.has(name) ||
      isFile(name)
    const config = /(?<=^|--set |--config )[a-z][a-z0-9]*(?:\.[a-z0-9]+)+(?==|$)/g
    assert.deepEqual(unknownNames(config, exists), [])
  })

  it('names only environment variables that exist', () => {
    const settings = [...optionList.map(({ name }) => name), ...brokerConfigNames()]
    /** docs/running.md gives these as examples of variables that are no settings. */
    const counterexamples = ['TIDELOG_DATADIR', 'TIDELOG_VERSION']
    const exists = (variable: string) => {
      const findings = { errors: [], warnings: [] }
      readEnvironment({ [variable]: 'x' }, settings, findings)
      return findings.errors.length + findings.warnings.length === 0 || counterexamples.includes(variable)
    }
    assert.deepEqual(unknownNames(/\bTIDELOG_[A-Z0-9_]*[A-Z0-9]\b/g, exists), [])
  })

  it('names only metrics that exist', () => {
    const metrics = new Set([...nodeMetrics, ...exporterMetrics].map(({ name }) => name))
    // These only look like metrics: a part of client ids, and a marker of pytest.
    metrics.add('tidelog_zone').add('tidelog_under_faults')
    const exists = (name: string) => metrics.has(name.replace(/_(?:bucket|count|sum)$/, '')) || metrics.has(name)
    assert.deepEqual(unknownNames(/\b(?:tidelog|kafka_(?:consumergroup|topic|broker))_[a-z_]*[a-z]\b/g, exists), [])
  })
})

describe('the manual', () => {
  it('gives the buffer sizes that the broker really uses under a memory limit', () => {
    const rows = [...textOf('docs/running.md').matchAll(/^\| `(\S+)` \| (\d+) \| (\d+) \| (\d+) \|$/gm)]
    for (const [column, limitMib] of [256, 1024].entries()) {
      assert.deepEqual(
        rows.flatMap(([, name, ...sizes]) => (sizes[column] === sizes[2] ? [] : [[name, Number(sizes[column]) << 20]])),
        withinMemory(limitMib << 20).map(({ name, text }) => [name, Number(text)]),
      )
    }
  })

  it('lists the current release with its feature level', () => {
    const page = textOf('docs/upgrading.md')
    const { version } = JSON.parse(textOf('package.json'))
    // Once a release is recorded, its row has its commit, and today's code is the next release.
    const current = page.includes(`\n| ${version} | \``) ? 'next' : version
    assert.ok(page.includes(`\n| ${current} | | ${newestFeatureLevel} |\n`))
  })

  it('lists exactly the Prometheus alerts that are in deploy/', () => {
    const alertsIn = (path: string) => new Set(textOf(path).match(/\bTidelog[A-Z]\w+/g))
    assert.deepEqual(alertsIn('docs/operations.md'), alertsIn('deploy/prometheus/alerts.yaml'))
  })

  it('has an example of two listeners that the broker accepts', () => {
    const { text } = blocksOf('docs/security.md').find(({ heading }) => heading === 'Listeners') ?? assert.fail()
    const flags = new Map(['config', 'tls-cert', 'tls-key'].map(name => [name, [name]]))
    const { settings } = readSettings({ flags, environment: {}, readFile: () => Buffer.from(text) })
    const [inside, outside] = settings.listeners ?? []
    assert.deepEqual([inside?.host, outside?.host], ['localhost', '0.0.0.0'])
    assert.deepEqual(outside?.advertise, { host: 'broker.example', port: 9094 })
  })
})
