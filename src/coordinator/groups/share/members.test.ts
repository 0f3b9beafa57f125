/** Random walks of a share group's members: responses are lost, writes fail, the coordinator crashes, and topics grow. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Prng } from '../../../base/prng.ts'
import { TestStorage } from '../../../broker/testing/test-storage.ts'
import { brokerConfigs } from '../../../config/configs.ts'
import { ManualClock } from '../../../io/testing/clock.ts'
import { DrivenGroup } from '../heartbeat/testing/driven-group.ts'
import { isRefused } from '../model/membership.ts'
import { type Assigned, heartbeatOf } from './members.ts'
import { ShareGroup } from './share-group.ts'

interface Client {
  readonly memberId: string
  topics: string[]
  epoch: number
  /** As after an error, the next heartbeat has all fields. */
  isFull: boolean
  partitions: string[]
}

const configs = brokerConfigs()
const subscriptions = [['a'], ['b'], ['a', 'b']]

async function walk(seed: number): Promise<void> {
  const prng = new Prng(seed)
  const storage = await TestStorage.open(new ManualClock(), configs)
  for (const name of ['a', 'b']) await storage.add(name)
  const driven = new DrivenGroup<ShareGroup, Assigned>(() => new ShareGroup('g', { storage, configs }))
  const clients = Array.from(
    { length: 5 },
    (_, i): Client => ({ memberId: `m${i}`, topics: ['a'], epoch: 0, isFull: true, partitions: [] }),
  )

  function heartbeat(client: Client, { isLost = false, leaves = false } = {}): void {
    const { memberId, topics, epoch } = client
    const subscribedTopicNames = client.isFull || epoch === 0 ? topics : null
    const request = { groupId: 'g', memberId, memberEpoch: leaves ? -1 : epoch, rackId: null, subscribedTopicNames }
    const isNew = !driven.group.members.members.has(memberId)
    client.isFull = true
    if (leaves) client.epoch = 0
    driven.ask(
      ({ members }, step, pending) =>
        members.heartbeat(step, pending, heartbeatOf(request, { clientId: 'c', clientHost: 'h' })),
      response => {
        if (isLost || leaves || client.epoch !== epoch || client.topics !== topics) return
        if (isRefused(response)) {
          if (response.error !== 'COORDINATOR_NOT_AVAILABLE') client.epoch = 0
          return
        }
        const { memberEpoch, assignment } = response
        assert.ok(memberEpoch >= epoch, "a member's epoch goes back")
        if (isNew) assert.ok(assignment?.topicPartitions.length, 'a new member has no partition')
        const partitions = assignment?.topicPartitions.flatMap(({ topicId, partitions }) =>
          partitions.map(partition => `${storage.topicById(topicId)?.name}-${partition}`),
        )
        Object.assign(client, { epoch: memberEpoch, isFull: false, partitions: partitions ?? client.partitions })
      },
    )
  }

  for (let step = 0; step < 200; step++) {
    const client = prng.pick(clients)
    const roll = prng.float()
    if (roll < 0.4) heartbeat(client, { isLost: prng.chance(0.2), leaves: prng.chance(0.1) })
    else if (roll < 0.7) driven.written()
    else if (roll < 0.76) driven.written('COORDINATOR_NOT_AVAILABLE', prng.between(0, 6))
    else if (roll < 0.8) driven.reload(prng.between(0, 6))
    else if (roll < 0.82) driven.rewrite()
    else if (roll < 0.88) Object.assign(client, { topics: [...prng.pick(subscriptions)], isFull: true })
    else if (roll < 0.99) driven.pass(prng.between(1, 15_000))
    else {
      const { id, partitions } = prng.pick(storage.topics())
      await storage.createPartitions(id, partitions.length + 1)
    }
  }

  for (let round = 0; round < 4; round++) {
    driven.pass(5000)
    driven.writeAll()
    for (const client of clients) heartbeat(client)
    driven.writeAll()
  }
  assert.equal(driven.waiting, 0)
  for (const { topics, partitions } of clients)
    assert.ok(partitions.length > 0 && partitions.every(name => topics.includes(name[0]!)), `${topics}: ${partitions}`)
  const wanted = new Set(clients.flatMap(({ topics }) => topics))
  const all = [...wanted].flatMap(name => storage.topicByName(name)!.partitions.map(({ index }) => `${name}-${index}`))
  assert.deepEqual(new Set(clients.flatMap(({ partitions }) => partitions)), new Set(all))
  const described = ({ members }: ShareGroup) => new Set(members.protocol.describe(members))
  assert.deepEqual(described(driven.replayed(driven.log.length)), described(driven.group))
}

test('after random failures, a share group assigns every partition and serves every member', async () => {
  const { WALK_SEEDS = 12 } = process.env
  for (let seed = 1; seed <= Number(WALK_SEEDS); seed++)
    await walk(seed).catch(cause => Promise.reject(new Error(`seed ${seed}`, { cause })))
})
