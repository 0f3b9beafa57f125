/**
 * What the console's first page, seek by time and search cost in a large topic.
 *
 *     node bench/console.ts [--records N] [--partitions N] [--codec NAME] [--batch N]
 *
 * Ten million JSON records of about 100 bytes in 12 partitions by default, in batches of 150 and with the times at which they were produced.
 * The broker restarts before it is measured, so its indexes are coarse, and its cache has only what it replays from the journal. Bytes are all that the process read, from the page cache or
 * the disk; io_uring is off, because the kernel does not count its reads. The searches find one record, the oldest. Linux.
 */
import { readFileSync } from 'node:fs'
import { parseArgs } from 'node:util'
import { forEachConcurrently } from '../src/base/concurrently.ts'
import type { Codec } from '../src/io/compute.ts'
import { compress } from '../src/platform/compute/compress.ts'
import type { RecordsPage } from '../src/services/gateway/browse/types.ts'
import { buildBatch, updateBatchCrc } from '../src/wire/build-batch.ts'
import { writeInt64 } from '../src/wire/record-batch.ts'
import { json } from '../test/support/http.ts'
import { KafkaClient } from '../test/support/kafka-client.ts'
import { residentBytes } from '../test/support/resident-memory.ts'
import { tempDir } from '../test/support/temp-dir.ts'
import { Tidelog } from '../test/support/tidelog.ts'
import { printMachine } from './machine.ts'
import { cpuMs, threadCpuMs } from './process.ts'

const { values } = parseArgs({
  options: {
    records: { type: 'string', default: '10000000' },
    partitions: { type: 'string', default: '12' },
    codec: { type: 'string', default: 'none' },
    batch: { type: 'string', default: '150' },
  },
})
const partitions = Number(values.partitions)
const batchRecords = Number(values.batch)
const batches = Math.ceil(Number(values.records) / batchRecords)
const codec = values.codec as Codec
const megabytes = (bytes: number) => `${(bytes / 1e6).toFixed(2)} MB`

function batchOf(word: string): Buffer {
  const records = Array.from({ length: batchRecords }, (_, i) => ({
    key: `customer-${(i * 7_919) % 10_007}`,
    value: JSON.stringify({
      order: (i * 104_729) % 999_983,
      item: i === 0 ? word : 'rope',
      city: 'Lisbon',
      total: i * 1.25,
      note: 'leave it at the door',
    }),
  }))
  return buildBatch(records, { compression: { codec, compress: plain => compress(codec, null, plain) } })
}

/** Returns a time in the middle. */
async function fill(port: number): Promise<number> {
  await using client = await KafkaClient.connect(port)
  await client.createTopic('small')
  await client.produce('small', 0, batchOf('rope'))
  await client.createTopic('orders', partitions)
  const model = batchOf('rope')
  let middleMs = 0
  await forEachConcurrently(64, Array(batches).keys(), async index => {
    const batch = index === 0 ? batchOf('anchor-4711') : Buffer.from(model)
    // Its base and its highest timestamp.
    for (const at of [27, 35]) writeInt64(batch, Date.now(), at)
    if (index === batches >> 1) middleMs = Date.now()
    const { error } = await client.produce('orders', index % partitions, updateBatchCrc(batch), { timeoutMs: 30_000 })
    if (error !== 'NONE') throw new Error(error)
  })
  return middleMs
}

printMachine()
await using dir = await tempDir()
const options = { dataDir: dir.path, httpPort: 0, set: { 'tidelog.io.uring': 'off' } }
await using filled = await Tidelog.start(options)
const middleMs = await fill(filled.port)
await filled.stop()
await using broker = await Tidelog.start(options)
const { pid } = broker
const page = (query: string, topic = 'orders') =>
  json<RecordsPage>(broker.httpPort, `/api/v1/topics/${topic}/records?${query}`)
const readBytes = () => Number(/^rchar: (\d+)$/m.exec(readFileSync(`/proc/${pid}/io`, 'utf8'))?.[1])
// Loads the code, whose files would count as read.
await page('search=r.pe&match=pattern&timeMs=0&order=oldest', 'small')
console.log(
  `${batches * batchRecords} records in ${partitions} partitions, ${codec}, batches of ${batchOf('rope').length} bytes`,
)

for (const [name, query] of Object.entries({ 'first page': '', 'seek by time': `timeMs=${middleMs}` })) {
  const before = readBytes()
  const beganMs = performance.now()
  const { records } = await page(query)
  console.log(
    `${name}: ${records.length} records, ${megabytes(readBytes() - before)} read, ${(performance.now() - beganMs).toFixed(0)} ms`,
  )
}

const searches = { text: 'search=Anchor-4711', pattern: `match=pattern&search=${encodeURIComponent('anchor-\\d+')}` }
for (const [name, query] of Object.entries(searches)) {
  const before = { ms: performance.now(), cpuMs: cpuMs(pid), loopMs: threadCpuMs(pid, pid), bytes: residentBytes(pid) }
  let found = 0
  let scanned = 0
  let peakBytes = 0
  for (let next: RecordsPage | null = null; next?.done !== true; ) {
    next = await page(next === null ? query : `${query}&cursor=${next.older.cursor}`)
    found += next.records.length
    scanned += next.scanned
    peakBytes = Math.max(peakBytes, residentBytes(pid))
  }
  if (found !== 1) throw new Error(`the search found ${found} records`)
  const perSecond = (ms: number) => Math.round((batches * batchRecords) / ms) * 1000
  const usedMs = cpuMs(pid) - before.cpuMs
  const loopShare = Math.round((100 * (threadCpuMs(pid, pid) - before.loopMs)) / usedMs)
  console.log(
    `search for a ${name}: ${perSecond(performance.now() - before.ms)} records a second (${scanned} compared), ${perSecond(usedMs)} a CPU second, ` +
      `${loopShare} % of that on the event loop; resident ${megabytes(before.bytes)}, then at most ${megabytes(peakBytes)}`,
  )
}
