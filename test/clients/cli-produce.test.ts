/** `tidelog produce` while brokers refuse its records or go away, and with files that have blank lines. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { type EmbeddedBroker, startBroker } from '../../src/index.ts'
import { startCluster } from '../../src/testing.ts'
import { Cli } from '../support/cli.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { eventually } from '../support/waiting.ts'

const waitMsMax = 60_000
const refusal = { error: 'NOT_ENOUGH_REPLICAS' } as const

it('tidelog consume follows a leader that moves before the first offset is looked up', async () => {
  await using broker = await startBroker()
  const cli = new Cli(broker.bootstrap)
  await cli.text(['topic', 'create', 't'])
  await cli.text(['produce', 't'], 'one\n')
  broker.faults.once('ListOffsets', { error: 'NOT_LEADER_OR_FOLLOWER' })
  assert.equal(await cli.text(['consume', 't']), 'one\n')
})

describe('tidelog produce', { concurrency: true }, () => {
  it('warns after 5 s of NOT_ENOUGH_REPLICAS errors, keeps retrying, and writes the record once', async () => {
    await using broker = await startBroker()
    const cli = new Cli(broker.bootstrap)
    const rule = broker.faults.always('Produce', refusal)
    const sending = cli.start(['produce', 't', '--create', '-v', 'x'])
    await eventually(waitMsMax, 'the notice', () => sending.stderr !== '')
    assert.match(sending.stderr, /^nothing was acknowledged for 5 s.*\(NOT_ENOUGH_REPLICAS\)/)
    // More often than other commands retry a request.
    await eventually(waitMsMax, 'more retries', () => rule.met > 13 || sending.child.exitCode !== null)
    rule.remove()
    const { code, stderr } = await sending.ended()
    assert.equal(code, 0, stderr)
    assert.match(stderr, /\n1 record acknowledged: t \[0\] offset 0\n$/)
  })

  it('stops retrying when `--delivery-timeout` expires, or on Ctrl-C', async () => {
    await using broker = await startBroker()
    const cli = new Cli(broker.bootstrap)
    const rule = broker.faults.always('Produce', refusal)
    const late = await cli.run(['produce', 't', '--create', '-v', 'x', '--delivery-timeout', '300ms'])
    assert.equal(late.code, 1)
    assert.match(late.stderr, /\(NOT_ENOUGH_REPLICAS\).*; 0 records acknowledged, nothing after that\n$/)
    const before = rule.met
    const sending = cli.start(['produce', 't', '-v', 'x', '--delivery-timeout', '1h'])
    await eventually(waitMsMax, 'a retry', () => rule.met > before + 1)
    sending.child.kill('SIGINT')
    const { code, stderr } = await sending.ended()
    assert.equal(code, 130)
    assert.match(stderr, /tidelog: interrupted; 0 records acknowledged, nothing after that\n$/)
  })

  it('stores no line of a partition after a refused batch, and none of that batch', async () => {
    await using broker = await startBroker()
    const cli = new Cli(broker.bootstrap)
    await broker.createTopic('t', { partitions: 2, configs: { 'cleanup.policy': 'compact' } })
    const line = (partition: number, key: string | null) => `${JSON.stringify({ partition, key, value: 'v' })}\n`
    const lines = line(0, 'a') + line(0, null) + line(0, 'b') + line(1, 'c')
    const { code, stderr } = await cli.run(['produce', 't', '--input=json', '--keep-partitions-and-timestamps'], lines)
    assert.equal(code, 1)
    assert.match(stderr, /\(INVALID_RECORD\); 1 record acknowledged: t \[1\] offset 0, nothing after that\n$/)
    assert.equal(await cli.text(['consume', 't', '-f', '%k']), 'c')
  })

  for (const acks of ['all', '1']) {
    it(`with --acks ${acks} splits a batch that is too large, and stops at the line that does not fit`, async () => {
      await using broker = await startBroker()
      const cli = new Cli(broker.bootstrap)
      await broker.createTopic('t', { configs: { 'max.message.bytes': 1000 } })
      const small = `${'s'.repeat(300)}\n`.repeat(9)
      const { code, stderr } = await cli.run(['produce', 't', '-a', acks], `${small}${'x'.repeat(2000)}\n${small}`)
      assert.equal(code, 1)
      assert.match(stderr, /\(MESSAGE_TOO_LARGE\).*; 9 records acknowledged: t \[0\] offsets 0 to 8, nothing after/)
      assert.equal(await cli.text(['consume', 't']), small)
    })
  }

  it('reads a pipe ahead while it waits for a distant broker, and still stops at a line that is refused', async () => {
    await using broker = await startBroker()
    const cli = new Cli(broker.bootstrap)
    await broker.createTopic('t', { configs: { 'max.message.bytes': 500_000 } })
    const rule = broker.faults.always('Produce', { delayMs: 100 })
    const lines = Array.from({ length: 4000 }, (_, at) => `${String(at).padEnd(999)}\n`).join('')
    const { stderr } = await cli.run(['produce', 't'], `${lines}${'x'.repeat(600_000)}\n${lines}`)
    assert.match(stderr, /\(MESSAGE_TOO_LARGE\).*; 4000 records acknowledged: t \[0\] offsets 0 to 3999, nothing after/)
    assert.ok((await cli.text(['consume', 't'])) === lines)
    // A request for each chunk of the pipe would make about 60.
    assert.ok(rule.met < 40, `${rule.met} requests`)
  })

  it('sends the acks that it is given as tidelog-cli, and with --acks 0 ends only after the last line has left', async () => {
    await using broker = await startBroker()
    const cli = new Cli(broker.bootstrap)
    await broker.createTopic('t')
    await cli.text(['produce', 't', '-v', 'x', '--delivery-timeout', '1ms'])
    await cli.text(['produce', 't', '-v', 'x', '-a', '1'])
    const { stderr } = await cli.run(['produce', 't', '-v', '{{Random 900 900}}', '--count', '9000', '-a', '0'])
    assert.equal(stderr, '9000 records sent without acknowledgement: t [0]\n')
    await eventually(waitMsMax, 'all records', async () => (await recordsOf(broker, 't')).length === 9002)
    const sent = broker.calls.filter(({ api }) => api === 'Produce')
    const kinds = new Set(sent.map(({ clientId, body }) => `${clientId} ${(body as { acks: number }).acks}`))
    assert.deepEqual([...kinds], ['tidelog-cli -1', 'tidelog-cli 1', 'tidelog-cli 0'])
  })

  it('with --acks 0 stops when the broker refuses a batch by closing the connection', async () => {
    await using broker = await startBroker()
    await broker.createTopic('t', { configs: { 'max.message.bytes': 1000 } })
    const lines = `${'x'.repeat(600_000)}\nafter\n`
    const { code, stderr } = await new Cli(broker.bootstrap).run(['produce', 't', '-a', '0'], lines)
    assert.equal(code, 1, stderr)
    assert.match(stderr, /--acks 1 shows the reason; 0 records sent .*; 1 more may have arrived, nothing after that\n$/)
    assert.deepEqual(await recordsOf(broker, 't'), [])
  })

  it('stores a batch once although its response is lost, and counts it as unknown if all are', async () => {
    await using broker = await startBroker()
    const cli = new Cli(broker.bootstrap)
    broker.faults.once('Produce', { loseResponse: true })
    await cli.text(['produce', 't', '--create'], 'a\nb\n')
    assert.equal(await cli.text(['consume', 't']), 'a\nb\n')
    broker.faults.always('Produce', { loseResponse: true })
    const { code, stderr } = await cli.run(['produce', 't', '--delivery-timeout', '300ms'], 'c\nd\n')
    assert.equal(code, 3)
    assert.match(stderr, /; 0 records acknowledged; 2 more may have arrived, nothing after that\n$/)
  })

  it('awaits the request in flight after Ctrl-C, and counts its records', async () => {
    await using broker = await startBroker()
    const rule = broker.faults.once('Produce', { delayMs: 2_000 })
    const sending = new Cli(broker.bootstrap).start(['produce', 't', '--create'])
    sending.child.stdin.write('one\n')
    await eventually(waitMsMax, 'the request', () => rule.met === 1)
    sending.child.kill('SIGINT')
    assert.match((await sending.ended()).stderr, /interrupted; 1 record acknowledged: t \[0\] offset 0, nothing after/)
  })

  it('puts a key into the partition that the Java client chooses', async () => {
    await using broker = await startBroker()
    const cli = new Cli(broker.bootstrap)
    await broker.createTopic('t', { partitions: 7 })
    await cli.text(['produce', 't', '-K', ':'], '21:\nfoobar:\nabc:\n')
    // Kafka's murmur2 gives -973932308, -790332482 and 479470107 for these keys.
    assert.equal(await cli.text(['consume', 't', '-f', '%k=%p ']), 'foobar=0 21=3 abc=4 ')
  })

  it('keeps producing after its only bootstrap broker is killed', async () => {
    await using cluster = await startCluster()
    await cluster.createTopic('t')
    const leader = await cluster.writerOf('t', 0)
    const other = new Cli(cluster.broker((leader % 3) + 1).bootstrap)
    const sending = new Cli(cluster.broker(leader).bootstrap).start(['produce', 't'])
    sending.child.stdin.write('before\n')
    await eventually(waitMsMax, 'the first line', async () => (await other.text(['consume', 't'])) === 'before\n')
    await cluster.kill(leader)
    sending.child.stdin.end('after\n')
    const { code, stderr } = await sending.ended()
    assert.equal(code, 0, stderr)
    assert.equal(await other.text(['consume', 't']), 'before\nafter\n')
  })

  it('skips blank lines with --key-separator, and counts them in line numbers', async () => {
    await using broker = await startBroker()
    const cli = new Cli(broker.bootstrap)
    await cli.text(['produce', 't', '--create', '-K', ':'], '\na:1\r\n\r\n \t\nb:\n\n\n')
    assert.equal(await cli.text(['consume', 't', '-f', '%k=%s\\n']), 'a=1\nb=\n')
    const { stderr } = await cli.run(['produce', 't', '-K', ':'], '\n\nno key\n')
    assert.match(stderr, /line 3 of standard input has no ':'/)
  })
})

async function recordsOf(broker: EmbeddedBroker, topic: string) {
  const records = []
  for await (const record of broker.read(topic)) records.push(record)
  return records
}

describe('tidelog produce --input json', () => {
  it('reproduces the records that `consume` printed, with partitions and timestamps only on request', async () => {
    await using broker = await startBroker()
    const cli = new Cli(broker.bootstrap)
    for (const topic of ['from', 'copy', 'exact']) await broker.createTopic(topic, { partitions: 3 })
    const headers = [
      ['a', '1'],
      ['a', null],
      ['b', Buffer.of(255)],
      ['', ''],
    ] as const
    const records = [
      { key: 'k', value: Buffer.of(0, 255), headers, timestampMs: Date.now() - 1000 },
      { key: 'k', value: null, timestampMs: Date.now() - 2000 },
      { key: 'k', value: '\ufeffline\r\n' },
      { key: '', value: '' },
      { key: null, value: 'x' },
    ]
    await broker.produce('from', records, { partition: 1 })
    const lines = await cli.text(['consume', 'from', '--isolation', 'committed', '--output', 'json'])
    const stored = async (topic: string) => (await recordsOf(broker, topic)).map(({ topic: _, ...record }) => record)
    const contents = async (topic: string) =>
      (await stored(topic)).map(({ key, value, headers }) => JSON.stringify([key, value, headers])).sort()

    await cli.text(
      ['produce', 'copy', '--input', 'json'],
      Buffer.from(`\ufeff${lines.replaceAll('\n', '\r\n')}\r\n`, 'utf16le'),
    )
    assert.deepEqual(await contents('copy'), await contents('from'))
    assert.ok((await stored('copy')).every(({ timestampMs }) => timestampMs > Number(records[0]?.timestampMs) + 1000))
    await cli.text(['produce', 'exact', '--input', 'json', '--keep-partitions-and-timestamps'], lines)
    assert.deepEqual(await stored('exact'), await stored('from'))
  })

  it('refuses to keep a timestamp for which retention would delete the record, until its advice is followed', async () => {
    await using broker = await startBroker()
    const cli = new Cli(broker.bootstrap)
    const line = `${JSON.stringify({ value: 'old', partition: 0, timestampMs: Date.now() - 8 * 86_400_000 })}\n`
    const copy = (topic: string) =>
      cli.run(['produce', topic, '--create', '--input=json', '--keep-partitions-and-timestamps'], line)
    const { code, stderr } = await copy('t')
    assert.match(`${code} ${stderr}`, /^1 .*line 1 of standard input is older than.*; 0 records acknowledged/s)
    await cli.text(/'tidelog (.*?)'/.exec(stderr)![1]!.split(' '))
    await broker.createTopic('compacted', { configs: { 'cleanup.policy': 'compact' } })
    assert.equal((await copy('t')).code, 0)
    assert.equal((await recordsOf(broker, 't')).length, 1)
    assert.match((await copy('compacted')).stderr, /INVALID_RECORD/)
  })

  it('stops at an invalid line, and reports its number and how many records were stored before it', async () => {
    await using broker = await startBroker()
    await broker.createTopic('t')
    const good = '{"value":"1","partition":0}\n\n'
    for (const [bad, cause] of [
      ['{"amount":3}', /needs the field value/],
      ['{"value":{"amount":3}}', /must be a string/],
      ['{"value":"1","partition":1}', /from 0 to 0/],
    ] as const) {
      const words = ['produce', 't', '--input', 'json', '--keep-partitions-and-timestamps']
      const { code, stderr } = await new Cli(broker.bootstrap).run(words, `${good}${bad}\n${good}`)
      assert.match(`${code} ${stderr}`, /^1 .*line 3 of standard input is not a record.*; 1 record acknowledged/s)
      assert.match(stderr, cause)
    }
    assert.equal((await recordsOf(broker, 't')).length, 3)
  })
})

it('`tidelog produce --schema` encodes JSON lines, and stops at the first that violates the schema', async () => {
  await using broker = await startBroker()
  const cli = new Cli(broker.bootstrap)
  const schema = '{"type":"record","name":"Order","fields":[{"name":"id","type":"long"}]}'
  await cli.text(['schema', 'add', 't-value', '-', '--type', 'avro'], schema)
  assert.equal((await cli.run(['produce', 't', '--create', '--schema', 'missing'], '{}')).code, 5)
  const lines = 'a={"id":9007199254740993}\nb=\nc={"id":"x"}\nd={"id":1}\n'
  const { stderr } = await cli.run(['produce', 't', '--create', '-K=', '-Z', '--schema', 't-value'], lines)
  assert.match(
    stderr,
    /line 3 of standard input does not fit the schema: the field id must be .*; 2 records acknowledged/,
  )
  assert.equal(await cli.text(['consume', 't', '--decode', '-f', '%k=%s\\n']), 'a={"id":9007199254740993}\nb=\n')
})

it('`tidelog bench` sends --batch-records in each request, and --in-flight of them at once', async () => {
  await using broker = await startBroker()
  await broker.createTopic('t')
  const rule = broker.faults.always('Produce', { delayMs: 500 })
  const words = 'bench producer --topic t --records 65 --batch-records 10 --in-flight 7 -o json'.split(' ')
  const { results } = (await new Cli(broker.bootstrap).json(words)) as {
    results: [{ seconds: number; latencyMs: { max: number } }]
  }
  await using client = await KafkaClient.connect(Number(broker.bootstrap.split(':')[1]))
  const sizes = (await client.readAll('t', 0)).map(({ records }) => records.length)
  assert.deepEqual(sizes, [1, 10, 10, 10, 10, 10, 10, 5])
  assert.equal(rule.met, sizes.length)
  const [{ seconds, latencyMs }] = results
  // If all are sent before the first response, the slowest one takes about as long as the whole run.
  assert.ok(latencyMs.max > 0.6 * seconds * 1000, JSON.stringify(results))
})

it('without `--yes`, a Kafka-style `--delete` exits with an error, while `rm` exits with 0', async () => {
  await using broker = await startBroker()
  const cli = new Cli(broker.bootstrap)
  await broker.createTopic('t')
  await cli.text(['group', 'seek', 'g', '--topic', 't', '--to-latest', '--yes'])
  const codeOf = async (line: string) => (await cli.run(line.split(' '))).code
  const lines = ['topic --delete --topic t', 'group --delete --group g', 'topic rm t', 'group delete g']
  lines.push('group --reset-offsets --group g --topic t --to-latest', 'topic --delete --topic missing --if-exists')
  assert.deepEqual(await Promise.all(lines.map(codeOf)), [2, 2, 0, 0, 0, 0])
  assert.equal(await codeOf('topic --delete --topic t --yes'), 0)
  assert.equal(broker.engine.topicByName('t'), undefined)
})
