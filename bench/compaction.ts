/**
 * Log compaction: how long a round takes, what memory it needs, and what producers notice. Tables with many records of few keys are
 * compacted one after the other; single records go to another topic at a steady rate, in turns beside a round, without one, and beside
 * a bare loop that reads as much at the disk's own pace.
 *
 *     node bench/compaction.ts [--records 1000000] [--keys 100000] [--bytes 100] [--times 3] [--rate 500] [--without 4] [--ahead]
 *
 * `--records`, `--keys`: of each table; `--times`: tables. `--rate 0`: nobody produces meanwhile. `--without`: seconds without a round, half before each and half behind.
 * All keys fit into the memory for them (`log.cleaner.dedupe.buffer.size`), so that one round does it. `--ahead`: as in `latency`, whatever
 * else runs on the machine takes no processor from all this. Needs a C compiler.
 */
import { execFile, execFileSync } from 'node:child_process'
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs, promisify } from 'node:util'
import { Prng } from '../src/base/prng.ts'
import { RecordIterator } from '../src/log/compaction/record-iterator.ts'
import { folderOfPartition } from '../src/log/disk/paths.ts'
import { apis } from '../src/wire/api-keys.ts'
import { buildBatch, updateBatchCrc } from '../src/wire/build-batch.ts'
import { batchHeaderBytes } from '../src/wire/record-batch.ts'
import { KafkaClient } from '../test/support/kafka-client.ts'
import { residentBytes } from '../test/support/resident-memory.ts'
import { tempDir } from '../test/support/temp-dir.ts'
import { Tidelog } from '../test/support/tidelog.ts'
import { printMachine, watchIdle } from './machine.ts'
import { buildPaced, describeLatency, describeP99Ratio, produceBeside, type Sample } from './pace.ts'
import { cpuMs, putAhead } from './process.ts'

const { values } = parseArgs({
  options: {
    records: { type: 'string', default: '1000000' },
    keys: { type: 'string', default: '100000' },
    bytes: { type: 'string', default: '100' },
    times: { type: 'string', default: '3' },
    rate: { type: 'string', default: '500' },
    without: { type: 'string', default: '4' },
    ahead: { type: 'boolean', default: false },
  },
})
const [records, keys, bytes, times, rate] = [
  ...[values.records, values.keys, values.bytes, values.times, values.rate].map(Number),
] as [number, number, number, number, number]
const batchRecords = 1000
const underWayMax = 16
const diskBehindMs = 100
/** What was written before keeps a disk busy for so long, once all of it is there. */
const calmMs = 8_000
const checkMs = 100
/** The old segments go behind a round: that is part of it, and what the disk makes of it is nobody's. */
const goneMs = 1_000
const mib = 1 << 20
/** At least so many, as the newest ones are left alone. */
const segmentsMin = 50
const segmentBytes = Math.max(16 * mib, Math.floor((records * bytes) / segmentsMin))
/** With room to spare: 18 are taken. */
const bytesPerKey = 20
const settings = {
  'log.cleaner.backoff.ms': 100,
  'log.cleaner.dedupe.buffer.size': Math.max(128 * mib, keys * bytesPerKey),
}

printMachine()
if (values.ahead) putAhead()
await using paced = await buildPaced()
await using dir = await tempDir()
await using tidelog = await Tidelog.start({ dataDir: dir.path, httpPort: 0, set: settings })
await using client = await KafkaClient.connect(tidelog.port)
await client.createTopic('pings')
// The first page makes the broker load what it needs for that.
await metrics()

const fillBeganMs = performance.now()
const folders: string[] = []
for (let i = 0; i < times; i++) {
  const topicId = await client.createTopic(tableOf(i), 1, {
    'cleanup.policy': 'delete',
    'min.cleanable.dirty.ratio': '0.01',
    'segment.bytes': segmentBytes,
    'file.delete.delay.ms': 0,
  })
  folders.push(join(dir.path, folderOfPartition(topicId, 0)))
  await fill(client, tableOf(i))
}
console.log(`${times} × ${records} records of ${keys} keys produced in ${secondsSince(fillBeganMs)} s`)
// What the kernel still has to write would come in the way of the first rounds.
execFileSync('sync')
await sleep(calmMs)

const without: Sample[][] = []
const beside: Sample[][] = []
const besideBare: Sample[][] = []
const idleShare = watchIdle()
let residentMax = 0
let tookAllS = 0
for (let i = 0; i < times; i++) {
  const { samples: bare, result: readS } = await produceBeside(ping, readTwice(folders[i] as string))
  await sleep(goneMs)
  const before = await ping(Number(values.without) / 2)
  const beganMs = performance.now()
  const beganCpuMs = cpuMs(tidelog.pid)
  const looking = setInterval(() => {
    residentMax = Math.max(residentMax, residentBytes(tidelog.pid))
  }, checkMs)
  const { samples: meanwhile, result } = await produceBeside(ping, compact(tableOf(i)))
  clearInterval(looking)
  const { removed, endedMs } = result
  const tookS = (endedMs - beganMs) / 1000
  tookAllS += tookS
  const cpuS = (cpuMs(tidelog.pid) - beganCpuMs) / 1000
  console.log(`\n${removed} went in ${tookS.toFixed(1)} s, ${cpuS.toFixed(1)} s of CPU`)
  console.log(`to read its files twice takes ${readS.toFixed(1)} s, past the page cache and without a look at them`)
  if (rate > 0) {
    await sleep(calmMs)
    before.push(...(await ping(Number(values.without) / 2)))
    console.log(`without  ${describeLatency(before)}  (ms)\nbeside   ${describeLatency(meanwhile)}  (ms)`)
    without.push(before)
    beside.push(meanwhile)
    besideBare.push(bare)
  }
  if (i + 1 < times) await sleep(goneMs * 2)
}
console.log(`\nall: ${((records * times) / tookAllS / 1e6).toFixed(2)} million records/s`)
console.log(`at most ${Math.round(residentMax / mib)} MiB resident`)
console.log(`CPUs idle for ${(idleShare() * 100).toFixed(0)} %`)
if (rate > 0) {
  console.log(`without  ${describeLatency(without.flat())}  (ms)\nbeside   ${describeLatency(beside.flat())}  (ms)`)
  console.log(`p99, of that without: ${describeP99Ratio(beside, without)}`)
  console.log(`beside the bare reads  ${describeLatency(besideBare.flat())}: ${describeP99Ratio(besideBare, without)}`)
}
console.log(`event loop late by ${lateness(await metrics())}`)
await tidelog.stop()

