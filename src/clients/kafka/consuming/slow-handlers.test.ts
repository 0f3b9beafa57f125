/** Handlers that ignore their signal, or block the event loop. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { apis } from '../../../wire/api-keys.ts'
import { append, committed, cutOff, errorLog, generationOf, member, never, range } from '../testing/consumers.ts'
import { type Rig, rigged } from '../testing/rig.ts'

const two = { topics: { t: 1, other: 1 } }
const keyed = (...keys: string[]) => keys.map((key, at) => ({ key, value: `${at}` }))
/** A member joins that takes no partition of `t`. */
const rebalance = (rig: Rig) => member(rig, { topics: ['other'], clientId: 'other' })

describe('a handler that outlasts a rebalance', () => {
  it(
    'keeps its partition waiting until it returns, and that is reported',
    rigged(two, async rig => {
      await append(rig, [1, 2, 3])
      const options = { graceMs: 1000, concurrency: 2, order: 'partition' } as const
      const { started, handled, errors, joined } = member(rig, options, () => started.length === 1 && rig.sleep(20_000))
      await joined()
      await rebalance(rig).joined()
      assert.deepEqual([generationOf(rig), handled], [2, []])
      await rig.sleep(20_000)
      assert.deepEqual([handled, await committed(rig)], [[1, 1, 2, 3], [3]])
      assert.deepEqual(
        errors.map(({ code, offset }) => [code, offset]),
        [['TIMED_OUT', 0]],
      )
    }),
  )

  it(
    'keeps its key and its slot, while other keys go on',
    rigged(two, async rig => {
      await append(rig, keyed('a', 'a'))
      const slow = Promise.withResolvers<void>()
      const { started, handled, joined, has } = member(rig, { graceMs: 1000, concurrency: 2 }, () =>
        started.length === 1 ? slow.promise : rig.sleep(1000),
      )
      await joined()
      await rebalance(rig).joined()
      await append(rig, keyed('b', 'c'))
      await has(2)
      const [, b, c] = started
      assert.deepEqual([b?.record.key, c?.record.key, c!.atMs - b!.atMs], ['b', 'c', 1000])
      slow.resolve()
      await has(5)
      assert.deepEqual(handled.slice(2), [0, 0, 1])
    }),
  )

  it(
    'is given up at its timeoutMs',
    rigged(two, async rig => {
      await append(rig, [0])
      const options = { graceMs: 1000, timeoutMs: 20_000 }
      const { started, joined, has } = member(rig, options, () => started.length === 1 && never())
      await joined()
      rebalance(rig)
      await has(1)
      assert.equal(started[1]!.atMs - started[0]!.atMs, 20_000)
    }),
  )

  it(
    "is given up at its transaction's limit",
    rigged(two, async rig => {
      await append(rig, [0])
      const startsMs: number[] = []
      const kafka = rig.connect({ transactionalId: 'x', transactionTimeoutMs: 25_000, onError() {} })
      const options = { group: 'g', graceMs: 1000, transactional: true } as const
      kafka.topic('t').consume(() => startsMs.push(rig.nowMs) === 1 && never(), options)
      await rig.until(() => startsMs.length === 1)
      rebalance(rig)
      await rig.until(() => startsMs.length === 2)
      assert.equal(Math.round((startsMs[1]! - startsMs[0]!) / 1000), 20)
    }),
  )

  it(
    'does not hold up a stop',
    rigged(two, async rig => {
      await append(rig, [0])
      const { consumer, joined } = member(rig, { graceMs: 1000, timeoutMs: 600_000 }, never)
      await joined()
      await rebalance(rig).joined()
      const beganMs = rig.nowMs
      await consumer.stop()
      assert.ok(rig.nowMs - beganMs < 1100)
    }),
  )
})

describe('a handler that blocks the event loop', () => {
  for (const protocol of ['classic', 'consumer'] as const) {
    for (const share of [0.4, 0.7, 0.85]) {
      it(
        `for ${share} of the session keeps its partition, with the ${protocol} protocol`,
        rigged(two, async rig => {
          await append(rig, range(0, 10))
          const blockMs = share * (protocol === 'classic' ? 30_000 : 45_000)
          const { handled, codes } = member(rig, { protocol }, () => rig.clock.advance(blockMs))
          await rig.until(() => handled.length >= 10, 600_000)
          await rig.sleep(2000)
          assert.deepEqual(
            [handled, codes().includes('PARTITIONS_LOST'), await committed(rig)],
            [range(0, 10), false, [10]],
          )
        }),
      )
    }
  }

  it(
    'leaves time for the round trips of a new connection to the coordinator',
    rigged(two, async rig => {
      await append(rig, range(0, 30))
      const { handled, codes } = member(rig, {}, ({ value }) => {
        if (value === 3) rig.network.cut()
        rig.clock.advance(8000)
      })
      await rig.until(() => handled.length >= 30, 600_000)
      assert.deepEqual([handled, codes().includes('PARTITIONS_LOST')], [range(0, 30), false])
    }),
  )

  it(
    'for a whole session is followed by no other until the coordinator confirms the member',
    rigged(two, async rig => {
      await append(rig, range(0, 3))
      const { started, codes } = member(rig, {}, () => {
        cutOff(rig)
        rig.clock.advance(31_000)
      })
      await rig.sleep(40_000)
      assert.deepEqual([started.length, codes().includes('PARTITIONS_LOST')], [1, true])
    }),
  )

  it(
    'does not time out a request whose response has arrived meanwhile',
    rigged(two, async rig => {
      const { errors, onError } = errorLog()
      const topic = rig.connect({ onError }).topic('t')
      await topic.produce({ value: 0 })
      void rig.network.once(apis.produce, ({ forward }) => forward().finally(() => rig.clock.advance(40_000)))
      await topic.produce({ value: 1 })
      assert.deepEqual([errors, rig.network.sent(apis.produce).length], [[], 2])
    }),
  )
})
