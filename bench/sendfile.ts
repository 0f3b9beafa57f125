/**
 * What a megabyte of old records costs the broker and its client together, read as ever and with `tidelog.fetch.sendfile`. Linux.
 *
 *     node bench/sendfile.ts [--rounds N] [--fetch-bytes N]      of each partition in an answer
 *
 * Two brokers with the same records take turns; each has read them once before, as only what was checked goes by sendfile. Files are in the
 * page cache, or forgotten by it before each run. Needs a C compiler and librdkafka.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { tempDir } from '../test/support/temp-dir.ts'
import { Tidelog } from '../test/support/tidelog.ts'
import { median, printMachine } from './machine.ts'
import { cpuMs } from './process.ts'
import { buildClient } from './rdkafka.ts'
import { forgetFiles } from './systems/throughput.ts'

const partitions = 6
const valueBytes = 1000
const records = 300_000
const megabytes = (records * valueBytes) / 1e6
/** By then what was produced is in its segment files. */
const settleMs = 2_500

const { values } = parseArgs({
  options: { rounds: { type: 'string', default: '5' }, 'fetch-bytes': { type: 'string', default: String(1 << 20) } },
})
const settings = { 'fetch.message.max.bytes': values['fetch-bytes'] }

printMachine()
await using producer = await buildClient('producer')
await using consumer = await buildClient('consumer')
if (producer !== null && consumer !== null) {
  await using stack = new AsyncDisposableStack()
  const brokers: { readonly name: string; readonly tidelog: Tidelog }[] = []
  for (const [name, isOn] of [
    ['as ever', 'false'],
    ['sendfile', 'true'],
  ] as const) {
    const dir = stack.use(await tempDir())
    // Nothing comes out of memory.
    const set = { 'num.partitions': partitions, 'tidelog.log.cache.bytes': 8 << 20, 'tidelog.fetch.sendfile': isOn }
    const tidelog = stack.use(await Tidelog.start({ dataDir: dir.path, set }))
    if (isOn === 'true') await tidelog.logs(/by sendfile/)
    producer.run([tidelog.address, 'old', partitions, valueBytes, 600, records])
    await sleep(settleMs)
    consumer.run([tidelog.address, 'old', partitions, records], settings)
    brokers.push({ name, tidelog })
  }
  const figures = new Map<string, number[]>()
  const note = (name: string, value: number) => figures.set(name, [...(figures.get(name) ?? []), value])
  for (let round = 0; round < Number(values.rounds); round++) {
    for (const from of ['cached files', 'files from the disk']) {
      for (const { name, tidelog } of round % 2 === 0 ? brokers : brokers.toReversed()) {
        if (from !== 'cached files') forgetFiles(tidelog.dataDir)
        const before = cpuMs(tidelog.pid)
        const client = consumer.run([tidelog.address, 'old', partitions, records], settings)
        const broker = (cpuMs(tidelog.pid) - before) / megabytes
        note(`${from}, ${name}: broker, CPU ms per MB`, broker)
        note(`${from}, ${name}: with the client`, broker + (client.cpuMs ?? 0) / megabytes)
        note(`${from}, ${name}: MB/s`, (megabytes / client.ms) * 1000)
      }
    }
  }
  console.log('medians, least and most')
  for (const [name, runs] of [...figures].sort()) {
    const cells = [median(runs), Math.min(...runs), Math.max(...runs)]
    console.log(`${name.padEnd(60)}${cells.map(value => value.toFixed(value < 10 ? 2 : 0).padStart(8)).join('')}`)
  }
}
