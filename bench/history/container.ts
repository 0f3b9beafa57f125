/** A broker whose memory is a small part of what it stores. */
import { median } from '../machine.ts'
import { between, expectRecords, sampled } from './measure.ts'
import type { Workload } from './workload.ts'

const partitions = 50
const valueBytes = 4100

/** The Java producer sends batches of 4 KB, and no segment fills. Then the broker is killed, and a consumer checks every record. */
export const container: Workload = {
  counts: 'GB',
  sizes: [20],
  // Memory rises in steps of up to 20 MiB during the first 4 GB, so halfway must come after them.
  judgedSizes: [8],
  brokers: { memoryMib: 256 },
  async run(brokers, gigabytes) {
    const { clients } = brokers
    await clients.create('t', partitions)
    const records = Math.round((gigabytes * 1e9) / valueBytes)
    const production = { valueBytes, records, isNumbered: true, 'batch.size': 4200 }
    const producing = brokers.cost(() => clients.produce('t', production))
    const [written, writing] = await sampled(producing, () => brokers.anonymousMib).catch(explainKill)
    await brokers.node(1).kill()
    const killedMs = performance.now()
    await brokers.node(1).start()
    const startMs = performance.now() - killedMs
    const consuming = clients.consume('t', { isNumbered: true })
    const [read, reading] = await sampled(consuming, () => brokers.anonymousMib).catch(explainKill)
    expectRecords(read.records, records)
    const halfway = median(between(writing, 0.4, 0.6))
    const end = median(between(writing, 0.8, 1))
    return {
      'memory at the end: MiB': end,
      'its growth since halfway: MiB': end - halfway,
      'most memory, also while reading: MiB': Math.max(...writing, ...reading),
      'writing: MB/s': written.mb / written.seconds,
      'writing: CPU ms per MB': written.cpuMs / written.mb,
      'start after the kill: s': startMs / 1000,
      'reading: MB/s': read.mb / read.seconds,
    }

    function explainKill(error: Error): never {
      if (brokers.memoryKills === 0) throw error
      throw new Error(`the kernel killed the broker, which had stored ${brokers.storedMb().toFixed(0)} MB`)
    }
  },
  bounds: { 'its growth since halfway: MiB': { max: 16 } },
}
