/** `from: 'latest'` skips only what a topic had when its group was new. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { apis } from '../../../wire/api-keys.ts'
import { addPartitions, append, committed, fill, member, range, sorted } from '../testing/consumers.ts'
import { rigged } from '../testing/rig.ts'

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
      const { handled } = member(rig, { ...latest, topics: ['t', 'u'] })
      await rig.sleep(1000)
      assert.deepEqual(sorted(handled), [1, 2])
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
