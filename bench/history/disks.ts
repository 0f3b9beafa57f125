/** Writes and reads that a cloud volume limits, and the loss of a disk. */
import { setTimeout as sleep } from 'node:timers/promises'
import { expectRecords, sampled, until, untilSettled } from './measure.ts'
import { linear, type Workload } from './workload.ts'

/** A producer with keys writes 1 GB, until all is in synced segment files. Later, consumers read it and seek by time. */
export const volume: Workload = {
  counts: 'partitions',
  sizes: [100, 1000],
  brokers: { volume: true },
  async run(brokers, partitions) {
    const { clients } = brokers
    await clients.create('t', partitions)
    const write = async (mb: number) => {
      const written = await clients.produce('t', { valueBytes: 1000, keys: 1e6, records: mb * 1000 })
      await brokers.sync()
      return written
    }
    // Fills the caches, which would hide the rate of the flushes.
    await write(400)
    const middleMs = Date.now()
    const written = await brokers.cost(() => write(600))
    await untilSettled(brokers)
    await brokers.evict()
    const read = await brokers.cost(() => clients.consume('t', { records: 400_000 }))
    const seek = async (timeMs: number) => {
      await brokers.evict()
      return brokers.cost(() => clients.seek('t', timeMs))
    }
    const toStart = await seek(1)
    const toMiddle = await seek(middleMs)
    return {
      'writing: MB/s': (1000 * written.mb) / written.tookMs,
      'writing: MB written per MB': written.writtenMb / written.mb,
      'writing: writes per MB': written.writes / written.mb,
      'writing: mean writes in flight': written.writeMs / written.tookMs,
      'reading: MB/s': read.mb / read.seconds,
      'reading: MB read per MB': read.readMb / read.mb,
      'seeking to the start: MB read': toStart.readMb,
      'seeking to the middle: MB read': toMiddle.readMb,
      'seeking to the middle: s': toMiddle.seconds,
    }
  },
  bounds: {
    'writing: MB written per MB': { max: 3 },
    'reading: MB read per MB': { max: 2 },
    'seeking to the start: MB read': { max: 100 },
    'seeking to the middle: MB read': { max: 200 },
  },
}

/** A producer sends 500 records a second, alone and then while a consumer reads 500 MB that are in no cache. */
export const coldReader: Workload = {
  counts: 'partitions',
  sizes: [10, 100],
  brokers: { volume: true },
  async run(brokers, partitions) {
    const { clients } = brokers
    await clients.create('t', partitions)
    await clients.create('live', 1)
    const records = await clients.fill('t', partitions, 500, 16_000)
    await untilSettled(brokers)
    await brokers.evict()
    const production = { valueBytes: 100, perSecond: 500, 'linger.ms': 0 }
    await clients.produce('live', { ...production, records: 500 })
    const alone = await clients.produce('live', { ...production, records: 1500 })
    const producer = clients.startProducer('live', production)
    const read = await brokers.cost(() => clients.consume('t'))
    const beside = await producer.stop()
    expectRecords(read.records, records)
    return {
      'producer alone: median ms': alone.medianMs,
      'producer alone: p99 ms': alone.p99Ms,
      'beside the reader: median ms': beside.medianMs,
      'beside the reader: p99 ms': beside.p99Ms,
      'reader: MB/s': read.mb / read.seconds,
      'reader: MB read per MB': read.readMb / read.mb,
    }
  },
  bounds: { 'reader: MB read per MB': { max: 1.3 } },
}

/** Ten partitions with segments of 1 MiB are at `retention.bytes`, and a producer sends 30 MB a second for ten seconds. */
export const retention: Workload = {
  counts: 'MB retained',
  sizes: [100, 1000],
  brokers: { configs: { 'log.retention.check.interval.ms': '1000' } },
  async run(brokers, mb) {
    const { clients } = brokers
    const configs = { 'retention.bytes': mb * 1e5, 'segment.bytes': 1 << 20, 'file.delete.delay.ms': 0 }
    await clients.create('t', 10, configs)
    await clients.fill('t', 10, mb, 16_000)
    const production = { valueBytes: 1000, keys: 1e6, perSecond: 30_000 }
    await clients.produce('t', { ...production, records: 100_000 })
    await untilSettled(brokers)
    const writing = brokers.cost(() => clients.produce('t', { ...production, records: 300_000 }))
    const [written, sizes] = await sampled(writing, () => brokers.storedMb())
    return {
      'CPU ms per MB': written.cpuMs / written.mb,
      'most MB above the limit': Math.max(...sizes) - mb,
      'producer: p99 ms': written.p99Ms,
    }
  },
  bounds: { 'CPU ms per MB': linear, 'most MB above the limit': { max: 200 } },
}

/** One of three nodes returns with an empty disk, while a producer sends 2,000 records a second. Four partitions have the history. */
export const rebuild: Workload = {
  counts: 'MB',
  sizes: [120, 1200],
  brokers: { nodes: 3 },
  async run(brokers, mb) {
    const { clients } = brokers
    await clients.create('t', 4)
    await clients.create('live', 6)
    await clients.produce('t', { valueBytes: 10_000, keys: 1e6, records: mb * 100, 'batch.size': 256 << 10 })
    await brokers.wipe(3)
    const producer = clients.startProducer('live', { valueBytes: 100, keys: 1000, perSecond: 2000 })
    await sleep(1000)
    await brokers.node(3).start()
    const copied = await brokers.cost(async () => {
      await until('the first copy', () => brokers.storedMb(3) > 0.02 * mb)
      const firstMs = performance.now()
      await until('the rebuild', () => brokers.storedMb(3) >= mb)
      return { seconds: (performance.now() - firstMs) / 1000 }
    })
    return {
      'from the start of the node: s': copied.tookMs / 1000,
      'while it copies: MB/s': mb / copied.seconds,
      'CPU ms per MB': copied.cpuMs / mb,
      'producer: p99 ms': (await producer.stop()).p99Ms,
    }
  },
  bounds: { 'CPU ms per MB': linear },
}
