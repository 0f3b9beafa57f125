/** The shipped alerts, while the disks and object stores of real nodes fail, and their records cannot be read. */
import assert from 'node:assert/strict'
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises'
import { describe, it } from 'node:test'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { append, create, offline, small, untilFlushed } from '../support/advice.ts'
import { CarelessS3 } from '../support/careless-s3.ts'
import { Sent, sizes, topic } from '../support/disk-filling.ts'
import { FailingDrive, withoutFailingDrive } from '../support/failing-drive.ts'
import { json } from '../support/http.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { Machines } from '../support/machines.ts'
import { allHealthy, fiveMinutesOf, judge, problem, scrapeWhen, showing } from '../support/monitoring.ts'
import { s3Environment } from '../support/s3-server.ts'
import { smallDisk, withoutSmallDisk } from '../support/small-disk.ts'
import { cliAt, site, waitMs } from '../support/stateless-site.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'
import { skipWithout } from '../support/tools.ts'
import { TransactionalProducer } from '../support/transactional-producer.ts'
import { eventually } from '../support/waiting.ts'

const batch = () => buildBatch([{ value: Buffer.alloc(100_000) }], { baseTimestamp: Date.now() })

async function assertPages(nodes: readonly { httpPort: number }[], code: string, ...critical: string[]) {
  await judge(await fiveMinutesOf(nodes, showing(problem(code))), { critical })
}

/** Returns the node with the only replica of the first segment of `orders`. The open segment is on another node. */
async function writeAndRotate(cluster: Machines) {
  await scrapeWhen(cluster.nodes, allHealthy)
  const first = cluster.node(1)
  const configs = ['tidelog.segment.writer=rotate', 'tidelog.segment.records=1'].flatMap(one => ['--config', one])
  await cliAt(first.process).text(['topic', 'create', 'orders', '--replication-factor', '1', ...configs])
  const writer = await cluster.leaderOf('orders', 0)
  await append(writer.process, 'orders', 'one')
  const hasRolled = async () => {
    type Chain = { partitions: { segments: { writer: number }[] }[] }
    const { partitions } = await json<Chain>(first.httpPort, '/api/v1/topics/orders/segments')
    return partitions[0]?.segments.at(-1)?.writer !== writer.nodeId
  }
  await eventually(waitMs, 'a segment on another node', hasRolled)
  return writer
}

