/** Several members in one group: rebalances, lost partitions, static members and moving coordinators. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { apis } from '../../../wire/api-keys.ts'
import {
  addPartitions,
  append,
  committed,
  cutOff,
  fill,
  generationOf,
  member,
  never,
  range,
  sorted,
  untilAborted,
} from '../testing/consumers.ts'
import { type Rig, rigged } from '../testing/rig.ts'

const one = { topics: { t: 1 } }
const two = { topics: { t: 2 } }
const sessionTimeoutMs = 6000

/** Waits until the members have these numbers of partitions, and returns their shares. */
async function shares(rig: Rig, members: readonly { share(): string[] }[], ...counts: number[]) {
  await rig.until(() => `${sorted(members.map(({ share }) => share().length))}` === `${sorted(counts)}`)
  return members.map(({ share }) => share().join(' '))
}

describe('rebalances', () => {
  // tulios/kafkajs#130
  it(
    'a handler that awaits three sessions keeps its partition, and runs once',
    rigged(one, async rig => {
      await append(rig, [0])
      const { started, errors, has, consumer } = member(rig, { sessionTimeoutMs }, () =>
        rig.sleep(3 * sessionTimeoutMs),
      )
      await has(1)
      await consumer.stop()
      assert.deepEqual([started.length, errors, generationOf(rig), await committed(rig)], [1, [], 1, [1]])
    }),
  )

  // tulios/kafkajs#28, tulios/kafkajs#751
  for (const concurrency of [1, 5]) {
    it(
      `a graceful rolling deploy with a concurrency of ${concurrency} repeats no record`,
      rigged({ nodes: 3, topics: { t: 6 } }, async rig => {
        const values = range(0, 600)
        for (const partition of range(0, 6)) {
          const own = values.slice(100 * partition, 100 * partition + 100)
          await append(
            rig,
            own.map(value => ({ key: `k${value % 7}`, value: `${value}` })),
            { partition },
          )
        }
        const start = () =>
          member(rig, { concurrency, sessionTimeoutMs }, ({ offset }) =>
            rig.sleep(concurrency * (50 + ((offset * 37) % 200))),
          )
        const members = [start(), start(), start()]
        for (const old of [...members]) {
          await rig.sleep(1500)
          members.push(start())
          await rig.sleep(2500)
          await old.kafka.close()
        }
        const handled = () => members.flatMap(({ handled }) => handled)
        assert.ok(handled().length < 600, 'the deploy ends before the backlog does')
        await rig.until(() => new Set(handled()).size === 600)
        assert.deepEqual([sorted(handled()), members.flatMap(({ errors }) => errors)], [values, []])
      }),
    )
  }

  it(
    'a backoff does not delay a rebalance, after which the attempts begin again',
    rigged(two, async rig => {
      await fill(rig, 2, 1)
      const first = member(rig, { sessionTimeoutMs, backoff: () => 15_000 }, () => assert.fail())
      await rig.until(() => first.errors.length === 2)
      await member(rig).has(1)
      await rig.until(() => first.started.length === 3)
      assert.ok(rig.nowMs < 2000)
      assert.deepEqual(
        first.started.map(({ record }) => record.attempt),
        [1, 1, 1],
      )
    }),
  )

  it(
    'a handler may take longer than a session at a rebalance, within graceMs',
    rigged(two, async rig => {
      await fill(rig, 2, 1)
      const first = member(rig, { sessionTimeoutMs, concurrency: 2, graceMs: 60_000 }, () => rig.sleep(50_000))
      await rig.until(() => first.started.length === 2)
      const second = member(rig, { sessionTimeoutMs })
      await second.joined()
      assert.deepEqual([first.handled.length, first.errors, second.handled, await committed(rig)], [2, [], [], [1, 1]])
    }),
  )

  it(
    'a handler that outlasts graceMs is aborted, and its record runs again',
    rigged(two, async rig => {
      await fill(rig, 2, 2)
      const first = member(
        rig,
        { graceMs: 2000, concurrency: 2, order: 'partition' },
        ({ offset }) => offset === 1 && never(),
      )
      await first.has(2)
      const second = member(rig)
      await second.has(1)
      const hung = first.started.slice(0, 4).filter(({ record }) => record.offset === 1)
      assert.deepEqual(
        hung.map(({ record }) => record.signal.reason.code),
        ['CANCELLED', 'CANCELLED'],
      )
      assert.deepEqual(
        second.started.map(({ record }) => record.offset),
        [1],
      )
    }),
  )

  it(
    'a member that is cut off aborts its handler before another member gets the record, and later joins again',
    rigged(one, async rig => {
      await append(rig, [0, 1])
      const revoked: unknown[] = []
      const options = {
        sessionTimeoutMs,
        clientId: 'first',
        onRevoked: (_: unknown, how: unknown) => revoked.push(how),
      }
      const first = member(rig, options, record => record.value === 1 && untilAborted(record))
      await rig.sleep(2000)
      const reconnect = cutOff(rig, 'first')
      const reasons: unknown[] = []
      const second = member(rig, { sessionTimeoutMs }, () => reasons.push(first.started[1]?.record.signal.reason?.code))
      await second.has(1)
      assert.deepEqual([second.handled, reasons, revoked], [[1], ['PARTITIONS_LOST'], [{ isLost: true }]])
      assert.ok(first.codes().includes('PARTITIONS_LOST'))
      await second.consumer.stop()
      reconnect()
      await append(rig, [2])
      await first.has(2)
      assert.deepEqual(first.handled, [0, 2])
    }),
  )

  it(
    'a member that the coordinator has removed aborts its handler, joins again, and gets the record anew',
    rigged(one, async rig => {
      await append(rig, [0])
      const { started, codes, joined } = member(rig, { graceMs: 1000 }, untilAborted)
      await joined()
      const { memberId } = rig.network.sent(apis.syncGroup)[0]!.body
      await rig.admin.ask(apis.leaveGroup, 4, { groupId: 'g', members: [{ memberId }] })
      await rig.until(() => started.length === 2, 4000)
      assert.deepEqual([started[0]?.record.signal.reason.code, codes()], ['PARTITIONS_LOST', ['PARTITIONS_LOST']])
      assert.equal(started[1]?.record.offset, 0)
    }),
  )

  it(
    'members follow their coordinator and their leaders from node to node, and repeat nothing',
    rigged({ nodes: 3, topics: { t: 3 } }, async rig => {
      const values = await fill(rig, 3, 100)
      const members = range(0, 2).map(() => member(rig, {}, () => rig.sleep(200)))
      await shares(rig, members, 1, 2)
      const generation = generationOf(rig)
      for (const node of [1, 2, 3]) {
        await rig.sleep(2000)
        rig.cluster.down(node)
        rig.network.refusing.add(node)
        rig.network.cut(node)
        await rig.sleep(4000)
        rig.network.refusing.delete(node)
        rig.cluster.up(node)
      }
      await rig.until(() => members.flatMap(({ handled }) => handled).length >= 300)
      await rig.sleep(1100)
      assert.ok(new Set(rig.network.sent(apis.heartbeat).map(({ node }) => node)).size > 1)
      assert.deepEqual([sorted(members.flatMap(({ handled }) => handled)), generationOf(rig)], [values, generation])
      assert.deepEqual(await committed(rig), [100, 100, 100])
    }),
  )

  for (const api of [apis.findCoordinator, apis.joinGroup, apis.syncGroup, apis.offsetFetch, apis.listOffsets]) {
    it(
      `a member reads its records although a response to ${api.name} is lost`,
      rigged(one, async rig => {
        await append(rig, [0, 1])
        const lose = ({ forward }: { forward(): Promise<unknown> }) => forward().then(() => 'cut' as const)
        const lost = rig.network.once(api, lose, lose)
        const { handled, has } = member(rig, { sessionTimeoutMs })
        await Promise.all([lost, has(2)])
        assert.deepEqual(handled, [0, 1])
        assert.ok(rig.nowMs < sessionTimeoutMs + 1000, `it took ${rig.nowMs} ms`)
      }),
    )
  }
})

