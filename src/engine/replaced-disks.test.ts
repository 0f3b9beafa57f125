/** Health, the ISR and readers while disks are replaced: with patience, and without. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type NodeId, offset } from '../base/ids.ts'
import { giveUpApi } from '../broker/internal/messages.ts'
import { readCommitted, transactionalBatch } from '../broker/testing/committed-reader.ts'
import { errorIn } from '../broker/testing/test-broker.ts'
import type { PeerMessage } from '../node/peer-messages.ts'
import { recoverClusterApi } from '../restore/requests.ts'
import { apis } from '../wire/api-keys.ts'
import { whyNotCaughtUp } from './health/cluster-view.ts'
import { noNextRecord } from './partition/next-record-time.ts'
import type { Partition } from './partition/partition.ts'
import { OperatedCluster } from './testing/health.ts'

const codesOf = (findings: readonly { readonly code: string }[]) => findings.map(({ code }) => code)

/** As Metadata and DescribeTopicPartitions tell it. */
async function isrAt(world: OperatedCluster, at: number, name: string): Promise<number[]> {
  const { ask } = world.cluster.node(at)
  const [first, second] = await Promise.all([
    ask(apis.metadata, 9, { topics: [{ name }] }),
    ask(apis.describeTopicPartitions, 0, { topics: [{ name }], responsePartitionLimit: 10, cursor: null }),
  ])
  const isr = first.topics[0]?.partitions[0]?.isrNodes ?? []
  assert.deepEqual(second.topics[0]?.partitions[0]?.isrNodes ?? [], isr)
  return isr.toSorted()
}

async function fetchError(world: OperatedCluster, topic: string, fetchOffset: number, isolationLevel = 0) {
  const topics = [{ topic, partitions: [{ partition: 0, fetchOffset, partitionMaxBytes: 1000 }] }]
  const { ask } = await world.leaderOf(topic)
  const { responses } = await ask(apis.fetch, 11, { maxWaitMs: 0, minBytes: 1, maxBytes: 1000, isolationLevel, topics })
  return errorIn(responses[0]?.partitions[0])
}

const read = async (world: OperatedCluster, topic: string, from = 0) =>
  (await readCommitted(await world.leaderOf(topic), topic, from)).values

/** Waits only until the node votes and has the open segments: what 0.2.0 called healthy. */
async function replaceImpatiently(world: OperatedCluster, id: number): Promise<void> {
  await world.replaceDisk(id)
  const isOpenWhole = () =>
    world.any.engine
      .topics()
      .flatMap(({ partitions }) => partitions)
      .every(({ leader, redundancy }) => leader >= 0 && redundancy.acknowledging.length === redundancy.wanted)
  const isMember = (at: number) =>
    !codesOf(world.view(at).problems).some(code => /^(NOT_VOTING|METADATA|NODE)/.test(code))
  await world.until(`node ${id} takes part`, () => world.cluster.running.every(isMember) && isOpenWhole())
}

test('a node with a replaced disk is neither healthy nor in the ISR until it has every sealed segment', async () => {
  await using world = await OperatedCluster.start(3)
  await world.create('t', 3)
  await world.write('t', ['a'], ['b'], ['c'])
  await world.untilHealthy()
  const bytes = world
    .partition('t')
    .segments()
    .reduce((sum, segment) => sum + segment.bytes, 0)
  world.holdCopies(true)
  await world.replaceDisk(3)
  for (let turn = 0; turn < 30; turn++) {
    for (const at of [3, 1, 2]) {
      assert.notEqual(world.view(at).status, 'healthy', `node ${at}`)
      assert.ok(!(await isrAt(world, at, 't')).includes(3), `node ${at}`)
    }
    assert.notDeepEqual(whyNotCaughtUp(world.view(3), 3 as NodeId), [])
    await world.wait(turn * 10)
  }
  const { status, problems, missingBytes, nodes } = await world.health(3)
  const message = `node 3 is catching up: 1 partition lacks its replica so far, ${bytes} B to copy`
  assert.deepEqual([status, problems], ['degraded', [{ code: 'CATCHING_UP', message }]])
  assert.deepEqual([missingBytes, nodes.map(node => node.behindBytes)], [bytes, [0, 0, bytes]])
  assert.deepEqual(await isrAt(world, 3, 't'), [1, 2])
  assert.deepEqual(whyNotCaughtUp(world.view(1), 1 as NodeId), [])
  assert.equal(await world.produce('t', ['d']), 'NONE')

  world.holdCopies(false)
  await world.until('node 3 has caught up', () => whyNotCaughtUp(world.view(3), 3 as NodeId).length === 0)
  assert.deepEqual(await isrAt(world, 3, 't'), [1, 2, 3])
  for (const id of [1, 2]) {
    await world.until('healthy', async () => (await world.health()).status === 'healthy')
    await world.replaceDisk(id)
  }
  await world.untilHealthy()
  assert.deepEqual(await read(world, 't'), ['a', 'b', 'c', 'd'])
})

