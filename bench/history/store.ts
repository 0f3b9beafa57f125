/** Histories in an object store that is as slow as Amazon S3. Kafka has no store here. */
import type { Brokers } from './brokers.ts'
import { expectRecords, roll, until } from './measure.ts'
import type { Figures, Workload } from './workload.ts'

/** A slower replay is measured by the part that it has read. */
const replaySecondsMax = 40
const quickUploads = {
  'log.retention.check.interval.ms': '1000',
  'remote.log.manager.task.interval.ms': '500',
  'tidelog.store.metadata.ms': '500',
}

/** After a restart, one consumer seeks by time in 600 MB of a tiered topic, and another reads it all. */
export const replay: Workload = {
  counts: 'partitions',
  sizes: [30, 300],
  brokers: { store: true, configs: quickUploads },
  async run(brokers, partitions) {
    const { clients } = brokers
    const tiered = { 'remote.storage.enable': 'true', 'local.retention.ms': 1, 'file.delete.delay.ms': 0 }
    await clients.create('t', partitions, tiered)
    const records = await clients.fill('t', partitions, 600, 16_000)
    await roll(brokers, 't', () => clients.fill('t', partitions, 0, 100))
    await until('the deletion of the local files', () => brokers.storedMb() < 1)
    await brokers.restart()
    brokers.store.reset()
    const seek = await clients.seek('t', 1)
    return {
      'seeking: s': seek.seconds,
      'seeking: most gets in flight': brokers.store.traffic.getsInFlightMax,
      ...(await readAll(brokers, records + partitions)),
    }
  },
  bounds: { 'seeking: most gets in flight': { min: 8 }, 'reading: MB downloaded per MB': { max: 1.5 } },
}

/** A tuned producer with keys writes 400 MB to a stateless node. The node loses its disk, and a consumer reads it all. */
export const diskless: Workload = {
  counts: 'partitions',
  sizes: [30, 300],
  brokers: { store: true, flags: ['--stateless'] },
  async run(brokers, partitions) {
    const { clients } = brokers
    await clients.create('t', partitions)
    // As docs/diskless.md recommends, with batches that let every partition have one in the buffer.
    const tuned = {
      'batch.size': 128 << 10,
      'linger.ms': 100,
      'max.request.size': 16 << 20,
      'buffer.memory': 128 << 20,
    }
    const written = await brokers.cost(() =>
      clients.produce('t', { valueBytes: 1000, keys: 1e6, records: 400_000, ...tuned }),
    )
    await brokers.wipe(1)
    await brokers.node(1).start()
    return {
      'writing: MB/s': written.mb / written.seconds,
      'writing: CPU ms per MB': written.cpuMs / written.mb,
      'writing: puts per GB': (1000 * written.puts) / written.mb,
      'writing: MB uploaded per MB': written.putMb / written.mb,
      ...(await readAll(brokers, written.records)),
    }
  },
  bounds: { 'writing: MB uploaded per MB': { max: 2.2 }, 'reading: MB downloaded per MB': { max: 1.5 } },
}

async function readAll(brokers: Brokers, records: number): Promise<Figures> {
  const read = await brokers.cost(() => brokers.clients.consume('t', { seconds: replaySecondsMax }))
  if (read.seconds < replaySecondsMax) expectRecords(read.records, records)
  return {
    'reading: MB/s': read.mb / read.seconds,
    'reading: CPU ms per MB': read.cpuMs / read.mb,
    'reading: gets per GB': (1000 * read.gets) / read.mb,
    'reading: MB downloaded per MB': read.getMb / read.mb,
  }
}