describe('assignment', () => {
  for (const [assignor, expected] of [
    ['range', ['t-0 t-1 u-0 u-1', 't-2 u-2']],
    ['roundrobin', ['t-0 t-2 u-1', 't-1 u-0 u-2']],
  ] as const) {
    it(
      `two members share two topics by ${assignor}`,
      rigged({ topics: { t: 3, u: 3 } }, async rig => {
        const members = ['a', 'b'].map(instanceId => member(rig, { topics: ['t', 'u'], assignor, instanceId }))
        assert.deepEqual(await shares(rig, members, ...expected.map(share => share.split(' ').length)), expected)
      }),
    )
  }

  it(
    'members that prefer different assignors share a group, and a spare one takes over',
    rigged(two, async rig => {
      const members = (['range', 'roundrobin', 'roundrobin'] as const).map(assignor => member(rig, { assignor }))
      await rig.sleep(10_000)
      assert.deepEqual((await shares(rig, members, 0, 1, 1)).toSorted(), ['', 't-0', 't-1'])
      await members.find(({ share }) => share().length === 1)?.consumer.stop()
      await rig.sleep(4000)
      assert.deepEqual(members.flatMap(({ share }) => share()).toSorted(), ['t-0', 't-1'])
    }),
  )

  // tulios/kafkajs#1040, tulios/kafkajs#891
  it(
    'the leader assigns a topic that only a newer member asks for, also if it is created later',
    rigged(two, async rig => {
      await rig.createTopic('u')
      const old = member(rig)
      await old.joined()
      const fresh = member(rig, { topics: ['t', 'u', 'v'] })
      assert.match((await shares(rig, [old, fresh], 1, 2)).join(), /^t-\d,t-\d u-0$/)
      await rig.createTopic('v')
      await append(rig, [7], { topic: 'v' })
      await fresh.has(1)
      assert.deepEqual([old.handled, fresh.handled], [[], [7]])
    }),
  )

  it(
    'the group notices an added partition within 35 s',
    rigged(one, async rig => {
      const { joined, handled } = member(rig)
      await joined()
      await addPartitions(rig, 2)
      await append(rig, [7], { partition: 1 })
      await rig.sleep(35_000)
      assert.deepEqual(handled, [7])
    }),
  )
})