test('a newly copied replica counts as complete only once it is flushed to its segment file', async () => {
  await using world = await OperatedCluster.start(3)
  await world.create('t', 3)
  await world.write('t', ...Array.from({ length: 20 }, () => ['a']))
  await world.replaceDisk(3)
  const { engine } = world.cluster.node(3)
  const early = new Set<number>()
  engine.onChange(() => {
    const partition = engine.topicByName('t')?.partitions[0] as Partition | undefined
    const counted = partition?.segments().filter(({ copies }) => copies.includes(engine.nodeId)) ?? []
    for (const { id, end, isFlushed } of partition?.log.replicas ?? []) {
      if (end !== null && !isFlushed && counted.some(one => one.id === id)) early.add(id)
    }
  })
  await world.untilHealthy()
  assert.deepEqual([...early], [])
})

test('a segment is recovered from its last replica, even if that one was never recorded as complete', async () => {
  await using world = await OperatedCluster.start(4)
  await world.create('t', [2, 3, 4])
  const isRepair = (message: PeerMessage) => message.type === 'order' && message.event.type === 'repair'
  world.cluster.drops = (_to, message, from) =>
    isRepair(message) ||
    (from === 4 && (message.type === 'acks' || (message.type === 'chain' && message.message.type === 'ack')))
  await world.write('t', ['a'])
  world.cluster.drops = (_to, message) => isRepair(message)
  for (const id of [2, 3]) await replaceImpatiently(world, id)
  assert.equal(world.view().withLostRecords, 1)
  world.cluster.drops = () => false
  await world.untilHealthy()
  assert.deepEqual(await read(world, 't'), ['a'])
})

test('a node whose metadata is behind does not report healthy', async () => {
  await using world = await OperatedCluster.start(3)
  const follower = world.cluster.running.find(id => id !== world.view().controller) as NodeId
  world.cluster.drops = (to, { type }) => to === follower && type === 'commit'
  assert.deepEqual(codesOf((await world.health(follower)).problems), ['METADATA_BEHIND'])
})

test('a reassignment keeps the old replica in the ISR until the new one is complete', async () => {
  await using world = await OperatedCluster.start(3)
  await world.create('t', [1, 2])
  await world.write('t', ['a'], ['b'])
  world.holdCopies(true)
  await world.any.engine.reassign(world.topic('t').id, [{ partition: 0, replicas: [1, 3] as NodeId[] }])
  await world.until('node 3 has the open segment', () =>
    world.partition('t').redundancy.acknowledging.includes(3 as NodeId),
  )
  const { status, notes } = await world.health()
  assert.deepEqual([status, await isrAt(world, 1, 't')], ['healthy', [1, 2]])
  assert.match(notes[0]?.message ?? '', /^1 partition is being reassigned, \d+ B to copy$/)
  world.holdCopies(false)
  await world.until('it has arrived', () => world.partition('t').move === null)
  assert.deepEqual(await isrAt(world, 1, 't'), [1, 3])
})

test('records that have lost all replicas are reported, and reads fail until the loss is accepted', async () => {
  await using world = await OperatedCluster.start(3)
  await world.create('t', 3)
  await world.create('u', 3)
  await world.write('t', ['a', 'b'], ['c'])
  await world.write('u', ['x'])
  world.holdCopies(true)
  for (const id of [1, 2, 3]) await replaceImpatiently(world, id)
  world.holdCopies(false)
  for (const at of world.cluster.running) {
    const { status, problems, lost } = await world.health(at)
    assert.deepEqual([status, codesOf(problems)], ['failing', ['RECORDS_LOST']])
    assert.match(problems[0]?.message ?? '', /offsets 0 to 2 of t-0, offsets 0 to 0 of u-0/)
    assert.deepEqual(
      lost.map(({ topic, base, end }) => [topic, base, end]),
      [
        ['t', 0, 3],
        ['u', 0, 1],
      ],
    )
  }
  assert.equal(await fetchError(world, 't', 1), 'CORRUPT_MESSAGE')
  await world.until('it is logged', () => world.events.some(({ event }) => event === 'records lost'))

  assert.deepEqual(await giveUp(world, null, false), ['t 0..3 lost', 'u 0..1 lost'])
  assert.deepEqual(await giveUp(world, 't', true), ['t 0..3 given up'])
  assert.equal(await fetchError(world, 'u', 0), 'CORRUPT_MESSAGE')
  // A reader comes to the end of the log, though no record is behind the gap yet.
  assert.deepEqual(await read(world, 't'), [])
  assert.equal(await world.produce('t', ['d']), 'NONE')
  assert.deepEqual([await read(world, 't'), await read(world, 't', 2)], [['d'], ['d']])
  const found = await (await world.leaderOf('t')).engine.topicByName('t')?.partitions[0]?.findByTime(0)
  assert.equal(found?.offset, 3)
  assert.deepEqual(await giveUp(world, null, true), ['u 0..1 given up'])
  await world.untilHealthy()
})

