/** Compaction where partitions have several copies: the leader makes the new segment, and others have it before the old ones go. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { TidelogError } from '../../base/errors.ts'
import type { NodeId, Offset, SegmentId } from '../../base/ids.ts'
import { flattenRope, ropeOf } from '../../base/rope.ts'
import { decodeRecords } from '../../broker/records/decode-records.ts'
import { machineClock } from '../../broker/testing/engine-broker.ts'
import { EngineCluster } from '../../broker/testing/engine-cluster.ts'
import { inlineCompute } from '../../broker/testing/inline-compute.ts'
import type { Command } from '../../cluster/commands.ts'
import { folderOfPartition, segmentPath } from '../../log/disk/paths.ts'
import type { PartitionLog } from '../../log/partition-log.ts'
import { apis } from '../../wire/api-keys.ts'
import { buildBatch } from '../../wire/build-batch.ts'
import { buildMarker } from '../../wire/control-batch.ts'
import { readBatchHeader } from '../../wire/record-batch.ts'
import type { PartitionApi } from '../api/storage.ts'

const configs = {
  'cleanup.policy': 'compact',
  'min.cleanable.dirty.ratio': '0',
  'file.delete.delay.ms': '0',
  'min.insync.replicas': '2',
}

async function readAll(partition: PartitionApi): Promise<string[]> {
  const found: string[] = []
  for (let next = 0 as Offset; next < partition.highWatermark; ) {
    const { error, records } = await partition.read({ from: next, bytesMax: 1000, minOne: true })
    assert.equal(error, 'NONE')
    const decoded = await decodeRecords(records, next, inlineCompute, { recordsMax: 1e6, bytesMax: 1e6 })
    for (const { offset, key, value } of decoded.records) found.push(`${offset} ${key}=${value}`)
    next = decoded.next
  }
  return found
}

/** A compacted topic with three copies, somebody who leads it, and what he is asked for. */
async function makeTable(cluster: EngineCluster) {
  // Before that the cluster needs each of two, or the first alone.
  // Raft's leader does not lead it, so that who does can be cut off from what is agreed on.
  const raftLeader = cluster.node(1).engine.node.leader as NodeId
  const ids = [1, 2, 3] as NodeId[]
  const assignments = [[...ids.filter(one => one !== raftLeader), raftLeader]]
  const spec = {
    name: 't',
    partitions: 1,
    replicationFactor: 3,
    assignments,
    configs: new Map(Object.entries(configs)),
  }
  const made = await cluster.node(1).engine.createTopic(spec)
  assert.ok(made.error === 'NONE')
  const topicId = made.topic.id
  const partitionAt = (id: number) => cluster.node(id).engine.topicByName('t')?.partitions[0]
  await cluster.until('somebody leads everywhere', () => ids.every(id => (partitionAt(id)?.leader ?? -1) > 0))
  const leaderId = partitionAt(1)?.leader as NodeId
  const leader = partitionAt(leaderId) as PartitionApi
  await cluster.until('the leader is ready', () => leader.isReady)
  const { engine } = cluster.node(leaderId)
  let producers = 0
  const append = async (key: string, value: string) => {
    // Each is its producer's newest, of which the header stays.
    const producer = { producerId: producers++, producerEpoch: 0, baseSequence: 0 }
    const bytes = buildBatch([{ key, value, timestampMs: Date.now() }], producer)
    const outcome = await leader.append({ header: readBatchHeader(bytes), bytes: ropeOf(bytes) }, -1)
    assert.equal(outcome.error, 'NONE')
  }
  const seal = () => engine.seal(topicId, 0)
  const chain = () => engine.node.metadata.partition({ topicId, index: 0 })?.chain ?? []
  const untilAllHaveAll = () =>
    cluster.until('all have all', () => chain().every(({ complete }) => complete === null || complete.length === 3))
  /**
   * Seals three segments; the last seal lets compaction merge the first two. A seal needs only two replicas, and the
   * leader sends the merged segment only to nodes that have the old ones, so the last seal waits for the third replica.
   */
  const sealThree = async (beforeLastSeal = () => {}) => {
    for (const value of ['1', '2', '3']) {
      for (const key of ['a', 'b', value]) await append(key, value)
      if (value === '3') await untilAllHaveAll().then(beforeLastSeal)
      await seal()
    }
  }
  return { id: topicId, engine, leader, leaderId, partitionAt, append, seal, chain, untilAllHaveAll, sealThree }
}

