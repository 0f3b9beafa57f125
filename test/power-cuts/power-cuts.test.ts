/**
 * All machines lose power, on real file systems: in the first start, under small and large batches, in a recovery and in
 * a graceful shutdown. The brokers must start by themselves, with every acknowledged record, commit and transaction.
 *
 *     KILLS_ROUNDS=10 KILLS_SEED=7 npm run power-cuts -- --test-name-pattern=xfs
 */
import assert from 'node:assert/strict'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, it } from 'node:test'
import { Prng } from '../../src/base/prng.ts'
import { Clients, topics } from '../kills/clients.ts'
import { readPartition } from '../kills/cluster-readers.ts'
import { LargeBatches, partitions, topic } from '../kills/large-batches.ts'
import { compactedAway, table } from '../kills/table.ts'
import { withoutRing } from '../support/both-ways.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { Machines } from '../support/machines.ts'
import { tempDir } from '../support/temp-dir.ts'
import { skipWithout } from '../support/tools.ts'
import { eventually, within } from '../support/waiting.ts'
import { Drive, type FileSystem, run, withoutDrives } from './drive.ts'
import type { Order } from './drive-process.ts'

const { KILLS_ROUNDS = 1, KILLS_SEED = Date.now() % 1_000_000_000 } = process.env
const seed = Number(KILLS_SEED)
const waitMs = 60_000
const set = {
  'tidelog.journal.bytes': 32 << 20,
  'tidelog.log.cache.bytes': 32 << 20,
  'offsets.topic.num.partitions': 3,
  'transaction.state.log.num.partitions': 3,
  'group.initial.rebalance.delay.ms': 0,
  'log.cleaner.backoff.ms': 500,
  'log.retention.check.interval.ms': 500,
  // So short that the faults also hit the zeroing of journal files.
  'tidelog.erase.within.ms': 4000,
}

const ext4: FileSystem = { type: 'ext4', mountOptions: 'noinit_itable', sectorBytes: 512 }
const layouts: readonly (FileSystem & { readonly nodes: number })[] = [
  { ...ext4, mountOptions: 'noinit_itable,data=writeback', nodes: 1 },
  { type: 'xfs', mountOptions: 'defaults', sectorBytes: 4096, nodes: 1 },
  { type: 'btrfs', mountOptions: 'nodiscard', sectorBytes: 512, nodes: 1 },
  { ...ext4, nodes: 3 },
]

// Forces the exit, because a failure leaves clients that would retry forever.
after(() => setTimeout(() => process.exit(), 3_000).unref())

it('the simulated drive keeps a flushed write, and loses one that only reached its cache', {
  skip: withoutDrives,
}, async () => {
  await using dir = await tempDir()
  await using drive = await Drive.create(join(dir.path, 'drive'), ext4, seed)
  const path = join(dir.path, 'drive', 'file')
  const flushed = Buffer.alloc(4096, 1)
  await writeFile(path, flushed, { flush: true })
  await run('dd', 'if=/dev/zero', `of=${path}`, 'bs=4096', 'count=1', 'oflag=direct', 'conv=notrunc')
  await drive.order({ do: 'cut', atFlush: 0 })
  await drive.powerOn('all')
  assert.deepEqual(await readFile(path), flushed)
})

for (const { nodes, ...fileSystem } of layouts) {
  const skip = withoutDrives || skipWithout('kcat', `mkfs.${fileSystem.type}`)
  it(`${nodes === 1 ? 'one broker' : 'a cluster'} on ${fileSystem.type} loses nothing in power cuts (KILLS_SEED=${seed})`, {
    skip,
  }, async test => {
    const prng = new Prng(seed)
    await using stack = new AsyncDisposableStack()
    const dir = stack.use(await tempDir()).path
    const cluster = await Machines.layOut({ dir, nodes, canBeCut: false, set })
    const drives: Drive[] = []
    for (const node of cluster.nodes) {
      const { dataDir } = node.options
      drives.push(stack.use(await Drive.create(dataDir, fileSystem, seed + node.nodeId)))
      node.options = { ...node.options, dataDir: join(dataDir, 'data'), ...(nodes === 1 && { flags: [] }) }
    }
    stack.use(cluster)
    try {
      test.diagnostic(await cutUnderLoad({ cluster, drives, prng }))
      for (const { said } of cluster.nodes) assert.doesNotMatch(said, /"level":"(error|fatal)"/)
    } catch (error) {
      for (const { said } of cluster.nodes) test.diagnostic(said.slice(-3000))
      throw error
    }
  })
}

