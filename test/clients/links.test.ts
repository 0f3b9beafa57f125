/** The commands of a link between real tidelog clusters, with groups of kafkajs and librdkafka. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { it } from 'node:test'
import { Kafka, logLevel } from 'kafkajs'
import { startCluster } from '../../src/embed/cluster/cluster.ts'
import { describeLinksApi } from '../../src/services/links/messages.ts'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { Cli } from '../support/cli.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { leave, runOn } from '../support/kafkajs.ts'
import { kcat, withoutKcat } from '../support/kcat.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'

const waitMsMax = 60_000
const configs = { 'offsets.topic.num.partitions': 3, 'group.initial.rebalance.delay.ms': 0 }

async function readWithKafkajs(bootstrap: string, count: number): Promise<string[]> {
  const kafka = new Kafka({ brokers: bootstrap.split(','), logLevel: logLevel.NOTHING })
  const consumer = kafka.consumer({ groupId: 'kafkajs', maxWaitTimeInMs: 100 })
  const values: string[] = []
  // A consumer that leaves does not retry a commit that has failed.
  let committed = 0
  consumer.on(consumer.events.COMMIT_OFFSETS, () => {
    committed = values.length
  })
  const over = new AbortController()
  await consumer.subscribe({ topic: 'orders', fromBeginning: true })
  try {
    await runOn(consumer, over.signal, { eachMessage: async ({ message }) => void values.push(String(message.value)) })
    await eventually(waitMsMax, `the commit of ${count} records`, () => committed >= count)
  } finally {
    over.abort()
    await leave(consumer)
  }
  return values
}

async function readWithKcat(bootstrap: string): Promise<string[]> {
  const args = ['-q', '-e', '-X', 'auto.offset.reset=earliest', '-G', 'kcat', 'orders']
  const { code, stdout, stderr } = await kcat(bootstrap, args, { waitMs: waitMsMax })
  assert.equal(code, 0, stderr)
  return stdout.split('\n').slice(0, -1)
}

it('consumer groups resume at their offsets on the target cluster after `link promote`, despite failovers', {
  skip: withoutKcat,
}, async () => {
  await using source = await startCluster({ configs })
  await using target = await startCluster({ configs, oneAddress: true })
  const atSource = new Cli(source.bootstrap)
  const atTarget = new Cli(target.bootstrap)
  await source.createTopic('orders', { partitions: 3 })
  let count = 0
  const write = async (cli: Cli) => {
    const values = Array.from({ length: 30 }, () => `order-${count++}`)
    await cli.text(['produce', 'orders', '-K', ' '], values.map(value => `${value} ${value}\n`).join(''))
    return values
  }
  const flags = ['--from', source.bootstrap, '--topics', 'orders']
  const isCopied = async () => {
    const ends = async (cli: Cli) => {
      const { partitions } = (await cli.json(['topic', 'info', 'orders', '-o', 'json'])) as {
        partitions: { end: number }[]
      }
      return partitions.map(({ end }) => end).join()
    }
    return (await ends(atTarget).catch(() => null)) === (await ends(atSource))
  }

  await write(atSource)
  assert.deepEqual(
    [(await readWithKafkajs(source.bootstrap, 30)).length, (await readWithKcat(source.bootstrap)).length],
    [30, 30],
  )
  const copier = atTarget.start(['link', 'copy', ...flags])
  try {
    await eventually(waitMsMax, 'the copy', () => copier.stdout.includes('0 records behind  2 groups'))
    for (const cluster of [source, target]) {
      const leader = await cluster.writerOf('orders', 0)
      await cluster.kill(leader)
      await cluster.restart(leader)
    }
    const unread = await write(atSource)
    await eventually(waitMsMax, 'the copy after the failovers', isCopied, 500)
    copier.child.kill('SIGKILL')

    await write(atSource)
    await atSource.text(['topic', 'trim', 'orders', '--before', 'end', '--yes'])
    const promoted = await atTarget.run(['link', 'promote', ...flags])
    assert.equal(
      promoted.stdout,
      'orders accepts producers; 2 groups continue; 0 transactions aborted\n',
      promoted.stderr,
    )
    assert.match(promoted.stderr, /orders-0: the source deleted offsets \d+ to \d+ before they were copied/)
    assert.deepEqual((await readWithKcat(target.bootstrap)).sort(), unread)
    const local = await write(atTarget)
    assert.deepEqual((await readWithKcat(target.bootstrap)).sort(), local.toSorted())
    assert.deepEqual((await readWithKafkajs(target.bootstrap, 60)).sort(), [...unread, ...local].sort())

    await write(atSource)
    const repeated = await atTarget.run(['link', 'promote', ...flags])
    assert.equal(repeated.code, 1, repeated.stdout)
    assert.match(repeated.stderr, /orders-0 has offsets \d+ to \d+ only at the source/)
  } finally {
    copier.child.kill('SIGKILL')
    await copier.ended()
  }
})

it('`link promote` refuses a stale copy of a topic, and succeeds once that topic is copied again', async () => {
  await using dir = await tempDir()
  await using source = await Tidelog.start({ dataDir: join(dir.path, 'source') })
  await using target = await Tidelog.start({ dataDir: join(dir.path, 'target') })
  await using there = await KafkaClient.connect(source.port)
  await using here = await KafkaClient.connect(target.port)
  const atSource = new Cli(source.address)
  const atTarget = new Cli(target.address)
  for (const name of ['early', 'gone', 'orders', 'tmp-1', 'test']) await there.createTopic(name)
  const flags = ['--from', source.address, '--topics', '.*', '--exclude', 'tmp-.*', '--exclude', 'test']
  const promote = (...more: string[]) => atTarget.run(['link', 'promote', ...flags, ...more])
  const states = async () => {
    const { topics } = await here.call(describeLinksApi, 0, { names: null })
    return topics.map(({ name, state }) => `${name} ${state}`).sort()
  }
  const copier = atTarget.start(['link', 'copy', ...flags])
  try {
    await eventually(waitMsMax, 'the copies', async () => (await states()).length >= 3)
    await atTarget.text(['link', 'promote', '--topics', 'early', '--now'])
    await there.produce('early', 0, buildBatch([{ value: 'after the way back', timestampMs: Date.now() }]))
    await atSource.text(['topic', 'rm', 'gone', '--yes'])
    const refused = await promote()
    assert.equal(refused.code, 1)
    for (const why of [/copy of early is stale/, /does not list gone/]) assert.match(refused.stderr, why)
    assert.match((await promote('--now', '--dry-run')).stderr, /warning: orders lacks 0 records/)

    await atTarget.text(['topic', 'rm', 'early', '--yes'])
    await atTarget.text(['group', 'seek', 'local', '--topic', 'orders', '--to-offset', '0', '--yes'])
    await eventually(waitMsMax, 'the new copy', async () => (await states()).includes('early linked'))
    const mistyped = await promote('--exclude', 'gone,early', '--now', '--dry-run')
    assert.match(mistyped.stderr, /warning: --exclude 'gone,early' matches no linked topic/)
    const more = ['--exclude', 'gone', '--exclude', 'order']
    const dry = await promote(...more, '--dry-run')
    assert.deepEqual(dry.stderr.match(/--exclude .*/g), ["--exclude 'order' matches no topic"])
    assert.match(dry.stderr, /warning: group local has no offset for orders-0 at the source/)
    assert.deepEqual([dry.code, await states()], [0, ['early linked', 'gone linked', 'orders linked']])
    const stdout = dry.stdout.replaceAll('would accept', 'accepts')
    assert.partialDeepStrictEqual(await promote(...more), { code: 0, stdout, stderr: dry.stderr })
    assert.equal(await here.latest('early', 0), 1)
  } finally {
    copier.child.kill('SIGKILL')
    await copier.ended()
  }
})

it("`link verify` and `link promote` report a topic config that differs because of the target's default", async () => {
  await using dir = await tempDir()
  await using source = await Tidelog.start({ dataDir: join(dir.path, 'source') })
  await using target = await Tidelog.start({ dataDir: join(dir.path, 'target'), set: { 'message.max.bytes': 5000 } })
  await new Cli(source.address).text(['topic', 'create', 'scans'])
  const cli = new Cli(target.address)
  const link = (...words: string[]) => ['link', ...words, '--from', source.address, '--topics', 'scans']
  const copier = cli.start(link('copy'))
  await eventually(waitMsMax, 'the copy', () => copier.stdout.includes('behind')).finally(() => copier.child.kill())
  await copier.ended()
  const difference = /scans: max.message.bytes is 1048588 in the source, and 5000 here/
  assert.match((await cli.run(link('verify', '--timeout', '1s'))).stdout, difference)
  assert.match((await cli.run(link('promote', '--dry-run'))).stderr, difference)
  await cli.text(['topic', 'config', 'scans', '--set', 'max.message.bytes=1048588'])
  await cli.text(link('verify'))
  assert.partialDeepStrictEqual(await cli.run(link('promote')), { code: 0, stderr: '' })
})
