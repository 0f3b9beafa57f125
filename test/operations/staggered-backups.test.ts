/** Four real nodes are restored from backups or snapshots between which the cluster has replaced or trimmed segments. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { rename } from 'node:fs/promises'
import { describe, it } from 'node:test'
import type { Offset } from '../../src/base/ids.ts'
import type { Chain } from '../../src/cli/topic/segments.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { buildBatch, type RecordDraft } from '../../src/wire/build-batch.ts'
import { healthyValues, offline, small, untilHealthy } from '../support/advice.ts'
import { freeze } from '../support/freeze.ts'
import { json } from '../support/http.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { cliAt, ready, site, waitMs } from '../support/stateless-site.ts'
import type { Tidelog, TidelogOptions } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'

const ids = [1, 2, 3, 4]
const offsetsTopic = '__consumer_offsets'

const numbers = (from: number, to: number) => Array.from({ length: to - from }, (_, i) => `${from + i}`)

/** The newest backup is always that of node 1. It is a voter and has no replica, so only its metadata is newer. */
async function fourNodes(configs: TidelogOptions['set'] = {}) {
  const at = await site({ ...small, ...configs })
  const founder = await at.founders('node', ids.length)
  const start = (...flags: string[]) => ready(...ids.map(id => founder(id, ...flags)))
  let nodes: Tidelog[] = []
  const node = (id: number) => nodes[id - 1] as Tidelog
  return {
    node,
    async begin() {
      nodes = await start()
      await untilHealthy(node(1))
    },
    async backUp(...nodeIds: number[]) {
      for (const id of nodeIds) await cliAt(node(id)).text(['backup', at.pathOf(`backup-${id}`), '--one-node'])
    },
    async restore() {
      await at.wipe(...nodes)
      for (const id of ids)
        await offline.text(['restore', at.pathOf(`backup-${id}`), '-D', node(id).dataDir, '--all-nodes'])
      nodes = await start()
    },
    /** A copy of a frozen process's files stands for the snapshot of a volume. */
    async snapshot(...nodeIds: number[]) {
      for (const id of nodeIds) {
        // A healthy node has caught up with the metadata.
        await untilHealthy(node(id))
        await freeze(node(id).pid)
        execFileSync('cp', ['-a', node(id).dataDir, at.pathOf(`snapshot-${id}`)])
        process.kill(node(id).pid, 'SIGCONT')
      }
    },
    async rollBack() {
      await at.wipe(...nodes)
      for (const id of ids) await rename(at.pathOf(`snapshot-${id}`), node(id).dataDir)
      nodes = await start('--rolled-back', 'today')
    },
    [Symbol.asyncDispose]: at[Symbol.asyncDispose],
  }
}

describe('a restored cluster has the records from before the earliest backup', () => {
  it('if a round of compaction ended between two backups', async () => {
    await using cluster = await fourNodes({ 'log.cleaner.backoff.ms': 200 })
    await cluster.begin()
    const { node } = cluster
    const compacted = { 'cleanup.policy': 'compact', 'min.cleanable.dirty.ratio': 0.3, 'tidelog.segment.records': 500 }
    await createOrders(node(2), compacted)
    const busy = numbers(0, 2500).map((value, i) => ({ key: `busy ${i % 10}`, value }))
    const balances = numbers(0, 1000).map(n => ({ key: `customer ${n}`, value: `balance ${n}` }))
    await write(node(2), [...balances, ...busy])
    await cluster.backUp(2, 3, 4)
    await untilReplaced(node(1), () => write(node(2), busy))
    await cluster.backUp(1)
    await cluster.restore()
    const found = (await healthyValues(node(1))).filter(value => value.startsWith('balance'))
    assert.equal(new Set(found).size, balances.length)
  })

  it('if the trimmed part of a segment was erased between two snapshots', async () => {
    const soon = { 'log.retention.check.interval.ms': 200, 'log.segment.delete.delay.ms': 200 }
    await using cluster = await fourNodes({ ...soon, 'log.cleaner.backoff.ms': 200, 'tidelog.erase.within.ms': 10_000 })
    await cluster.begin()
    const { node } = cluster
    await createOrders(node(2), { 'tidelog.segment.records': 1000 })
    await writeValues(node(2), numbers(0, 1100))
    await cluster.snapshot(2, 3, 4)
    await untilReplaced(node(1), () => trim(node(2), 10))
    await cluster.snapshot(1)
    await cluster.rollBack()
    const untrimmed = (await healthyValues(node(1))).filter(value => Number(value) >= 10)
    assert.equal(untrimmed.length, 1090)
    assert.deepEqual(untrimmed, numbers(10, 1100))
  })
})

