/** Kafka Streams trims its repartition topics, so a link that pauses misses records and the outcomes of transactions. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { it } from 'node:test'
import { apis } from '../../src/wire/api-keys.ts'
import { Cli } from '../../test/support/cli.ts'
import { KafkaClient } from '../../test/support/kafka-client.ts'
import { startApacheKafka } from '../apache-kafka/start.ts'
import type { Broker } from '../harness/broker.ts'
import { Feed } from '../streams/count.ts'
import { ApplicationCluster, partitions } from './cluster.ts'

it('an exactly-once Streams application keeps exact counts through an interrupted move from Kafka 3.6', async t => {
  await using site = await ApplicationCluster.start('../streams')
  await using cleanups = new AsyncDisposableStack()
  const configs = { 'offsets.topic.num.partitions': '2', 'transaction.state.log.num.partitions': '2' }
  const kafka = await startApacheKafka({ release: '3.6', configs })
  cleanups.defer(() => kafka.stop())
  assert.equal(kafka.version, '3.6.2')
  const old = `${kafka.host}:${kafka.port}`
  const atKafka = cleanups.use(await KafkaClient.connect(kafka.port))
  const broker = { host: kafka.host, port: kafka.port }
  const feed = await Feed.open({ broker: broker as Broker, bootstrap: old, unique: String, signal: t.signal }, 'app')
  const launch = (address: string, state: string, ...more: string[]) =>
    site.launch('StreamsProgram', address, 'app', join(site.dir, state), 'repartition.purge.interval.ms=500', ...more)
  const cli = new Cli(site.cluster.address)
  const flags = ['--from', old, '--topics', 'app-.*']
  const startLink = () => cleanups.adopt(cli.start(['link', 'copy', ...flags]), link => void link.child.kill('SIGKILL'))

  const link = startLink()
  // This instance never commits, so its transactions are open in the copy when the link dies.
  launch(old, 'first', 'commit.interval.ms=600000', 'producer.transaction.timeout.ms=600000')
  const topic = await site.until('the repartition topic', async () => /\S+-repartition/.exec(link.stdout)?.[0])
  const hasOpen = (partition: number) =>
    site.atLeader(topic, partition, async client => {
      const { topics } = await client.call(apis.describeProducers, 0, {
        topics: [{ name: topic, partitionIndexes: [partition] }],
      })
      return topics[0]?.partitions[0]?.activeProducers.some(one => one.currentTxnStartOffset >= 0)
    })
  await site.until('open transactions in the copy', async () => {
    await feed.lines(30)
    return (await Promise.all(partitions.map(hasOpen))).every(Boolean)
  })
  link.child.kill('SIGKILL')
  await site.killApplication()

  const second = launch(old, 'first')
  await feed.counted(() => second.output)
  const isTrimmed = async (partition: number) =>
    (await atKafka.earliest(topic, partition)) >
    (await site.atLeader(topic, partition, client => client.latest(topic, partition)))
  await site.until('a trim beyond the copy', async () => {
    await feed.lines(30)
    return (await Promise.all(partitions.map(isTrimmed))).every(Boolean)
  })
  const restarted = startLink()
  await site.until('the gap', async () => /-repartition-\d.* the source deleted offsets/.test(restarted.stderr))
  await feed.lines(300)
  await site.killApplication()
  await feed.lines(300)
  await cli.text(['link', 'promote', ...flags])
  assert.equal((await restarted.ended()).code, 0)

  broker.port = site.cluster.node(1).port
  const moved = launch(site.cluster.address, 'restored from the copy')
  await feed.lines(300)
  await feed.counted(() => moved.output)
  assert.match(await cli.text(['topic', 'info', 'app-lines']), /^message\.timestamp\.after\.max\.ms=\d{19}$/m)
})
