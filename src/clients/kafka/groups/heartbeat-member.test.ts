/** Members with the consumer protocol (KIP-848): changes of their assignment, lost memberships, and mixed groups. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { apis } from '../../../wire/api-keys.ts'
import { waitingIntervalMs } from '../../../wire/groups/heartbeat-interval.ts'
import { kafkaErrors } from '../../../wire/kafka-errors.ts'
import type { Delivery, TopicPartition } from '../api/types.ts'
import {
  addPartitions,
  append,
  commitsOf,
  committed,
  cutOff,
  deleteTopic,
  fill,
  type MemberOptions,
  member,
  never,
  range,
  sorted,
  untilAborted,
} from '../testing/consumers.ts'
import { type Rig, rigged } from '../testing/rig.ts'

const one = { topics: { t: 1 } }
const two = { topics: { t: 2 } }
const heartbeat = apis.consumerGroupHeartbeat
/** The broker's default. */
const intervalMs = 5000

/** `revoked` has `isLost` for each time that the member gave up its partitions. */
function start(rig: Rig, options: MemberOptions = {}, handler?: (record: Delivery<unknown, unknown>) => unknown) {
  const revoked: boolean[] = []
  const onRevoked: MemberOptions['onRevoked'] = (_, { isLost }) => revoked.push(isLost)
  return { ...member(rig, { protocol: 'consumer', onRevoked, ...options }, handler), revoked }
}

type Member = ReturnType<typeof start>
const handledBy = (members: readonly Member[]) => sorted(members.flatMap(({ handled }) => handled))
const errorsOf = (members: readonly Member[]) => members.flatMap(({ errors }) => errors)
const shares = (rig: Rig, members: readonly Member[], ...counts: number[]) =>
  rig.until(() => `${sorted(members.map(({ share }) => share().length))}` === `${counts}`)

