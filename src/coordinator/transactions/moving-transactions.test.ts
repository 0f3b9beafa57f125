/** Transactions whose coordinator moves or dies, at every step: the next one goes on, and all partitions hear the same. */
import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import type { Offset } from '../../base/ids.ts'
import { answerTo } from '../../broker/testing/group-client.ts'
import { ScriptedBrokers, type TestNode } from '../../broker/testing/scripted-brokers.ts'
import { type Asker, errorIn, settle } from '../../broker/testing/test-broker.ts'
import { TransactionClient } from '../../broker/testing/transaction-client.ts'
import { transactionTopicName } from '../../cluster/commands.ts'
import { apis } from '../../wire/api-keys.ts'
import { partitionFor } from '../state/topic-manager.ts'

const partition = partitionFor('tx', 2)
const refusal = { error: 'NOT_ENOUGH_REPLICAS', message: 'no' } as const

async function scene() {
  // Without forwarding, each node responds with what its own coordinator says.
  const all = await ScriptedBrokers.open(3, {
    'transaction.state.log.num.partitions': '2',
    'tidelog.produce.forward': 'false',
  })
  await all.node(1).storage.createTopic({ name: 't', partitions: 3, replicationFactor: 3, configs: new Map() })
  const firstId = await coordinatorOf(all.node(1))
  const secondId = (firstId % 3) + 1
  const clients = new Map([1, 2, 3].map(id => [id, new TransactionClient(all.node(id))]))
  const client = (id: number) => clients.get(id) as TransactionClient
  const data = [0, 1, 2].map(index => all.cluster.partition('t', index))
  const identity = await client(firstId).init()
  assert.equal(identity.error, 'NONE')
  assert.deepEqual(await client(firstId).add(identity, { t: [0, 1, 2] }), ['NONE', 'NONE', 'NONE'])
  const move = (keepsTail = true) => all.cluster.lead(transactionTopicName, partition, secondId, keepsTail)
  const markers = () => data.map(each => [...new Set(each.markers.map(({ isCommit }) => isCommit))])
  return { all, first: client(firstId), second: client(secondId), firstId, secondId, data, identity, move, markers }
}

async function coordinatorOf(node: TestNode): Promise<number> {
  const asked = node.ask(apis.findCoordinator, 6, { keyType: 1, coordinatorKeys: ['tx'] })
  const [found] = (await answerTo(node, asked)).coordinators
  assert.equal(errorIn(found), 'NONE')
  return found!.nodeId
}

const everywhere = (isCommit: boolean) => [[isCommit], [isCommit], [isCommit]]