async function metrics(): Promise<string> {
  return (await fetch(`http://127.0.0.1:${tidelog.httpPort}/metrics`)).text()
}

function tableOf(i: number): string {
  return `table-${i}`
}

function secondsSince(beganMs: number): string {
  return ((performance.now() - beganMs) / 1000).toFixed(1)
}

/** The disk's own pace: seconds for as much as a round reads. */
async function readTwice(folder: string): Promise<number> {
  const files = readdirSync(folder).filter(name => name.endsWith('.log'))
  const beganMs = performance.now()
  // The newest two are left alone.
  for (const name of [...files.slice(0, -2), ...files.slice(0, -2)])
    await promisify(execFile)('dd', [
      `if=${join(folder, name)}`,
      'of=/dev/null',
      'bs=2M',
      'iflag=direct',
      'status=none',
    ])
  return (performance.now() - beganMs) / 1000
}

/** Single records, each synced. */
async function ping(seconds: number): Promise<Sample[]> {
  if (rate > 0 && paced !== null) return paced.produce({ rate, seconds }, tidelog.port, 'pings', 100)
  await sleep(seconds * 1000)
  return []
}

/** Until its round is over, and the old segments are gone. */
async function compact(table: string): Promise<{ readonly removed: number; readonly endedMs: number }> {
  const configs = [{ name: 'cleanup.policy', configOperation: 0, value: 'compact' }]
  const resources = [{ resourceType: 2, resourceName: table, configs }]
  const { responses } = await client.call(apis.incrementalAlterConfigs, 1, { resources, validateOnly: false })
  if (responses[0]?.errorCode !== 0) throw new Error(responses[0]?.errorMessage ?? 'no answer')
  let removed = 0
  let endedMs = Number.POSITIVE_INFINITY
  let seen = 0
  while (performance.now() < endedMs + goneMs) {
    await sleep(20)
    if (!tidelog.isRunning) throw new Error(`the broker has ended: ${tidelog.stderr}`)
    const rounds = tidelog.logged('info').flatMap(line => {
      const { topic, records } = JSON.parse(line) as { topic?: string; records?: number }
      return topic === table && records !== undefined ? [records] : []
    })
    if (rounds.length === seen) continue
    seen = rounds.length
    removed = rounds.reduce((sum, one) => sum + one, 0)
    endedMs = performance.now()
  }
  return { removed, endedMs }
}

/** How often the event loop was late by more than so much, of how many looks. */
function lateness(page: string): string {
  const buckets = [...page.matchAll(/^tidelog_event_loop_delay_seconds_bucket\{le="([^"]+)"\} (\d+)$/gm)]
  const all = Number(buckets.at(-1)?.[2] ?? 0)
  const longer = buckets.slice(0, -1).map(([, bound, count]) => `> ${Number(bound) * 1000} ms: ${all - Number(count)}`)
  return `${longer.join(', ')}; of ${all} looks`
}

/** Batches are made once; then only their keys change, which is faster than a broker takes them. */
async function fill(client: KafkaClient, table: string): Promise<void> {
  const prng = new Prng(1)
  const digits = String(keys).length
  const drafts = Array.from({ length: batchRecords }, () => ({
    key: `key-${'0'.repeat(digits)}`,
    value: prng.bytes(bytes),
  }))
  const template = Buffer.from(buildBatch(drafts, { baseTimestamp: Date.now() }))
  const walk = new RecordIterator(template, batchHeaderBytes)
  const keyEnds = drafts.map(() => {
    walk.next()
    return walk.keyTo
  })
  const free: Buffer[] = Array.from({ length: underWayMax }, () => Buffer.from(template))
  const underWay = new Set<Promise<void>>()
  for (let sent = 0; sent < records; sent += batchRecords) {
    while (free.length === 0) await Promise.race(underWay)
    const batch = free.pop() as Buffer
    for (const end of keyEnds) {
      let key = prng.between(0, keys)
      for (let at = end - 1; at >= end - digits; at--, key = Math.floor(key / 10)) batch[at] = 48 + (key % 10)
    }
    const sending = send(client, table, updateBatchCrc(batch)).then(() => {
      free.push(batch)
      underWay.delete(sending)
    })
    underWay.add(sending)
  }
  await Promise.all(underWay)
}

async function send(client: KafkaClient, table: string, batch: Buffer): Promise<void> {
  for (;;) {
    const { error } = await client.produce(table, 0, batch)
    if (error === 'NONE') return
    // The disk is behind: as clients do.
    if (error !== 'KAFKA_STORAGE_ERROR') throw new Error(`a batch was refused: ${error}`)
    await sleep(diskBehindMs)
  }
}
