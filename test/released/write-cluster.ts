/**
 * Writes the data of a cluster that every later release must open, with the release whose promise it is. It needs Linux.
 *
 *     for sample in cluster joined stateless; do node test/released/write-cluster.ts CHECKOUT test/released/NAME $sample; done
 *
 * - `cluster` has the data directories of three nodes, their object store and a backup of each node, at feature level 9.
 *   The cluster was restored from backups once. In the end node 3 was killed and the others were stopped.
 * - `joined` has three founders, a fourth node that came with `--join`, and their object store, at feature level 12. They ended likewise.
 * - `stateless` has only the object store of three stateless nodes, at feature level 12. They lost their directories once, and in the
 *   end all were killed, so that the newest records are only in their journals in the store.
 *
 * From release 198ae79 on, each also has the contents of `level-13.ts`, and so that feature level.
 * From release bfb291b on, the same holds for `level-14.ts`. Only `cluster` has its merged segments.
 * From release 1db316c on, it holds for `level-15.ts`, and from release f258459 on for `level-16.ts`, with its table.
 * From release 715c0d3 on, it holds for `level-17.ts`.
 * From release e36d1f0 on, the table has a time zone, of feature level 18. `cluster` and `joined` then have a backup set in `sets`,
 * and `stateless` has a backup of its store in `store-backup`.
 *
 * `SAMPLE.tar.gz` has the files, and `SAMPLE.json` what the release itself read last. Both are made once, by the release, and never again.
 */
