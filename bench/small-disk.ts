/**
 * Much history on a small disk: gigabytes are produced to a broker whose disk holds little of them, and lie in a real S3 server on
 * loopback in the end. Then what that means for a single record's latency, for a start, for who reads it all, and for a lost disk. Run:
 *
 *     node bench/small-disk.ts [--gigabytes N] [--store-in DIR] [--pairs 4] [--only latency] [--ahead]
 *
 * The store takes as much room on this machine as is produced. `--store-in`: in a folder of another disk, or of memory (/dev/shm), it does
 * not share the broker's disk, as no real one does. Nor does it take the broker's processors: it and the readers of old records have what others
 * leave. `--pairs`: so often a record's latency is measured, beside them and without. `--ahead`: as in `latency`, whatever else runs on the
 * machine takes no processor from all this. Needs an S3 server (`test/support/s3-server.ts` says which), and a C compiler for the latency.
 */
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs, promisify } from 'node:util'
import { buildBatch } from '../src/wire/build-batch.ts'
import { ask } from '../test/support/http.ts'
import { KafkaClient } from '../test/support/kafka-client.ts'
import { S3Server, s3Environment } from '../test/support/s3-server.ts'
import { tempDir } from '../test/support/temp-dir.ts'
import { Tidelog } from '../test/support/tidelog.ts'
import { printMachine, watchIdle } from './machine.ts'
import { buildPaced, describeLatency, describeP99Ratio, type Paced, type Sample } from './pace.ts'
import { makeIdle, putAhead } from './process.ts'
import { readPartition } from './read-partition.ts'

const { values } = parseArgs({
  options: {
    gigabytes: { type: 'string', default: '2' },
    'store-in': { type: 'string' },
    pairs: { type: 'string', default: '4' },
    only: { type: 'string' },
    ahead: { type: 'boolean', default: false },
  },
})
const bytesWanted = Number(values.gigabytes) * 1e9
const pairs = Number(values.pairs)
const partitions = 4
const tiered = { 'remote.storage.enable': 'true', 'segment.bytes': 64 << 20, 'local.retention.bytes': 128 << 20 }
const batch = buildBatch(Array.from({ length: 10 }, () => ({ value: 'x'.repeat(100_000), timestampMs: Date.now() })))
/** Of what waits for its upload: producers go on when there is less. */
const waitingBytesMax = 2e9
const pace = { rate: 500, seconds: 5 }
const rollMs = 5_000
const readersStartMs = 1_000
const steadyBytesPerSecond = 10e6
/** Each of those who read old records beside a producer: at their fastest they, and the S3 server, would take both CPUs for themselves. */
const readerBytesPerSecond = 25e6

const seconds = (sinceMs: number) => (performance.now() - sinceMs) / 1000
const told = (bytes: number, sinceMs: number) =>
  `${(bytes / 1e9).toFixed(1)} GB in ${seconds(sinceMs).toFixed(0)} s, ${(bytes / 1e6 / seconds(sinceMs)).toFixed(0)} MB/s`

async function metric(tidelog: Tidelog, name: string): Promise<number> {
  const { text } = await ask(tidelog.httpPort, '/metrics')
  return Number(new RegExp(`^${name} (\\S+)$`, 'm').exec(text)?.[1] ?? Number.NaN)
}

async function bytesIn(folder: string): Promise<number> {
  // What goes while it counts is no error.
  const { stdout } = await promisify(execFile)('sh', ['-c', 'du -sm "$1" 2>/dev/null || true', '', folder])
  return Number.parseInt(stdout, 10) * 2 ** 20
}

async function untilStored(tidelog: Tidelog, bytesMax = 0): Promise<void> {
  while ((await metric(tidelog, 'tidelog_archive_lag_bytes')) > bytesMax) await sleep(200)
}

async function fill(tidelog: Tidelog, topicsPath: string): Promise<number> {
  let sent = 0
  let diskBytes = 0
  const produce = async (partition: number) => {
    await using client = await KafkaClient.connect(tidelog.port)
    while (sent < bytesWanted) {
      const { error } = await client.produce('history', partition, batch)
      if (error === 'NONE') sent += batch.length
      // The disk is behind: as clients do.
      else if (error === 'KAFKA_STORAGE_ERROR') await sleep(100)
      else throw new Error(error)
    }
  }
  const watch = async () => {
    for (; sent < bytesWanted; await sleep(1000)) diskBytes = Math.max(diskBytes, await bytesIn(topicsPath))
  }
  const holdBack = async () => {
    // One after the other, so that the store is never further behind than said above.
    for (let left = bytesWanted; left > 0; left -= waitingBytesMax) await untilStored(tidelog, waitingBytesMax)
  }
  await Promise.all([watch(), holdBack(), ...Array.from({ length: partitions }, (_, i) => produce(i))])
  return diskBytes
}

/** Reads old records, in a program of its own. `stop` tells how many bytes it got. */
async function startReading(
  program: string,
  ...words: readonly (string | number)[]
): Promise<{ readonly stop: () => Promise<number> }> {
  const args = [join(import.meta.dirname, program), ...words.map(String)]
  const env = { ...process.env, ...s3Environment }
  const child = spawn(process.execPath, args, { stdio: ['pipe', 'pipe', 'inherit'], env })
  await once(child.stdout, 'data')
  let printed = ''
  child.stdout.setEncoding('utf8').on('data', text => {
    printed += text
  })
  const closed = once(child, 'close')
  makeIdle(child.pid as number)
  return {
    stop: async () => {
      child.stdin.end()
      await closed
      return Number(printed)
    },
  }
}

