/** What codecs and schemas write, and what a reader gets back. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Codec, StandardSchema } from '../api/types.ts'
import { collect } from '../testing/consumers.ts'
import { endOf, failureOf } from '../testing/produce.ts'
import { type Rig, rigged } from '../testing/rig.ts'

const one = { topics: { t: 1 } }
const stored = async (rig: Rig) =>
  (await rig.records('t')).map(({ key, value }) => [key?.toString('latin1') ?? null, value?.toString('latin1') ?? null])
const pairsOf = (topic: { read(): AsyncIterable<{ key: unknown; value: unknown }> }) =>
  collect(topic.read(), ({ key, value }) => [key, value])

describe('a record', () => {
  it(
    'has a JSON value and a text key by default',
    rigged(one, async rig => {
      const topic = rig.connect().topic('t')
      await topic.produce([{ key: 'ä', value: { a: [1] } }, { key: '', value: '' }, { value: 0 }, { value: false }])
      assert.deepEqual(await stored(rig), [
        ['\xc3\xa4', '{"a":[1]}'],
        ['', '""'],
        [null, '0'],
        [null, 'false'],
      ])
      assert.deepEqual(await pairsOf(topic), [
        ['ä', { a: [1] }],
        ['', ''],
        [null, 0],
        [null, false],
      ])
    }),
  )

  it(
    'keeps a 64-bit id in JSON, also for a schema and as a key',
    rigged(one, async rig => {
      const seen: unknown[] = []
      const validate = (value: unknown) => ({ value: seen[seen.push(value) - 1] })
      const schema: StandardSchema = { '~standard': { validate } }
      const topic = rig.connect().topic('t', { schema, keyCodec: 'json' })
      const id = 1790012345678901235n
      await topic.produce({ key: id, value: { id } })
      assert.deepEqual(await stored(rig), [[`${id}`, `{"id":${id}}`]])
      assert.deepEqual([await pairsOf(topic), seen], [[[id, { id }]], [{ id }, { id }]])
    }),
  )

  it(
    "keeps an empty value apart from a tombstone with the codecs 'string' and 'bytes'",
    rigged(one, async rig => {
      const kafka = rig.connect()
      const text = kafka.topic('t', { codec: 'string', keyCodec: 'json' })
      const bytes = kafka.topic('t', { codec: 'bytes', keyCodec: 'bytes' })
      await text.produce([
        { key: { id: 1 }, value: '' },
        { key: 0, value: null },
      ])
      assert.deepEqual(await pairsOf(text), [
        [{ id: 1 }, ''],
        [0, null],
      ])
      assert.deepEqual(await pairsOf(bytes), [
        [Buffer.from('{"id":1}'), Buffer.alloc(0)],
        [Buffer.from('0'), null],
      ])
    }),
  )

  it(
    'has the bytes that its buffers had at the time of the call',
    rigged(one, async rig => {
      const reused = Buffer.from('abcd')
      const topic = rig.connect().topic('t', { codec: 'bytes', keyCodec: 'bytes' })
      const call = topic.produce({
        key: reused,
        value: new Uint8Array(reused.buffer, reused.byteOffset + 1, 2),
        headers: { h: reused },
      })
      reused.fill('x')
      await call
      assert.deepEqual(await stored(rig), [['abcd', 'bc']])
      assert.equal(String((await rig.records('t'))[0]?.headers[0]?.value), 'abcd')
    }),
  )

  it(
    'takes headers as an object or as pairs, which may repeat a name',
    rigged(one, async rig => {
      const topic = rig.connect().topic('t')
      await topic.produce([
        { value: 1, headers: { a: 'ä', none: null, absent: undefined } },
        {
          value: 1,
          headers: [
            ['a', '1'],
            ['a', Buffer.from('2')],
          ],
        },
      ])
      assert.deepEqual(await collect(topic.read(), ({ headers }) => headers), [
        [
          ['a', Buffer.from('ä')],
          ['none', null],
        ],
        [
          ['a', Buffer.from('1')],
          ['a', Buffer.from('2')],
        ],
      ])
    }),
  )

  it(
    'has the time of the call, or its own, however far from the others of its batch',
    rigged(one, async rig => {
      const topic = rig.connect().topic('t')
      const nowMs = rig.clock.nowMs()
      await topic.produce([{ value: 1 }, { value: 1, timestampMs: 0 }, { value: 1, timestampMs: new Date(nowMs + 5) }])
      assert.deepEqual(await collect(topic.read(), ({ timestampMs }) => timestampMs), [nowMs, 0, nowMs + 5])
    }),
  )

  it(
    'bypasses codec and schema in both directions if it is a tombstone',
    rigged(one, async rig => {
      const codec = { encode: () => assert.fail(), decode: () => assert.fail() }
      const topic = rig
        .connect()
        .topic('t', { codec, keyCodec: codec, schema: { '~standard': { validate: () => assert.fail() } } })
      await topic.produce({ key: null, value: null })
      assert.deepEqual([await stored(rig), await pairsOf(topic)], [[[null, null]], [[null, null]]])
    }),
  )
})

describe('a codec', () => {
  it(
    'may be asynchronous, gets the topic and the headers, and may add a header',
    rigged(one, async rig => {
      const codec: Codec<string> = {
        async encode(value, { topic, isKey, headers }) {
          headers.push([isKey ? 'key-id' : 'value-id', topic])
          return value.toUpperCase()
        },
        decode: async (bytes, { topic, isKey, headers }) => `${bytes} ${topic} ${isKey} ${headers.join(' ')}`,
      }
      const topic = rig.connect().topic('t', { codec, keyCodec: codec })
      await topic.produce({ key: 'k', value: 'v', headers: { own: '1' } })
      assert.deepEqual(await pairsOf(topic), [
        ['K t true own,1 key-id,t value-id,t', 'V t false own,1 key-id,t value-id,t'],
      ])
    }),
  )

  it(
    'that rejects one record fails its whole call and no other, with its error as the cause',
    rigged(one, async rig => {
      const cause = new Error('the registry is down')
      const codec = { encode: (value: number) => (value === 2 ? Promise.reject(cause) : String(value)), decode: Number }
      const topic = rig.connect().topic('t', { codec })
      const [error] = await Promise.all([
        failureOf(topic.produce([{ value: 1 }, { value: 2 }])),
        topic.produce({ value: 3 }),
      ])
      assert.match(error.message, /registry is down.*No record of this call is stored/)
      assert.equal(error.cause, cause)
      assert.deepEqual(await rig.values('t'), [3])
    }),
  )
})

for (const isAsync of [false, true]) {
  describe(`${isAsync ? 'an asynchronous' : 'a synchronous'} Standard Schema`, () => {
    const validate = (value: unknown) => {
      const { at } = value as { at: unknown }
      const issues = [{ message: 'Expected a string', path: ['order', { key: 'at' }] }, { message: 'Try again' }]
      return typeof at === 'string' ? { value: { at: new Date(at), added: true } } : { issues }
    }
    const schema: StandardSchema<{ at: unknown }, { at: Date }> = {
      '~standard': { validate: isAsync ? async value => validate(value) : validate },
    }

    it(
      'sees a value as JSON has it, and only readers get its result',
      rigged(one, async rig => {
        const topic = rig.connect().topic('t', { schema })
        await topic.produce({ value: { at: new Date(0) } })
        assert.deepEqual(await rig.values('t'), [{ at: '1970-01-01T00:00:00.000Z' }])
        assert.deepEqual(await pairsOf(topic), [[null, { at: new Date(0), added: true }]])
      }),
    )

    it(
      'fails a call before any of it is sent, and names the fields',
      rigged(one, async rig => {
        const call = rig
          .connect()
          .topic('t', { schema })
          .produce([{ value: { at: '2026' } }, { value: { at: 1 } }])
        assert.equal(await endOf(call), 'INVALID_RECORD: not stored, not stored')
        await assert.rejects(call, { message: /schema of t: order\.at: Expected a string; Try again\./ })
        assert.deepEqual(rig.network.dialed, [])
      }),
    )

    it(
      "checks a value before a codec of the program's gets it",
      rigged(one, async rig => {
        const codec = { encode: () => assert.fail(), decode: String }
        const call = rig
          .connect()
          .topic('t', { schema, codec })
          .produce({ value: { at: new Date(0) } })
        assert.equal(await endOf(call), 'INVALID_RECORD: not stored')
      }),
    )
  })
}
