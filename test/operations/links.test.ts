/** The procedures of docs/links.md, with its lines: from Apache Kafka to three nodes, and between two distant regions. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { it } from 'node:test'
import { startApacheKafka } from '../../conformance/apache-kafka/start.ts'
import { loadLanguage, prepare, reasonAgainst } from '../../conformance/harness/prepare.ts'
import { toolsAt } from '../../conformance/kafka-tools/language.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { TestAuthority, tlsFlags } from '../support/certificates.ts'
import { Cli, Command } from '../support/cli.ts'
import { LocalCluster } from '../support/cluster.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { Link } from '../support/link.ts'
import { tempDir } from '../support/temp-dir.ts'
import { program, steadyPort, Tidelog } from '../support/tidelog.ts'
import { TransactionalProducer } from '../support/transactional-producer.ts'
import { eventually } from '../support/waiting.ts'
import { commandsOf, type Typed } from './page.ts'

const waitMsMax = 120_000
const linesOf = (heading: string) => commandsOf('docs/links.md').filter(typed => typed.heading === heading)

/** Without ids, times, offsets and the space that they take. */
const shapeOf = (table: string) =>
  table
    .replaceAll(/ [\w-]{22} /g, ' ID ')
    .replaceAll(/\d+/g, '0')
    .replaceAll(/ +/g, ' ')

/** Types the page's lines in a folder, with other addresses. */
function shell(cwd: string, addresses: Readonly<Record<string, string>>, brokers = '') {
  const commands: Command[] = []
  const start = ({ command }: Typed) => {
    const line = command
      .replaceAll(/(?<=^|\| )tidelog/g, program)
      .replaceAll(/\w+:9092/g, name => addresses[name] ?? assert.fail(name))
    const env = { ...process.env, TIDELOG_BROKERS: brokers, TIDELOG_CLIENT_CONFIG: '' }
    commands.push(new Command(spawn('bash', ['-c', `exec ${line}`], { cwd, env })))
    return commands.at(-1) as Command
  }
  return {
    start,
    async type(typed: Typed) {
      const { code, stdout, stderr } = await start(typed).ended()
      assert.equal(code, 0, stderr)
      return stdout
    },
    /** Starts a line that keeps running, and waits until it has printed what the page shows. */
    async keep(typed: Typed) {
      const command = start(typed)
      const hasPrinted = () => typed.output?.split('\n').every(line => command.stdout.includes(line))
      await eventually(waitMsMax, typed.command, () => hasPrinted() || command.child.exitCode !== null).catch(() => {})
      assert.ok(hasPrinted(), command.stdout + command.stderr)
      return command
    },
    async [Symbol.asyncDispose]() {
      for (const command of commands) command.child.kill('SIGKILL')
      await Promise.all(commands.map(command => command.ended()))
    },
  }
}

/** The batches that have records, without their leader epochs. */
async function batchesAt(port: number, topic: string, partition: number): Promise<string[]> {
  await using any = await KafkaClient.connect(port)
  const { brokers, topics } = await any.call(apis.metadata, 9, { topics: [{ name: topic }] })
  const { leaderId } = topics[0]?.partitions.find(one => one.partitionIndex === partition) ?? assert.fail(topic)
  await using client = await KafkaClient.connect(brokers.find(({ nodeId }) => nodeId === leaderId)?.port ?? 0)
  const all = await client.readAll(topic, partition, await client.earliest(topic, partition))
  return all.flatMap(({ bytes, baseOffset, records }) =>
    records.length > 0 ? `${baseOffset} ${bytes.toString('hex', 16)}` : [],
  )
}

const { language, folders } = await loadLanguage('kafka-tools')

