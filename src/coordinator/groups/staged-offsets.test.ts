/** Offsets committed in transactions: staged by their producers, through restarts, moves and deletions, until a marker comes. */
import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { noTopicId } from '../../base/ids.ts'
import { Prng } from '../../base/prng.ts'
import { ScriptedCluster } from '../../broker/testing/scripted-cluster.ts'
import { settle } from '../../broker/testing/test-broker.ts'
import { TestStorage } from '../../broker/testing/test-storage.ts'
import { brokerConfigs } from '../../config/configs.ts'
import { offsetsTopicName } from '../../config/topic-names.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { partitionFor } from '../state/topic-manager.ts'
import { type CoordinatorBounds, GroupCoordinator } from './coordinator.ts'
import type { CommitRequest, StageRequest } from './model/requests.ts'

const producer = { producerId: 7, producerEpoch: 2 }
const commit = { ...producer, coordinatorEpoch: 0, isCommit: true }
const abort = { ...commit, isCommit: false }
const isIn = async (): Promise<KafkaErrorName> => 'NONE'

function request(at: number, changes: Partial<CommitRequest> = {}): CommitRequest {
  const place = { topic: 'tides', topicId: noTopicId, partition: 0 }
  const offsets = [{ ...place, offset: at, leaderEpoch: -1, metadata: '' }]
  return { groupId: 'g', generation: -1, memberId: '', instanceId: null, offsets, retentionMs: -1, ...changes }
}

const staged = (at: number, changes: Partial<StageRequest> = {}): StageRequest => ({
  ...request(at),
  producer,
  ...changes,
})

/** `new` stands for an offset that an open transaction may change. */
async function offsetsIn(groups: GroupCoordinator, partitions = [0], requireStable = true) {
  const asked = partitions.map(partition => ({ topic: 'tides', partition }))
  const question = { groupId: 'g', memberId: null, memberEpoch: -1, partitions: asked, requireStable }
  const { error, partitions: found } = await groups.fetchOffsets(question)
  assert.equal(error, 'NONE')
  return found.map(({ offset, error }) => (error === 'UNSTABLE_OFFSET_COMMIT' ? 'unstable' : offset))
}

async function scene(bounds: Partial<CoordinatorBounds> = {}) {
  const clock = new ManualClock()
  const configs = brokerConfigs({ 'offsets.topic.num.partitions': '2' })
  const storage = await TestStorage.open(clock, configs)
  await storage.add('tides', 2)
  const start = () => new GroupCoordinator({ storage, clock, random: new Prng(1), configs, bounds })
  const log = () => storage.topicByName(offsetsTopicName)!.partitions[partitionFor('g', 2)]!
  /** The coordinator that takes over from another. */
  const after = async (groups: GroupCoordinator) => {
    await groups.close()
    const next = start()
    while (!(await isLoaded(next))) await clock.run(1)
    return next
  }
  return { clock, storage, log, start, after }
}

async function isLoaded(groups: GroupCoordinator): Promise<boolean> {
  const listing = groups.list()
  await settle()
  return (await Promise.race([listing, settle().then(() => null)]))?.error === 'NONE'
}