test('an aborted transaction stays hidden after an operator accepts the loss of its marker', async () => {
  await using world = await OperatedCluster.start(3)
  await world.create('t', 3)
  const append = async (producerId: number, value: string) => {
    const partition = world.partition('t', (await world.leaderOf('t')).engine.nodeId)
    assert.equal(
      (await partition.append(transactionalBatch({ producerId, baseSequence: 0, values: [value] }), -1)).error,
      'NONE',
    )
    return (isCommit: boolean) =>
      partition.appendMarker({ producerId, producerEpoch: 0, coordinatorEpoch: 0, isCommit })
  }
  await (await append(1, 'committed'))(true)
  const end = await append(2, 'aborted')
  await world.seal('t')
  await end(false)
  await world.write('t', ['lost'], ['behind'])
  const lost = world.partition('t').segments()[1]?.id
  world.cluster.drops = (_to, told) =>
    told.type === 'chain' && told.message.type === 'read' && told.message.segment === lost
  for (const id of [1, 2, 3]) {
    await replaceImpatiently(world, id)
    const others = () =>
      world
        .partition('t')
        .segments()
        .filter(segment => segment.id !== lost)
    await world.until('the others are copied', () => others().every(({ copies }) => copies.length === 3))
  }
  assert.equal(await fetchError(world, 't', 0, 1), 'CORRUPT_MESSAGE')
  assert.deepEqual(await giveUp(world, 't', true), ['t 3..5 given up'])
  assert.deepEqual(await read(world, 't'), ['committed', 'behind'])
})

test('a group coordinator refuses commits until an operator accepts the loss of its old offsets', async () => {
  await using world = await OperatedCluster.start(3)
  const offsets = '__consumer_offsets'
  await world.any.ask(apis.findCoordinator, 1, { key: 'g', keyType: 0 })
  await world.create('t', 3)
  const commit = async () => {
    const topics = [{ name: 't', partitions: [{ partitionIndex: 0, committedOffset: 7, committedMetadata: '' }] }]
    const asked = { groupId: 'g', generationIdOrMemberEpoch: -1, memberId: '', topics }
    return errorIn((await (await world.leaderOf(offsets)).ask(apis.offsetCommit, 5, asked)).topics[0]?.partitions[0])
  }
  await world.until('it is committed', async () => (await commit()) === 'NONE')
  await world.seal(offsets)
  const lost = world.partition(offsets).segments()[0]?.id
  // A later segment, for the next writer to learn the producers from.
  await commit()
  await world.seal(offsets)
  world.cluster.drops = (_to, told) =>
    told.type === 'chain' && told.message.type === 'read' && told.message.segment === lost
  for (const id of [1, 2, 3]) {
    await replaceImpatiently(world, id)
    await world.until('the later one is copied', () => world.partition(offsets).segments()[1]?.copies.length === 3)
  }
  await world.cluster.stop((await world.leaderOf(offsets)).engine.nodeId)
  await world.wait(1000)
  assert.equal(await commit(), 'COORDINATOR_LOAD_IN_PROGRESS')
  assert.deepEqual(await giveUp(world, offsets, true), [`${offsets} 0..1 given up`])
  await world.until('it is committed', async () => (await commit()) === 'NONE')
})

test('health suggests `cluster recover` for a lost open segment, whose dry run lists the lost offsets', async () => {
  await using world = await OperatedCluster.start(3)
  await world.create('frail', [2])
  await world.write('frail', ['a', 'b'])
  assert.equal(await world.produce('frail', ['c']), 'NONE')
  await world.replaceDisk(2)
  const command = /run tidelog cluster recover --topic frail --partition 0$/
  await world.until('it is named', () => world.view().problems.some(({ message }) => command.test(message)))
  const recover = (topic: string | null) =>
    world.any.ask(recoverClusterApi, 0, { topic, partition: -1, isAccepted: false, missingNodes: [] })
  assert.match((await recover(null)).refusal ?? '', command)
  assert.deepEqual(
    (await recover('frail')).losses.map(({ kind, from, to }) => [kind, from, to]),
    [
      ['lost', 0, 2],
      ['lost', 2, -1],
    ],
  )
})

test('a consumer has no next record if all later records were lost and the loss was accepted', async () => {
  await using world = await OperatedCluster.start(3)
  await world.create('frail', [2])
  await world.write('frail', ['a', 'b'])
  await world.replaceDisk(2)
  await world.until('the loss is known', async () => (await giveUp(world, 'frail', false)).length > 0)
  await giveUp(world, 'frail', true)
  await world.any.ask(recoverClusterApi, 0, { topic: 'frail', partition: 0, isAccepted: true, missingNodes: [] })
  const partition = world.partition('frail', (await world.leaderOf('frail')).engine.nodeId)
  await world.until('the leader knows the end', () => partition.isReady && partition.highWatermark >= 2)
  assert.equal(await partition.timeOf(offset(1)), noNextRecord)
})

async function giveUp(world: OperatedCluster, topic: string | null, acceptsLoss: boolean): Promise<string[]> {
  const told = await world.any.ask(giveUpApi, 0, { topic, partition: -1, acceptsLoss })
  assert.equal(errorIn(told), 'NONE')
  for (const id of world.cluster.running) await world.cluster.node(id).engine.catchUp()
  return told.ranges.map(one => `${one.topic} ${one.start}..${one.end} ${one.isGivenUp ? 'given up' : 'lost'}`)
}
