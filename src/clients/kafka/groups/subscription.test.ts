import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { apis } from '../../../wire/api-keys.ts'
import { append, deleteTopic, member, sorted } from '../testing/consumers.ts'
import { rigged } from '../testing/rig.ts'

for (const protocol of ['classic', 'consumer'] as const) {
  describe(`a consumer of a pattern, with the ${protocol} protocol,`, () => {
    it(
      'begins at the end of the topics that exist, and at the first record of a later one',
      rigged({ topics: { 'e-1': 1, 'E-2': 1, other: 1 } }, async rig => {
        await append(rig, [0], { topic: 'e-1' })
        const { consumer, handled, has, errors } = member(rig, { topics: [/^e-(?!no)/gi], from: 'latest', protocol })
        await consumer.ready
        for (const topic of ['e-3', 'e-no']) await rig.createTopic(topic)
        for (const [at, topic] of ['e-1', 'E-2', 'e-3', 'e-no', 'other'].entries())
          await append(rig, [at + 1], { topic })
        await has(3)
        await rig.sleep(10_000)
        assert.deepEqual(sorted(handled), [1, 2, 3])
        assert.deepEqual(errors, [])
      }),
    )

    it(
      'is ready without a match, shares a later topic, and forgets a deleted one',
      rigged({}, async rig => {
        const members = [1, 2].map(() => member(rig, { topics: [/^t$/], protocol }))
        await Promise.all(members.map(({ consumer }) => consumer.ready))
        await rig.createTopic('t', 2)
        await rig.until(() => members.every(({ share }) => share().length === 1), 20_000)
        await deleteTopic(rig)
        await rig.until(() => members.every(({ share }) => share().length === 0), 20_000)
        await rig.sleep(10_000)
        const counts = () => [rig.network.sent(apis.joinGroup).length, ...members.map(({ errors }) => errors.length)]
        const before = counts()
        await rig.sleep(40_000)
        assert.deepEqual(counts(), before)
      }),
    )
  })
}

describe('a pattern', () => {
  it(
    "matches neither internal topics nor the consumer's dead letters",
    rigged({ topics: { t: 1, dead: 1 } }, async rig => {
      const { consumer, share } = member(rig, { topics: [/./], deadLetters: 'dead' })
      await consumer.ready
      await rig.sleep(10_000)
      assert.deepEqual(share(), ['t-0'])
    }),
  )

  it(
    'decodes its topics, except one that the list also names',
    rigged({ topics: { a: 1, b: 1 } }, async rig => {
      const kafka = rig.connect()
      const texts = kafka.topic(/^[ab]$/, { codec: 'string' })
      const values = new Map<string, unknown>()
      for (const topic of ['a', 'b']) await append(rig, [7], { topic })
      kafka.consume([texts, kafka.topic('b')], ({ topic, value }) => values.set(topic, value), { group: 'g' })
      await rig.until(() => values.size === 2)
      assert.deepEqual(Object.fromEntries(values), { a: '7', b: 7 })
      assert.deepEqual(
        ['a', 'c'].map(topic => texts.owns({ topic, partition: 0 })),
        [true, false],
      )
    }),
  )
})
