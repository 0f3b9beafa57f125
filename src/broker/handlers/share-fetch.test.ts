import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import type { TopicId } from '../../base/ids.ts'
import { offsetsTopicName } from '../../config/topic-names.ts'
import { apis } from '../../wire/api-keys.ts'
import { kafkaErrorName } from '../../wire/kafka-errors.ts'
import type { Body } from '../../wire/messages/schema.ts'
import type { ShareFetchRequest, shareFetchResponse } from '../../wire/messages/share-fetch.ts'
import { groupId, numbered, QueueWorld, topic, type WorldOptions, watched } from '../queues/testing/queue-world.ts'
import { type Asker, clientOf, errorIn } from '../testing/test-broker.ts'

type Range = [first: number, last: number, ...types: number[]]
type Fields = Partial<ShareFetchRequest>

const accept = 1
const release = 2
const reject = 3
const renew = 4
const renewing = { isRenewAck: true, maxWaitMs: 0, minBytes: 0, maxBytes: 0, maxRecords: 0 }
const unknownId = 'ab'.repeat(16) as TopicId

const start = (options: WorldOptions = {}) =>
  QueueWorld.start({ ...options, group: { 'share.auto.offset.reset': 'earliest', ...options.group } })

/** Counts its epochs as a client does. */
class Consumer {
  epoch = 0
  version = 2
  connection = new AbortController()
  from: Asker = {}
  readonly #world: QueueWorld
  readonly #memberId: string
  readonly #node: number

  constructor(world: QueueWorld, memberId: string, node = 1) {
    this.#world = world
    this.#memberId = memberId
    this.#node = node
  }