for (const isOneSilent of [false, true]) {
  test(`a compacted segment reaches ${isOneSilent ? 'two replicas, and the third when its node is back' : 'all three replicas'}`, async () => {
    await using cluster = await EngineCluster.start(3, { set: { 'log.cleaner.backoff.ms': '5' } })
    const { id, engine, leader, leaderId, partitionAt, append, chain, sealThree } = await makeTable(cluster)
    const ids = [1, 2, 3]
    const other = ids.find(one => one !== leaderId && one !== engine.node.leader) as number
    await sealThree(() => isOneSilent && cluster.silent.add(other))
    await append('c', 'x')
    await cluster.until('two segments became one', () => leader.segments().length === 3)
    const left = ['2 1=1', '3 a=2', '4 b=2', '5 2=2', '6 a=3', '7 b=3', '8 3=3', '9 c=x']
    assert.deepEqual(await readAll(leader), left)
    cluster.silent.clear()
    await cluster.until('all have it', () => chain()[0]?.complete?.length === 3)
    for (const one of ids) {
      await cluster.until(`node ${one} has nothing else`, () => {
        const known = cluster.node(one).engine.node.metadata.partition({ topicId: id, index: 0 })?.chain ?? []
        const replicas = (partitionAt(one) as unknown as { log: { replicas: readonly { id: number }[] } }).log.replicas
        return replicas.length === known.length && replicas.every((replica, i) => replica.id === known[i]?.id)
      })
      const partition = partitionAt(one) as PartitionApi
      assert.deepEqual(await readAll(partition), left)
      const { records } = await partition.read({ from: 1 as Offset, bytesMax: 1, minOne: true, isOfReplica: true })
      const { producerId, recordCount } = readBatchHeader(flattenRope(records))
      assert.deepEqual([producerId, recordCount], [1, 0])
    }
  })
}

test('a new leader that copied its replica late compacts away aborted records, not committed ones', async () => {
  await using cluster = await EngineCluster.start(3, { set: { 'log.cleaner.backoff.ms': '5' } })
  const { id, engine, leader, leaderId, partitionAt, append, seal, chain, untilAllHaveAll } = await makeTable(cluster)
  const late = [1, 2, 3].find(one => one !== leaderId && one !== engine.node.leader) as number
  const producer = { producerId: 1000, producerEpoch: 0 }
  const transact = async (to: PartitionApi, key: string, baseSequence: number, isCommit: boolean) => {
    const records = buildBatch([{ key, value: 'x' }], { ...producer, baseSequence, transactional: true })
    for (const bytes of [records, buildMarker({ isCommit, coordinatorEpoch: 0 }, producer, Date.now())])
      assert.equal((await to.append({ header: readBatchHeader(bytes), bytes: ropeOf(bytes) }, -1)).error, 'NONE')
  }
  await transact(leader, 'aborted', 0, false)
  await seal()
  await append('a', '1')
  cluster.silent.add(late)
  await seal()
  await cluster.until('it is compacted', () => chain()[0]?.sealReason === 'compaction')
  const compactAbove = async (ratio: string) => {
    const all = new Map(Object.entries({ ...configs, 'min.cleanable.dirty.ratio': ratio }))
    assert.equal(await engine.configureTopic(id, engine.topicByName('t')?.version ?? 0, all), 'NONE')
  }
  await compactAbove('1')
  cluster.silent.clear()
  await untilAllHaveAll()
  const replicas = [late, ...[1, 2, 3].filter(one => one !== late)]
  const topics = [{ name: 't', partitions: [{ partitionIndex: 0, replicas }] }]
  await cluster.node(1).ask(apis.alterPartitionReassignments, 1, { topics, timeoutMs: 5000 })
  const next = partitionAt(late) as PartitionApi
  await cluster.until('the late one leads', () => next.leader === late && next.isReady)
  // It has made the seal file of its copy itself, which so tells of the abort.
  assert.equal((await next.abortedIn(0 as Offset, 1 as Offset)).length, 1)
  const committedAt = next.highWatermark
  await transact(next, 'committed', 1, true)
  await transact(next, 'committed', 2, false)
  await cluster.node(late).engine.seal(id, 0)
  await transact(next, 'newest', 3, true)
  await cluster.node(late).engine.seal(id, 0)
  await compactAbove('0')
  const isCompacted = () =>
    chain().some(({ sealReason, end }) => sealReason === 'compaction' && (end ?? 0) > committedAt)
  await cluster.until('that is compacted, too', isCompacted)
  assert.deepEqual(await readAll(next), ['2 a=1', `${committedAt} committed=x`, `${committedAt + 4} newest=x`])
})

