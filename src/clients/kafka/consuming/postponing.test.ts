import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Delivery } from '../api/types.ts'
import { append, committed, member, range, visibleIn } from '../testing/consumers.ts'
import { rigged } from '../testing/rig.ts'

const one = { topics: { t: 1 } }

describe('a postponed record', () => {
  it(
    'runs again after its delay, uses no attempt, and holds only its partition',
    rigged({ topics: { t: 2 } }, async rig => {
      await append(rig, [0, 1])
      let left = 3
      const { started, errors } = member(rig, { attempts: 1, skipFailed: true }, ({ value, postpone }) => {
        if (value === 0 && left-- > 0) postpone(5000)
      })
      await rig.until(() => started.length === 1)
      await append(rig, [2], { partition: 1 })
      await rig.sleep(3000)
      assert.deepEqual(await committed(rig), [0, 1])
      await rig.until(() => started.length === 6)
      const seconds = (atMs: number) => Math.round((atMs - started[0]!.atMs) / 1000)
      const runs = started.map(({ record, atMs }) => `${record.value} #${record.attempt} at ${seconds(atMs)}`)
      assert.deepEqual(runs, ['0 #1 at 0', '2 #1 at 0', '0 #1 at 5', '0 #1 at 10', '0 #1 at 15', '1 #1 at 15'])
      assert.deepEqual(errors, [])
    }),
  )

  it(
    'lets other keys get 10,000 records ahead',
    rigged(one, async rig => {
      await append(
        rig,
        range(0, 10_100).map(at => ({ key: at < 2 ? 'slow' : `${at % 7}`, value: `${at}` })),
      )
      const values: unknown[] = []
      const topic = rig.connect().topic('t')
      topic.consume(({ value, postpone }) => (value === 0 ? postpone(60_000) : values.push(value)), {
        group: 'g',
        order: 'key',
      })
      await rig.sleep(10_000)
      assert.deepEqual(values, range(2, 10_000))
    }),
  )

  it(
    'does not delay a stop, and runs at once at its next owner',
    rigged(one, async rig => {
      await append(rig, [0])
      const first = member(rig, {}, record => record.postpone(3_600_000))
      await first.has(1)
      const beganMs = rig.nowMs
      await first.consumer.stop()
      assert.ok(rig.nowMs - beganMs < 100)
      await member(rig).has(1)
    }),
  )

  it(
    'has failed if its handler throws',
    rigged(one, async rig => {
      await append(rig, [0])
      const { started, has, errors } = member(rig, {}, ({ attempt, postpone }) => {
        if (attempt > 1) return
        postpone(3_600_000)
        postpone(Number.NaN)
      })
      await has(1)
      assert.deepEqual([started.length, errors.map(({ code }) => code)], [2, ['USAGE']])
    }),
  )

  it(
    'aborts the output of its transaction, also in a batch',
    rigged({ topics: { t: 1, out: 1 } }, async rig => {
      await append(rig, [0, 1])
      const kafka = rig.connect({ transactionalId: 'x' })
      const attempts: number[] = []
      kafka.topic('t').consumeBatches(
        async (records, { tx, attempt, postpone }) => {
          await tx.produce(
            kafka.topic('out'),
            records.map(({ value }) => ({ value })),
          )
          if (attempts.push(attempt) < 3) postpone(1000)
        },
        { group: 'g', transactional: true },
      )
      await rig.sleep(10_000)
      assert.deepEqual([attempts, await visibleIn(rig, 'out'), await committed(rig)], [[1, 1, 1], [0, 1], [2]])
      assert.deepEqual(rig.warnings, [])
    }),
  )
})

it(
  'a handled record can be cloned, and can no longer be postponed',
  rigged(one, async rig => {
    await append(rig, [7])
    const { started, has } = member(rig)
    await has(1)
    const record: Delivery<unknown, unknown> = started[0]!.record
    assert.equal(structuredClone(record).value, 7)
    assert.throws(() => record.postpone(1), { code: 'USAGE' })
  }),
)
