/** Consumers of old records on a local disk. */
import { cheapest, expectRecords, untilSettled } from './measure.ts'
import { linear, type Workload } from './workload.ts'

const readCommitted = { 'isolation.level': 'read_committed' }

/** Consumers fetch once from the middle of an open segment, before and after two restarts with 150 MB written in between. */
export const restarts: Workload = {
  counts: 'MB',
  sizes: [80, 800],
  async run(brokers, mb) {
    const { clients } = brokers
    const laterMb = 150
    const fetchAt = async (positions: readonly number[], share: number) => {
      await untilSettled(brokers)
      let readMb = 0
      for (const position of positions) {
        await brokers.evict()
        readMb += (await brokers.cost(() => clients.consume('t', { from: position * share, records: 1 }))).diskReadMb
      }
      return readMb / positions.length
    }
    await clients.create('t', 1)
    await clients.fill('t', 1, mb, 4100)
    const before = await fetchAt([0.2, 0.35, 0.5, 0.65], 1)
    await brokers.restart()
    await clients.fill('t', 1, laterMb, 4100)
    await brokers.restart()
    const after = await fetchAt([0.2, 0.35, 0.5, 0.65], mb / (mb + laterMb))
    return {
      'MB read for a consumer': before,
      'the same after two restarts': after,
      'ratio of the two': after / before,
    }
  },
  bounds: { 'ratio of the two': { max: 2 } },
}

/** A consumer is behind by single records of 100 B, in a partition that has had a transaction. */
export const committed: Workload = {
  counts: 'records',
  sizes: [3000, 30_000],
  async run(brokers, size) {
    const { clients } = brokers
    await clients.create('t', 1)
    await clients.produce('t', { valueBytes: 100, records: 1, recordsPerTransaction: 1 })
    const records = 1 + (await clients.fill('t', 1, size / 10_000, 100))
    const uncommitted = await cheapest(brokers, () => clients.consume('t'))
    const read = await cheapest(brokers, () => clients.consume('t', readCommitted))
    expectRecords(read.records, records)
    return {
      'read_uncommitted: CPU ms': uncommitted.cpuMs,
      'read_committed: CPU ms': read.cpuMs,
      'the difference: CPU µs per record': (1000 * (read.cpuMs - uncommitted.cpuMs)) / records,
    }
  },
  bounds: { 'the difference: CPU µs per record': { max: 5 } },
}

/** Twenty producers abort every second transaction in one partition. After a restart, a consumer reads the committed records. */
export const aborted: Workload = {
  counts: 'aborted transactions',
  sizes: [2000, 20_000],
  judgedSizes: [500, 5000],
  async run(brokers, size) {
    const { clients } = brokers
    const producers = 20
    await clients.create('t', 1, { 'segment.bytes': 4 << 20 })
    const production = { valueBytes: 500, records: (4 * size) / producers, recordsPerTransaction: 2, aborts: true }
    const written = await brokers.cost(async () => ({
      all: await Promise.all(Array.from({ length: producers }, () => clients.produce('t', production))),
    }))
    await brokers.restart()
    const read = await cheapest(brokers, () => clients.consume('t', readCommitted))
    expectRecords(
      read.records,
      written.all.reduce((sum, { records }) => sum + records, 0),
    )
    return {
      'writing: CPU µs per transaction': (1000 * written.cpuMs) / (2 * size),
      'reading: CPU µs per transaction': (1000 * read.cpuMs) / (2 * size),
    }
  },
  bounds: { 'writing: CPU µs per transaction': linear, 'reading: CPU µs per transaction': { ...linear, noise: 10 } },
}

/** After a restart, a consumer reads 20 partitions in which each batch is one record of 100 B. */
export const smallBatches: Workload = {
  counts: 'MB',
  sizes: [6, 60],
  async run(brokers, mb) {
    const { clients } = brokers
    await clients.create('t', 20)
    const records = await clients.fill('t', 20, mb, 100)
    await brokers.restart()
    const read = await cheapest(brokers, () => clients.consume('t'))
    expectRecords(read.records, records)
    return { 'CPU ms per MB': read.cpuMs / read.mb }
  },
  bounds: { 'CPU ms per MB': { timesKafka: 4 } },
}

/** Ten consumers each read another tenth of six partitions with batches of 16 KB, from the page cache. */
export const positions: Workload = {
  counts: 'MB',
  sizes: [150, 1500],
  async run(brokers, mb) {
    const { clients } = brokers
    await clients.create('t', 6)
    const records = await clients.fill('t', 6, mb, 16_000)
    await untilSettled(brokers)
    const readAll = async () => {
      const tenths = Array.from({ length: 10 }, (_, i) => clients.consume('t', { from: i / 10, records: records / 10 }))
      return { mb: (await Promise.all(tenths)).reduce((sum, read) => sum + read.mb, 0) }
    }
    const read = await cheapest(brokers, readAll)
    return { 'CPU ms per MB': read.cpuMs / read.mb }
  },
  bounds: { 'CPU ms per MB': { timesKafka: 2.2 } },
}