describe('a cluster that is rolled back to snapshots works again', () => {
  it('if records were written and deleted between two of them', async () => {
    await using cluster = await fourNodes()
    await cluster.begin()
    const { node } = cluster
    await createOrders(node(2))
    await writeValues(node(2), numbers(0, 100))
    await cluster.snapshot(2, 3, 4)
    await writeValues(node(2), numbers(100, 200))
    await trim(node(2), 150)
    await cluster.snapshot(1)
    await cluster.rollBack()
    await untilHealthy(node(1))
    await cliAt(node(1)).text(['produce', 'orders'], 'new\n')
    // The trim may be undone or not.
    assert.equal((await healthyValues(node(1))).at(-1), 'new')
  })

  it('if __consumer_offsets was rewritten between two of them, and has the earlier offsets', async () => {
    await using cluster = await fourNodes()
    await cluster.begin()
    const { node } = cluster
    await createOrders(node(2))
    await writeValues(node(2), numbers(0, 100))
    await using client = await KafkaClient.connect(node(2).port)
    await eventually(waitMs, 'the topic of the offsets', async () => {
      const request = { keyType: 0, coordinatorKeys: ['idle'] }
      return (await client.call(apis.findCoordinator, 4, request)).coordinators?.[0]?.errorCode === 0
    })
    const topics = [{ name: offsetsTopic, partitions: [{ partitionIndex: 0, replicas: [2, 3, 4] }] }]
    await client.call(apis.alterPartitionReassignments, 0, { timeoutMs: waitMs, topics })
    await eventually(waitMs, 'the reassignment', async () => {
      const moving = await client.call(apis.listPartitionReassignments, 0, { timeoutMs: waitMs, topics: null })
      return moving.errorCode === 0 && moving.topics.length === 0
    })
    await commit(node(2), 'idle', 42)
    await cluster.snapshot(2, 3, 4)
    await eventually(waitMs, 'the rewrite', async () => {
      for (let i = 0; i < 50; i++) await commit(node(2), 'busy', 7, 'x'.repeat(4000))
      return atCoordinator(node(2), 'busy', async leader => ({ start: await leader.earliest(offsetsTopic, 0) })).then(
        ({ start }) => start > 0,
      )
    })
    await cluster.snapshot(1)
    await cluster.rollBack()
    await untilHealthy(node(1))
    assert.equal(await committed(node(1), 'idle'), 42)
    await commit(node(1), 'idle', 43)
    assert.equal(await committed(node(1), 'idle'), 43)
  })
})

/** Node 2 leads the partition. */
async function createOrders(node: Tidelog, configs: Record<string, string | number> = {}): Promise<void> {
  await using client = await KafkaClient.connect(node.port)
  await client.createTopic('orders', 1, configs, [2, 3, 4])
}

async function write(leader: Tidelog, records: readonly RecordDraft[]): Promise<void> {
  await using client = await KafkaClient.connect(leader.port)
  for (let from = 0; from < records.length; from += 100) {
    const batch = buildBatch(records.slice(from, from + 100), { baseTimestamp: Date.now() })
    await eventually(waitMs, 'a write', async () => (await client.produce('orders', 0, batch)).error === 'NONE')
  }
}

const writeValues = (leader: Tidelog, values: readonly string[]) =>
  write(
    leader,
    values.map(value => ({ value })),
  )

const trim = (node: Tidelog, before: number) =>
  cliAt(node).text(['topic', 'trim', 'orders', '--before', `${before}`, '--yes'])

async function chainOf(node: Tidelog, topic: string): Promise<Chain> {
  return (await json<{ partitions: Chain[] }>(node.httpPort, `/api/v1/topics/${topic}/segments`)).partitions[0] as Chain
}

/** Returns when the node's metadata has another first segment than before `cause`. */
async function untilReplaced(node: Tidelog, cause: () => Promise<unknown>): Promise<void> {
  const first = async () => (await chainOf(node, 'orders')).segments[0]?.id
  const before = await first()
  await cause()
  await eventually(waitMs, 'a new first segment', async () => (await first()) !== before, 100)
}

/** Sends a request to the group's coordinator, until `request` returns a result. */
function atCoordinator<T>(node: Tidelog, group: string, request: (client: KafkaClient) => Promise<T | false>) {
  return eventually(waitMs, `the coordinator of ${group}`, async () => {
    await using any = await KafkaClient.connect(node.port)
    const [found] =
      (await any.call(apis.findCoordinator, 4, { keyType: 0, coordinatorKeys: [group] })).coordinators ?? []
    if (found?.errorCode !== 0) return false
    await using coordinator = await KafkaClient.connect(found.port)
    return await request(coordinator)
  })
}

function commit(node: Tidelog, groupId: string, offset: number, committedMetadata = '') {
  const partitions = [{ partitionIndex: 0, committedOffset: offset as Offset, committedMetadata }]
  const request = { groupId, memberId: '', topics: [{ name: 'orders', partitions }] }
  return atCoordinator(node, groupId, async client => {
    return (await client.call(apis.offsetCommit, 8, request)).topics[0]?.partitions[0]?.errorCode === 0
  })
}

async function committed(node: Tidelog, groupId: string): Promise<number> {
  const groups = [{ groupId, topics: [{ name: 'orders', partitionIndexes: [0] }] }]
  const found = await atCoordinator(node, groupId, async client => {
    const partition = (await client.call(apis.offsetFetch, 8, { groups })).groups?.[0]?.topics[0]?.partitions[0]
    return partition?.errorCode === 0 && partition
  })
  return found.committedOffset
}
