/**
 * The pages are true: what they have one type is typed here, in that order, and does what they say. A line that is neither run nor named below
 * with the reason fails, on whatever page it is.
 */

import assert from 'node:assert/strict'
import { existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { before, describe, it } from 'node:test'
import { bootstrapOf, startTidelog } from '../../conformance/harness/broker.ts'
import { loadLanguage, prepare, reasonAgainst } from '../../conformance/harness/prepare.ts'
import { unique } from '../../conformance/harness/stage.ts'
import { toolsAt } from '../../conformance/kafka-tools/language.ts'
import type { Tool } from '../../conformance/kafka-tools/tools.ts'
import { avroOf } from '../support/registry.ts'
import { filesIn, root } from '../support/source.ts'
import { eventually } from '../support/waiting.ts'
import { blocksOf, commandsOf, operationHeadings, type Typed } from './page.ts'
import { Reader } from './reader.ts'

/** Downloads sixty jars where there are none. */
const prepareMsMax = 180_000

/** By how they begin: on which page, and why they are not typed here. */
const elsewhere: readonly (readonly [page: string, beginning: string, why: string])[] = [
  [
    '',
    'docker ',
    'takes a Docker engine; compose.test.ts and test/packages/image.test.ts run the same files without one',
  ],
  ['', 'kubectl ', 'takes a Kubernetes; test/kubernetes/ has one'],
  ['', 'helm ', 'as the line before it'],
  ['', 'sudo ', 'changes the machine'],
  ['', 'journalctl ', 'takes a systemd; test/clients/failed-sync.test.ts has a disk that fails'],
  ['README.md', 'npm ', 'is how these tests are run'],
  ['docs/getting-started.md', 'npm ', 'as the line before it'],
  ['README.md', 'echo ', 'test/clients/readme.test.ts types it'],
  ['README.md', 'bin/tidelog consume ', 'as the line before it'],
  ['docs/operations.md', 'npm install ', 'changes the machine; test/packages/ installs what is packed'],
  [
    'docs/security.md',
    'tidelog --set sasl.oauthbearer',
    'asks an address elsewhere; src/server/auth/tokens.test.ts has one here',
  ],
  [
    'docs/replication.md',
    'tidelog cluster recover ',
    'takes a cluster that has lost disks; test/clients/recover.test.ts has one',
  ],
  [
    'docs/cluster.md',
    'for host in ',
    'takes three machines; closing.test.ts and upgrade.test.ts restart one node after the other',
  ],
]
/** Whole sections that have tests of their own. */
const typedElsewhere: Readonly<Record<string, string>> = {
  'Produce and consume': 'test/clients/readme.test.ts',
  'Command line': 'test/clients/cli-session.test.ts',
  'Enable TLS and SASL with rolling restarts': 'test/operations/closing.test.ts',
  'Scrape with the Prometheus operator': 'test/operations/helm.test.ts',
  ...Object.fromEntries(operationHeadings.map(heading => [heading, 'test/operations/growing.test.ts'])),
  'One machine with many cores': 'test/operations/pages.test.ts',
  'Try tiered storage and restore a lost disk': 'test/clients/object-storage.test.ts',
  'Use S3': 'test/clients/cli-store.test.ts',
  'Use Azure Blob Storage': 'test/other-stores/azurite.test.ts',
  'Try it without a cloud': 'test/operations/diskless.test.ts',
  'Move to S3': 'test/operations/diskless.test.ts',
  'Acknowledge in milliseconds with a volume': 'test/operations/diskless.test.ts',
  'What a month costs': 'test/operations/diskless.test.ts',
  'Run it on several machines': 'test/clients/stateless.test.ts',
  'Back up a stateless cluster': 'test/operations/pages.test.ts',
  'A data directory is refused': 'test/clients/refused-disks.test.ts',
  'Move from Kafka': 'test/operations/links.test.ts',
  'Go back to Kafka': 'test/operations/links.test.ts',
  'Copy ACLs': 'test/operations/link-security.test.ts',
  'A standby region': 'test/operations/links.test.ts',
  'Add a tenant': 'test/clients/tenants.test.ts',
  'Import another registry': 'test/clients/cli-schemas.test.ts',
  'The disk is full': 'test/clients/disk-full.test.ts',
  'The disk hangs': 'test/clients/hung-disk.test.ts',
  'A backlog keeps growing': 'src/engine/health/backlogs.test.ts',
  'Encode with a schema': 'test/clients/cli-produce.test.ts',
  'The test server': 'test/test-server.test.ts',
}

/** What runs here without further words. */
const isOurs = /^(?:\w+=\S* )?(?:(?:bin\/)?tidelog\b|kafka-)/
/** Wherever it stands in a line. */
const usesOurs = /(?:^|[\s(;&|])(?:bin\/)?(?:tidelog|kafka-[a-z-]+)(?=\s|$)/m

/** By the tests of this file. */
const pagesTyped = new Set<string>()

const isTypedElsewhere = (page: string, { heading, command }: Typed) =>
  heading in typedElsewhere ||
  elsewhere.some(([where, beginning]) => page.startsWith(where) && command.startsWith(beginning))

function typedOf(page: string, others = isOurs): Typed[] {
  pagesTyped.add(page)
  const typed = commandsOf(page).filter(each => !isTypedElsewhere(page, each))
  for (const { command } of typed) {
    assert.ok(isOurs.test(command) || others.test(command), `${page}: ${command}: say above why it is not typed here`)
  }
  return typed
}

/** Without what is another each time: numbers, sizes, ids, and the room that they take. */
const shapeOf = (output: string) =>
  output
    .replaceAll(/[\w-]{22}$/gm, 'ID')
    .replaceAll(/\d+(\.\d+)? ?([KMG]i)?B\b/g, 'SIZE')
    .replaceAll(/\d+(,\d+)*/g, '0')
    .replaceAll(/ +/g, ' ')

/** Types all of it, and holds what it prints against what the page shows. */
async function typeAll(reader: Reader, typed: readonly Typed[]): Promise<void> {
  for (const { command, output } of typed) {
    const printed = await reader.type(command)
    if (output !== null) assert.equal(shapeOf(printed), shapeOf(output), command)
  }
}

const linesUnder = (page: string, title: string) =>
  commandsOf(page).flatMap(({ heading, command }) => (heading === title ? [command] : []))

/** Starts a broker on free ports, and returns the command that reaches it. */
async function startOnFreePorts(reader: Reader, line: string): Promise<string> {
  const ready = await reader.type(`${line} --port 0 --http-port 0`)
  return `TIDELOG_BROKERS=${/ kafka=(\S+)/.exec(ready)?.[1]} tidelog`
}

const password = 'low water'
const login = `security.protocol=SASL_PLAINTEXT
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="admin" password="${password}";
`

describe('the documented commands', () => {
  const [lost, others] = [true, false].map(isLost =>
    ['operations', 'backup', 'troubleshooting']
      .flatMap(name => typedOf(`docs/${name}.md`))
      .filter(({ heading }) => isLost === (heading === 'A node is down')),
  ) as [Typed[], Typed[]]

  it('for health, backup and restore work (docs/operations.md, backup.md)', async () => {
    await using reader = await Reader.at()
    await typeAll(reader, others)
  })

  it('start a cluster on one machine, and show its health when a node is down', async () => {
    await using reader = await Reader.at()
    const [start, ...more] = typedOf('docs/cluster.md')
    assert.deepEqual(
      [start, ...more].map(each => each?.command),
      ['bin/tidelog cluster start', 'bin/tidelog cluster add'],
    )
    assert.deepEqual(
      typedOf('docs/getting-started.md').map(({ command }) => command),
      [start?.command],
    )
    const printed = await reader.type(`${start?.command} --base-port 0 --no-restart`)
    assert.equal(shapeOf(printed), shapeOf(start?.output ?? ''))

    const asked = `TIDELOG_BROKERS=${/ 1 +(localhost:\d+)/.exec(printed)?.[1]}`
    await reader.type(`${asked} tidelog topic create tides --partitions 3`)
    process.kill(Number(/ 3 .* (\d+) +data-cluster/.exec(printed)?.[1]), 'SIGKILL')
    const [{ command, output } = assert.fail()] = lost
    const health = () => reader.type(`${asked} ${command}`, [0, 6])
    const said = await eventually(30_000, 'a lost node', async () => {
      const text = await health()
      return /is down: 3/.test(text) && text
    })
    assert.equal(shapeOf(said), shapeOf(output ?? ''))
    await typeAll(reader, more)
  })

  it('start a broker with four shards (docs/cluster.md)', async () => {
    await using reader = await Reader.at()
    const [start = '', ...more] = linesUnder('docs/cluster.md', 'One machine with many cores')
    assert.deepEqual(more, [])
    const tidelog = await startOnFreePorts(reader, start)
    await reader.type(`${tidelog} cluster health --wait 30s`)
    const info = await reader.type(`${tidelog} cluster info`)
    assert.deepEqual(info.match(/\d+(?= +up )/g), ['1', '101', '201', '301'])
    assert.ok(existsSync(reader.path('data/shard-3')))
  })

  it('back up and restore a stateless cluster, with folders in place of buckets (docs/backup.md)', async () => {
    await using reader = await Reader.at()
    const original = await startOnFreePorts(reader, 'tidelog start --stateless --store ./tide')
    await reader.type(`echo ebb | ${original} produce tides --create`)
    for (const line of linesUnder('docs/backup.md', 'Back up a stateless cluster'))
      await reader.type(line.replace(/'s3:\/\/logs\/(\w+)\S*'/, './$1'))
    const restored = await startOnFreePorts(reader, 'tidelog start --stateless --store ./restored --data-dir empty')
    assert.match(await reader.type(`${restored} consume tides`), /^ebb$/m)
  })

  it("write the broker's log output to a file and search it (docs/log.md)", async () => {
    await using reader = await Reader.at()
    const [start, find, ...more] = commandsOf('docs/log.md').map(({ command }) => command)
    assert.deepEqual([typedOf('docs/log.md', /^grep /).length, more], [2, []])
    await reader.type(start ?? '')
    await reader.type('tidelog topic create orders')
    const found = () => reader.type(find ?? '', [0, 1])
    await eventually(30_000, 'a line about the topic', async () => /"topic created"/.test(await found()))
  })

  it('for the schema registry work (docs/schemas.md)', async () => {
    await using reader = await Reader.at({ 'order.avsc': avroOf('a').schema, 'order-2.avsc': avroOf('a', 'b?').schema })
    const [{ doors }] = JSON.parse(await reader.type('tidelog cluster info -o json')).nodes
    await typeAll(
      reader,
      typedOf('docs/schemas.md', /^curl /).map(one => ({
        ...one,
        command: one.command.replace('localhost:8080', doors.http),
      })),
    )
    assert.match(await reader.type('tidelog schema ls'), / FULL\n/)
  })

  it('for the audit trail work (docs/audit.md)', async () => {
    await using reader = await Reader.at()
    await typeAll(reader, typedOf('docs/audit.md'))
    const hasEvent = async () => (await reader.type('tidelog consume __tidelog_audit')).includes('"orders"')
    await eventually(30_000, "the new topic's event", hasEvent)
  })

  it('for Iceberg tables work (docs/tables.md, table-columns.md)', async () => {
    await using reader = await Reader.at()
    await typeAll(reader, typedOf('docs/tables.md', /^echo /))
    assert.match(await reader.type('tidelog table ls'), /^orders +on /m)
    await reader.type(`echo '{"cents":1}' | tidelog produce orders`)
    await typeAll(reader, typedOf('docs/table-columns.md'))
  })

  it('copy records and make certificates (docs/cli.md)', async () => {
    await using reader = await Reader.at()
    await reader.type('echo ebb | tidelog produce orders --create')
    await typeAll(reader, typedOf('docs/cli.md'))
    assert.match(await reader.type('tidelog consume orders-copy'), /^ebb$/m)
  })

  it('in docs/compaction.md, running.md, object-storage.md and deploy/ work', async () => {
    await using reader = await Reader.at()
    const files = ['compose.yaml', 'compose-cluster.yaml', 'kubernetes/tidelog.yaml'].map(name => `deploy/${name}`)
    const pages = ['compaction', 'running', 'object-storage'].map(name => `docs/${name}.md`)
    for (const page of [...pages, ...files]) await typeAll(reader, typedOf(page))
  })
})

const { language, folders } = await loadLanguage('kafka-tools')

describe('with the tools of Apache Kafka', { skip: reasonAgainst(language) ?? false }, () => {
  before(async () => assert.equal(await prepare(language, folders, prepareMsMax), null))

  it('the commands of docs/security.md for certificates, users, ACLs and quotas work', async test => {
    const files = { admin: `admin:${password}`, 'run/secrets/admin': `admin:${password}`, 'admin.properties': login }
    await using reader = await Reader.at(files, 'admin.properties')
    const [outside] = blocksOf('docs/security.md').filter(({ language }) => language === 'properties')
    const trusting = (outside?.text ?? '').replace('…', password)
    assert.match(trusting, /^ssl\.truststore\.location=authority\.pem$/m)
    writeFileSync(
      reader.path('outside.properties'),
      trusting.replace('authority.pem', reader.path('data/tls/authority.pem')),
    )
    await using tools = toolsAt(reader.broker, folders, test.signal)
    for (const { command } of typedOf('docs/security.md')) {
      if (!command.startsWith('kafka-')) {
        await reader.type(command)
        continue
      }
      const words = (await reader.type(`printf '%s\\n' ${command}`)).trimEnd().split('\n')
      assert.deepEqual(words.slice(1, 3), ['--bootstrap-server', 'localhost:9092'])
      const args = words.slice(3).map(word => (word.endsWith('.properties') ? reader.path(word) : word))
      await tools.ok(words[0] as Tool, args)
    }
    assert.match(await reader.type('tidelog user ls'), /alice/)
  })

  it('kafka-acls and kafka-configs behave as they do against Apache Kafka', async test => {
    const check = language.checks?.(folders).find(({ name }) => name.startsWith('kafka-acls'))
    await using broker = await startTidelog()
    await check?.run({ broker, bootstrap: bootstrapOf(broker), unique, signal: test.signal })
  })
})

describe('every tidelog or Kafka command in the documentation', () => {
  it('is run by a test, or is listed as exempt', () => {
    if (reasonAgainst(language) !== null) pagesTyped.add('docs/security.md')
    const pages = ['README.md', ...filesIn('docs').filter(path => path.endsWith('.md'))]
    const left = pages.flatMap(page =>
      commandsOf(page)
        .filter(each => usesOurs.test(each.command) && !pagesTyped.has(page) && !isTypedElsewhere(page, each))
        .map(({ command }) => `${page}: ${command}`),
    )
    assert.deepEqual(left, [])
    for (const file of Object.values(typedElsewhere)) assert.ok(existsSync(join(root, file)), file)
  })
})