describe('assignment with KIP-848', () => {
  it(
    'a member joins at once without JoinGroup, commits, and sends one heartbeat in each interval',
    rigged(two, async rig => {
      const values = await fill(rig, 2, 3)
      const only = start(rig)
      await only.has(6)
      assert.ok(rig.nowMs < 1000, `it took ${rig.nowMs} ms`)
      const before = rig.network.sent(heartbeat).length
      await rig.sleep(20.5 * intervalMs)
      assert.equal(rig.network.sent(heartbeat).length - before, 20)
      assert.deepEqual([handledBy([only]), await committed(rig), only.errors], [values, [3, 3], []])
      assert.deepEqual(rig.network.sent(apis.joinGroup), [])
    }),
  )

  for (const [assignor, counts] of [
    ['range', [2, 4]],
    ['uniform', [3, 3]],
  ] as const) {
    it(
      `two members share two topics by ${assignor}`,
      rigged({ topics: { t: 3, u: 3 } }, async rig => {
        const members = [0, 1].map(() => start(rig, { topics: ['t', 'u'], assignor }))
        await rig.sleep(4 * intervalMs)
        assert.deepEqual(sorted(members.map(({ share }) => share().length)), counts)
        assert.equal(new Set(members.flatMap(({ share }) => share())).size, 6)
      }),
    )
  }

  it(
    'a member keeps a partition until its handler has ended and is committed, also for longer than a session',
    rigged(two, async rig => {
      await fill(rig, 2, 1)
      const first = start(rig, { concurrency: 2, graceMs: 100_000 }, () => rig.sleep(80_000))
      await rig.until(() => first.started.length === 2)
      const second = start(rig)
      await second.joined()
      assert.deepEqual([first.handled.length, first.revoked, await committed(rig)], [2, [false], [1, 1]])
      await rig.sleep(intervalMs)
      assert.deepEqual([first.started.length, second.started, errorsOf([first, second])], [2, [], []])
    }),
  )

  it(
    'a member whose partitions do not change goes on handling and committing while others rebalance',
    rigged({ topics: { t: 1, u: 2 } }, async rig => {
      await fill(rig, 1, 300)
      const steady = start(rig, {}, () => rig.sleep(100))
      const others = [start(rig, { topics: ['u'] })]
      await shares(rig, others, 2)
      others.push(start(rig, { topics: ['u'] }))
      await shares(rig, others, 1, 1)
      await others[0]?.consumer.stop()
      await steady.has(300)
      await rig.sleep(1100)
      const gaps = steady.started.slice(1).map(({ atMs }, at) => atMs - steady.started[at]!.atMs)
      assert.deepEqual([Math.max(...gaps), steady.revoked, steady.errors, await committed(rig)], [100, [], [], [300]])
      const epochs = commitsOf(rig)
      assert.ok(new Set(epochs.map(({ body }) => body.generationIdOrMemberEpoch)).size > 1, 'its epoch has risen')
    }),
  )

  it(
    'a member goes on with the partition that it keeps, while it waits for the handler of another and gets that back',
    rigged(two, async rig => {
      const hooks: string[] = []
      const note = (what: string) => (partitions: readonly TopicPartition[]) =>
        rig.sleep(2000).then(() => hooks.push(`${what} ${partitions.map(({ partition }) => partition)}`))
      const options = { concurrency: 2, order: 'partition', graceMs: 60_000, assignor: 'uniform' } as const
      const first = start(rig, { ...options, onAssigned: note('gets'), onRevoked: note('gives up') }, ({ value }) =>
        rig.sleep(value === 1000 ? 15_000 : 100),
      )
      await first.joined()
      await append(rig, range(0, 500), { partition: 1 })
      await append(rig, [1000, 1001])
      await rig.until(() => first.started.length > 2)
      const second = start(rig, options)
      await second.has(1)
      await second.consumer.stop()
      await append(rig, [1002])
      await first.has(502)
      await rig.sleep(1100)
      const times = first.started.flatMap(({ record, atMs }) => (record.partition === 1 ? atMs : []))
      assert.equal(Math.max(...times.slice(1).map((atMs, at) => atMs - times[at]!)), 100)
      assert.deepEqual([hooks, second.handled], [['gets 0,1', 'gives up 0', 'gets 0'], [1001]])
      assert.deepEqual([first.started.length, await committed(rig), errorsOf([first, second])], [502, [3, 500], []])
    }),
  )

  it(
    'a member aborts only the handler of the partition that it gives up, when graceMs is over',
    rigged(two, async rig => {
      await fill(rig, 2, 1)
      const first = start(rig, { concurrency: 2, graceMs: 1000 }, never)
      await rig.until(() => first.started.length === 2)
      const second = start(rig, { graceMs: 1000 })
      await second.has(1)
      const aborted = first.started.flatMap(({ record }) => (record.signal.aborted ? record.value : []))
      assert.deepEqual([aborted, first.started.length], [second.handled, 2])
    }),
  )

  it(
    'a member whose onAssigned keeps failing still gives up a partition that the group takes away',
    rigged(two, async rig => {
      await fill(rig, 2, 1)
      const first = start(rig, { onAssigned: () => Promise.reject(new Error('the database is down')) })
      await rig.until(() => first.errors.length > 0)
      await start(rig).has(1)
      assert.ok(rig.nowMs < 3 * intervalMs, `it took ${rig.nowMs} ms`)
    }),
  )

  it(
    'a member that loses its partitions during onRevoked aborts the handlers of the others at once',
    rigged(two, async rig => {
      await fill(rig, 2, 1)
      const revoking = Promise.withResolvers()
      const options = { concurrency: 2, graceMs: 3 * intervalMs, onRevoked: () => new Promise(revoking.resolve) }
      const first = start(rig, { ...options, clientId: 'first' }, never)
      await rig.until(() => first.started.length === 2)
      const second = start(rig, { clientId: 'second' })
      await rig.until(() => first.share().length < 2)
      await revoking.promise
      await second.consumer.stop()
      await rig.network.once(heartbeat, () => ({ errorCode: kafkaErrors.FENCED_MEMBER_EPOCH }))
      await rig.sleep(100)
      assert.deepEqual(first.started.map(({ record }) => record.signal.reason?.code).sort(), [
        'CANCELLED',
        'PARTITIONS_LOST',
      ])
    }),
  )

  it(
    'a member repeats a commit that a new epoch has overtaken, and reports nothing',
    rigged(one, async rig => {
      await append(rig, [0])
      const partitions = [{ partitionIndex: 0, errorCode: kafkaErrors.STALE_MEMBER_EPOCH }]
      const { errors } = start(rig)
      await rig.network.once(apis.offsetCommit, ({ body }) => ({ topics: [{ ...body.topics[0], partitions }] }))
      await rig.sleep(2000)
      assert.deepEqual([await committed(rig), errors], [[1], []])
    }),
  )

  it(
    'a spare member takes over within an interval after the other has stopped',
    rigged(one, async rig => {
      await append(rig, [0])
      const first = start(rig)
      await first.has(1)
      const spare = start(rig)
      await rig.sleep(3 * intervalMs)
      assert.deepEqual([spare.share(), first.revoked], [[], []])
      await first.consumer.stop()
      await append(rig, [1])
      await rig.sleep(intervalMs + 500)
      assert.deepEqual([first.handled, spare.handled], [[0], [1]])
    }),
  )

  it(
    'a member gets an added partition, a topic that is created later, and one that is created again',
    rigged(one, async rig => {
      await append(rig, [0])
      const { has, handled } = start(rig, { topics: ['t', 'u'] })
      await has(1)
      await addPartitions(rig, 2)
      await append(rig, [1], { partition: 1 })
      await has(2)
      for (const value of [2, 3]) {
        await rig.createTopic('u')
        await append(rig, [value], { topic: 'u' })
        await has(value + 1)
        await deleteTopic(rig, 'u')
      }
      await rig.sleep(2 * intervalMs)
      await append(rig, [4])
      await has(5)
      assert.deepEqual(handled, [0, 1, 2, 3, 4])
    }),
  )

  it(
    "from: 'latest' skips only what was there before the group",
    rigged(two, async rig => {
      await fill(rig, 2, 2)
      const members = [start(rig, { from: 'latest' })]
      await members[0]?.joined()
      members[0]?.consumer.pause()
      for (const partition of [0, 1]) await append(rig, [7 + partition], { partition })
      members.push(start(rig, { from: 'latest' }))
      await shares(rig, members, 1, 1)
      members[0]?.consumer.resume()
      await rig.sleep(1000)
      assert.deepEqual([handledBy(members), errorsOf(members)], [[7, 8], []])
    }),
  )
})