import { execFileSync } from 'node:child_process'
import { rmSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { apis } from '../../src/wire/api-keys.ts'
import { pack } from '../support/archive.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { clientOf, readAs, send, whenStored } from '../support/stored.ts'
import { pathsIn, tempDir } from '../support/temp-dir.ts'
import { TransactionalProducer } from '../support/transactional-producer.ts'
import { eventually } from '../support/waiting.ts'
import { clusterContentsOf, clusterIn, samples } from './cluster-contents.ts'
import { leaveLevel13, tenantCommands } from './level-13.ts'
import { leaveLevel14, leaveMergedSegments } from './level-14.ts'
import { leaveLevel15 } from './level-15.ts'
import { leaveLevel16, leaveTable, validatedTopic } from './level-16.ts'
import { leaveLevel17, subnetCommand } from './level-17.ts'
import { leaveJobs } from './queues.ts'

const [checkout, target] = process.argv.slice(2, 4).map(path => resolve(path))
const sample = samples.find(name => name === process.argv[4])
if (checkout === undefined || target === undefined || sample === undefined)
  throw new Error(`usage: write-cluster.ts CHECKOUT FOLDER ${samples.join('|')}`)
const program = join(checkout, 'bin', 'tidelog')
const waitMs = 60_000
/** Nodes store each other's addresses and try them at a later start. No test listens on this one. */
const peerHost = '127.0.0.99'

await using dir = await tempDir()
await using cluster = await clusterIn(dir.path, sample)
for (const node of cluster.nodes) {
  const flags = (node.options.flags ?? []).map(flag => flag.replaceAll('127.0.0.1', peerHost))
  flags.push('--peer-host', peerHost, '--advertise', `127.0.0.1:${node.port}`)
  node.options = { ...node.options, program, flags }
}
await cluster.startAll()
const first = cluster.node(1)

await { cluster: fillCluster, joined: fillJoined, stateless: fillStateless }[sample]()
const contents = await clusterContentsOf(cluster)
if (sample === 'cluster') backUp()
if (sample === 'stateless') run(`backup ${join(dir.path, 'store-backup')} --store ${join(dir.path, 'store')}`)
else run(`backup ${join(dir.path, 'sets')} --all-nodes`)
if (sample === 'stateless') await wipe()
else await Promise.all(cluster.nodes.map(node => (node.nodeId === 3 ? node.kill() : node.process.stop())))
writeFileSync(join(target, `${sample}.json`), JSON.stringify({ leftAtMs: Date.now(), contents }))
pack(dir.path, join(target, `${sample}.tar.gz`))

async function fillCluster(): Promise<void> {
  await fillPlainTopics([3, 2, 1])
  await restoreFromBackups()
  await fillTieredTopic()
  await leaveStore()
  await compact()
  await leaveTransactionOpen()
  await readAs(first, 'readers', 'plain', 3)
  await readAs(first, 'billing', 'tiered', 8)
  await whenStored(join(dir.path, 'store'), { tiered: 18, __consumer_offsets: await offsetsLogged() })
  await leaveLevel13(first, { program })
  await leaveLevel14(first.httpPort)
  await leaveLevel15(first.httpPort)
  await leaveLevel16(first, { hasTable: true })
  await leaveLevel17(first, { hasTable: true })
  run(`topic config ${validatedTopic} --add-config tidelog.table.time.zone=+01:00`)
  await leaveTable(cluster)
  await leaveMergedSegments(cluster)
  await secure()
  await cluster.whole()
}

async function fillJoined(): Promise<void> {
  await cluster.node(4).process.logs(/joined as node 4/)
  await fillPlainTopics([4, 2, 1])
  createTopic('diskless', ['tidelog.flush=store'])
  await send(first, 'diskless', ['only in the store'])
  await useLevelsFrom12()
}

async function fillStateless(): Promise<void> {
  await fillPlainTopics([3])
  await compact()
  await wipe()
  await cluster.startAll()
  await useLevelsFrom12()
  const keys = () => pathsIn(join(dir.path, 'store'))
  await eventually(2 * waitMs, 'a shared object', () => keys().some(key => /\/b\/.+\/./.test(key)), 500)
  await send(first, 'plain', ['only in a journal'])
}

/** A dynamic broker config, a queue and a member with `group.protocol=consumer`, beside a transaction, a classic group and users. */
async function useLevelsFrom12(): Promise<void> {
  run('cluster health --wait 1m')
  await using client = await KafkaClient.connect(first.port)
  const configs = [{ name: 'log.retention.ms', configOperation: 0, value: '864000000' }]
  const resources = [{ resourceType: 4, resourceName: '', configs }]
  await client.call(apis.incrementalAlterConfigs, 1, { resources, validateOnly: false })
  await leaveTransactionOpen()
  await readAs(first, 'readers', 'plain', 9)
  await leaveJobs(first.httpPort)
  await leaveLevel13(first, { program })
  await leaveLevel14(first.httpPort)
  await leaveLevel15(first.httpPort)
  await leaveLevel16(first, { hasTable: true })
  await leaveLevel17(first, { hasTable: true })
  run(`topic config ${validatedTopic} --add-config tidelog.table.time.zone=+01:00`)
  await leaveTable(cluster)
  await leaveMember(client)
  run('cluster health --wait 1m')
  await secure()
}

async function leaveMember(client: KafkaClient): Promise<void> {
  const groupId = 'members'
  const { nodeId } = await client.call(apis.findCoordinator, 3, { key: groupId, keyType: 0 })
  await using coordinator = await KafkaClient.connect(cluster.node(nodeId).port)
  const subscription = { rebalanceTimeoutMs: waitMs, subscribedTopicNames: ['plain'], topicPartitions: [] }
  const member = { groupId, memberId: 'stays', memberEpoch: 0, ...subscription }
  const { assignment, errorMessage } = await coordinator.call(apis.consumerGroupHeartbeat, 1, member)
  if (assignment?.topicPartitions.length !== 1) throw new Error(`the member has no partitions: ${errorMessage}`)
}

async function wipe(): Promise<void> {
  await Promise.all(cluster.nodes.map(node => node.kill()))
  for (const { options } of cluster.nodes) rmSync(options.dataDir, { recursive: true })
}

/** The release's own command line. */
function run(words: string, input = '', port = first.port): string {
  const env = { ...process.env, TIDELOG_BROKERS: `127.0.0.1:${port}` }
  return execFileSync(program, words.split(' '), { env, input, encoding: 'utf8' })
}

function createTopic(name: string, configs: readonly string[], partitions = 1): void {
  const flags = ['retention.ms=-1', ...configs].map(config => `--config ${config}`).join(' ')
  run(`topic create ${name} --partitions ${partitions} ${flags}`)
}

async function withLeader<T>(topic: string, partition: number, ask: (client: KafkaClient) => Promise<T>): Promise<T> {
  await using client = await KafkaClient.connect((await cluster.leaderOf(topic, partition)).port)
  return await ask(client)
}

async function fillPlainTopics(replicas: number[]): Promise<void> {
  createTopic('plain', ['tidelog.segment.records=2'], 3)
  for (const partition of [0, 1, 2]) {
    for (const n of [1, 2, 3]) await send(first, 'plain', [`${n} in ${partition}`], partition)
  }
  const admin = clientOf(first).admin()
  await admin.connect()
  await admin.createTopics({
    topics: [{ topic: 'assigned', replicaAssignment: [{ partition: 0, replicas }] }],
  })
  await admin.disconnect()
  await send(first, 'assigned', ['on assigned nodes'])
}

function backUp(): void {
  for (const { nodeId, port } of cluster.nodes) run(`backup ${join(dir.path, `backup-${nodeId}`)}`, '', port)
}

/** Feature level 8. */
async function restoreFromBackups(): Promise<void> {
  await cluster.whole()
  backUp()
  for (const node of cluster.nodes) await node.kill()
  for (const { nodeId, options } of cluster.nodes) {
    const backup = join(dir.path, `backup-${nodeId}`)
    rmSync(options.dataDir, { recursive: true })
    run(`restore ${backup} --data-dir ${options.dataDir} --all-nodes`)
    rmSync(backup, { recursive: true })
  }
  await cluster.startAll()
  await cluster.whole()
}

function openProducer(transactionalId: string, topic: string, version: 1 | 2): Promise<TransactionalProducer> {
  const brokers = cluster.address.split(',')
  return TransactionalProducer.open({ brokers, transactionalId, topic, version, timeoutMs: 900_000 })
}

/** Committed and aborted transactions across segments, of which only the store has the oldest. */
async function fillTieredTopic(): Promise<void> {
  createTopic('tiered', ['remote.storage.enable=true', 'local.retention.ms=1', 'tidelog.segment.records=2'])
  for (const version of [1, 2] as const) {
    await using producer = await openProducer(`version-${version}`, 'tiered', version)
    for (const isCommitted of [true, false, true]) {
      for (const n of [1, 2])
        await producer.send(0, `${isCommitted ? 'committed' : 'aborted'} ${n} by version ${version}`)
      await producer.end(isCommitted)
    }
  }
  await eventually(waitMs, 'local retention', () =>
    withLeader('tiered', 0, async client => (await client.earliestLocal('tiered', 0)) >= 15),
  )
}

/** Feature level 9. */
async function leaveStore(): Promise<void> {
  createTopic('untiered', ['remote.storage.enable=true'])
  await send(first, 'untiered', ['was in the store'])
  await whenStored(join(dir.path, 'store'), { untiered: 1 })
  run('topic config untiered --set remote.storage.enable=false --set remote.log.delete.on.disable=true')
}

async function compact(): Promise<void> {
  createTopic('compacted', ['cleanup.policy=compact', 'tidelog.segment.records=2', 'min.cleanable.dirty.ratio=0.01'])
  const producer = clientOf(first).producer()
  await producer.connect()
  // Only the oldest records are replaced, so that a later release finds nothing more to compact.
  for (const [n, key] of [...'ababcdefg'].entries())
    await producer.send({ topic: 'compacted', messages: [{ key, value: `${n}` }] })
  await producer.disconnect()
  const left = () => withLeader('compacted', 0, client => client.readAll('compacted', 0))
  await eventually(waitMs, 'compaction', async () => (await left()).flatMap(({ records }) => records).length === 7)
}

async function leaveTransactionOpen(): Promise<void> {
  createTopic('open', [])
  await using producer = await openProducer('left-open', 'open', 2)
  await producer.send(0, 'committed')
  await producer.end(true)
  await producer.send(0, 'never committed')
}

/** Feature level 7, a tenant and a subnet. */
async function secure(): Promise<void> {
  for (const user of ['admin', 'billing']) run(`user add ${user}`, 'low water')
  for (const words of [...tenantCommands, 'user add acme/alice', subnetCommand]) run(words, 'low water')
  run('acl add billing read,write --topic plain')
  await using client = await KafkaClient.connect(first.port)
  const entity = [{ entityType: 'user', entityName: 'billing' }]
  const ops = [{ key: 'producer_byte_rate', value: 1_000_000, remove: false }]
  await client.call(apis.alterClientQuotas, 1, { entries: [{ entity, ops }], validateOnly: false })
}

async function offsetsLogged(): Promise<number> {
  const topic = '__consumer_offsets'
  const ends = await Promise.all([0, 1].map(each => withLeader(topic, each, client => client.latest(topic, each))))
  return ends.reduce((sum, end) => sum + end)
}