  /** Partitions with their acknowledgements. */
  named(partitions: Record<number, Range[]>): Pick<ShareFetchRequest, 'topics'> {
    const all = Object.entries(partitions).map(([index, ranges]) => ({
      partitionIndex: Number(index),
      acknowledgementBatches: ranges.map(([firstOffset, lastOffset, ...acknowledgeTypes]) => ({
        firstOffset,
        lastOffset,
        acknowledgeTypes,
      })),
    }))
    return { topics: [{ topicId: this.#world.partition().topicId, partitions: all }] }
  }

  send(partitions: Record<number, Range[]> = {}, fields: Fields = {}) {
    const limits = { maxWaitMs: 0, minBytes: 1, maxRecords: 500, batchSize: 500, forgottenTopicsData: [] }
    const request = { ...this.#session(fields), ...limits, ...this.named(partitions), ...fields }
    return this.#client.ask(apis.shareFetch, this.version, request, this.#from)
  }

  async fetch(partitions: Record<number, Range[]> = {}, fields: Fields = {}): Promise<string> {
    return textOf(await this.#world.until(this.send(partitions, fields)))
  }

  sendAcknowledge(partitions: Record<number, Range[]>, fields: Fields = {}) {
    const request = { ...this.#session(fields), ...this.named(partitions), ...fields }
    return this.#client.ask(apis.shareAcknowledge, this.version, request, this.#from)
  }

  async acknowledge(partitions: Record<number, Range[]>, fields: Fields = {}): Promise<string> {
    const response = await this.#world.until(this.sendAcknowledge(partitions, fields))
    if (response.errorCode !== 0) return errorIn(response)
    return response.responses.flatMap(topic => topic.partitions.map(errorIn)).join(' ')
  }

  #session({ shareSessionEpoch }: Fields) {
    return { groupId, memberId: this.#memberId, shareSessionEpoch: shareSessionEpoch ?? this.epoch++ }
  }

  get #client() {
    return clientOf(this.#world.broker(this.#node))
  }

  get #from(): Asker {
    return { ...this.from, signal: this.connection.signal }
  }
}

/** For each partition: its error, its acknowledgements' error, and the acquired offsets with their delivery count. */
function textOf(response: Body<typeof shareFetchResponse>): string {
  if (response.errorCode !== 0) return errorIn(response)
  const partitions = response.responses.flatMap(topic => topic.partitions)
  const lines = partitions.map(({ partitionIndex, errorCode, acknowledgeErrorCode, acquiredRecords }) => [
    `${partitionIndex}:`,
    ...(errorCode === 0 ? [] : [kafkaErrorName(errorCode)]),
    ...(acknowledgeErrorCode === 0 ? [] : [`ack ${kafkaErrorName(acknowledgeErrorCode)}`]),
    ...acquiredRecords.map(one => `${one.firstOffset}-${one.lastOffset}#${one.deliveryCount}`),
  ])
  return lines.map(words => words.join(' ')).join(', ')
}

describe('ShareFetch', () => {
  for (const version of [1, 2]) {
    test(`version ${version} accepts acknowledgements, which survive a broker restart`, async () => {
      await using world = await start({ partitions: 2 })
      const ada = Object.assign(new Consumer(world, 'ada'), { version })
      await world.add(numbered(4))
      const first = await world.until(ada.send({ 0: [], 1: [] }))
      assert.equal(textOf(first), '0: 0-3#1, 1:')
      assert.equal(first.acquisitionLockTimeoutMs, 30_000)
      assert.deepEqual(first.responses[0]?.partitions[0]?.currentLeader, { leaderId: -1, leaderEpoch: -1 })
      assert.equal(await ada.fetch({ 0: [[0, 2, accept, release, reject]] }), '0: 1-1#2')
      assert.equal(
        await ada.fetch({ 0: [[1, 1, accept]] }),
        '0:',
        'an acknowledged partition is always in the response',
      )
      assert.equal(await ada.fetch(), '')
      await world.restart()
      assert.equal(await ada.fetch(), 'SHARE_SESSION_NOT_FOUND')
      assert.equal(await ada.fetch({ 0: [] }, { shareSessionEpoch: 0 }), '0: 3-3#1')
    })
  }

  test('delivers part of a batch in record_limit mode, and no records with maxRecords=0', async () => {
    await using world = await start()
    const ada = new Consumer(world, 'ada')
    await world.add(numbered(10))
    assert.equal(await ada.fetch({ 0: [] }, { maxRecords: 0, maxBytes: 0 }), '0:')
    assert.equal(await ada.fetch({}, { maxRecords: 3, shareAcquireMode: 1 }), '0: 0-2#1')
    assert.equal(await ada.fetch({}, { maxRecords: 3 }), '0: 3-9#1')
  })

  test('serves the partitions in rotation, so that none is starved', async () => {
    await using world = await start({ partitions: 3 })
    for (const partition of [0, 1, 2, 0, 1, 2]) await world.add(['job'], partition)
    const ada = new Consumer(world, 'ada')
    assert.equal(await ada.fetch({ 0: [], 1: [], 2: [] }, { maxRecords: 1 }), '0: 0-0#1, 1:, 2:')
    for (const wanted of ['1: 0-0#1', '2: 0-0#1', '0: 1-1#1'])
      assert.equal(await ada.fetch({}, { maxRecords: 1 }), wanted)
  })

  test('waits until a record is produced or another member releases one', async () => {
    await using world = await start()
    const ada = new Consumer(world, 'ada')
    const bob = new Consumer(world, 'bob')
    const first = ada.send({ 0: [] }, { maxWaitMs: 5000 })
    await world.clock.run(100)
    const second = bob.send({ 0: [] }, { maxWaitMs: 5000 })
    const waits = [watched(first), watched(second)]
    await world.clock.run(1000)
    await world.add(['job'])
    await world.clock.run(0)
    assert.deepEqual(waits, [{ isOver: true }, { isOver: false }])
    assert.equal(await ada.acknowledge({ 0: [[0, 0, release]] }), 'NONE')
    assert.equal(waits[1]?.isOver, true)
    assert.deepEqual([textOf(await first), textOf(await second)], ['0: 0-0#1', '0: 0-0#2'])
    const idle = watched(ada.send({}, { maxWaitMs: 500 }))
    await world.clock.run(499)
    assert.equal(idle.isOver, false)
    await world.clock.run(1)
    assert.equal(idle.isOver, true)
  })

  test("extends a record's lock on a renew acknowledgement, and delivers no new records with it", async () => {
    await using world = await start({ group: { 'share.record.lock.duration.ms': '20000' } })
    const ada = new Consumer(world, 'ada')
    await world.add(numbered(2))
    await ada.fetch({ 0: [] })
    await world.add(['new'])
    await world.clock.run(15_000)
    assert.equal(await ada.fetch({ 0: [[0, 0, renew]] }, renewing), '0:')
    await world.clock.run(15_000)
    const renewed = await world.until(ada.sendAcknowledge({ 0: [[0, 0, renew]] }, { isRenewAck: true }))
    assert.deepEqual([errorIn(renewed.responses[0]?.partitions[0]), renewed.acquisitionLockTimeoutMs], ['NONE', 20_000])
    assert.equal(await ada.fetch(), '0: 1-1#2 2-2#1')
    assert.equal(await ada.acknowledge({ 0: [[0, 0, renew]] }), 'INVALID_REQUEST')
    await world.configure({ 'share.renew.acknowledge.enable': 'false' })
    assert.equal(await ada.acknowledge({ 0: [[0, 0, renew]] }, { isRenewAck: true }), 'INVALID_RECORD_STATE')
  })

  test('limits its response to the memory that is free when the records arrive', async () => {
    await using world = await start()
    const charges: number[] = []
    const responseMemory = {
      roomBytes: 1 << 20,
      charge: (bytes: number) => void charges.push(bytes),
      release: (bytes: number) => void charges.push(-bytes),
    }
    const ada = Object.assign(new Consumer(world, 'ada'), { from: { responseMemory } })
    const fetching = ada.send({ 0: [] }, { maxWaitMs: 5000 })
    await world.clock.run(100)
    responseMemory.roomBytes = 0
    await Promise.all([world.add(['one']), world.add(['two'])])
    const response = await world.until(fetching)
    assert.equal(textOf(response), '0: 0-0#1')
    const bytes = response.responses[0]?.partitions[0]?.records.length ?? 0
    assert.deepEqual(charges, [bytes, -bytes])
  })
})

describe('share sessions', () => {
  test('use one epoch counter for ShareFetch and ShareAcknowledge, and refuse a wrong epoch', async () => {
    await using world = await start()
    const ada = new Consumer(world, 'ada')
    await world.add(['job'])
    assert.equal(await ada.acknowledge({}, { shareSessionEpoch: 0 }), 'INVALID_SHARE_SESSION_EPOCH')
    for (const shareSessionEpoch of [1, -1])
      assert.equal(await ada.fetch({}, { shareSessionEpoch }), 'SHARE_SESSION_NOT_FOUND')
    await ada.fetch({ 0: [] })
    for (const shareSessionEpoch of [2, -2])
      assert.equal(await ada.fetch({ 0: [[0, 0, accept]] }, { shareSessionEpoch }), 'INVALID_SHARE_SESSION_EPOCH')
    assert.equal(await ada.fetch({ 0: [[0, 0, accept]] }, { shareSessionEpoch: 0 }), 'INVALID_REQUEST')
    assert.equal(await ada.acknowledge({ 0: [[0, 0, accept]] }), 'NONE')
    assert.equal(await ada.fetch(), '')
  })

  test('keep the record locks of a forgotten partition, and add it back when the member acknowledges', async () => {
    await using world = await start()
    const ada = new Consumer(world, 'ada')
    await world.add(numbered(2))
    await ada.fetch({ 0: [] })
    await world.add(['new'])
    const forgottenTopicsData = [{ topicId: world.partition().topicId, partitions: [0] }]
    assert.equal(await ada.fetch({ 0: [[0, 0, accept]] }, { forgottenTopicsData }), '0:')
    assert.equal(await ada.fetch(), '')
    assert.equal(await ada.fetch({ 0: [[1, 1, accept]] }), '0: 2-2#1')
  })

  for (const end of ['ShareFetch', 'ShareAcknowledge', 'connection']) {
    test(`release their records without backoff when ended by their ${end}`, async () => {
      await using world = await start({ group: { 'tidelog.share.retry.backoff.ms': '60000' } })
      const ada = new Consumer(world, 'ada')
      const bob = new Consumer(world, 'bob')
      await world.add(numbered(2))
      await ada.fetch({ 0: [] })
      const first: Record<number, Range[]> = { 0: [[0, 0, accept]] }
      const waiting = ada.send(end === 'connection' ? first : {}, { maxWaitMs: 20_000 })
      await world.clock.run(100)
      if (end === 'connection') ada.connection.abort()
      else if (end === 'ShareFetch') assert.equal(await ada.fetch(first, { shareSessionEpoch: -1 }), '0:')
      else assert.equal(await ada.acknowledge(first, { shareSessionEpoch: -1 }), 'NONE')
      assert.doesNotMatch(textOf(await world.until(waiting, 10)), /#/)
      assert.equal(await bob.fetch({ 0: [] }), '0: 1-1#2')
      assert.equal(world.broker().queues.shareSessions.size, 1)
    })
  }

  test("do not raise a record's delivery count when they end because the broker stops", async () => {
    await using world = await start()
    const ada = new Consumer(world, 'ada')
    await world.add(['job'])
    await ada.fetch({ 0: [] })
    await world.until(world.broker().handOver())
    ada.connection.abort()
    await world.restart()
    assert.equal(await new Consumer(world, 'ada').fetch({ 0: [] }), '0: 0-0#1')
  })

  test("keep a member's record locks when it reconnects, even after the old connection closes", async () => {
    await using world = await start()
    const before = new Consumer(world, 'ada')
    const after = new Consumer(world, 'ada')
    await world.add(['job'])
    await before.fetch({ 0: [] })
    const waiting = before.send({}, { maxWaitMs: 20_000 })
    await world.clock.run(100)
    assert.equal(await after.fetch({ 0: [] }), '0:')
    await world.add(['new'])
    assert.equal(textOf(await world.until(waiting, 10)), '')
    before.connection.abort()
    assert.equal(await after.fetch({ 0: [[0, 0, accept]] }), '0: 1-1#1')
  })

  test('are refused, and none is evicted, once group.share.max.share.sessions is reached', async () => {
    await using world = await start({ set: { 'group.share.max.share.sessions': '1' } })
    const ada = new Consumer(world, 'ada')
    const bob = new Consumer(world, 'bob')
    await ada.fetch({ 0: [] })
    const refused = bob.send({ 0: [] }, { maxWaitMs: 500 })
    const wait = watched(refused)
    await world.clock.run(499)
    assert.equal(wait.isOver, false)
    assert.equal(textOf(await world.until(refused)), 'SHARE_SESSION_LIMIT_REACHED')
    assert.equal(await ada.fetch(), '')
    ada.connection.abort()
    assert.equal(await bob.fetch({ 0: [] }, { shareSessionEpoch: 0 }), '0:')
  })
})

describe('ShareFetch and ShareAcknowledge', () => {
  test("apply none of a partition's acknowledgements if one of them is invalid", async () => {
    await using world = await start({ partitions: 2 })
    const ada = new Consumer(world, 'ada')
    const bob = new Consumer(world, 'bob')
    for (const partition of [0, 1]) await world.add(numbered(4), partition)
    await ada.fetch({ 0: [], 1: [] })
    await bob.fetch({ 0: [] })
    const invalid: Range[] = [
      [0, 1, accept],
      [3, 2, accept],
      [1, 1, 5],
      [1, 1, -1],
      [1, 1],
      [1, 3, accept, accept],
    ]
    for (const range of invalid)
      assert.equal(await ada.acknowledge({ 0: [[0, 0, accept], range] }), 'INVALID_REQUEST', String(range))
    const endless: Range = [0, Number.MAX_SAFE_INTEGER, accept]
    assert.equal(await ada.fetch({ 0: [endless], 1: [[0, 3, accept]] }), '0: ack INVALID_RECORD_STATE, 1:')
    assert.equal(await bob.acknowledge({ 0: [[0, 0, accept]] }), 'INVALID_RECORD_STATE')
    const twice = [...ada.named({ 0: [[0, 0, accept]] }).topics, ...ada.named({ 0: [[9, 9, accept]] }).topics]
    assert.equal(await ada.acknowledge({}, { topics: twice }), 'INVALID_RECORD_STATE')
    assert.equal(await ada.acknowledge({ 0: [[0, 3, accept]] }), 'NONE')
    const stats = world.broker().requests.all()
    assert.equal(stats.find(({ api }) => api === 'ShareFetch')?.errors.get('INVALID_RECORD_STATE'), 1)
  })

  test('open no session for an invalid request', async () => {
    await using world = await start()
    const bad: Fields[] = [
      { groupId: null },
      { groupId: '' },
      { memberId: null },
      { memberId: 'm'.repeat(37) },
      { shareAcquireMode: 2 },
      { ...renewing, maxWaitMs: 1 },
    ]
    for (const fields of bad) assert.equal(await new Consumer(world, 'ada').fetch({ 0: [] }, fields), 'INVALID_REQUEST')
    assert.equal(world.broker().queues.shareSessions.size, 0)
  })

  test('delay a lasting error by 100 ms, and use only error codes that the Java client expects', async () => {
    await using world = await start()
    const ada = new Consumer(world, 'ada')
    const topics = [{ topicId: unknownId, partitions: [{ partitionIndex: 0, acknowledgementBatches: [] }] }]
    const failing = ada.send({}, { topics, maxWaitMs: 500 })
    const wait = watched(failing)
    await world.clock.run(99)
    assert.equal(wait.isOver, false)
    assert.equal(textOf(await world.until(failing, 2)), '0: UNKNOWN_TOPIC_ID')
    assert.equal(await ada.fetch({ 7: [] }), '0: UNKNOWN_TOPIC_ID, 7: UNKNOWN_TOPIC_OR_PARTITION')
    const reserved = await world.until(new Consumer(world, 'bob').send({ 0: [] }, { groupId: 'text' }))
    assert.equal(textOf(reserved), '0: UNKNOWN_SERVER_ERROR')
    assert.match(reserved.responses[0]?.partitions[0]?.errorMessage ?? '', /INVALID_GROUP_ID/)
  })

  test('need the Read permission on both the group and the topic', async () => {
    let denied = ''
    await using world = await start({ access: { check: (_, rule) => `${rule.operation} ${rule.resource}` !== denied } })
    const ada = new Consumer(world, 'ada')
    await world.add(['job'])
    await ada.fetch({ 0: [] })
    await world.add(['new'])
    denied = 'READ topic'
    const all: Record<number, Range[]> = { 0: [[0, 0, accept]] }
    assert.equal(await ada.fetch(all), '0: TOPIC_AUTHORIZATION_FAILED ack TOPIC_AUTHORIZATION_FAILED')
    assert.equal(await ada.acknowledge(all), 'TOPIC_AUTHORIZATION_FAILED')
    denied = 'READ group'
    assert.equal(await ada.acknowledge(all, { shareSessionEpoch: -1 }), 'GROUP_AUTHORIZATION_FAILED')
    denied = ''
    assert.equal(await ada.fetch(all), '0: 1-1#1')
  })

  test('name the new leader after a leader change, and that leader delivers the unfinished records', async () => {
    await using world = await start({ nodes: 3 })
    world.cluster.lead('jobs', 0, 2)
    const ada = new Consumer(world, 'ada', 2)
    await world.add(numbered(2))
    await ada.fetch({ 0: [] })
    const waiting = ada.send({ 0: [[0, 0, accept]] }, { maxWaitMs: 20_000 })
    await world.clock.run(100)
    world.cluster.lead('jobs', 0, 3)
    const moved = await world.until(waiting, 10)
    const hint = { leaderId: 3, leaderEpoch: world.partition().leaderEpoch }
    assert.equal(textOf(moved), '0: NOT_LEADER_OR_FOLLOWER')
    const late = await world.until(ada.sendAcknowledge({ 0: [[1, 1, accept]] }))
    for (const { responses, nodeEndpoints } of [moved, late]) {
      assert.equal(errorIn(responses[0]?.partitions[0]), 'NOT_LEADER_OR_FOLLOWER')
      assert.deepEqual(responses[0]?.partitions[0]?.currentLeader, hint)
      assert.deepEqual(
        nodeEndpoints.map(({ nodeId }) => nodeId),
        [3],
      )
    }
    assert.equal(await new Consumer(world, 'ada', 3).fetch({ 0: [] }), '0: 1-1#1')
  })
})

test('acknowledgements that close a share session without a coordinator time out, but are stored later', async () => {
  await using world = await start({ nodes: 2 })
  const ada = new Consumer(world, 'ada', world.partition().leader)
  await world.add(['a'])
  await ada.fetch({ 0: [] })
  world.cluster.lead(offsetsTopicName, 0, -1)
  const beganMs = world.clock.monotonicMs()
  assert.equal(await ada.acknowledge({ 0: [[0, 0, accept]] }, { shareSessionEpoch: -1 }), 'REQUEST_TIMED_OUT')
  assert.ok(world.clock.monotonicMs() - beganMs < 6_000)
  world.cluster.lead(offsetsTopicName, 0, 2)
  await world.clock.run(1000)
  await world.restart(world.partition().leader)
  assert.deepEqual(await world.take(), [])
})

describe('a partition that is added to a topic', () => {
  /** The group begins on partition 0 of two, with Kafka's default `latest`. Then the topic gets a third. */
  async function grown(meanwhile: (world: QueueWorld) => Promise<unknown>) {
    const world = await QueueWorld.start({ partitions: 2 })
    assert.equal(await new Consumer(world, 'ada').fetch({ 0: [] }), '0:')
    await world.until(world.cluster.node(1).createPartitions(world.partition().topicId, 3))
    for (const index of [1, 2]) await world.add(numbered(4), index)
    await meanwhile(world)
    return world
  }

  for (const [when, meanwhile] of [
    ['at once', async () => {}],
    ['after a restart', (world: QueueWorld) => world.restart()],
  ] as const) {
    test(`is read from its beginning by an existing share group ${when}, despite share.auto.offset.reset`, async () => {
      await using world = await grown(meanwhile)
      assert.equal(await new Consumer(world, 'bob').fetch({ 1: [], 2: [] }), '1:, 2: 0-3#1')
    })
  }

  /** A member joins while the topic has two partitions, and does not fetch. Then the topic gets a third. */
  async function grownAfterJoin() {
    const world = await QueueWorld.start({ partitions: 2 })
    await heartbeat(world, 0)
    await world.until(world.cluster.node(1).createPartitions(world.partition().topicId, 3))
    for (const index of [1, 2]) await world.add(numbered(7), index)
    return world
  }

  async function heartbeat(world: QueueWorld, memberEpoch: number) {
    const client = clientOf(world.broker())
    await world.until(client.ask(apis.findCoordinator, 3, { key: groupId, keyType: 0 }))
    const request = { groupId, memberId: 'ada', memberEpoch, subscribedTopicNames: [topic] }
    assert.equal(errorIn(await world.until(client.ask(apis.shareGroupHeartbeat, 1, request))), 'NONE')
  }

  for (const [when, meanwhile] of [
    ['at once', async () => {}],
    [
      'after the member got it and the node restarted',
      (world: QueueWorld) => heartbeat(world, 0).then(() => world.restart()),
    ],
    ['after the member has left', (world: QueueWorld) => heartbeat(world, -1).then(() => heartbeat(world, 0))],
  ] as const) {
    test(`between a join and the first fetch is read from its beginning ${when}`, async () => {
      await using world = await grownAfterJoin()
      await meanwhile(world)
      assert.equal(await new Consumer(world, 'ada').fetch({ 1: [], 2: [] }), '1:, 2: 0-6#1')
    })
  }

  test("follows the config again once the group's offsets are deleted", async () => {
    await using world = await grownAfterJoin()
    assert.equal(await new Consumer(world, 'ada').fetch({ 0: [] }), '0:')
    await heartbeat(world, -1)
    const request = { groupId, topics: [{ topicName: topic }] }
    assert.equal(
      errorIn(await world.until(clientOf(world.broker()).ask(apis.deleteShareGroupOffsets, 0, request))),
      'NONE',
    )
    await world.restart()
    await heartbeat(world, 0)
    assert.equal(await new Consumer(world, 'bob').fetch({ 2: [] }), '2:')
  })

  test('follows share.auto.offset.reset in a share group that is created later', async () => {
    await using world = await grown(async () => {})
    assert.equal(await new Consumer(world, 'bob').fetch({ 0: [] }, { groupId: 'later' }), '0:')
    assert.equal(await new Consumer(world, 'cat').fetch({ 2: [] }, { groupId: 'later' }), '2:')
  })
})
