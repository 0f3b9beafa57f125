/** Compacted topics. Segments and delays are scaled down, so that a minute shows what a day would. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Brokers } from './brokers.ts'
import type { Production } from './clients.ts'
import { between, cheapest, roll, sampled, until, untilSettled } from './measure.ts'
import { linear, type Workload } from './workload.ts'

const configs = { 'log.cleaner.backoff.ms': '1000' }
const partitions = 2
const compactionMsMax = 600_000

/** A producer overwrites 100 MB of state on a cloud volume for a minute. */
export const compaction: Workload = {
  counts: 'MB/s',
  sizes: [15],
  brokers: { volume: true, configs },
  async run(brokers, mbPerSecond) {
    const { clients } = brokers
    const compacted = { 'cleanup.policy': 'compact', 'segment.bytes': 16 << 20, 'file.delete.delay.ms': 0 }
    await clients.create('t', partitions, compacted)
    const production = { valueBytes: 200, keys: 500_000, perSecond: mbPerSecond * 5000, 'batch.size': 64 << 10 }
    const producer = clients.startProducer('t', production)
    const [, sizes] = await sampled(sleep(60_000), () => brokers.storedMb())
    const written = await producer.stop()
    // The size rises and falls with each round.
    const halfway = Math.min(...between(sizes, 1 / 3, 2 / 3))
    const end = Math.min(...between(sizes, 2 / 3, 1))
    return {
      'least MB in the last 20 s': end,
      'its ratio to the 20 s before': end / halfway,
      'producer: MB/s': written.mb / written.seconds,
      'producer: median ms': written.medianMs,
      'producer: p99 ms': written.p99Ms,
    }
  },
  bounds: { 'least MB in the last 20 s': { max: 300 }, 'its ratio to the 20 s before': { max: 1.4 } },
}

/** Compaction of a topic with values of 10 B, and three records for each key. */
export const keys: Workload = {
  counts: 'keys',
  sizes: [1e6, 1e7],
  judgedSizes: [1e5, 1e6],
  brokers: { configs },
  run: (brokers, count) => compactOnce(brokers, { valueBytes: 10, keys: count }),
  bounds: { 'compaction: CPU µs per record': linear, 'records left per key': { max: 1.1 } },
}

/** The same with 200 B of JSON in zstd batches. */
export const compressed: Workload = {
  counts: 'keys',
  sizes: [1e5, 1e6],
  judgedSizes: [3e4, 3e5],
  brokers: { configs },
  run: (brokers, count) => compactOnce(brokers, { valueBytes: 200, keys: count, 'compression.type': 'zstd' }),
  bounds: keys.bounds,
}

/** After a restart, a consumer with the configs of Streams' restore consumer reads a changelog that transactions wrote and compaction thinned. */
export const changelog: Workload = {
  counts: 'keys',
  sizes: [2e5, 2e6],
  judgedSizes: [5e4, 5e5],
  brokers: { configs },
  async run(brokers, count) {
    const production = { valueBytes: 100, keys: count, recordsPerTransaction: 5000, 'batch.size': 16 << 10 }
    const compacted = await compactOnce(brokers, production)
    await brokers.restart()
    const restore = { 'isolation.level': 'read_committed', 'max.poll.records': 1000 }
    const read = await cheapest(brokers, () => brokers.clients.consume('t', restore))
    return {
      ...compacted,
      'restore: CPU ms per MB': read.cpuMs / read.mb,
      'restore: records/s': read.records / read.seconds,
    }
  },
  bounds: { ...keys.bounds, 'restore: CPU ms per MB': { ...linear, noise: 2 } },
}

/** Compaction is switched on after the writes, so that its CPU time can be told from theirs. */
async function compactOnce(brokers: Brokers, production: Production & { readonly keys: number }) {
  const { clients } = brokers
  await clients.create('t', partitions, { 'segment.bytes': 64 << 20, 'file.delete.delay.ms': 0 })
  const written = await clients.produce('t', { 'batch.size': 64 << 10, ...production, records: 3 * production.keys })
  await roll(brokers, 't', () => clients.fill('t', partitions, 0, 10))
  await untilSettled(brokers)
  const beforeMb = brokers.storedMb()
  const compacted = await brokers.cost(async () => {
    const startMs = performance.now()
    // Without a limit on the lag, tidelog leaves out the newest sealed segment.
    await clients.alter('t', { 'cleanup.policy': 'compact', 'max.compaction.lag.ms': 1000 })
    // A third of the records stay, in smaller batches.
    await until('the compaction', () => brokers.storedMb() < 0.45 * beforeMb, compactionMsMax)
    const seconds = (performance.now() - startMs) / 1000
    await untilSettled(brokers, 2000)
    return { seconds }
  })
  const { records } = await clients.consume('t')
  if (records < written.distinctKeys) throw new Error(`${records} records are left of ${written.distinctKeys} keys`)
  return {
    'compaction: s': compacted.seconds,
    'compaction: CPU µs per record': (1000 * compacted.cpuMs) / written.records,
    'records left per key': records / written.distinctKeys,
  }
}