it('the documented steps of "Move from Kafka" migrate topics and groups from Apache Kafka', {
  skip: reasonAgainst(language) ?? false,
}, async test => {
  const [copy, list, verify, promote, ...more] = linesOf('Move from Kafka') as [Typed, Typed, Typed, Typed]
  assert.deepEqual(more, [])
  assert.equal(await prepare(language, folders, 180_000), null)
  await using cleanups = new AsyncDisposableStack()
  const few = Object.fromEntries(
    ['offsets.topic', 'transaction.state.log', 'share.coordinator.state.topic'].map(name => [
      `${name}.num.partitions`,
      '2',
    ]),
  )
  const kafka = await startApacheKafka({
    configs: { ...few, 'log.cleaner.backoff.ms': '200', 'log.retention.hours': '9000' },
  })
  cleanups.defer(() => kafka.stop())
  assert.equal(kafka.version, '4.4.0')
  const old = `${kafka.host}:${kafka.port}`
  const java = cleanups.use(toolsAt(old, folders, test.signal))
  const client = cleanups.use(await KafkaClient.connect(kafka.port))
  await client.createTopic('orders', 3)
  await client.createTopic('orders.latest', 1, {
    'cleanup.policy': 'compact',
    'segment.ms': 1,
    'min.cleanable.dirty.ratio': 0.01,
  })
  await client.createTopic('other')

  const written: string[] = []
  const produce = async (tools: typeof java, codec: string) => {
    const values = Array.from({ length: 60 }, (_, i) => `order-${written.length + i}`)
    const args = ['--topic', 'orders', '--compression-codec', codec, '--reader-property', 'parse.key=true']
    await tools.ok('kafka-console-producer', args, values.map(value => `${value}\t${value}\n`).join(''))
    written.push(...values)
  }
  const consume = async (tools: typeof java, count: number) => {
    const args = ['--topic', 'orders', '--group', 'billing', '--from-beginning', '--isolation-level', 'read_committed']
    const limits = ['--max-messages', String(count), '--timeout-ms', '60000']
    return (await tools.alone('kafka-console-consumer', [...args, ...limits]))
      .split('\n')
      .filter(line => line.startsWith('order-'))
  }
  for (const codec of ['none', 'gzip', 'snappy', 'lz4']) await produce(java, codec)
  const options = {
    brokers: [old],
    transactionalId: 'checkout',
    topic: 'orders',
    version: 2,
    timeoutMs: 800_000,
  } as const
  const inTransactions = cleanups.use(await TransactionalProducer.open(options))
  for (const value of ['order-committed', 'order-aborted']) {
    for (const partition of [0, 1]) await inTransactions.send(partition, `${value}-${partition}`)
    await inTransactions.end(value === 'order-committed')
  }
  written.push('order-committed-0', 'order-committed-1')
  for (let i = 0; i < 20; i++) {
    const records = [{ key: 'often', value: `v${i}` }, ...(i % 7 === 0 ? [{ key: `once-${i}`, value: 'kept' }] : [])]
    await client.produce('orders.latest', 0, buildBatch(records, { baseTimestamp: Date.now() + 10 * i }))
  }
  await eventually(
    waitMsMax,
    'a compacted source',
    async () => (await batchesAt(kafka.port, 'orders.latest', 0)).length === 5,
  )
  const consumed = await consume(java, 100)
  const share = {
    groupId: 'mailers',
    topics: [{ topicName: 'orders', partitions: [{ partitionIndex: 0, startOffset: 7 }] }],
  }
  await eventually(waitMsMax, 'a share group', async () => {
    const { errorCode, responses } = await client.call(apis.alterShareGroupOffsets, 0, share)
    return errorCode === 0 && responses[0]?.partitions[0]?.errorCode === 0
  })

  const cluster = cleanups.use(await LocalCluster.start())
  const { kafka: port, http } = cluster.node(1)
  const cli = new Cli(`localhost:${port}`)
  const dir = cleanups.use(await tempDir())
  writeFileSync(join(dir.path, 'old.properties'), 'security.protocol=PLAINTEXT\nacks=all\ngroup.id=unused\n')
  const reader = cleanups.use(shell(dir.path, { 'kafka1:9092': old }, `localhost:${port}`))
  const copier = await reader.keep(copy)
  assert.equal(shapeOf(await reader.type(list)), shapeOf(list.output ?? ''))
  assert.equal(await reader.type(verify), verify.output)
  assert.match((await cli.run(['produce', 'orders'], 'too early\n')).stderr, /only after its promotion/)
  const page = (await (await fetch(`http://localhost:${http}/api/v1/summaries/topics/orders`)).json()) as {
    link: object
    may: object
  }
  assert.partialDeepStrictEqual(page, { link: { state: 'linked', lag: 0, stopped: [] }, may: { produce: false } })
  assert.match(
    await (await fetch(`http://localhost:${http}/metrics`)).text(),
    /^tidelog_link_lag_records\{topic="orders"\} 0$/m,
  )

  await produce(java, 'zstd')
  consumed.push(...(await consume(java, 50)))
  for (const partition of [1, 2]) await inTransactions.send(partition, 'order-open')
  assert.equal(await reader.type(promote), promote.output)
  assert.partialDeepStrictEqual(await copier.ended(), { code: 0, stderr: '' })
  assert.equal(
    await reader.type(promote),
    ['orders', 'orders.latest'].map(name => `${name} accepts producers; an earlier command promoted it\n`).join(''),
  )

  for (const [topic, partition, markers] of [
    ['orders', 0, 0],
    ['orders', 1, 1],
    ['orders', 2, 1],
    ['orders.latest', 0, 0],
  ] as const) {
    const copied = await batchesAt(port, topic, partition)
    assert.deepEqual(copied.slice(0, copied.length - markers), await batchesAt(kafka.port, topic, partition))
  }
  assert.match(
    await cli.text(['topic', 'info', 'orders.latest']),
    /^cleanup\.policy=compact\n[\s\S]*^retention\.ms=32400000000$/m,
  )
  assert.doesNotMatch(await cli.text(['topic', 'info', 'orders', '-b', old]), /cluster/)
  assert.match(await cli.text(['topic', 'info', 'orders']), /^promoted, copied from cluster /m)
  const here = cleanups.use(java.at(`localhost:${port}`))
  assert.match(await here.ok('kafka-share-groups', ['--describe', '--group', 'mailers']), /^mailers +orders +0 +7 /m)
  await produce(here, 'lz4')
  consumed.push(...(await consume(here, written.length - consumed.length)))
  assert.deepEqual(consumed.toSorted(), written.toSorted())
  assert.match(await reader.type(verify), /^orders {2}3 partitions {2}306 records equal$/m)

  const [goBack] = linesOf('Go back to Kafka') as [Typed]
  const end = await client.latest('orders', 0)
  assert.match(await cli.text(['topic', 'info', 'orders']), new RegExp(`^own records begin: orders-0 at ${end},`, 'm'))
  await reader.type({ ...goBack, command: goBack.command.replace('104', String(end)) })
  const whole = ['consume', 'orders', '-p', '0', '--isolation', 'committed', '-f', '%k %s\\n']
  assert.equal(await cli.text([...whole, '-b', old]), await cli.text(whole))
  const stale = await reader.start(verify).ended()
  assert.deepEqual(
    [stale.code, stale.stdout.split('\n')[0]],
    [1, `differs: orders-0: offset ${end} is only in the source`],
  )
})

