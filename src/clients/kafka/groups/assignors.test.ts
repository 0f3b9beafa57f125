/** The assignors, with random members and topics. */
import assert from 'node:assert/strict'
import { it } from 'node:test'
import { Prng } from '../../../base/prng.ts'
import { range } from '../testing/consumers.ts'
import { assign, protocolNames } from './assignors.ts'

for (const protocol of protocolNames.range) {
  it(`${protocol} gives each partition to one member that asks for its topic, in whatever order they join`, () => {
    const random = new Prng(1)
    const below = (limit: number) => random.bytes(1).readUInt8() % limit
    for (let round = 0; round < 200; round++) {
      const counts = new Map(['a', 'b', 'c'].map(topic => [topic, 1 + below(9)]))
      const members = range(0, 1 + below(5)).map(id => ({
        memberId: `m${id}`,
        groupInstanceId: below(2) === 0 ? null : `i${id}`,
        topics: ['a', 'b', 'c', 'missing'].filter(() => below(3) > 0),
      }))
      const shares = assign(protocol, members, counts)
      const given = members.flatMap(({ memberId, topics }) =>
        shares
          .get(memberId)!
          .map(({ topic, partition }) => (topics.includes(topic) ? `${topic}-${partition}` : 'unwanted')),
      )
      const wanted = [...counts].filter(([topic]) => members.some(({ topics }) => topics.includes(topic)))
      assert.deepEqual(
        given.toSorted(),
        wanted.flatMap(([topic, count]) => range(0, count).map(at => `${topic}-${at}`)),
      )
      assert.deepEqual(assign(protocol, members.toReversed(), counts), shares)
    }
  })
}
