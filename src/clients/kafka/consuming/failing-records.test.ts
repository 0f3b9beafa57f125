/** What becomes of a record whose handler throws, or that cannot be decoded: retries, dead letters and reports. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { apis } from '../../../wire/api-keys.ts'
import { InvalidRecordError } from '../api/errors.ts'
import type { Delivery } from '../api/types.ts'
import { append, committed, errorLog, member, never, range } from '../testing/consumers.ts'
import { type Rig, rigged } from '../testing/rig.ts'

const one = { topics: { t: 1 } }
const withLetters = { topics: { t: 1, dead: 1 } }
const failure = new Error('the database is down')
const failAt = (bad: number) => (record: Delivery<unknown, unknown>) => {
  if (record.value === bad) throw failure
}
const gapsOf = (all: readonly { atMs: number }[]) => all.slice(1).map(({ atMs }, at) => atMs - all[at]!.atMs)
const letterOffsets = async (rig: Rig) =>
  (await rig.records('dead')).map(({ headers }) => Number(headers.find(({ key }) => key.endsWith('.offset'))?.value))
const positive = {
  '~standard': {
    version: 1,
    vendor: 'test',
    validate: (value: unknown) => (Number(value) > 0 ? { value } : { issues: [{ message: 'must be positive' }] }),
  },
} as const

describe('a handler that throws', () => {
  it(
    'an object that is no Error is reported with its message',
    rigged({ topics: { t: 1 } }, async rig => {
      await append(rig, [0])
      const thrown = { status: 'error', message: 'no stock' }
      const { errors, has } = member(rig, {}, ({ attempt }) => attempt === 1 && Promise.reject(thrown))
      await has(1)
      assert.deepEqual([errors[0]?.message, errors[0]?.cause], ['no stock', thrown])
    }),
  )

  it(
    'gives onError an Error, whatever it throws',
    rigged(one, async rig => {
      await append(rig, [0])
      const thrown = [undefined, 'text', Object.create(null)]
      const { errors, has } = member(rig, {}, ({ attempt }) => attempt <= 3 && Promise.reject(thrown[attempt - 1]))
      await has(1)
      assert.deepEqual(
        errors.map(error => error instanceof Error),
        [true, true, true],
      )
    }),
  )

  it(
    'is retried for ever with a backoff that doubles to 30 s, and later records wait',
    rigged(one, async rig => {
      await append(rig, [0, 1, 2])
      const { started, handled, errors, places, consumer } = member(rig, {}, ({ value, attempt }) => {
        if (value === 1 && attempt <= 12) throw failure
      })
      await rig.until(() => errors.length === 12)
      assert.deepEqual(handled, [0])
      assert.deepEqual(await committed(rig), [1])
      await rig.until(() => handled.length === 3)
      const tries = started.filter(({ record }) => record.value === 1)
      assert.deepEqual(gapsOf(tries), [100, 200, 400, 800, 1600, 3200, 6400, 12_800, 25_600, 30_000, 30_000, 30_000])
      assert.deepEqual(
        tries.map(({ record }) => record.attempt),
        range(1, 14),
      )
      assert.deepEqual(errors, Array(12).fill(failure))
      assert.deepEqual(places[0], { topic: 't', partition: 0, offset: 1 })
      await consumer.stop()
      assert.deepEqual(await committed(rig), [3])
    }),
  )

  it(
    'waits as long as backoff says, and by default if that throws or gives no number',
    rigged(one, async rig => {
      await append(rig, [0])
      const calls: unknown[] = []
      const backoff = (failed: { attempt: number }, error: unknown) => {
        calls.push([failed, error])
        if (failed.attempt === 3) throw new Error('a bug in backoff')
        return [7000, undefined, 0, Number.NaN, -5][failed.attempt - 1]
      }
      const { started, errors, has } = member(rig, { backoff }, ({ attempt }) => attempt < 6 && Promise.reject(failure))
      await has(1)
      assert.deepEqual(gapsOf(started), [7000, 200, 400, 800, 0])
      assert.deepEqual(calls[0], [{ topic: 't', partition: 0, offset: 0, attempt: 1 }, failure])
      assert.ok(errors.some(({ message }) => message === 'a bug in backoff'))
    }),
  )

  it(
    'holds back no other partition',
    rigged({ topics: { t: 2 } }, async rig => {
      await append(rig, [0, 1])
      await append(rig, [10, 11], { partition: 1 })
      const { handled, consumer } = member(rig, {}, failAt(0))
      await rig.sleep(5000)
      await consumer.stop()
      assert.deepEqual(handled, [10, 11])
      assert.deepEqual(await committed(rig), [0, 2])
    }),
  )

  it(
    'is retried whatever it throws, and without onError the warning names the record',
    rigged(one, async rig => {
      await append(rig, [0])
      const thrown = [undefined, null, 'text', Object.create(null), { code: 'INVALID_RECORD' }]
      let attempts = 0
      const handler = () => {
        if (attempts++ < thrown.length) throw thrown[attempts - 1]
      }
      rig.connect().topic('t').consume(handler, { group: 'g', skipFailed: true })
      await rig.until(() => attempts === 6)
      assert.equal(rig.warnings.length, 5)
      for (const warning of rig.warnings) assert.match((warning as Error).message, /handler failed for offset 0 of t-0/)
    }),
  )

  it(
    'is retried even if onError throws or rejects',
    rigged(one, async rig => {
      await append(rig, [0])
      let reports = 0
      const onError = () => (reports++ === 0 ? assert.fail('thrown') : Promise.reject(new Error('rejected')))
      await member(rig, { onError }, ({ attempt }) => attempt < 3 && Promise.reject(failure)).has(1)
      assert.deepEqual(
        rig.warnings.map(warning => (warning as Error).message),
        ['thrown', 'rejected'],
      )
    }),
  )

  it(
    'is dropped after its attempts with skipFailed, and onError gets each failure',
    rigged(one, async rig => {
      await append(rig, [0, 1, { value: '{' }, 3])
      const { handled, places, has, consumer } = member(rig, { attempts: 2, skipFailed: true }, failAt(1))
      await has(2)
      await consumer.stop()
      assert.deepEqual(handled, [0, 3])
      assert.deepEqual(
        places.map(place => place?.offset),
        [1, 1, 2],
      )
      assert.deepEqual(await committed(rig), [4])
    }),
  )
})

it(
  'status shows since when a record fails, and the last error of that consumer alone',
  rigged(one, async rig => {
    await append(rig, [0])
    const topic = rig.connect({ onError: () => {} }).topic('t')
    const times: number[] = []
    const consumer = topic.consume(() => times.push(rig.clock.nowMs()) <= 6 && assert.fail(failure), { group: 'g' })
    const other = topic.consume(() => {}, { group: 'other' })
    await rig.until(() => times.length === 6)
    const lastError = { error: failure, atMs: times[5] }
    assert.deepEqual([consumer.status.partitions[0]?.failingSinceMs, consumer.status.lastError], [times[0], lastError])
    await rig.until(() => times.length === 7)
    assert.deepEqual([consumer.status.partitions[0]?.failingSinceMs, consumer.status.lastError], [null, lastError])
    assert.equal(other.status.lastError, null)
  }),
)

describe('timeoutMs', () => {
  it(
    'aborts the signal and counts an attempt, and a late return commits nothing',
    rigged(one, async rig => {
      await append(rig, [0, 1])
      const { started, codes, consumer } = member(rig, { timeoutMs: 1000 }, () => rig.sleep(1050))
      await rig.until(() => started.length === 4)
      assert.deepEqual(gapsOf(started), [1100, 1200, 1400])
      assert.deepEqual(
        started.map(({ record }) => record.offset),
        [0, 0, 0, 0],
      )
      assert.deepEqual(
        started.map(({ record }) => record.signal.reason?.code),
        [...Array(3).fill('TIMED_OUT'), undefined],
      )
      assert.deepEqual(codes(), ['TIMED_OUT'])
      await consumer.stop()
      assert.deepEqual(await committed(rig), [0])
    }),
  )

  it(
    'also ends a codec that hangs, whose late result reaches no handler',
    rigged(withLetters, async rig => {
      await append(rig, [0, 1])
      const decode = (bytes: Buffer) => (String(bytes) === '0' ? rig.sleep(5000).then(() => 0) : 1)
      const format = { codec: { encode: String, decode } }
      const { handled } = member(rig, { format, timeoutMs: 1000, attempts: 1, deadLetters: 'dead' })
      await rig.sleep(10_000)
      assert.deepEqual(handled, [1])
      assert.deepEqual(await letterOffsets(rig), [0])
    }),
  )
})

describe('dead letters', () => {
  it(
    'consume refuses options that would drop or loop records',
    rigged(one, async rig => {
      const consume = (options: object) => () =>
        rig
          .connect()
          .topic('t')
          .consume(() => {}, { group: 'g', ...options })
      assert.throws(consume({ attempts: 3 }), { code: 'USAGE', message: /attempts needs deadLetters.*skipFailed/ })
      assert.throws(consume({ deadLetters: 'dead', skipFailed: true }), { code: 'USAGE', message: /either/ })
      assert.throws(consume({ deadLetters: 't' }), { code: 'USAGE', message: /its own dead letters/ })
    }),
  )

  // nestjs/nest#10972, nestjs/nest#10091
  it(
    'a record that fails its attempts moves there with its bytes and headers, and frees its partition',
    rigged(withLetters, async rig => {
      const headers = [
        ['a', Buffer.of(0xff, 0)],
        ['a', null],
      ] as const
      await append(rig, [0, { key: 'ada', value: ' 1.0 ', headers }, 2])
      const { handled, errors, has, consumer } = member(rig, { attempts: 3, deadLetters: 'dead' }, failAt(1))
      await has(2)
      await consumer.stop()
      assert.deepEqual([handled, errors.length, await committed(rig)], [[0, 2], 3, [3]])
      const [letter, ...more] = await rig.records('dead')
      assert.deepEqual([String(letter?.key), String(letter?.value), more], ['ada', ' 1.0 ', []])
      assert.deepEqual(
        letter?.headers.slice(0, 2).map(({ key, value }) => [key, value]),
        headers,
      )
      const facts = letter?.headers.slice(2).map(({ key, value }) => `${key}=${String(value).split('\n')[0]}`)
      const expected = ['topic=t', 'partition=0', 'offset=1', 'group=g', 'delivery.count=3', `message=${failure}`]
      assert.deepEqual(
        facts,
        expected.map(fact => `__dlq.errors.${fact}`),
      )
    }),
  )

  it(
    'a commit passes a record only after the broker has confirmed its dead letter',
    rigged(withLetters, async rig => {
      await append(rig, [0, 1, 2])
      const confirmation = Promise.withResolvers<void>()
      void rig.network.once(apis.produce, ({ forward }) => forward().finally(() => confirmation.promise))
      const { handled } = member(rig, { attempts: 1, deadLetters: 'dead', concurrency: 2 }, failAt(1))
      await rig.sleep(10_000)
      assert.deepEqual([handled, await letterOffsets(rig), await committed(rig)], [[0, 2], [1], [1]])
      confirmation.resolve()
      await rig.sleep(1100)
      assert.deepEqual([await letterOffsets(rig), await committed(rig)], [[1], [3]])
    }),
  )

  it(
    'a stop does not commit a record whose dead letter is unconfirmed',
    rigged(withLetters, async rig => {
      await append(rig, [0, 1, 2])
      rig.network.on(apis.produce, never)
      const { consumer } = member(rig, { attempts: 1, deadLetters: 'dead' }, failAt(1))
      await rig.sleep(2000)
      await consumer.stop()
      assert.deepEqual(await committed(rig), [1])
    }),
  )

  it(
    "a missing topic is not created, and the record waits and reaches the consumer's onError",
    rigged(one, async rig => {
      await append(rig, [0, 1, 2])
      const { errors, onError } = errorLog()
      const { handled, has } = member(rig, { attempts: 1, deadLetters: 'dead', onError }, failAt(1))
      await rig.until(() => errors.length === 2, 10_000)
      assert.match(errors[1]!.message, /offset 1 of t-0 waits for its dead letter.*UNKNOWN_TOPIC/)
      assert.deepEqual([handled, await committed(rig)], [[0], [1]])
      await rig.createTopic('dead')
      await has(2)
      assert.deepEqual(await letterOffsets(rig), [1])
    }),
  )

  it(
    'a letter that is too large makes the record wait, without running its handler again',
    rigged(one, async rig => {
      await rig.createTopic('dead', 1, { 'max.message.bytes': '100' })
      await append(rig, [0, 1, 2])
      const { started, errors, places } = member(rig, { attempts: 1, deadLetters: 'dead' }, failAt(1))
      await rig.sleep(20_000)
      assert.deepEqual(
        errors.slice(1).map(({ code }) => code),
        Array(5).fill('TOO_LARGE'),
      )
      assert.deepEqual(places.at(-1), { topic: 't', partition: 0, offset: 1 })
      assert.deepEqual([started.length, await committed(rig)], [2, [1]])
    }),
  )
})

describe('invalid records', () => {
  it(
    "a handler's InvalidRecordError makes a dead letter at once, but a refusal of its own produce does not",
    rigged(withLetters, async rig => {
      await append(rig, [0, 1])
      const { handled, has, started, kafka } = member(rig, { deadLetters: 'dead' }, ({ value, attempt }): unknown => {
        if (value === 0) throw new InvalidRecordError('The order is empty.')
        return attempt === 1 && kafka.topic('dead', { schema: positive }).produce({ value: -1 })
      })
      await has(1)
      assert.deepEqual(
        [started.map(({ record }) => record.value), handled, await letterOffsets(rig)],
        [[0, 1, 1], [1], [0]],
      )
    }),
  )

  it(
    'an invalid record becomes a dead letter at once, and reaches no handler',
    rigged(withLetters, async rig => {
      await append(rig, [1, { value: '{' }, -2, 4])
      const { started, errors, has } = member(rig, { format: { schema: positive } as object, deadLetters: 'dead' })
      await has(2)
      assert.deepEqual(
        started.map(({ record }) => record.value),
        [1, 4],
      )
      assert.deepEqual(
        errors.map(({ code, offset }) => [code, offset]),
        [
          ['INVALID_RECORD', 1],
          ['INVALID_RECORD', 2],
        ],
      )
      assert.deepEqual(
        (await rig.records('dead')).map(({ value }) => String(value)),
        ['{', '-2'],
      )
    }),
  )

  // nestjs/nest#10972, nestjs/nest#10091
  it(
    'without dead letters an invalid record is reported again and again, and never skipped',
    rigged(one, async rig => {
      await append(rig, [0, { value: '{' }, 2])
      const { handled, errors, codes, consumer, has } = member(rig)
      await rig.until(() => errors.length === 10)
      assert.deepEqual([handled, codes(), await committed(rig)], [[0], ['INVALID_RECORD'], [1]])
      consumer.seek({ to: errors[0]!.offset! + 1 })
      await has(2)
      assert.deepEqual(handled, [0, 2])
    }),
  )

  for (const [how, fail] of [
    ['throws', () => assert.fail(failure)],
    ['rejects', () => Promise.reject(failure)],
  ] as const) {
    it(
      `a codec that ${how} is retried, and makes no dead letter`,
      rigged(withLetters, async rig => {
        await append(rig, [7])
        let calls = 0
        const codec = { encode: String, decode: (bytes: Buffer) => (++calls <= 5 ? fail() : Number(bytes)) }
        const { handled, errors, has } = member(rig, { format: { codec }, deadLetters: 'dead' })
        await has(1)
        assert.deepEqual([handled, await letterOffsets(rig)], [[7], []])
        assert.deepEqual(
          errors.map(({ cause }) => cause),
          Array(5).fill(failure),
        )
      }),
    )
  }

  it(
    'a tombstone bypasses codec and schema, and stays one as a dead letter',
    rigged(withLetters, async rig => {
      await append(rig, [{ key: 'ada', value: null }])
      const format = { schema: positive, codec: { encode: String, decode: () => assert.fail('decoded') } }
      const { started, errors } = member(rig, { format, attempts: 1, deadLetters: 'dead' }, () =>
        Promise.reject(failure),
      )
      await rig.sleep(1000)
      assert.deepEqual(
        started.map(({ record }) => [record.key, record.value]),
        [['ada', null]],
      )
      assert.deepEqual([errors, await rig.values('dead')], [[failure], [null]])
    }),
  )
})
