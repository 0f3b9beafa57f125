/** `from: 'latest'` skips only what a topic had when its group was new. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { apis } from '../../../wire/api-keys.ts'
import { encodeSubscription } from '../../../wire/groups/consumer-protocol.ts'
import { addPartitions, append, committed, deleteRecords, fill, member, range, sorted } from '../testing/consumers.ts'
import { type Rig, rigged } from '../testing/rig.ts'

const two = { topics: { t: 2 } }
const latest = { from: 'latest' } as const

describe("from: 'latest'", () => {
  it(
    'a new group commits the ends at once, so a restart misses nothing',
    rigged({ ...two, nodes: 2 }, async rig => {
      await fill(rig, 2, 3)
      const offsetsAtStart = Promise.withResolvers<number[]>()
      const first = member(rig, { ...latest, onAssigned: () => offsetsAtStart.resolve(committed(rig)) })
      assert.deepEqual(await offsetsAtStart.promise, [3, 3])
      await first.consumer.stop()
      await append(rig, [7], { partition: 1 })
      const second = member(rig, latest)
      await rig.sleep(1000)
      assert.deepEqual([first.handled, second.handled], [[], [7]])
    }),
  )

  it(
    'members that start together get each record from the first assignment on, and no old one',
    rigged(two, async rig => {
      await fill(rig, 2, 3)
      let firstNeeded = Number.POSITIVE_INFINITY
      let next = 5000
      const onAssigned = () => (firstNeeded = Math.min(firstNeeded, next))
      // The later members have found the group without offsets, and commit later ends.
      rig.network.on(apis.listOffsets, ({ clientId }) => rig.sleep(Number(clientId)).then(() => undefined))
      const members = [0, 3, 6, 12, 40].map(delayMs => member(rig, { ...latest, onAssigned, clientId: `${delayMs}` }))
      for (; next < 5100; next++) await append(rig, [next], { partition: next % 2 }).then(() => rig.sleep(1))
      await rig.sleep(10_000)
      const handled = sorted(members.flatMap(({ handled }) => handled))
      assert.ok(firstNeeded < 5100 && handled[0]! >= 5000)
      assert.deepEqual(
        handled.filter(value => value >= firstNeeded),
        range(firstNeeded, 5100),
      )
    }),
  )

  it(
    "a member's delayed commit of the ends does not move the offsets of one that has begun",
    rigged(two, async rig => {
      const hasBegun = Promise.withResolvers<void>()
      await fill(rig, 2, 3)
      const delayed = rig.network.once(apis.offsetCommit, () => hasBegun.promise.then(() => undefined))
      const late = member(rig, latest)
      await delayed
      const early = member(rig, latest)
      await early.joined()
      await append(rig, [7])
      await rig.sleep(2000)
      hasBegun.resolve()
      await late.joined()
      assert.deepEqual([early.handled, late.handled, late.errors, await committed(rig)], [[7], [], [], [4, 3]])
    }),
  )

  it(
    'an added partition and an added topic begin at their earliest records',
    rigged({ topics: { t: 1, u: 1 } }, async rig => {
      await append(rig, [0])
      await append(rig, [1], { topic: 'u' })
      const first = member(rig, latest)
      await first.joined()
      await first.consumer.stop()
      await addPartitions(rig, 2)
      await append(rig, [2], { partition: 1 })
      const { handled, errors } = member(rig, { ...latest, topics: ['t', 'u'] })
      await rig.sleep(1000)
      assert.deepEqual([sorted(handled), errors], [[1, 2], []])
    }),
  )

  for (const protocol of ['classic', 'consumer'] as const)
    for (const topic of ['late', /^late/])
      it(
        `a ${protocol} member that stops before it has found its first topic, ${topic}, leaves all records to the next`,
        rigged(two, async rig => {
          const options = { ...latest, protocol, topics: [topic] }
          const first = member(rig, options)
          await first.consumer.ready
          await first.kafka.createTopic('late', { partitions: 2 })
          await append(rig, [7], { topic: 'late', partition: 1 })
          await first.consumer.stop()
          const second = member(rig, options)
          await rig.sleep(1000)
          assert.deepEqual([first.handled, second.handled], [[], [7]])
        }),
      )

  it(
    'a new group waits for a partition without a leader, instead of reading it from the start',
    rigged(two, async rig => {
      await fill(rig, 2, 3)
      rig.cluster.lead('t', 1, -1)
      const { handled, codes, joined } = member(rig, latest)
      await rig.sleep(3000)
      rig.cluster.lead('t', 1, 1)
      await joined()
      assert.deepEqual([handled, codes(), await committed(rig)], [[], ['UNREACHABLE'], [3, 3]])
    }),
  )
})

describe("from: 'latest' in a group that another client has used", () => {
  const three = { topics: { t: 2, u: 1 } }
  const both = { ...latest, topics: ['t', 'u'] }

  /** All partitions have a history. The group has then handled one record of `t-0`, and has no other offset. */
  async function used(rig: Rig, committedLeaderEpoch: number | null) {
    await fill(rig, 2, 3)
    await append(rig, [2000], { topic: 'u' })
    await rig.sleep(1000)
    await append(rig, [3])
    await rig.sleep(1000)
    if (committedLeaderEpoch === null) return
    const partitions = [{ partitionIndex: 0, committedOffset: 4, committedLeaderEpoch, committedMetadata: null }]
    await rig.admin.ask(apis.offsetCommit, 7, { groupId: 'g', memberId: '', topics: [{ name: 't', partitions }] })
  }

  it(
    "does not handle the history of kafkajs's quiet partitions",
    rigged(three, async rig => {
      await used(rig, -1)
      await append(rig, [4])
      const { handled, errors } = member(rig, both)
      await rig.sleep(1000)
      assert.deepEqual([handled, errors, await committed(rig), await committed(rig, 'u')], [[4], [], [5, 3], [1]])
    }),
  )

  for (const epoch of [-1, null]) {
    it(
      `gives all quiet partitions an offset while kafkajs still runs, and has ${epoch === null ? 'no' : 'a'} commit`,
      rigged(three, async rig => {
        await used(rig, epoch)
        const protocols = [{ name: 'RoundRobinAssigner', metadata: encodeSubscription(['t', 'u'], null) }]
        const offer = { groupId: 'g', memberId: '', protocolType: 'consumer', protocols, sessionTimeoutMs: 30_000 }
        const { memberId } = await rig.admin.ask(apis.joinGroup, 3, { ...offer, rebalanceTimeoutMs: 30_000 })
        // It leads, and gives the new member no partition.
        const { handled, errors, consumer } = member(rig, both)
        await rig.sleep(1000)
        const { generationId } = await rig.admin.ask(apis.joinGroup, 3, {
          ...offer,
          memberId,
          rebalanceTimeoutMs: 1000,
        })
        await rig.admin.ask(apis.syncGroup, 2, { groupId: 'g', memberId, generationId, assignments: [] })
        await rig.sleep(1000)
        await rig.admin.ask(apis.leaveGroup, 2, { groupId: 'g', memberId })
        await append(rig, [7], { topic: 'u' })
        await rig.sleep(10_000)
        assert.deepEqual([handled, errors, consumer.status.partitions.length], [[7], [], 3])
      }),
    )
  }

  it(
    'handles a partition that was added after a tool had set the offsets, and reports it',
    rigged(three, async rig => {
      await used(rig, -1)
      await addPartitions(rig, 3)
      await append(rig, [7], { partition: 2 })
      const { handled, errors } = member(rig, both)
      await rig.sleep(1000)
      assert.deepEqual([handled, errors.length], [[7], 1])
    }),
  )

  for (const [what, epoch] of [
    ['has leader epochs, as from tidelog 0.9.0 or librdkafka', 0],
    ['names a deleted record', -1],
  ] as const) {
    it(
      `skips nothing, and reports that first, if the commit ${what}`,
      rigged(three, async rig => {
        await used(rig, epoch)
        if (epoch < 0) await deleteRecords(rig, 4)
        const { handled, errors } = member(rig, both, () => assert.equal(errors.length, 1))
        await rig.sleep(1000)
        assert.deepEqual([sorted(handled), errors.length], [[1000, 1001, 1002, 2000], 1])
        assert.match(errors[0]!.message, /had no offset for t-1, u-0/)
      }),
    )
  }
})