it('the documented steps of "A standby region" fail over to a region 150 ms away, and copy back', async () => {
  const [copy, promote, remove, copyBack, ...more] = linesOf('A standby region') as [Typed, Typed, Typed, Typed]
  assert.deepEqual(more, [])
  await using dir = await tempDir()
  const port = await steadyPort()
  const inside = await steadyPort()
  await using cable = await Link.to(port)
  cable.oneWayMs = 75
  const authority = await TestAuthority.make(dir.path)
  writeFileSync(join(dir.path, 'ca.pem'), authority.certificate)
  const eastOptions = {
    dataDir: join(dir.path, 'east'),
    flags: tlsFlags(await authority.files('east', { hosts: ['localhost'] })),
    port,
    env: {
      TIDELOG_FIRST_USER: 'link:low-water',
      TIDELOG_ADVERTISE: `localhost:${cable.port}`,
    },
  }
  await using east = await Tidelog.start(eastOptions)
  await using west = await Tidelog.start({ dataDir: join(dir.path, 'west') })
  const properties = (password: string) => `bootstrap.servers=SASL_SSL://localhost:${cable.port}
security.protocol=SASL_SSL
ssl.truststore.type=PEM
ssl.truststore.location=${join(dir.path, 'ca.pem')}
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="link" password="${password}";
`
  const file = join(dir.path, 'east.properties')
  await using reader = shell(dir.path, { 'west:9092': west.address, 'east:9092': `localhost:${inside}` })
  writeFileSync(file, properties('a typo'))
  const refused = reader.start(copy)
  await eventually(waitMsMax, 'a refusal', () =>
    /of the source failed: the broker rejected the credentials/.test(refused.stderr),
  )
  refused.child.kill('SIGTERM')
  assert.equal((await refused.ended()).code, 0)
  writeFileSync(file, properties('low-water'))

  const atEast = new Cli(`localhost:${cable.port}`, { TIDELOG_CLIENT_CONFIG: file })
  const atWest = new Cli(west.address)
  await atEast.text(['topic', 'create', 'payments', '--partitions', '2'])
  await atEast.text(['produce', 'payments'], Array.from({ length: 200 }, (_, i) => `early-${i}\n`).join(''))
  const consumed = (await atEast.text(['consume', 'payments', '--group', 'ledger'])).trimEnd().split('\n')
  assert.equal(consumed.length, 200)
  let copier = await reader.keep(copy)
  await using atCopy = await KafkaClient.connect(west.port)
  const copiedEnd = async () => (await atCopy.latest('payments', 0)) + (await atCopy.latest('payments', 1))

  const producer = atEast.start(['produce', 'payments'])
  let sent = 0
  const sending = setInterval(() => producer.child.stdin.write(`late-${sent++}\n`), 10)
  try {
    for (let kills = 0; kills < 3; kills++) {
      const before = await copiedEnd()
      await eventually(waitMsMax, 'progress', async () => (await copiedEnd()) > before)
      if (kills === 2) break
      copier.child.kill('SIGKILL')
      copier = reader.start(copy)
    }
    const planned = await atWest.run(['link', 'promote', '--from-config', file, '--topics', '.*', '--timeout', '4s'])
    assert.match(
      planned.stderr,
      /payments-\d still gets records at the source; stop its producers; no topic was promoted/,
    )
    cable.cut('silent')
    await east.kill()
  } finally {
    clearInterval(sending)
    producer.child.kill('SIGKILL')
  }
  const printed = await reader.type(promote)
  assert.equal(shapeOf(printed), shapeOf(promote.output ?? ''))
  const ends = [...printed.matchAll(/^ +\d +(\d+) /gm)].map(([, end]) => Number(end))
  assert.deepEqual(ends, [await atCopy.latest('payments', 0), await atCopy.latest('payments', 1)])
  const copies = [await batchesAt(west.port, 'payments', 0), await batchesAt(west.port, 'payments', 1)]
  await atWest.text(['produce', 'payments'], 'in the west\n')
  consumed.push(...(await atWest.text(['consume', 'payments', '--group', 'ledger'])).trimEnd().split('\n'))
  assert.deepEqual([consumed.length, new Set(consumed).size], [await copiedEnd(), await copiedEnd()])

  // It comes back with a listener that the raw client of this test can use.
  const set = {
    listeners: `PLAINTEXT://localhost:${inside},SASL_PLAINTEXT://localhost:${port}`,
    'super.users': 'User:ANONYMOUS',
  }
  await using back = await Tidelog.start({ dataDir: eastOptions.dataDir, port: inside, set })
  for (const [partition, copied] of copies.entries())
    assert.deepEqual(copied, (await batchesAt(back.port, 'payments', partition)).slice(0, copied.length))
  const tooEarly = await reader.start(copyBack).ended()
  assert.deepEqual([tooEarly.code, /has a topic of that name which is not linked/.test(tooEarly.stderr)], [1, true])
  await reader.type(remove)
  await reader.keep(copyBack)
  for (const partition of [0, 1])
    assert.deepEqual(
      await batchesAt(back.port, 'payments', partition),
      await batchesAt(west.port, 'payments', partition),
    )
})