describe('membership with KIP-848', () => {
  it(
    'members rebalance without a loss or a repeat although every other response to a heartbeat is lost',
    rigged({ topics: { t: 4 } }, async rig => {
      const values = await fill(rig, 4, 50)
      const losing = new Set<unknown>()
      rig.network.on(heartbeat, ({ clientId, forward }) =>
        losing.delete(clientId) ? undefined : forward().then(() => losing.add(clientId) && 'cut'),
      )
      const members: Member[] = []
      for (const clientId of ['a', 'b', 'c']) {
        members.push(start(rig, { clientId }, () => rig.sleep(300)))
        await rig.sleep(7000)
      }
      await shares(rig, members, 1, 1, 2)
      await members[0]?.consumer.stop()
      await rig.until(() => new Set(handledBy(members)).size === values.length)
      assert.deepEqual([handledBy(members), errorsOf(members)], [values, []])
    }),
  )

  for (const error of ['FENCED_MEMBER_EPOCH', 'UNKNOWN_MEMBER_ID'] as const) {
    it(
      `a member that gets ${error} aborts its handler, joins again, and gets the record anew`,
      rigged(one, async rig => {
        await append(rig, [0])
        const { started, codes, joined, revoked } = start(rig, { graceMs: 1000 }, untilAborted)
        await joined()
        await rig.network.once(heartbeat, () => ({ errorCode: kafkaErrors[error] }))
        await rig.until(() => started.length === 2, 1000)
        assert.deepEqual(
          [started[0]?.record.signal.reason.code, codes(), revoked, started[1]?.record.offset],
          ['PARTITIONS_LOST', ['PARTITIONS_LOST'], [true], 0],
        )
      }),
    )
  }

  const short = {
    'group.consumer.min.session.timeout.ms': '1',
    'group.consumer.session.timeout.ms': '8000',
    'group.consumer.min.heartbeat.interval.ms': '1',
    'group.consumer.heartbeat.interval.ms': '1000',
  }
  for (const [session, set] of [
    ['the default', {}],
    ['a short', short],
  ] as const) {
    it(
      `a member that is cut off aborts its handler before ${session} session ends, and later joins again`,
      rigged({ ...one, set }, async rig => {
        await append(rig, [0, 1])
        const first = start(rig, { clientId: 'first' }, record => record.value === 1 && untilAborted(record))
        await rig.sleep(2000)
        const reconnect = cutOff(rig, 'first')
        const reasons: unknown[] = []
        const second = start(rig, {}, () => reasons.push(first.started[1]?.record.signal.reason?.code))
        await second.has(1)
        assert.deepEqual([second.handled, reasons, first.revoked], [[1], ['PARTITIONS_LOST'], [true]])
        await second.consumer.stop()
        reconnect()
        await append(rig, [2])
        await first.has(2)
        assert.deepEqual(first.handled, [0, 2])
      }),
    )
  }

  it(
    'after a stall, the next handler waits for a heartbeat, also in a member that has only seen a rebalance',
    rigged(one, async rig => {
      await append(rig, [0, 1])
      rig.network.on(apis.consumerGroupHeartbeat, async ({ forward }) => ({
        ...(await forward()),
        heartbeatIntervalMs: waitingIntervalMs,
      }))
      const heartbeats: number[] = []
      const { has } = start(rig, {}, () => {
        heartbeats.push(rig.network.sent(apis.consumerGroupHeartbeat).length)
        rig.host.clock.monotonicMs = () => rig.clock.monotonicMs() + 2000
      })
      await has(2)
      assert.ok(heartbeats[1]! > heartbeats[0]!, String(heartbeats))
    }),
  )

  it(
    'an outage of 10 s during a rebalance costs no member its partitions, although the heartbeats are then quicker',
    rigged(two, async rig => {
      await fill(rig, 2, 1)
      const first = start(rig, { concurrency: 2, graceMs: 60_000 }, () => rig.sleep(30_000))
      await rig.until(() => first.started.length === 2)
      const members = [first, start(rig)]
      await rig.sleep(2 * intervalMs)
      const heal = rig.network.onAny(() => 'cut')
      await rig.sleep(10_000)
      heal()
      await shares(rig, members, 1, 1)
      assert.deepEqual(
        errorsOf(members).filter(({ code }) => code === 'PARTITIONS_LOST'),
        [],
      )
    }),
  )

  for (const protocol of ['classic', 'consumer'] as const) {
    it(
      `a ${protocol} member that loses its partitions in an outage quotes that failure, and joins again without a report`,
      rigged(one, async rig => {
        await append(rig, [0])
        const { has, errors } = start(rig, { protocol })
        await has(1)
        const heal = rig.network.onAny(() => 'cut')
        await rig.sleep(60_000)
        heal()
        await append(rig, [1])
        await has(2)
        const loss = errors.find(({ code }) => code === 'PARTITIONS_LOST')
        assert.match(loss?.message ?? '', /^(?!.*event loop).*The last error: Cannot use the broker/)
        assert.deepEqual(
          errors.flatMap(({ brokerError }) => brokerError ?? []),
          [],
        )
      }),
    )
  }

  it(
    'members follow their coordinator from node to node, and keep their partitions',
    rigged({ nodes: 3, topics: { t: 2 } }, async rig => {
      const members = [0, 1].map(() => start(rig, {}, () => rig.sleep(200)))
      await shares(rig, members, 1, 1)
      const revocations = () => members.flatMap(({ revoked }) => revoked).length
      const before = revocations()
      const values = await fill(rig, 2, 100)
      for (const node of [1, 2, 3]) {
        rig.cluster.down(node)
        rig.network.refusing.add(node)
        rig.network.cut(node)
        await rig.sleep(2 * intervalMs)
        rig.network.refusing.delete(node)
        rig.cluster.up(node)
      }
      assert.ok(new Set(rig.network.sent(heartbeat).map(({ node }) => node)).size > 1)
      assert.deepEqual([handledBy(members), revocations(), await committed(rig)], [values, before, [100, 100]])
    }),
  )

  it(
    'a static member restarts in its partition, and the other member notices nothing',
    rigged(two, async rig => {
      const a = start(rig, { instanceId: 'a' })
      const b = start(rig, { instanceId: 'b' })
      await shares(rig, [a, b], 1, 1)
      await fill(rig, 2, 1)
      await b.has(1)
      const revocations = a.revoked.length
      const partition = b.consumer.status.partitions[0]!.partition
      await b.kafka.close()
      await append(rig, [7], { partition })
      await rig.sleep(2 * intervalMs)
      const successor = start(rig, { instanceId: 'b' })
      await rig.sleep(60_000)
      assert.deepEqual([successor.handled, successor.errors, a.revoked.length], [[7], [], revocations])
    }),
  )

  it(
    'a member whose instanceId is in use reports that, and takes over when the other has stopped',
    rigged(one, async rig => {
      const first = start(rig, { instanceId: 'a' })
      await first.joined()
      const second = start(rig, { instanceId: 'a' })
      await rig.sleep(2 * intervalMs)
      assert.deepEqual([second.errors[0]?.brokerError, first.revoked], ['UNRELEASED_INSTANCE_ID', []])
      await first.consumer.stop()
      await append(rig, [0])
      await rig.sleep(2000)
      assert.deepEqual(second.handled, [0])
    }),
  )

  it(
    'a member that stops before the response to its first heartbeat still leaves the group',
    rigged(one, async rig => {
      const sent = rig.network.once(heartbeat, ({ forward }) => forward().then(() => 'silence'))
      const { consumer } = start(rig)
      await sent
      await consumer.stop()
      await start(rig).joined()
      assert.ok(rig.nowMs < intervalMs, `it took ${rig.nowMs} ms`)
    }),
  )

  it(
    'a denial of a heartbeat rejects done',
    rigged(one, async rig => {
      const { consumer, joined } = start(rig)
      await joined()
      rig.network.on(heartbeat, () => ({ errorCode: kafkaErrors.GROUP_AUTHORIZATION_FAILED }))
      await assert.rejects(consumer.done, { code: 'REFUSED', brokerError: 'GROUP_AUTHORIZATION_FAILED' })
    }),
  )

  it(
    'a broker without the protocol rejects done, and the error names the release that has it',
    rigged(one, async rig => {
      rig.network.on(apis.apiVersions, async ({ forward }) => {
        const response = await forward()
        return { ...response, apiKeys: response.apiKeys.filter(({ apiKey }) => apiKey !== heartbeat.key) }
      })
      await assert.rejects(start(rig).consumer.done, { code: 'CONFIG', message: /KIP-848 4\.0/ })
    }),
  )
})

describe('a change of the protocol', () => {
  for (const isStatic of [false, true]) {
    it(
      `rolling deploys of ${isStatic ? 'static' : 'dynamic'} members to KIP-848 and back lose and repeat no record`,
      rigged({ nodes: 3, topics: { t: 6 } }, async rig => {
        const values = await fill(rig, 6, 100)
        const members: Member[] = []
        for (const protocol of ['classic', 'consumer', 'classic'] as const) {
          for (const instanceId of ['a', 'b', 'c']) {
            await members.at(-3)?.kafka.close()
            members.push(start(rig, { protocol, ...(isStatic && { instanceId }) }, () => rig.sleep(1000)))
            await members.at(-1)?.has(5)
          }
          await shares(rig, members.slice(-3), 2, 2, 2)
        }
        assert.ok(handledBy(members).length < values.length, 'the deploys end before the backlog does')
        await rig.until(() => new Set(handledBy(members)).size === values.length, 300_000)
        assert.deepEqual([handledBy(members), errorsOf(members)], [values, []])
      }),
    )
  }
})