describe('within five minutes, a critical alert fires for', { skip: skipWithout('promtool') }, () => {
  it('a standalone broker that has crashed', async () => {
    await using at = await site(small)
    const node = await at.start('node')
    const healthy = await scrapeWhen([node], allHealthy)
    await judge([[healthy, 600]], { critical: [], queries: { ALERTS: {}, 'sum(kafka_brokers)': { '{}': 1 } } })
    await node.kill()
    await judge(await fiveMinutesOf([node], ([page]) => page === ''), {
      critical: ['TidelogNodeDown', 'TidelogNoMetrics'],
    })
  })

  it('a full disk', { skip: withoutSmallDisk }, async () => {
    await using disk = await smallDisk(64 << 20)
    await using node = await Tidelog.start({ dataDir: `${disk.path}/data`, httpPort: 0, set: sizes })
    await using client = await KafkaClient.connect(node.port)
    await client.createTopic(topic)
    await disk.fill()
    await new Sent().sendUntilRefused(client, 'record')
    await assertPages([node], 'LEADER_DISK_FULL', 'TidelogDiskFull')
    await node.kill()
  })

  it('the hung disk of a standalone broker', { skip: withoutFailingDrive }, async () => {
    using drive = new FailingDrive()
    await using node = await Tidelog.start({ dataDir: `${drive.path}/data`, httpPort: 0, set: small })
    await using client = await KafkaClient.connect(node.port)
    await client.createTopic('orders')
    await using _frozen = await drive.freeze()
    await client.produce('orders', 0, batch(), { timeoutMs: 1000 })
    await assertPages([node], 'LEADER_DISK_HUNG', 'TidelogDiskHung')
  })

  it('the hung disk of a node in a cluster', { skip: withoutFailingDrive }, async () => {
    using drive = new FailingDrive()
    await using dir = await tempDir()
    await using cluster = await Machines.layOut({ dir: dir.path, canBeCut: false, set: small })
    const sick = cluster.node(2)
    sick.options = { ...sick.options, dataDir: `${drive.path}/data` }
    await cluster.startAll()
    await using client = await KafkaClient.connect(sick.port)
    await client.createTopic('orders', 1, {}, [2, 1, 3])
    await scrapeWhen(cluster.nodes, allHealthy)
    await using _frozen = await drive.freeze()
    await client.produce('orders', 0, batch(), { timeoutMs: 1000 })
    await assertPages(cluster.nodes, 'DISK_HUNG', 'TidelogDiskHung')
  })

  it('older records whose only node is down, and again when its disk is lost', async () => {
    await using dir = await tempDir()
    await using cluster = await Machines.start({ dir: dir.path, canBeCut: false, set: small })
    const writer = await writeAndRotate(cluster)
    await writer.kill()
    await assertPages(cluster.nodes, 'RECORDS_OFFLINE', 'TidelogNodeDown', 'TidelogPartitionsOffline')
    await rm(writer.options.dataDir, { recursive: true })
    await writer.start()
    await assertPages(cluster.nodes, 'RECORDS_LOST', 'TidelogRecordsLost')
  })

  it('records that are corrupt in every replica', async () => {
    await using at = await site(small)
    const first = await at.start('node')
    await create(first, 'orders', 1)
    await append(first, 'orders', 'intact')
    await untilFlushed(first.dataDir)
    await first.stop()
    const [path = assert.fail()] = await at.objects(/\/0{20}\.\d+\.log$/, 'node')
    await writeFile(path, (await readFile(path, 'latin1')).replace('intact', 'broken'), 'latin1')
    const node = await at.start('node')
    await using client = await KafkaClient.connect(node.port)
    assert.equal((await client.fetch('orders', 0, 0, { maxWaitMs: 5000 })).error, 'CORRUPT_MESSAGE')
    await assertPages([node], 'RECORDS_CORRUPT', 'TidelogRecordsCorrupt')
  })

  it('an object store that confirms no write of a diskless topic', async () => {
    await using dir = await tempDir()
    await using s3 = await CarelessS3.start({ isAtomic: true })
    const flags = ['--store', s3.storeUrl]
    await using node = await Tidelog.start({ dataDir: dir.path, httpPort: 0, flags, env: s3Environment, set: small })
    await using client = await KafkaClient.connect(node.port)
    await client.createTopic('orders', 1, { 'tidelog.flush': 'store' })
    await append(node, 'orders', 'one')
    s3.loses = () => 'undone'
    await client.produce('orders', 0, batch(), { timeoutMs: 1000 })
    await assertPages([node], 'STORE_UNAVAILABLE', 'TidelogStoreUnavailable')
    await node.kill()
  })

  it('an object that is missing from the store', async () => {
    await using at = await site({ 'remote.log.manager.task.interval.ms': 200, 'tidelog.store.ack.ms': 10 })
    const first = await at.start('node', ...at.stateless())
    await using client = await KafkaClient.connect(first.port)
    await client.createTopic('orders', 1, { 'tidelog.segment.records': 1, 'segment.ms': 1 })
    for (const value of 'abcd') await append(first, 'orders', value)
    const objects = () => at.objects(/\/p\/.*\/\d{20}\./)
    await eventually(waitMs, 'uploads', async () => (await objects()).length >= 3)
    await first.stop()
    await at.wipe(first)
    await rm((await objects())[1] as string)
    await assertPages([await at.start('node', ...at.stateless())], 'OBJECTS_MISSING', 'TidelogObjectsMissing')
  })

  it('a missing journal volume', async () => {
    await using at = await site()
    const volume = at.pathOf('volume')
    const start = () => at.start('node', ...at.stateless(), '--journal-store', volume)
    const first = await start()
    await first.logs(/is the new volume/, waitMs)
    await create(first, 'orders')
    await append(first, 'orders', 'one')
    await at.wipe(first)
    await rm(volume, { recursive: true })
    await mkdir(volume)
    await assertPages([await start()], 'VOLUME_NEEDED', 'TidelogVolumeNeeded', 'TidelogPartitionsOffline')
  })

  it('a restore that waits for a node', async () => {
    await using dir = await tempDir()
    await using cluster = await Machines.start({ dir: dir.path, canBeCut: false, set: small })
    await writeAndRotate(cluster)
    await scrapeWhen(cluster.nodes, allHealthy)
    const absent = await cluster.leaderOf('orders', 0)
    const restored = cluster.nodes.filter(node => node !== absent)
    for (const node of restored)
      await cliAt(node.process).text(['backup', `${node.options.dataDir}-backup`, '--one-node'])
    for (const node of cluster.nodes) await node.kill()
    for (const { dataDir } of restored.map(({ options }) => options)) {
      await rm(dataDir, { recursive: true })
      await offline.text(['restore', `${dataDir}-backup`, '-D', dataDir, '--all-nodes'])
    }
    await Promise.all(restored.map(node => node.start()))
    // The absent node has the partition's only replica, so the partition is offline too once that node counts as down.
    await scrapeWhen(restored, showing(problem('NO_LEADER')))
    await assertPages(restored, 'RESTORE_WAITING', 'TidelogRestoreWaiting', 'TidelogPartitionsOffline')
  })

  it('a transaction whose coordinator is down', async () => {
    await using dir = await tempDir()
    const set = {
      ...small,
      'transaction.state.log.num.partitions': 1,
      'transaction.state.log.replication.factor': 1,
      'transaction.max.timeout.ms': 10_000,
    }
    await using cluster = await Machines.start({ dir: dir.path, canBeCut: false, set })
    await scrapeWhen(cluster.nodes, allHealthy)
    await create(cluster.node(1).process, 'orders')
    const options = { transactionalId: 'billing', topic: 'orders', version: 1, timeoutMs: 10_000 } as const
    await using producer = await TransactionalProducer.open({ ...options, brokers: cluster.address.split(',') })
    await producer.send(0, 'open')
    await (await cluster.leaderOf('__transaction_state', 0)).kill()
    const alerts = ['TidelogTransactionStuck', 'TidelogNodeDown', 'TidelogPartitionsOffline']
    await assertPages(cluster.nodes, 'TRANSACTION_STUCK', ...alerts)
  })
})
