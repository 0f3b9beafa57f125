import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import fc from '../../../base/testing/fast-check.ts'
import type { Assignor, AssignorMember, Targets } from './assignor.ts'
import { balance, type Pool, unplaced } from './balance.ts'
import { rangeAssignor } from './range.ts'
import { shareAssignor } from './share.ts'
import { uniformAssignor } from './uniform.ts'

type Counts = ReadonlyMap<string, number>

const upTo = (count: number) => Array.from({ length: count }, (_, index) => index)
const countsOf = (counts: Record<string, number>): Counts => new Map(Object.entries(counts))
const newMembers = (count: number, topics: readonly string[], first = 0): AssignorMember[] =>
  upTo(count).map(index => ({ memberId: `m${first + index}`, topics, previous: new Map() }))
const holding = (members: readonly AssignorMember[], targets: Targets) =>
  members.map(member => ({ ...member, previous: targets.get(member.memberId) ?? new Map() }))

const named = (assignment: AssignorMember['previous'] | undefined) =>
  [...(assignment ?? [])].flatMap(([topic, partitions]) => [...partitions].map(partition => `${topic}-${partition}`))
const loadsOf = (targets: Targets) => [...targets.values()].map(target => named(target).length)
const spreadOf = (numbers: readonly number[]) => Math.max(...numbers) - Math.min(...numbers)
const sharersOf = (targets: Targets) =>
  [...Map.groupBy([...targets.values()].flatMap(named), name => name).values()].map(({ length }) => length)

/** Partitions that these members had, and no longer have. */
const lost = (members: readonly AssignorMember[], targets: Targets) =>
  members.flatMap(({ memberId, previous }) =>
    named(previous).filter(one => !named(targets.get(memberId)).includes(one)),
  )

const topics = ['a', 'b', 'c', 'd']
/** Previous assignments are arbitrary: they overlap, and name partitions and topics that do not exist. */
const anyGroup = fc.record({
  counts: fc.dictionary(fc.constantFrom(...topics), fc.nat(9)).map(countsOf),
  members: fc
    .array(
      fc.record({
        topics: fc.subarray(topics),
        previous: fc
          .dictionary(fc.constantFrom(...topics), fc.array(fc.nat(10), { maxLength: 8 }))
          .map(byTopic => new Map(Object.entries(byTopic).map(([topic, some]) => [topic, new Set(some)]))),
      }),
      { maxLength: 12, size: 'max' },
    )
    .map(members => members.map((member, index) => ({ ...member, memberId: `m${index}` }))),
})

const assignors: Record<string, Assignor> = { uniform: uniformAssignor, range: rangeAssignor, share: shareAssignor }

for (const [name, assignor] of Object.entries(assignors)) {
  it(`the ${name} assignor gives out all subscribed partitions, in a stable way that ignores input order`, () => {
    fc.assert(
      fc.property(anyGroup, ({ members, counts }) => {
        const targets = assignor(members, counts)
        assert.equal(targets.size, members.length)
        for (const member of members) {
          for (const [topic, partitions] of targets.get(member.memberId)!)
            assert.ok(member.topics.includes(topic) && partitions.size > 0)
        }
        const subscribed = [...counts].filter(([topic]) => members.some(member => member.topics.includes(topic)))
        const all = named(new Map(subscribed.map(([topic, count]) => [topic, new Set(upTo(count))])))
        const given = [...targets.values()].flatMap(named)
        assert.deepEqual((name === 'share' ? [...new Set(given)] : given).sort(), all.sort())
        const reversed = members.toReversed().map(member => ({ ...member, topics: member.topics.toReversed() }))
        assert.deepEqual(assignor(reversed, new Map([...counts].reverse())), targets)
        assert.deepEqual(assignor(holding(members, targets), counts), targets)
      }),
      { numRuns: 300 },
    )
  })
}

describe('the uniform assignor', () => {
  it('balances so well that no sequence of partition moves could even out two members further', () => {
    fc.assert(
      fc.property(anyGroup, ({ members, counts }) => {
        const targets = uniformAssignor(members, counts)
        const load = ({ memberId }: AssignorMember) => named(targets.get(memberId)).length
        for (const first of members) {
          const reached = new Set([first])
          for (const giver of reached) {
            for (const taker of members)
              if (taker.topics.some(topic => targets.get(giver.memberId)!.has(topic))) reached.add(taker)
          }
          for (const last of reached) assert.ok(load(last) >= load(first) - 1)
        }
      }),
      { numRuns: 500 },
    )
  })

  it('moves the fewest partitions possible among members with equal subscriptions', () => {
    fc.assert(
      fc.property(
        fc.integer({ min: 1, max: 8 }),
        fc.array(fc.nat(9), { maxLength: 60, size: 'max' }),
        (count, owners) => {
          const members = newMembers(count, ['a']).map((member, index) => ({
            ...member,
            previous: new Map([['a', new Set(upTo(owners.length).filter(partition => owners[partition] === index))]]),
          }))
          const had = members.map(({ previous }) => named(previous).length).sort((a, b) => b - a)
          const quota = (rank: number) => Math.floor(owners.length / count) + (rank < owners.length % count ? 1 : 0)
          const least = had.reduce((sum, load, rank) => sum + Math.max(0, load - quota(rank)), 0)
          assert.equal(lost(members, uniformAssignor(members, countsOf({ a: owners.length }))).length, least)
        },
      ),
      { numRuns: 300 },
    )
  })

  it('moves only 10 of 110 partitions when an 11th member joins, and moves no others when it leaves', () => {
    const names = upTo(11).map(index => `t${index}`)
    const counts = new Map(names.map(name => [name, 10]))
    const ten = holding(newMembers(10, names), uniformAssignor(newMembers(10, names), counts))
    assert.ok(ten.every(({ previous }) => previous.size === 11))
    const joined = uniformAssignor([...ten, ...newMembers(1, names, 10)], counts)
    assert.equal(lost(ten, joined).length, 10)
    assert.deepEqual(loadsOf(joined), Array(11).fill(10))
    assert.equal(joined.get('m10')?.size, 10)
    assert.deepEqual(lost(holding(ten, joined), uniformAssignor(holding(ten, joined), counts)), [])
  })

  it('moves only the partitions that a new member gets, even if the members have different subscriptions', () => {
    const counts = countsOf({ a: 55, b: 55 })
    const fresh = [...newMembers(5, ['a']), ...newMembers(5, ['b'], 5)]
    const ten = holding(fresh, uniformAssignor(fresh, counts))
    const joined = uniformAssignor([...ten, ...newMembers(1, ['a', 'b'], 10)], counts)
    assert.deepEqual(loadsOf(joined), Array(11).fill(10))
    assert.equal(lost(ten, joined).length, 10)
  })
})

