/** Real processes whose data directories are rolled back to snapshots, and that start with `--rolled-back`. */
import assert from 'node:assert/strict'
import { cp, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { apis } from '../../src/wire/api-keys.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { type Machine, Machines } from '../support/machines.ts'
import { rowCountIn, tableFolder } from '../support/table-folder.ts'
import { tempDir } from '../support/temp-dir.ts'
import { cliAt, healthy, numbers, refusalOf, rejoin, site, waitMs } from '../support/three-founders.ts'
import { Tidelog } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'

type Served = { readonly port: number }
const write = (node: Served, from: number, to: number) => cliAt(node).text(['produce', 'safe'], numbers(from, to))
const read = (node: Served) => cliAt(node).text(['consume', 'safe', '--group', 'billing'])

const snapshot = (dataDir: string) => cp(dataDir, `${dataDir}-snapshot`, { recursive: true })

async function rollBack(dataDir: string): Promise<void> {
  await rm(dataDir, { recursive: true })
  await cp(`${dataDir}-snapshot`, dataDir, { recursive: true })
}

async function snapshotAll({ nodes }: Machines): Promise<void> {
  await Promise.all(nodes.map(node => node.kill()))
  for (const { options } of nodes) await snapshot(options.dataDir)
}

function setFlag(node: Machine, name: string | null): void {
  node.options = { ...node.options, env: name === null ? {} : { TIDELOG_ROLLED_BACK: name } }
}

/** The command line would limit the offset to the partition's end. */
async function commit(node: Served, committedOffset: number): Promise<void> {
  await using client = await KafkaClient.connect(node.port)
  const topics = [{ name: 'safe', partitions: [{ partitionIndex: 0, committedOffset, committedMetadata: null }] }]
  const request = { groupId: 'billing', generationIdOrMemberEpoch: -1, memberId: '', topics }
  assert.equal((await client.call(apis.offsetCommit, 7, request)).topics[0]?.partitions[0]?.errorCode, 0)
}

async function committed(node: Served): Promise<number | undefined> {
  await using client = await KafkaClient.connect(node.port)
  const request = { groupId: 'billing', topics: [{ name: 'safe', partitionIndexes: [0] }] }
  const isLoaded = async () => {
    await client.call(apis.findCoordinator, 2, { key: 'billing', keyType: 0 })
    const response = await client.call(apis.offsetFetch, 5, request)
    return response.errorCode === 0 && response
  }
  return (await eventually(waitMs, 'the offset', isLoaded)).topics[0]?.partitions[0]?.committedOffset
}

it("after the nodes' disks are rolled back to snapshots of different ages, a consumer group skips no new record", async () => {
  await using dir = await tempDir()
  const set = { 'tidelog.journal.bytes': 16 << 20, 'offsets.topic.num.partitions': 1 }
  await using cluster = await Machines.start({ dir: dir.path, canBeCut: false, set })
  const [first, second, third] = cluster.nodes as readonly [Machine, Machine, Machine]
  await cliAt(first).text(['topic', 'create', 'safe', '--partitions', '1', '--replication-factor', '1'])
  await write(first, 0, 10)
  await healthy(first)
  const leader = await cluster.leaderOf('safe', 0)
  await leader.kill()
  await snapshot(leader.options.dataDir)
  await leader.start()
  await write(first, 10, 20)
  assert.equal(await read(first), numbers(0, 20))
  await healthy(first)
  await Promise.all(cluster.nodes.map(node => node.kill()))
  await rollBack(leader.options.dataDir)

  for (const node of cluster.nodes) setFlag(node, 'monday')
  const early = [first.spawn(), second.spawn()]
  for (const process of early) await process.logs(/waiting: node 3 must start with --rolled-back/)
  await Promise.all([third.start(), ...early.map(process => process.ready())])
  await write(first, 100, 130)
  assert.equal(await read(first), numbers(100, 130))

  await third.restart()
  await Promise.all(cluster.nodes.map(node => node.process.stop()))
  await cluster.startAll()
  await healthy(first)
  await write(first, 130, 131)
  assert.equal(await read(first), numbers(130, 131))
  for (const { said } of cluster.nodes) assert.equal(said.match(/continues from a snapshot/g)?.length, 1)
})

it("if only one node's disk is rolled back, the node is refused despite `--rolled-back`, until `tidelog rejoin`", async () => {
  await using at = await site()
  const { cluster, first, third } = at
  await snapshotAll(cluster)
  for (const node of cluster.nodes) setFlag(node, 'monday')
  await cluster.startAll()
  await write(first, 50, 60)
  await third.kill()
  await rollBack(third.options.dataDir)
  for (const _ of ['once', 'again']) assert.match(await refusalOf(third.spawn()), /is running.*tidelog rejoin/)
  assert.equal((await rejoin(third.options.dataDir)).code, 0)
  await third.start()
  await healthy(first)
  await third.restart()
  assert.equal(await cliAt(third).text(['consume', 'safe']), numbers(0, 60))
})

it('a node that was given `--rolled-back` by mistake is refused, and starts normally without the flag', async () => {
  await using at = await site()
  const { first, third } = at
  await third.process.stop()
  setFlag(third, 'monday')
  assert.match(await refusalOf(third.spawn()), /was not rolled back, start without/)
  setFlag(third, null)
  await third.start()
  await healthy(first)
})

it('when a cluster is rolled back to disk snapshots, a node without a snapshot joins with an empty disk', async () => {
  await using at = await site()
  const { cluster, first, third } = at
  await snapshotAll(cluster)
  await rm(third.options.dataDir, { recursive: true })
  for (const node of cluster.nodes) setFlag(node, 'monday')
  await cluster.startAll()
  await healthy(first)
  await third.restart()
  assert.equal(await cliAt(third).text(['consume', 'safe']), numbers(0, 50))
})

it('each new `--rolled-back` value makes a standalone broker reset committed offsets beyond the log end, once', async () => {
  await using dir = await tempDir()
  const start = (name: string) => Tidelog.start({ dataDir: join(dir.path, 'data'), flags: ['--rolled-back', name] })
  const expected = [
    ['new', -1],
    ['new', 1000],
    ['monday', 2],
    ['monday', 1000],
    ['new', 1000],
  ] as const
  for (const [round, [name, offset]] of expected.entries()) {
    await using node = await start(name)
    if (round === 0) await cliAt(node).text(['topic', 'create', 'safe', '--partitions', '1'])
    await write(node, round, round + 1)
    assert.equal(await committed(node), offset, `round ${round}`)
    await commit(node, 1000)
    await node.stop()
  }
})

it('an Iceberg table gets rows for new records whose offsets are reused after a rollback', async () => {
  await using dir = await tempDir()
  const dataDir = join(dir.path, 'data')
  const store = join(dir.path, 'store')
  const hasRows = (rows: number) =>
    eventually(waitMs, `${rows} rows`, async () => rowCountIn(tableFolder(store, 'safe')) === rows)
  const start = (...flags: string[]) => Tidelog.start({ dataDir, flags: ['--store', store, ...flags] })
  await using first = await start()
  const configs = ['--config', 'tidelog.table=true', '--config', 'tidelog.table.commit.ms=1000']
  await cliAt(first).text(['topic', 'create', 'safe', '--partitions', '1', ...configs])
  await write(first, 0, 5)
  await hasRows(5)
  await first.kill()
  await snapshot(dataDir)
  await using second = await start()
  await write(second, 5, 15)
  await hasRows(15)
  await second.stop()
  await rollBack(dataDir)

  await using third = await start('--rolled-back', 'monday')
  await write(third, 100, 103)
  await third.logs(/the object store has a newer state.*--accept-data-loss/)
  await third.stop()
  await using _ = await start('--rolled-back', 'monday', '--accept-data-loss')
  await hasRows(18)
})