interface Site {
  readonly cluster: Machines
  readonly drives: readonly Drive[]
  readonly prng: Prng
}

/** Returns a summary of what was acknowledged. */
async function cutUnderLoad(site: Site): Promise<string> {
  const { cluster, prng } = site
  await cut(site, () => start(site))
  await start(site)
  await createTopics(cluster)
  const { address } = cluster
  const leaderOf = cluster.leaderOf.bind(cluster)
  const clients = new Clients({ address, runningAddress: address, leaderOf }, prng.fork(), () => {})
  const progress = () => Promise.race([clients.progress(), clients.ended])
  const cuts = [
    () => cut(site, progress),
    () => cutUnderLargeBatches(site),
    () => cut(site, progress).then(() => cut(site, () => start(site))),
    () => Promise.all(cluster.nodes.map(node => node.kill())).then(() => cut(site, () => start(site))),
    () => cut(site, () => Promise.all(cluster.nodes.map(node => node.process.stop()))),
  ]
  try {
    await progress()
    for (const next of Array.from({ length: Number(KILLS_ROUNDS) }, () => cuts).flat()) {
      await next()
      await start(site)
      await progress()
    }
    // The verdict needs a compaction. One that fails while other nodes are starting is repeated after a minute.
    const isCompacted = async () =>
      compactedAway((await readPartition(cluster, { topic: table, partition: 0 })).batches) > 0
    await eventually(2 * waitMs, 'a compaction', isCompacted, 500)
  } finally {
    clients.stop()
  }
  await within(waitMs, 'the end of the clients', clients.ended)
  assert.deepEqual([...(await clients.judgeStored()), ...(await clients.judgeHeard())].slice(0, 20), [])
  return clients.summary
}

/** Starts the nodes that are down, with or without io_uring. */
async function start({ cluster, prng }: Site): Promise<void> {
  const down = cluster.nodes.filter(node => node.said === '' || !node.process.isRunning)
  for (const node of down)
    node.options = {
      ...node.options,
      set: { ...set, 'tidelog.io.uring': !withoutRing && prng.chance(0.5) ? 'on' : 'off' },
    }
  await Promise.all(down.map(node => node.start()))
}

/** Cuts the power of all machines at a random flush during `action`, or else at its end. The nodes stay down. */
async function cut({ cluster, drives, prng }: Site, action: () => Promise<unknown>): Promise<void> {
  const orderAll = (order: Order) => Promise.all(drives.map(drive => drive.order(order)))
  await orderAll({ do: 'cut', atFlush: prng.between(1, 30) })
  const done = action().then(() => true)
  const isOff = async () => (await orderAll({ do: 'report' })).some(({ power }) => power === 'off')
  // The cut makes the action fail. Only an earlier failure counts.
  done.catch(() => {})
  try {
    await eventually(waitMs, 'the cut', async () => Promise.race([done, await isOff()]))
  } finally {
    await orderAll({ do: 'cut', atFlush: 0 })
    const killed = cluster.nodes.map(node => node.kill())
    await Promise.all([
      ...killed,
      ...drives.map(drive => drive.powerOn(prng.pick(['all', 'writes', 'sectors'] as const))),
    ])
  }
}

/**
 * Cuts the power during batches that are large enough to bypass the journal. Their topic is deleted afterwards, so that
 * later cuts hit the removal of its files.
 */
async function cutUnderLargeBatches(site: Site): Promise<void> {
  const { cluster, prng } = site
  const connect = () => KafkaClient.connect(cluster.node(1).port)
  await using before = await connect()
  await before.createTopic(topic, partitions.length, { 'segment.bytes': 8 << 20, 'file.delete.delay.ms': 100 })
  const load = new LargeBatches(cluster.leaderOf.bind(cluster), prng.fork())
  const sending = load.send(prng.fork())
  try {
    await eventually(waitMs, 'large batches', () => load.count > 20)
    await cut(site, () => sending)
  } finally {
    load.stop()
  }
  await sending
  await start(site)
  for (const partition of partitions)
    assert.deepEqual(await eventually(waitMs, 'a read', () => load.findWrong(partition).catch(() => null), 200), [])
  await using afterwards = await connect()
  await afterwards.deleteTopic(topic)
}

async function createTopics(cluster: Machines): Promise<void> {
  await using client = await KafkaClient.connect(cluster.node(1).port)
  // There is no object store, because it could make up for what a disk has lost.
  for (const { name, partitions, configs } of topics)
    await client.createTopic(name, partitions, { ...(name !== 'tiered' && configs), 'tidelog.segment.records': 50 })
}
