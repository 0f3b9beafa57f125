/** Clusters of real processes with an object store: one that is lost whole, and one that was stopped while it was restored elsewhere. */
import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { Partitioners } from 'kafkajs'
import { TestAuthority, tlsFlags } from '../support/certificates.ts'
import { Cli } from '../support/cli.ts'
import { ask } from '../support/http.ts'
import { Machines } from '../support/machines.ts'
import {
  clientOf,
  leaderEpochOf,
  quick,
  readAs,
  refusal,
  send,
  whenReady,
  whenStored,
  whyNotReady,
} from '../support/stored.ts'
import { pathsIn, tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'

const values = Array.from({ length: 300 }, (_, i) => `record ${i}`)
const all = values.map(value => `0:${value}`).sort()

async function storedCluster(dir: string): Promise<Machines> {
  const flags = ['--store', join(dir, 'store')]
  const set = { ...quick, 'transaction.state.log.num.partitions': 2 }
  const cluster = await Machines.start({ dir, canBeCut: false, set, flags })
  const [node] = cluster.nodes
  assert.ok(node)
  const admin = clientOf(node).admin()
  await admin.connect()
  const configEntries = [{ name: 'remote.storage.enable', value: 'true' }]
  await admin.createTopics({ topics: [{ topic: 'clicks', replicationFactor: 3, configEntries }] })
  await admin.disconnect()
  await send(cluster.node(1), 'clicks', values)
  await whenStored(join(dir, 'store'), { clicks: values.length })
  return cluster
}

it('a cluster that has lost all disks is restored on one node, which the others join', async () => {
  await using dir = await tempDir()
  await using cluster = await storedCluster(dir.path)
  const [first, second, third] = cluster.nodes
  assert.ok(first && second && third)

  // One of its disks is no reason: the others fill that.
  await third.kill()
  await rm(third.options.dataDir, { recursive: true })
  const restoring = { ...third.options, flags: [...(third.options.flags ?? []), '--restore'] }
  assert.match(await refusal(restoring), /is running and belongs to a cluster: start without --restore/)
  await third.start()
  await cluster.whole()

  for (const node of cluster.nodes) await node.kill()
  for (const node of cluster.nodes) await rm(node.options.dataDir, { recursive: true })
  await using heir = Tidelog.spawn({ ...second.options, flags: [...(second.options.flags ?? []), '--restore'] })
  await Promise.all([heir.ready(), first.start(), third.start()])
  await cluster.whole()
  assert.deepEqual(await readAs(first, 'new', 'clicks', values.length), all)
  await send(third, 'clicks', ['after'])
  assert.equal((await readAs(heir, 'newer', 'clicks', values.length + 1)).length, values.length + 1)
})

async function sendInTransaction(node: Parameters<typeof clientOf>[0], value: string): Promise<void> {
  const producer = clientOf(node).producer({ transactionalId: 't', createPartitioner: Partitioners.DefaultPartitioner })
  await producer.connect()
  const transaction = await producer.transaction()
  await transaction.send({ topic: 'clicks', messages: [{ value }] })
  await transaction.commit()
  await producer.disconnect()
}

it('a cluster restored as a single broker serves reads and transactions, and still enforces min.insync.replicas', async () => {
  await using dir = await tempDir()
  await using cluster = await storedCluster(dir.path)
  const store = join(dir.path, 'store')
  const admin = clientOf(cluster.node(1)).admin()
  await admin.connect()
  const configEntries = [
    { name: 'remote.storage.enable', value: 'true' },
    { name: 'min.insync.replicas', value: '2' },
  ]
  await admin.createTopics({ topics: [{ topic: 'strict', replicationFactor: 3, configEntries }] })
  await admin.disconnect()
  await sendInTransaction(cluster.node(1), 'before')
  await send(cluster.node(1), 'strict', ['kept'])
  await whenStored(store, { clicks: values.length + 2, strict: 1 })
  for (const node of cluster.nodes) await node.kill()

  const flags = ['--store', store, '--restore', '--take-over']
  await using heir = await Tidelog.start({ dataDir: join(dir.path, 'heir'), set: quick, httpPort: 0, flags })
  assert.deepEqual(await readAs(heir, 'new', 'strict', 1), ['0:kept'])
  await sendInTransaction(heir, 'after')
  assert.ok((await readAs(heir, 'newer', 'clicks', values.length + 2)).includes('0:after'))
  const producer = clientOf(heir).producer({
    retry: { retries: 0 },
    createPartitioner: Partitioners.DefaultPartitioner,
  })
  await producer.connect()
  await assert.rejects(producer.send({ topic: 'strict', messages: [{ value: 'refused' }] }), /fewer in-sync replicas/)
  await producer.disconnect()
})

it('--restore is refused while the cluster is running, also with TLS between the nodes', async () => {
  await using dir = await tempDir()
  const authority = await TestAuthority.make(dir.path)
  const store = join(dir.path, 'store')
  const flags = ['--store', store, ...tlsFlags(await authority.files('node'), authority)]
  await using cluster = await Machines.start({ dir: dir.path, canBeCut: false, set: quick, flags })
  await eventually(30_000, 'the metadata in the store', async () => pathsIn(store).some(path => path.includes('/m/')))
  const { options } = cluster.node(3)
  await cluster.node(3).kill()
  await rm(options.dataDir, { recursive: true })
  const said = await refusal({ ...options, flags: [...(options.flags ?? []), '--restore'] })
  assert.match(said, /is running and belongs to a cluster: start without --restore/)
})

it('a cluster restarted with `--take-over` fences a broker that was restored from its object store meanwhile', async () => {
  await using dir = await tempDir()
  await using cluster = await storedCluster(dir.path)
  for (const node of cluster.nodes) await node.process.stop()
  const flags = ['--store', join(dir.path, 'store'), '--restore']
  await using heir = await Tidelog.start({ dataDir: join(dir.path, 'heir'), set: quick, httpPort: 0, flags })
  await whenReady(heir)
  const taking = cluster.nodes.map(({ options }) =>
    Tidelog.spawn({ ...options, flags: [...(options.flags ?? []), '--take-over'] }),
  )
  try {
    const epoch = await leaderEpochOf(heir, 'clicks')
    await Promise.all(taking.map(node => node.ready()))
    await cluster.whole()
    assert.ok((await leaderEpochOf(cluster.node(2), 'clicks')) > epoch, 'clients of the other life notice')
    await send(cluster.node(1), 'clicks', ['after'])
    await whenStored(join(dir.path, 'store'), { clicks: values.length + 1 })
    await send(heir, 'clicks', ['for nobody'])
    assert.match(await whyNotReady(heir), /^STORE_STOPPED: this cluster was restored/)
    assert.equal((await readAs(cluster.node(2), 'new', 'clicks', values.length + 1)).length, values.length + 1)
  } finally {
    for (const node of taking) await node.stop()
  }
})

it('a cluster restored from backups resumes tiered storage once each node restarts with `--accept-data-loss`', async () => {
  await using dir = await tempDir()
  await using cluster = await storedCluster(dir.path)
  const store = join(dir.path, 'store')
  const backups = (nodeId: number) => join(dir.path, `backups-${nodeId}`)
  for (const { nodeId, port } of cluster.nodes)
    await new Cli(`127.0.0.1:${port}`).text(['backup', backups(nodeId), '--one-node'])
  await send(cluster.node(1), 'clicks', ['lost'])
  await whenStored(store, { clicks: values.length + 1 })
  for (const node of cluster.nodes) await node.kill()
  for (const { nodeId, options } of cluster.nodes) {
    await rm(options.dataDir, { recursive: true })
    await new Cli('127.0.0.1:1').text(['restore', backups(nodeId), '--data-dir', options.dataDir, '--all-nodes'])
  }
  await cluster.startAll()
  const stoppedOf = async (nodes: Machines['nodes']) => {
    const answers = await Promise.all(nodes.map(({ httpPort }) => ask(httpPort, '/readyz')))
    return nodes.filter((_, i) => answers[i]?.text.includes('STORE_STOPPED'))
  }
  const oneStopped = (nodes: Machines['nodes']) =>
    eventually(30_000, 'STORE_STOPPED', async () => (await stoppedOf(nodes))[0] ?? null)

  // The controller finds it out, and so does the next one while the first is down.
  const first = await oneStopped(cluster.nodes)
  for (const { httpPort } of cluster.nodes) {
    const { text } = await ask(httpPort, '/api/v1/cluster')
    assert.notEqual(JSON.parse(text).status, 'healthy')
    assert.match(text, new RegExp(`node ${first.nodeId} has stopped using the object store: .*restart every node with`))
  }
  await first.process.stop()
  const second = await oneStopped(cluster.nodes.filter(node => node !== first))
  for (const node of new Set([first, second, ...cluster.nodes])) {
    await node.restart({ flags: [...(node.options.flags ?? []), '--accept-data-loss'] })
  }
  await send(cluster.node(1), 'clicks', ['one', 'two'])
  await whenStored(store, { clicks: values.length + 2 })
  await cluster.whole()
})
