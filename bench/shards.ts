/**
 * What a second shard costs and brings: CPU time of all of a machine's processes for each MB, and throughput, while librdkafka produces
 * and consumes, with 1 and 2 shards in turns. Linux.
 *
 *     node bench/shards.ts [--shards 1,2] [--rounds N]
 *
 * A shard more brings throughput where there are cores that neither clients nor the other shards need; what it costs shows on any
 * machine. CPU includes what the shards do when idle, which weighs the more the shorter a run is. Needs a C compiler and librdkafka.
 */
import { availableParallelism } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { residentBytes } from '../test/support/resident-memory.ts'
import { tempDir } from '../test/support/temp-dir.ts'
import { Tidelog } from '../test/support/tidelog.ts'
import { median, printMachine } from './machine.ts'
import { cpuMs } from './process.ts'
import { buildClient, type Client } from './rdkafka.ts'

const partitions = 6
const kinds = [
  { valueBytes: 100, records: 2_000_000 },
  { valueBytes: 1000, records: 400_000 },
]
/** Until the code of each shard is compiled, and its log cache is full. */
const warmUpRecords = 900_000
/** By then what was produced is in its segment files, which is part of the cost. */
const settleMs = 1_500
const idleMs = 2_000

const { values } = parseArgs({
  options: { shards: { type: 'string', default: '1,2' }, rounds: { type: 'string', default: '3' } },
})
const counts = values.shards.split(',').map(Number)

printMachine()
console.log(`${availableParallelism()} cores, which clients and shards share`)
await using producer = await buildClient('producer')
await using consumer = await buildClient('consumer')
if (producer !== null && consumer !== null) await compare(producer, consumer)

/** By what was measured, then by the number of shards: a figure for each round. */
type Figures = Map<string, Map<number, number[]>>

async function compare(producer: Client, consumer: Client): Promise<void> {
  const figures: Figures = new Map()
  for (let round = 0; round < Number(values.rounds); round++) {
    for (const shards of counts) await measure(shards, producer, consumer, figures)
  }
  console.log(`\n${'shards'.padEnd(32)}${counts.map(count => String(count).padStart(10)).join('')}   (medians)`)
  for (const [name, runs] of figures) {
    const cells = counts.map(count => median(runs.get(count) ?? []))
    console.log(name.padEnd(32) + cells.map(value => value.toFixed(value < 10 ? 2 : 0).padStart(10)).join(''))
  }
}

async function measure(shards: number, producer: Client, consumer: Client, figures: Figures): Promise<void> {
  await using dir = await tempDir()
  await using tidelog = await Tidelog.start({
    dataDir: dir.path,
    flags: ['--shards', String(shards)],
    set: { 'num.partitions': partitions },
  })
  const pids = [tidelog.pid, ...(shards === 1 ? [] : await shardPids(tidelog))]
  const sum = (of: (pid: number) => number) => pids.reduce((total, pid) => total + of(pid), 0)
  const add = (name: string, value: number) => {
    const runs = figures.get(name) ?? new Map<number, number[]>()
    runs.set(shards, [...(runs.get(shards) ?? []), value])
    figures.set(name, runs)
  }
  producer.run([tidelog.address, 'warm-up', partitions, 1000, 600, warmUpRecords])
  await sleep(settleMs)
  for (const { valueBytes, records } of kinds) {
    const megabytes = (records * valueBytes) / 1e6
    const topic = `of-${valueBytes}`
    const note = async (what: string, run: () => { readonly ms: number }) => {
      const before = sum(cpuMs)
      const { ms } = run()
      await sleep(settleMs)
      add(`${what} ${valueBytes} B, MB/s`, (megabytes / ms) * 1000)
      add(`${what} ${valueBytes} B, CPU ms per MB`, (sum(cpuMs) - before) / megabytes)
    }
    await note('produce', () => producer.run([tidelog.address, topic, partitions, valueBytes, 600, records]))
    await note('consume', () => consumer.run([tidelog.address, topic, partitions, records]))
  }
  add('resident, MiB', sum(residentBytes) / 2 ** 20)
  const before = sum(cpuMs)
  await sleep(idleMs)
  add('idle, CPU ms a second', (sum(cpuMs) - before) / (idleMs / 1000))
  await tidelog.stop()
}

async function shardPids(tidelog: Tidelog): Promise<number[]> {
  const [line] = await tidelog.logs(/.*"processes":.*/)
  return Object.values(JSON.parse(line).processes)
}