describe('offsets committed in a transaction', () => {
  test('take effect only when the transaction commits, even if the group coordinator restarts in between', async () => {
    const { start, after } = await scene()
    let groups = start()
    const partition = (await groups.partitionOf('g'))!
    assert.deepEqual((await groups.commit(request(1))).errors, ['NONE'])
    for (const [marker, at, holds] of [
      [commit, 5, 5],
      [abort, 6, 5],
      [commit, 7, 7],
    ] as const) {
      groups = await after(groups)
      assert.deepEqual((await groups.stage(staged(at), isIn)).errors, ['NONE'])
      assert.deepEqual(await offsetsIn(groups), ['unstable'])
      groups = await after(groups)
      assert.deepEqual(await offsetsIn(groups), ['unstable'])
      assert.equal(await groups.appendMarker(partition, marker), 'NONE')
      assert.deepEqual(await offsetsIn(groups), [holds])
      groups = await after(groups)
      assert.deepEqual(await offsetsIn(groups), [holds])
    }
  })

  test('stay pending through repeated compactions of __consumer_offsets', async () => {
    const { start, after, log } = await scene({ rewriteBytesMin: 3000 })
    let groups = start()
    const partition = (await groups.partitionOf('g'))!
    assert.deepEqual((await groups.stage(staged(5), isIn)).errors, ['NONE'])
    for (let round = 0; round < 3; round++) {
      const before = log().logStartOffset
      for (let at = 0; log().logStartOffset === before; at++) {
        assert.ok(at < 1000, 'the log is rewritten')
        await groups.commit(request(at, { groupId: 'g', offsets: [{ ...request(at).offsets[0]!, partition: 1 }] }))
      }
      groups = await after(groups)
      assert.deepEqual((await offsetsIn(groups))[0], 'unstable')
    }
    assert.equal(await groups.appendMarker(partition, commit), 'NONE')
    assert.deepEqual(await offsetsIn(groups), [5])
    assert.deepEqual(await offsetsIn(await after(groups)), [5])
  })

  test('are verified with the transaction coordinator only at the first offset commit of the transaction', async () => {
    const { start } = await scene()
    const groups = start()
    const partition = (await groups.partitionOf('g'))!
    const asked: number[] = []
    const verify = (answer: KafkaErrorName) => async (of: number) => {
      asked.push(of)
      return answer
    }
    assert.deepEqual((await groups.stage(staged(1), verify('INVALID_TXN_STATE'))).errors, ['INVALID_TXN_STATE'])
    assert.deepEqual(await offsetsIn(groups), [-1], 'what belongs to no transaction is not staged')
    assert.deepEqual((await groups.stage(staged(1), verify('NONE'))).errors, ['NONE'])
    assert.deepEqual((await groups.stage(staged(2), verify('INVALID_TXN_STATE'))).errors, ['NONE'])
    assert.deepEqual(asked, [partition, partition])
    await groups.appendMarker(partition, commit)
    assert.deepEqual((await groups.stage(staged(3), verify('INVALID_TXN_STATE'))).errors, ['INVALID_TXN_STATE'])
    const next = staged(3, { producer: { ...producer, producerEpoch: 3 } })
    assert.deepEqual((await groups.stage(next, verify('INVALID_PRODUCER_EPOCH'))).errors, ['INVALID_PRODUCER_EPOCH'])
    assert.deepEqual(await offsetsIn(groups), [2])
  })

  test("are verified again if the transaction's end marker arrives during their verification", async () => {
    const { start, log } = await scene()
    const groups = start()
    const partition = (await groups.partitionOf('g'))!
    const answers = [Promise.withResolvers<KafkaErrorName>(), Promise.withResolvers<KafkaErrorName>()]
    let asked = 0
    const staging = groups.stage(staged(1), () => answers[asked++]!.promise)
    await settle()
    assert.equal(await groups.appendMarker(partition, abort), 'NONE')
    answers[0]!.resolve('NONE')
    await settle()
    assert.equal(asked, 2)
    answers[1]!.resolve('TRANSACTION_ABORTABLE')
    assert.deepEqual((await staging).errors, ['TRANSACTION_ABORTABLE'])
    assert.equal(log().openTransaction(producer.producerId), null)
    // Nor while the marker is on its way.
    await groups.stage(staged(2), isIn)
    log().hold()
    const ending = groups.appendMarker(partition, commit)
    await settle()
    assert.deepEqual((await groups.stage(staged(3), async () => 'INVALID_TXN_STATE')).errors, ['INVALID_TXN_STATE'])
    log().release()
    assert.equal(await ending, 'NONE')
    assert.deepEqual(await offsetsIn(groups), [2])
  })

  test("are not verified again after the previous transaction's late marker (transaction version 2)", async () => {
    // A marker with a higher epoch ends this very transaction. The coordinator is asked again, and the log fences the producer.
    for (const [higher, questions, error] of [
      [0, 1, 'NONE'],
      [1, 2, 'INVALID_PRODUCER_EPOCH'],
    ] as const) {
      const groups = (await scene()).start()
      const partition = (await groups.partitionOf('g'))!
      const marker = { ...abort, producerEpoch: producer.producerEpoch + higher, transactionVersion: 2 }
      let asked = 0
      const { errors } = await groups.stage(staged(1), async () => {
        if (++asked === 1) await groups.appendMarker(partition, marker)
        return 'NONE'
      })
      assert.deepEqual([errors, asked], [[error], questions])
    }
  })

  test('survive a deletion of their group during the commit, while its other offsets are deleted', async () => {
    const { start, log } = await scene()
    const groups = start()
    const partition = (await groups.partitionOf('g'))!
    const [place] = request(1).offsets
    await groups.commit(request(1, { offsets: [{ ...place!, partition: 1 }] }))
    await groups.stage(staged(5), isIn)
    log().hold()
    const ending = groups.appendMarker(partition, commit)
    await settle()
    const deleting = groups.deleteGroup('g')
    await settle()
    log().release()
    assert.equal(await ending, 'NONE')
    assert.equal((await deleting).error, 'NONE')
    assert.deepEqual(await offsetsIn(groups, [0, 1]), [5, -1])
    assert.deepEqual((await groups.commit(request(6))).errors, ['NONE'])
  })

  test('are dropped when the transaction commits if their topic was deleted meanwhile', async () => {
    const { storage, start, after } = await scene()
    const groups = start()
    const partition = (await groups.partitionOf('g'))!
    const { id } = storage.topicByName('tides')!
    await groups.stage(staged(5, { offsets: [{ ...request(5).offsets[0]!, topicId: id }] }), isIn)
    await storage.deleteTopic(id)
    await groups.deletedTopics.now('tides', id)
    await storage.add('tides', 2)
    assert.equal(await groups.appendMarker(partition, commit), 'NONE')
    assert.deepEqual(await offsetsIn(groups), [-1])
    await settle()
    assert.deepEqual((await (await after(groups)).list()).groups, [])
  })

  test('do not overwrite the offsets of a recreated topic of the same name', async () => {
    const { storage, start, after } = await scene()
    const groups = start()
    const partition = (await groups.partitionOf('g'))!
    const of = (at: number) => [{ ...request(at).offsets[0]!, topicId: storage.topicByName('tides')!.id }]
    await groups.stage(staged(5, { offsets: of(5) }), isIn)
    await storage.deleteTopic(storage.topicByName('tides')!.id)
    await storage.add('tides', 2)
    await groups.commit(request(3, { offsets: of(3) }))
    assert.equal(await groups.appendMarker(partition, commit), 'NONE')
    assert.deepEqual(await offsetsIn(groups), [3])
    assert.deepEqual(await offsetsIn(await after(groups)), [3])
  })

  test('cannot be ended by a marker for an unknown offsets partition, or at a stopped coordinator', async () => {
    const { start } = await scene()
    const groups = start()
    assert.equal(await groups.appendMarker(0, commit), 'UNKNOWN_TOPIC_OR_PARTITION')
    await groups.partitionOf('g')
    assert.equal(await groups.appendMarker(2, commit), 'UNKNOWN_TOPIC_OR_PARTITION')
    await groups.close()
    assert.equal(await groups.appendMarker(0, commit), 'NOT_LEADER_OR_FOLLOWER')
  })
})