describe('the range assignor', () => {
  it('gives consecutive ranges, which are the same for topics with equal partition counts', () => {
    const targets = rangeAssignor(newMembers(3, ['a', 'b', 'c']), countsOf({ a: 5, b: 5, c: 2 }))
    assert.deepEqual(
      [...targets.values()].map(target => named(target).join(' ')),
      ['a-0 a-1 b-0 b-1 c-0', 'a-2 a-3 b-2 b-3 c-1', 'a-4 b-4'],
    )
  })

  it('gives a static member the same range under any member id', () => {
    const rangesOf = (...memberIds: string[]) => {
      const members = memberIds.map((memberId, index) => ({
        ...newMembers(1, ['a'])[0]!,
        memberId,
        instanceId: ['x', 'y'][index] ?? null,
      }))
      const targets = rangeAssignor(members, countsOf({ a: 7 }))
      return memberIds.map(memberId => named(targets.get(memberId)))
    }
    assert.deepEqual(rangesOf('z', 'b', 'a'), rangesOf('a', 'b', 'c'))
  })
})

describe('the assignor of share groups', () => {
  it("moves a partition's only consumer to another partition if that evens out the members per partition", () => {
    const both = { memberId: 'm4', topics: ['a', 'c'], previous: new Map([['c', new Set([0])]]) }
    const members = [...newMembers(2, ['c']), ...newMembers(2, ['a'], 2), both]
    assert.deepEqual(sharersOf(shareAssignor(members, countsOf({ a: 2, c: 1 }))).sort(), [1, 2, 2])
  })

  it('gives every member a partition if its topics have any', () => {
    fc.assert(
      fc.property(anyGroup, ({ members, counts }) => {
        const targets = shareAssignor(members, counts)
        for (const { memberId, topics } of members)
          assert.equal(
            targets.get(memberId)!.size > 0,
            topics.some(topic => (counts.get(topic) ?? 0) > 0),
          )
      }),
    )
  })

  it('stays balanced as members join and leave, and moves at most one other member if members outnumber partitions', () => {
    const changes = fc.array(fc.option(fc.nat(), { freq: 2 }), { maxLength: 40, size: 'max' })
    fc.assert(
      fc.property(fc.integer({ min: 1, max: 5 }), fc.integer({ min: 1, max: 20 }), changes, (count, first, leavers) => {
        const counts = countsOf({ a: count, b: 1 })
        let members = newMembers(first, ['a', 'b'])
        members = holding(members, shareAssignor(members, counts))
        leavers.forEach((leaver, step) => {
          const joins = leaver === null || members.length === 1
          const wasShared = members.length > count + 1
          members = joins
            ? [...members, ...newMembers(1, ['a', 'b'], 100 + step)]
            : members.toSpliced(leaver % members.length, 1)
          const targets = shareAssignor(members, counts)
          assert.ok(spreadOf(loadsOf(targets)) <= 1 && spreadOf(sharersOf(targets)) <= 1)
          if (wasShared) assert.ok(lost(members, targets).length <= (joins ? 0 : 1))
          members = holding(members, targets)
        })
      }),
      { numRuns: 60 },
    )
  })
})

describe('a group of 1,000 members and 10,000 partitions', () => {
  /** Ten items for each bin. */
  const shapes: Record<string, (bins: number) => Pool[]> = {
    'that is new': bins => [{ bins: upTo(bins), items: Array(bins * 10).fill(unplaced) }],
    'whose partitions one member owned': bins => [{ bins: upTo(bins), items: Array(bins * 10).fill(0) }],
    'with overlapping subscriptions and 500 new members': bins =>
      upTo(bins / 2).map(pool => ({
        bins: [...new Set([2 * pool, ...upTo(8).map(step => (2 * pool + 1 + step * step * 14) % bins)])],
        items: Array(20).fill(2 * pool),
      })),
  }
  for (const [shape, poolsOf] of Object.entries(shapes)) {
    it(`${shape} is balanced in under 20 times the steps that a group a tenth of its size needs`, () => {
      const small = balance(100, poolsOf(100))
      const large = balance(1000, poolsOf(1000))
      assert.ok(large.steps < 20 * small.steps, `${large.steps} and ${small.steps}`)
      const loads = [...Map.groupBy(large.placements.flat(), bin => bin).values()].map(({ length }) => length)
      assert.deepEqual(loads, Array(1000).fill(10))
    })
  }

  it('is assigned evenly by each assignor', () => {
    for (const assignor of Object.values(assignors)) {
      const targets = assignor(newMembers(1000, ['a', 'b']), countsOf({ a: 5000, b: 5000 }))
      assert.deepEqual(loadsOf(targets), Array(1000).fill(10))
    }
  })
})