describe('static members', () => {
  for (const instanceId of ['a', 'b']) {
    it(
      `the ${instanceId === 'a' ? 'leader' : 'follower'} restarts without a rebalance, and goes on in its partition`,
      rigged(two, async rig => {
        const a = member(rig, { instanceId: 'a' })
        await a.joined()
        const b = member(rig, { instanceId: 'b' })
        await fill(rig, 2, 1)
        await shares(rig, [a, b], 1, 1)
        await rig.sleep(1000)
        const generation = generationOf(rig)
        const partition = Number(instanceId === 'b')
        await [a, b][partition]?.kafka.close()
        await append(rig, [7], { partition })
        await rig.sleep(10_000)
        const successor = member(rig, { instanceId })
        await rig.sleep(35_000)
        assert.deepEqual([successor.handled, successor.errors, generationOf(rig)], [[7], [], generation])
      }),
    )
  }

  it(
    'a member stops with an error when another takes its instanceId, and does not fence that one',
    rigged(one, async rig => {
      await append(rig, [0])
      const first = member(rig, { instanceId: 'a' }, never)
      await first.joined()
      const second = member(rig, { instanceId: 'a' })
      await assert.rejects(first.consumer.done, { code: 'REFUSED', brokerError: 'FENCED_INSTANCE_ID' })
      assert.equal(first.started[0]?.record.signal.reason.code, 'PARTITIONS_LOST')
      await rig.sleep(10_000)
      assert.deepEqual([second.handled, second.errors, second.share()], [[0], [], ['t-0']])
    }),
  )

  for (const [what, topics, expected] of [
    ['another topic', ['t', 'u'], 't-1 u-0'],
    ['a different topic', ['u'], 'u-0'],
  ] as const) {
    it(
      `a member that restarts with ${what} makes the group assign anew`,
      rigged({ topics: { t: 2, u: 1 } }, async rig => {
        const a = member(rig, { instanceId: 'a' })
        await a.joined()
        const b = member(rig, { instanceId: 'b' })
        await b.joined()
        await b.kafka.close()
        const successor = member(rig, { instanceId: 'b', topics })
        await rig.sleep(5000)
        assert.deepEqual([successor.share().join(' '), a.share().length], [expected, 3 - topics.length])
      }),
    )
  }

  it(
    'a partition that is added while the leader restarts is assigned',
    rigged({ topics: { t: 1, u: 1 } }, async rig => {
      const leader = member(rig, { instanceId: 'a' })
      await leader.joined()
      const other = member(rig, { instanceId: 'b', topics: ['u'] })
      await other.joined()
      await leader.kafka.close()
      await addPartitions(rig, 2, 'u')
      member(rig, { instanceId: 'a' })
      await rig.sleep(40_000)
      assert.deepEqual(other.share(), ['u-0', 'u-1'])
    }),
  )
})