describe('the transaction coordinator', () => {
  test('completes a commit whose marker a restore has lost, even after a move', async () => {
    const { all, first, firstId, secondId, data, identity } = await scene()
    const open = data.find(({ leader }) => leader !== firstId && leader !== secondId)!
    const { appendMarker } = open
    const start = 0 as Offset
    open.appendMarker = async () => ({ error: 'NONE', baseOffset: start, logAppendTimeMs: -1, logStartOffset: start })
    await first.end(identity, true, 5)
    await all.clock.run(10)
    open.appendMarker = appendMarker
    const known = { lastSequence: 0, lastTimestampMs: 0, coordinatorEpoch: -1, transactionStart: start }
    open.active.push({ ...identity, end: null, ...known })
    for (const id of [1, 2, 3])
      Object.assign(all.node(id).storage, { history: { restoredEnd: () => 1000, whenStored: async () => true } })
    const asker = all.node(open.leader).storage
    asker.tell()
    asker.fallBehind()
    all.cluster.lead(transactionTopicName, partition, open.leader)
    await all.clock.run(3000)
    await asker.catchUp()
    await all.clock.run(3000)
    assert.deepEqual(
      open.markers.map(({ isCommit }) => isCommit),
      [true],
    )
    await all.close()
  })

  test("makes an abort right after a commit wait for the commit's markers", async () => {
    const { all, first, identity, data, markers } = await scene()
    data[0]!.hold()
    const next = await first.end(identity, true, 5)
    assert.equal(next.error, 'NONE')
    assert.equal((await first.end(next, false, 5)).error, 'CONCURRENT_TRANSACTIONS')
    all.clock.setTimer(5, () => data[0]!.release())
    assert.deepEqual(await first.end(next, false, 5), { ...next, producerEpoch: next.producerEpoch + 1 })
    assert.deepEqual(markers(), everywhere(true))
  })

  test('does not let a request that has waited act on the next transaction', async () => {
    const { all, firstId, first, identity, data } = await scene()
    const { ask } = all.node(firstId)
    const of = { transactionalId: 'tx', ...identity }
    const add = (from: Asker) => ask(apis.addOffsetsToTxn, 3, { ...of, groupId: 'g' }, from)
    assert.equal(errorIn(await answerTo(all.node(firstId), add({}))), 'NONE')
    await first.end(identity, true)
    await all.clock.run(100)
    // The abort arrives while the first add of the next transaction is being written.
    const log = all.cluster.partition(transactionTopicName, partition)
    log.hold()
    const adding = add({})
    await settle()
    const aborting = ask(apis.endTxn, 3, { ...of, committed: false }, {})
    await settle()
    log.release()
    assert.deepEqual([errorIn(await adding), errorIn(await aborting)], ['NONE', 'CONCURRENT_TRANSACTIONS'])
    // An add waits for the markers, and its client goes away.
    await first.add(identity, { t: [0] })
    data[0]!.hold()
    assert.equal((await first.end(identity, true)).error, 'NONE')
    const closing = new AbortController()
    const abandoned = add({ signal: closing.signal })
    await settle()
    closing.abort()
    data[0]!.release()
    assert.equal(errorIn(await answerTo(all.node(firstId), abandoned)), 'CONCURRENT_TRANSACTIONS')
    assert.equal((await first.describe()).transactionState, 'CompleteCommit')
    await all.close()
  })

  test('is found through every node, and the other nodes return NOT_COORDINATOR', async () => {
    const { all, firstId, second, identity } = await scene()
    for (const id of [1, 2, 3]) assert.equal(await coordinatorOf(all.node(id)), firstId)
    assert.deepEqual(await second.add(identity, { t: [0] }), ['NOT_COORDINATOR'])
    assert.equal((await second.end(identity, true)).error, 'NOT_COORDINATOR')
    assert.equal((await second.init()).error, 'NOT_COORDINATOR')
    assert.equal((await second.describe()).error, 'NOT_COORDINATOR')
    await all.close()
  })

  test('sends markers to the leaders of all partitions, on any node', async () => {
    const { all, first, data, identity, markers } = await scene()
    assert.equal(new Set(data.map(({ leader }) => leader)).size, 3)
    assert.equal((await first.end(identity, true)).error, 'NONE')
    assert.equal((await first.end(identity, true)).error, 'NONE')
    assert.deepEqual(markers(), everywhere(true))
    assert.deepEqual(all.faults, [])
    await all.close()
  })

  test('can move to another node during a transaction, which then commits there', async () => {
    const { all, first, second, identity, move, markers } = await scene()
    move()
    assert.equal((await first.end(identity, true)).error, 'NOT_COORDINATOR')
    assert.deepEqual(await second.add(identity, { t: [0] }), ['NONE'])
    assert.equal((await second.end(identity, true)).error, 'NONE')
    assert.equal((await second.end(identity, true)).error, 'NONE')
    assert.deepEqual(markers(), everywhere(true))
    await all.close()
  })

  for (const keepsTail of [true, false]) {
    const what = keepsTail ? 'still commits' : 'can be aborted'
    test(`returns NOT_COORDINATOR if it moves while it stores a commit decision, and the transaction ${what}`, async () => {
      const { all, first, second, identity, move, markers } = await scene()
      all.cluster.partition(transactionTopicName, partition).hold()
      const ending = first.end(identity, true)
      await settle()
      move(keepsTail)
      assert.equal((await ending).error, 'NOT_COORDINATOR')
      // The producer does not know how it ended, and wants it aborted. What was decided stays.
      const { error } = await second.end(identity, false)
      assert.equal(error, keepsTail ? 'INVALID_TXN_STATE' : 'NONE')
      await all.clock.run(100)
      assert.deepEqual(markers(), everywhere(keepsTail))
      await all.close()
    })
  }

  for (const marked of [0, 1, 2]) {
    test(`completes a commit after a move, when ${marked} of 3 partitions have accepted their marker`, async () => {
      const { all, first, second, data, identity, move, markers } = await scene()
      for (const each of data.slice(marked)) each.markerRefusal = refusal
      assert.equal((await first.end(identity, true)).error, 'NONE')
      await all.clock.run(50)
      for (const each of data) {
        each.markerRefusal = null
        each.markers.splice(0)
      }
      move()
      assert.equal((await second.end(identity, true)).error, 'NONE')
      assert.deepEqual(markers(), everywhere(true))
      assert.equal((await second.describe()).transactionState, 'CompleteCommit')
      assert.deepEqual(all.faults, [])
      await all.close()
    })
  }

  test('is replaced when its node dies, and markers reach the new partition leaders', async () => {
    const { all, first, firstId, data, identity, markers } = await scene()
    for (const each of data) each.markerRefusal = refusal
    assert.equal((await first.end(identity, false)).error, 'NONE')
    await all.clock.run(50)
    for (const each of data) {
      each.markerRefusal = null
      each.markers.splice(0)
    }
    all.kill(firstId)
    all.cluster.down(firstId)
    const next = all.cluster.partition(transactionTopicName, partition).leader
    const survivor = new TransactionClient(all.node(next))
    assert.equal((await survivor.end(identity, false)).error, 'NONE')
    assert.deepEqual(markers(), everywhere(false))
    await all.close()
  })

  test("returns COORDINATOR_NOT_AVAILABLE instead of stale data after its node's leadership lease has expired", async () => {
    const { all, first, firstId, identity } = await scene()
    all.node(firstId).storage.isLeased = false
    assert.deepEqual(await first.add(identity, { t: [0] }, { version: 5, verifyOnly: true }), [
      'COORDINATOR_NOT_AVAILABLE',
    ])
    assert.equal((await first.describe()).error, 'COORDINATOR_NOT_AVAILABLE')
    await all.close()
  })

  test('resends markers whose responses are lost', async () => {
    const { all, first, identity, markers } = await scene()
    all.loses = 'answers'
    assert.equal((await first.end(identity, true)).error, 'NONE')
    await all.clock.run(15_000)
    assert.equal((await first.describe()).transactionState, 'PrepareCommit')
    all.loses = 'nothing'
    await all.clock.run(15_000)
    assert.equal((await first.describe()).transactionState, 'CompleteCommit')
    assert.deepEqual(markers(), everywhere(true))
    await all.close()
  })
})

describe('the __transaction_state topic', () => {
  test('gains replicas and min.insync.replicas=2 as nodes join', async () => {
    const all = await ScriptedBrokers.open(1)
    await coordinatorOf(all.node(1))
    const topic = () => all.node(1).storage.topicByName(transactionTopicName)!
    assert.deepEqual([topic().replicationFactor, topic().configs.get('min.insync.replicas')], [1, undefined])
    for (const id of [2, 3]) {
      all.cluster.join(id)
      all.start(id)
    }
    await all.clock.run(1_000)
    assert.equal(topic().replicationFactor, 3)
    assert.equal(topic().configs.get('min.insync.replicas'), '2')
    await all.close()
  })
})
