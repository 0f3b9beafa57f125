/** Tests how the service handles broker failures, with three brokers in the test process. */
import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { startCluster, type TestCluster } from 'tidelog/testing'
import { startLedger } from './ledger.ts'

describe('the ledger', () => {
  let cluster: TestCluster
  let ledger: ReturnType<typeof startLedger>

  before(async () => {
    cluster = await startCluster({ brokers: 3 })
    await cluster.createTopic('bookings')
    ledger = startLedger(cluster.brokers)
  })
  after(async () => {
    await ledger.stop()
    await cluster.close()
  })

  /** All booked amounts. Any broker can serve them. */
  async function bookings(): Promise<number[]> {
    const amounts: number[] = []
    for await (const { value } of cluster.broker(1).read('bookings')) amounts.push(Number(value))
    return amounts
  }

  it('continues when the partition leader crashes', async () => {
    for (let amount = 1; amount <= 30; amount++) {
      const booked = ledger.book('ada', amount)
      if (amount === 10) await cluster.kill(await cluster.writerOf('bookings', 0))
      await booked
    }
    await cluster.restart()
    assert.deepEqual(
      await bookings(),
      Array.from({ length: 30 }, (_, index) => index + 1),
    )
  })

  it('books nothing on an isolated broker, and everything after the network heals', async () => {
    const before = await bookings()
    const writer = await cluster.writerOf('bookings', 0)
    cluster.partition([writer])
    const booked = ledger.book('bob', 100)
    assert.notEqual(await cluster.writerOf('bookings', 0), writer)
    cluster.heal()
    await booked
    assert.deepEqual(await bookings(), [...before, 100])
  })
})