/**
 * Producers commit and abort offsets of two partitions each, while the coordinator moves, loses what it had not made durable, and is not
 * ready: of a transaction both offsets hold or none, and none that was committed is lost.
 */
async function storm(seed: number): Promise<void> {
  const prng = new Prng(seed)
  const clock = new ManualClock()
  const configs = brokerConfigs({ 'offsets.topic.num.partitions': '1' })
  const cluster = await ScriptedCluster.open(clock, configs, 3)
  const spec = { name: 'tides', partitions: 6, replicationFactor: 3, configs: new Map() }
  await cluster.node(1).createTopic(spec)
  const fatal: unknown[] = []
  const bounds = { rewriteBytesMin: prng.pick([2000, 100_000]) }
  const nodes = [1, 2, 3].map(
    id =>
      new GroupCoordinator({
        storage: cluster.node(id),
        clock,
        random: new Prng(id),
        configs,
        bounds,
        onFatal: error => fatal.push(error),
      }),
  )
  const making = nodes[0]!.partitionOf('g')
  await clock.run(100)
  await making
  const log = cluster.partition(offsetsTopicName, 0)
  const committed = [0, 0, 0]
  let isOver = false

  const untilNone = async (ask: (groups: GroupCoordinator) => Promise<KafkaErrorName>) => {
    for (;;) {
      const error = await ask(prng.pick(nodes))
      if (error === 'NONE') return
      assert.match(error, /^(?:NOT_LEADER_OR_FOLLOWER|COORDINATOR_NOT_AVAILABLE|UNKNOWN_TOPIC_OR_PARTITION)$/)
      await new Promise(resolve => clock.setTimer(5, () => resolve(null)))
    }
  }
  const produce = async (index: number) => {
    const producer = { producerId: index + 1, producerEpoch: 0 }
    for (let at = 1; !isOver; at++) {
      const offsets = [index, index + 3].map(partition => ({ ...request(at).offsets[0]!, partition }))
      const { errors } = await prng.pick(nodes).stage({ ...request(at), offsets, producer }, isIn)
      const isCommit = errors.every(error => error === 'NONE') && prng.chance(0.7)
      await untilNone(groups => groups.appendMarker(0, { ...producer, coordinatorEpoch: 0, isCommit }))
      if (isCommit) committed[index] = at
      await new Promise(resolve => clock.setTimer(prng.between(0, 20), () => resolve(null)))
    }
  }
  const producers = [0, 1, 2].map(produce)
  for (let step = 0; step < 80; step++) {
    const what = prng.float()
    if (what < 0.2) log.hold()
    else if (what < 0.5) log.release()
    else if (what < 0.7) cluster.lead(offsetsTopicName, 0, prng.between(1, 4), prng.chance(0.5))
    else if (what < 0.75) log.isReady = !log.isReady
    await clock.run(prng.between(0, 40))
  }
  isOver = true
  log.isReady = true
  log.release()
  await clock.run(12_000)
  await Promise.all(producers)
  const leader = nodes[log.leader - 1]!
  const found = offsetsIn(leader, [0, 1, 2, 3, 4, 5])
  await clock.run(10)
  const expected = committed.map(at => (at === 0 ? -1 : at))
  assert.deepEqual(await found, [...expected, ...expected])
  assert.deepEqual(fatal, [])
  const closing = Promise.all(nodes.map(groups => groups.close()))
  await clock.run(3_000)
  await closing
}

describe('transactional offset commits are atomic under random coordinator moves', () => {
  for (let seed = 1; seed <= 40; seed++) test(`seed ${seed}`, () => storm(seed))
})
