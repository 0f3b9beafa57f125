/** How long a fence stands for a producer without sequence numbers. `test/produce-order.test.ts` has real sockets. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { behindGap } from '../../engine/api/sequence-gap.ts'
import type { Refused } from '../../engine/api/storage.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import { type BatchHeader, transactionalBit } from '../../wire/record-batch.ts'
import type { ConnectionContext } from '../request/context.ts'
import { ProduceOrderGuard } from './produce-order.ts'

const refusal: Refused = { error: 'NOT_ENOUGH_REPLICAS', message: 'for a moment' }

function begin() {
  const clock = new ManualClock()
  const connection: { input: ConnectionContext['input'] } = { input: 'idle' }
  let stalledMs = 0
  const stall = (ms: number) => (stalledMs += ms)
  const order = new ProduceOrderGuard(1, connection, {
    nowMs: () => clock.nowMs(),
    monotonicMs: () => clock.monotonicMs() + stalledMs,
    setTimer: (delayMs, task) => clock.setTimer(delayMs, task),
  })
  /** A request with one batch, whose first record has this timestamp. */
  const arrive = (baseTimestamp: number, own: Refused | null = null) => {
    const request = order.begin()
    const place = order.orderSlot(request, 't', 0)
    const header = { baseTimestamp, producerId: -1, baseSequence: -1 } as BatchHeader
    const refused = order.arrive(place, header, null) ?? own
    if (refused !== null) place.refused(refused)
    const sent = {
      isRefused: refused !== null,
      isAnswered: false,
      end() {
        void Promise.resolve(order.end(request)).then(() => {
          sent.isAnswered = true
        })
        return sent
      },
    }
    return sent
  }
  const send = (baseTimestamp: number, own: Refused | null = null) => arrive(baseTimestamp, own).end()
  return { clock, connection, arrive, send, stall }
}

describe('a Produce response with a retriable error', () => {
  it('is delayed until the client stops sending, and batches sent after the response are accepted', async () => {
    const { clock, send } = begin()
    const first = send(1, refusal)
    for (let i = 2; i < 8; i++) {
      await clock.run(7)
      assert.deepEqual([send(i).isRefused, first.isAnswered], [true, false])
    }
    await clock.run(50)
    assert.deepEqual([first.isAnswered, send(100).isRefused], [true, false])
  })

  it('is not sent early when a stall of the broker makes the client look quiet', async () => {
    const { clock, send, stall } = begin()
    const first = send(1, refusal)
    stall(500)
    send(1)
    await clock.run(10)
    assert.equal(first.isAnswered, false)
    await clock.run(40)
    assert.deepEqual([first.isAnswered, send(1).isRefused], [true, false])
  })

  it("keeps the partition's later batches refused for as long as it waits behind an earlier response", async () => {
    const { clock, arrive, send } = begin()
    const slow = arrive(1)
    send(2, refusal)
    await clock.run(5000)
    assert.equal(send(3).isRefused, true)
    slow.end()
    await clock.run(50)
    assert.deepEqual([slow.isAnswered, send(4).isRefused], [true, false])
  })
})

describe('after a retriable Produce error on a connection that never stops sending', () => {
  async function reported() {
    const begun = begin()
    begun.connection.input = 'busy'
    const first = begun.send(1, refusal)
    await begun.clock.run(110)
    assert.ok(first.isAnswered)
    return begun
  }

  it('later batches are refused until the client retries the failed batch', async () => {
    const { clock, send } = await reported()
    assert.equal(send(2).isRefused, true)
    await clock.run(110)
    assert.deepEqual([send(1).isRefused, send(2).isRefused], [false, false])
  })

  it('a retry is refused if the client sent it before it had received all the errors', async () => {
    const { send } = await reported()
    assert.deepEqual([send(2).isRefused, send(1).isRefused, send(3).isRefused], [true, true, true])
  })

  it('a client that never retries can produce again after two seconds', async () => {
    const { clock, send } = await reported()
    await clock.run(1500)
    assert.equal(send(2).isRefused, true)
    await clock.run(600)
    assert.equal(send(3).isRefused, false)
  })
})

describe('a batch with an out-of-order sequence number', () => {
  const errorsOf = (sequences: readonly number[], refusal: Refused, attributes = 0) => {
    const order = new ProduceOrderGuard(1, {}, new ManualClock())
    return sequences.map(baseSequence => {
      const place = order.orderSlot(order.begin(), 't', 0)
      order.arrive(place, { producerId: 1, producerEpoch: 0, baseSequence, attributes } as BatchHeader, null)
      return order.outcomeOf(place, refusal).error
    })
  }
  const { error } = behindGap

  it('gets UNKNOWN_PRODUCER_ID when it is refused for the third time in a row', () => {
    assert.deepEqual(errorsOf([7, 8, 7, 7, 7], behindGap), [error, error, error, error, 'UNKNOWN_PRODUCER_ID'])
  })

  it('never gets UNKNOWN_PRODUCER_ID if it is transactional or may already be stored', () => {
    assert.deepEqual(errorsOf([7, 7, 7], { error, message: 'an old one' }), [error, error, error])
    assert.deepEqual(errorsOf([7, 7, 7], behindGap, transactionalBit), [error, error, error])
  })
})