test('a node that stops responding does not block compaction, even if it had every segment', async () => {
  await using cluster = await EngineCluster.start(3, { set: { 'log.cleaner.backoff.ms': '5' } })
  const { engine, leader, leaderId, append, sealThree } = await makeTable(cluster)
  const cutOff = [1, 2, 3].find(one => one !== leaderId && one !== engine.node.leader) as number
  cluster.losesCalls = true
  await sealThree(() => cluster.silent.add(cutOff))
  await append('c', 'x')
  // What the silent one is asked is under way all that time.
  await cluster.until('two segments became one', () => leader.segments().length === 3)
  cluster.silent.clear()
})

for (const isAskedLate of [false, true]) {
  test(`a node that missed a compaction ${isAskedLate ? 'and is asked to confirm it too late ' : ''}keeps its later copy`, async () => {
    let skippedMs = 0
    const clockOf = () => ({ ...machineClock, monotonicMs: () => machineClock.monotonicMs() + skippedMs })
    await using cluster = await EngineCluster.start(3, { set: { 'log.cleaner.backoff.ms': '5' }, clockOf })
    const { id, engine, leaderId, partitionAt, chain, sealThree } = await makeTable(cluster)
    const late = cluster.node([1, 2, 3].find(one => one !== leaderId && one !== engine.node.leader) as number)
    const { received } = late.engine.compactor
    const vouch = received.vouch.bind(received)
    const unanswered: Parameters<typeof vouch>[] = []
    received.vouch = async (...asked) => {
      unanswered.push(asked)
      return null
    }
    await sealThree()
    const first = () => chain()[0]
    const folder = folderOfPartition(id, 0)
    const filesOfFirst = async () => (await late.disk.list(folder)).filter(name => name.includes(`.${first()?.id}.`))
    // An earlier round may have compacted the oldest segment alone.
    const askedOfFirst = () => unanswered.filter(([staged]) => staged.id === first()?.id)
    await cluster.until(
      'it has copied the compacted segment',
      () => askedOfFirst().length > 0 && chain().length === 3 && first()?.complete?.length === 3,
    )
    const { log } = partitionAt(late.engine.nodeId) as unknown as { log: PartitionLog }
    await cluster.until('its replica has a seal file', () =>
      log.replicas.some(replica => replica.id === first()?.id && replica.isFlushed),
    )
    if (isAskedLate) for (const asked of askedOfFirst()) assert.equal(await vouch(...asked), null)
    skippedMs = 61_000
    await received.sweep()
    assert.deepEqual((await filesOfFirst()).map(name => name.replace(/^[\d.]+/, '')).sort(), ['log', 'seal'])
  })
}

test('a leader keeps its compacted segment if the metadata update commits but its response is lost', async () => {
  await using cluster = await EngineCluster.start(3, { set: { 'log.cleaner.backoff.ms': '5' } })
  const { id, engine, leaderId, append, seal } = await makeTable(cluster)
  const { node } = engine
  const { disk } = cluster.node(leaderId)
  const others = cluster.node(node.leader as number).engine.node
  const { propose } = node
  const asked: Command['do'][] = []
  let named = 0
  node.propose = async command => {
    asked.push(command.do)
    if (command.do !== 'replaceSealed' || named > 0) return propose.call(node, command)
    cluster.silent.add(leaderId)
    const outcome = await others.propose(command)
    // Another command for the partition may have come first.
    if (!outcome.ok) {
      cluster.silent.clear()
      return outcome
    }
    named = command.compacted.id as number
    throw new TidelogError('TIMED_OUT', 'nobody answers')
  }
  for (const value of ['1', '2', '3']) {
    for (const key of ['a', 'b', value]) await append(key, value)
    await seal()
  }
  await cluster.until('it has asked once more', () => named > 0 && asked.at(-1) !== 'replaceSealed', 20_000)
  cluster.silent.clear()
  const compacted = () => node.metadata.partition({ topicId: id, index: 0 })?.chain.find(one => one.id === named)
  await cluster.until('it has heard of it', () => compacted() !== undefined)
  const path = segmentPath(folderOfPartition(id, 0), { id: named as SegmentId, base: 0 as Offset })
  assert.ok(compacted()?.complete?.includes(leaderId))
  assert.ok(disk.files.file(`${path}.log`).size > 0)
})