async function produceSteadily(tidelog: Tidelog, topic: string, signal: AbortSignal): Promise<void> {
  await using client = await KafkaClient.connect(tidelog.port)
  while (!signal.aborted) {
    await client.produce(topic, 0, batch)
    await sleep((batch.length / steadyBytesPerSecond) * 1000)
  }
}

printMachine()
if (values.ahead) putAhead()
await using dir = await tempDir()
await using elsewhere = values['store-in'] === undefined ? null : await tempDir(values['store-in'])
await using s3 = await S3Server.start(join(elsewhere?.path ?? dir.path, 's3'))
makeIdle(s3.pid)
await using paced = await buildPaced()
const dataDir = join(dir.path, 'data')
const set = { 'tidelog.store.roll.ms': rollMs, 'remote.log.manager.task.interval.ms': 100 }
const retention = { 'log.retention.check.interval.ms': 1_000, 'log.segment.delete.delay.ms': 1_000 }
const options = {
  dataDir,
  httpPort: 0,
  env: s3Environment,
  flags: ['--store', s3.storeUrl()],
  set: { ...set, ...retention },
}

async function startTimed(what: string, more: readonly string[] = []): Promise<Tidelog> {
  const beganMs = performance.now()
  const started = await Tidelog.start({ ...options, flags: [...options.flags, ...more] })
  console.log(`${what}: ready after ${(seconds(beganMs) * 1000).toFixed(0)} ms`)
  return started
}

let tidelog = await startTimed('an empty node')
{
  await using client = await KafkaClient.connect(tidelog.port)
  await client.createTopic('history', partitions, tiered)
  await client.createTopic('late', 1, tiered)
  // Its segments end and go as often.
  await client.createTopic('plain', 1, { 'segment.ms': rollMs, 'retention.bytes': tiered['local.retention.bytes'] })
  await client.createTopic('paced')
}
const beganMs = performance.now()
const diskBytes = await fill(tidelog, join(dataDir, 'topics'))
await untilStored(tidelog)
console.log(
  `produced and uploaded: ${told(bytesWanted, beganMs)}; at most ${(diskBytes / 1e9).toFixed(1)} GB on the disk`,
)
await tidelog.stop()
tidelog = await startTimed(`with ${values.gigabytes} GB in the store`)

if (paced !== null) await measureLatency(paced)
if (values.only === 'latency') await end()

const readBeganMs = performance.now()
const found = await readPartition(tidelog.port, 'history', 0)
console.log(`one reader from the beginning: ${told(found, readBeganMs)}`)
await untilStored(tidelog)
await tidelog.kill()
await rm(dataDir, { recursive: true })
// Nobody else has this store: without the flag a start waits for half a minute, to see whether the cluster still writes there.
tidelog = await startTimed('a lost disk', ['--restore', '--take-over'])
console.log(/topic history is restored[^"]*/.exec(tidelog.stderr)?.[0])
await end()

/**
 * As much is produced beside the single records each time: to a topic of the disk; the same while a bare loop gives the store its work; and to one
 * that goes to the store, with four who read old records. The last two differ by tidelog's share.
 */
async function measureLatency(paced: Paced): Promise<void> {
  const putBytes = (steadyBytesPerSecond * rollMs) / 1000
  const bareLoop = [s3.storeUrl(), partitions * readerBytesPerSecond, steadyBytesPerSecond, putBytes]
  const ways = [
    { name: 'alone', topic: 'plain', start: () => null },
    { name: 'beside a bare loop', topic: 'plain', start: () => startReading('store-load.ts', ...bareLoop) },
    {
      name: 'beside uploads and readers',
      topic: 'late',
      start: () => startReading('read-partition.ts', tidelog.port, 'history', partitions, readerBytesPerSecond),
    },
  ].map(way => ({ ...way, turns: [] as Sample[][], bytes: 0 }))
  const idleShare = watchIdle()
  // The first round warms up.
  for (let round = 0; round <= pairs; round++) {
    for (const way of ways) {
      const ended = new AbortController()
      const producing = produceSteadily(tidelog, way.topic, ended.signal)
      const reading = await way.start()
      await sleep(readersStartMs)
      const found = await paced.produce(pace, tidelog.port, 'paced', 100)
      ended.abort()
      const bytes = (await reading?.stop()) ?? 0
      await producing
      if (round === 0) continue
      way.bytes += bytes
      way.turns.push(found)
      console.log(`  ${way.name.padEnd(26)}  ${describeLatency(found)}`)
    }
  }
  console.log(`CPUs idle for ${(idleShare() * 100).toFixed(0)} %; a record, in ms:`)
  for (const { name, turns, bytes } of ways) {
    const rate = bytes / 1e6 / (pace.seconds + readersStartMs / 1000) / pairs
    console.log(`${name.padEnd(28)}  ${describeLatency(turns.flat())}  (${rate.toFixed(0)} MB/s read)`)
  }
  const ours = ways.at(-1)?.turns ?? []
  for (const { name, turns } of ways.slice(0, -1)) console.log(`p99, of that ${name}: ${describeP99Ratio(ours, turns)}`)
}

/** An exit leaves out what is disposed of at the end. */
async function end(): Promise<never> {
  await tidelog.stop()
  await s3.kill()
  await dir[Symbol.asyncDispose]()
  await elsewhere?.[Symbol.asyncDispose]()
  process.exit()
}
