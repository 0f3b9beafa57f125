/** A scenario in which the object store is unavailable for longer than a producer's delivery timeout. */
import type { SimulatedBucket } from '../../../src/io/testing/object-store.ts'
import { deliveryMs, ExpiringProducer } from '../expiring-producer.ts'
import type { NodesScenario } from '../run.ts'
import { storedTuning } from './diskless.ts'

const partitions = 8

export const longOutage: NodesScenario = {
  name: 'nodes-long-store-outage',
  title:
    'a producer’s batches expire during an outage of the object store; afterwards no partition waits for an expired batch',
  storeShare: 1,
  isUnhurried: true,
  hasOwnClients: true,
  beginsAlone: true,
  tuning: prng => ({ ...storedTuning(prng), cacheBytes: 1 << 18 }),
  run: async run => {
    const { prng } = run
    const bucket = run.bucket as SimulatedBucket
    await run.createTopic('events', partitions, { 'tidelog.flush': 'store' })
    const producer = new ExpiringProducer(run, 'events', partitions, 1)
    let isSending = true
    let isOver = false
    run.spawn(() => producer.run(1, () => isOver))
    for (let index = 0; index < partitions; index++) {
      const pauseMs = prng.pick([1000, 6000])
      const bytes = prng.pick([100, 30_000, 30_000])
      run.spawn(async own => {
        for (; isSending; await run.sleep(2 * pauseMs * own.float())) producer.send(index, 'x'.repeat(bytes))
      })
    }
    await run.pass(2000)
    bucket.trouble = 'STORE_BUSY'
    await run.pass(deliveryMs * (1.1 + 0.5 * prng.float()))
    bucket.heal()
    await run.pass(deliveryMs)
    isSending = false
    await run.poll(() => producer.waiting.length === 0, 100, deliveryMs)
    const acknowledged = () => run.counts.get('expiring producer: NONE') ?? 0
    const wanted = acknowledged() + partitions
    for (let index = 0; index < partitions; index++) producer.send(index, 'last')
    if (!(await run.poll(() => acknowledged() >= wanted, 100, deliveryMs)) && !run.isBroken) {
      run.broken('L2 writable again', 'some partition takes nothing of the producer')
    }
    isOver = true
  },
}
