/**
 * Uploads to an object store and reads of what lies only there, each beside a bare loop of the same requests. Run:
 * `node bench/store.ts [--s3] [--megabytes N] [--rounds N] [--latency MS]`.
 *
 * The bare loop asks for as much at a time, in as many requests at once, and sums up what it sends or gets once, since whoever trusts a store
 * with data has to. Beside it stands one that sums nothing. The first round warms up: its memory is new to the process.
 *
 * Without `--s3` the store is a folder; with it a real S3 server on loopback (`test/support/s3-server.ts` says which). `--latency`: every
 * request takes so much longer, as over a network. The engine runs in this process, so that its share is the only difference.
 * With `--s3`, each cold read is repeated with Node's HTTP client, which shows what `direct-gets.ts` saves.
 */
import { mkdir } from 'node:fs/promises'
import { setImmediate } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { crc32c } from '../src/base/crc32c.ts'
import type { Offset } from '../src/base/ids.ts'
import { crc32cOfRope, ropeOf } from '../src/base/rope.ts'
import { isUploaded } from '../src/chain/segment.ts'
import { tuneV8 } from '../src/cli/start/v8-flags.ts'
import type { PartitionApi } from '../src/engine/api/storage.ts'
import { sleep } from '../src/io/clock.ts'
import type { ObjectStore } from '../src/io/object-store.ts'
import { partitionObjectKey } from '../src/objects/keys.ts'
import { blockBytesMax, objectTailBytes } from '../src/objects/object-format.ts'
import { nodeClock } from '../src/platform/clock.ts'
import { nodeDisk } from '../src/platform/disk/disk.ts'
import { useFastSums } from '../src/platform/native/fast-sums.ts'
import { nodeRandom } from '../src/platform/random.ts'
import { openStore } from '../src/platform/store/open.ts'
import { buildBatch } from '../src/wire/build-batch.ts'
import { readBatchHeader, readBatchHeaderOfRope } from '../src/wire/record-batch.ts'
import { S3Server, s3Environment } from '../test/support/s3-server.ts'
import { tempDir } from '../test/support/temp-dir.ts'
import { openEngine } from './engine.ts'
import { median, printMachine } from './machine.ts'

const { values } = parseArgs({
  options: {
    s3: { type: 'boolean', default: false },
    megabytes: { type: 'string', default: '500' },
    latency: { type: 'string', default: '0' },
    rounds: { type: 'string', default: '4' },
  },
})
const bytesWanted = Number(values.megabytes) * 1e6
const latencyMs = Number(values.latency)
const rounds = Number(values.rounds)
const segmentBytes = 64 << 20
const getBytes = 8 << 20
const batchBytes = 100_000
const underWay = 32
const uploadsAtOnce = 3
const getsAtOnce = 2
const pieceBytes = 2 << 20

let usesNodeClient = false

/** Counts the gets of objects' blocks and ends, and makes requests as long as asked. */
function measured(store: ObjectStore) {
  const counts = { gets: 0 }
  const late = async <T>(ask: () => Promise<T>): Promise<T> => {
    if (latencyMs > 0) await sleep(nodeClock, latencyMs)
    return ask()
  }
  const counted: ObjectStore = {
    put: (...request) => late(() => store.put(...request)),
    get: (key, range) => {
      counts.gets++
      const asked = usesNodeClient && 'from' in range ? { from: range.from, length: range.length } : range
      return late(() => store.get(key, asked))
    },
    list: (...request) => late(() => store.list(...request)),
    remove: keys => late(() => store.remove(keys)),
    close: () => store.close(),
  }
  return { store: counted, counts }
}

/** As many batches as asked for, of bytes that are not all alike. */
async function fill(partition: PartitionApi): Promise<void> {
  const value = nodeRandom.bytes(batchBytes)
  const appending = new Set<Promise<unknown>>()
  for (let sent = 0; sent < bytesWanted; sent += batchBytes) {
    const bytes = buildBatch([{ value, timestampMs: Date.now() }])
    const append = partition.append({ header: readBatchHeader(bytes), bytes: ropeOf(bytes) }, -1)
    appending.add(append)
    void append.then(() => appending.delete(append))
    if (appending.size >= underWay) await Promise.race(appending)
  }
  await Promise.all(appending)
}

interface Speed {
  readonly megabytesPerSecond: number
  /** Of this process, in ms: says more than the speed where others are at work on the machine. */
  readonly cpuPerMegabyte: number
}

async function timed(work: () => Promise<number>): Promise<Speed> {
  const beganMs = performance.now()
  const before = process.cpuUsage()
  const bytes = await work()
  const { user, system } = process.cpuUsage(before)
  return {
    megabytesPerSecond: bytes / 1e3 / (performance.now() - beganMs),
    cpuPerMegabyte: ((user + system) * 1e3) / bytes,
  }
}

interface Round {
  readonly ours: Speed
  readonly bare: Speed
  /** Without checksums. */
  readonly barest: Speed
}

const shareOf = ({ ours }: Round, other: Speed) => (100 * ours.megabytesPerSecond) / other.megabytesPerSecond

function tell(what: string, round: Round): void {
  const shown = ({ megabytesPerSecond, cpuPerMegabyte }: Speed) =>
    `${megabytesPerSecond.toFixed(0)} MB/s (${cpuPerMegabyte.toFixed(2)} ms of CPU a MB)`
  const { ours, bare, barest } = round
  console.log(`${what.padEnd(10)} ${shown(ours)}; a bare loop ${shown(bare)}, without sums ${shown(barest)}`)
}

function sumUp(what: string, all: readonly Round[]): void {
  const warm = all.length > 1 ? all.slice(1) : all
  const share = median(warm.map(one => shareOf(one, one.bare)))
  const shareOfBarest = median(warm.map(one => shareOf(one, one.barest)))
  const speed = median(warm.map(({ ours }) => ours.megabytesPerSecond))
  console.log(
    `${what}: ${speed.toFixed(0)} MB/s, ${share.toFixed(0)} % of a bare loop, ${shareOfBarest.toFixed(0)} % of one without sums (medians)\n`,
  )
}

printMachine()
// As a broker has both, a moment after its start.
tuneV8(0)
await useFastSums({ tell: why => console.log(`without the add-on for checksums: ${why}`) })
await using dir = await tempDir()
await using s3 = values.s3 ? await S3Server.start(`${dir.path}/s3`) : null
const opened = await openStore(s3?.storeUrl() ?? `${dir.path}/store`, s3Environment)
if (opened === null) throw new Error('there is no store')
const { store, counts } = measured(opened)
await mkdir(`${dir.path}/data`)
const engine = await openEngine(nodeDisk(`${dir.path}/data`), store, { 'remote.log.manager.task.interval.ms': '10' })
const overrides = new Map([['segment.bytes', String(segmentBytes)]])

async function until(holds: () => boolean): Promise<void> {
  while (!holds()) await sleep(nodeClock, 5)
}

/** Sealed segments of a topic of its own, which nobody has uploaded yet. */
async function filledTopic(name: string) {
  const made = await engine.createTopic({ name, partitions: 1, replicationFactor: 1, configs: overrides })
  if (made.error !== 'NONE') throw new Error(made.message)
  const { id: topicId, version, partitions } = made.topic
  const partition = partitions[0] as PartitionApi
  const chain = () => engine.node.metadata.partition({ topicId, index: 0 })?.chain ?? []
  const sealed = () => chain().filter(({ end }) => end !== null)
  await fill(partition)
  await engine.seal(topicId, 0)
  // What the disk still has to do is not the store's.
  await sleep(nodeClock, 3000)
  return { topicId, version, partition, chain, sealed, bytes: sealed().reduce((sum, { bytes }) => sum + bytes, 0) }
}

const pieces = Array.from({ length: segmentBytes / pieceBytes }, () => nodeRandom.bytes(pieceBytes))
const body = ropeOf(...pieces)
const bodySum = crc32cOfRope(body, 0, body.length)

/** With turns for others, as the engine takes them. */
async function summed(): Promise<number> {
  let sum = 0
  for (const piece of pieces) {
    sum = crc32c(piece, sum)
    await setImmediate()
  }
  return sum
}

/** Objects of that size; of each the end is read back. */
async function barePuts(bytes: number, sums: boolean): Promise<Speed> {
  const puts = Array.from({ length: Math.ceil(bytes / segmentBytes) }, (_, i) => `bare/${i}`)
  const speed = await timed(async () => {
    const left = [...puts]
    const putNext = async () => {
      for (let key = left.pop(); key !== undefined; key = left.pop()) {
        await store.put(key, body, sums ? await summed() : bodySum, false)
        await store.get(key, { last: objectTailBytes })
      }
    }
    await Promise.all(Array.from({ length: uploadsAtOnce }, putNext))
    return puts.length * segmentBytes
  })
  await store.remove(puts)
  return speed
}

async function upload({ topicId, version, sealed, bytes }: Awaited<ReturnType<typeof filledTopic>>): Promise<Speed> {
  return timed(async () => {
    await engine.configureTopic(topicId, version, new Map([...overrides, ['remote.storage.enable', 'true']]))
    await until(() => sealed().every(isUploaded))
    return bytes
  })
}

// In turns, since the machine is not the same all the time.
let filled = await filledTopic('t0')
const uploads: Round[] = []
for (;;) {
  const bare = await barePuts(filled.bytes, true)
  const ours = await upload(filled)
  const round = { ours, bare, barest: await barePuts(filled.bytes, false) }
  tell('upload', round)
  if (uploads.push(round) === rounds) break
  filled = await filledTopic(`t${uploads.length}`)
}
sumUp('uploads', uploads)
const { topicId, partition, chain, sealed, bytes } = filled

for (const { id: segment } of sealed()) {
  const at = { topicId, partition: 0, version: engine.node.metadata.partition({ topicId, index: 0 })?.version ?? 0 }
  const outcome = await engine.node.propose({ do: 'releaseCopies', ...at, segment })
  if (!outcome.ok) throw new Error(outcome.message)
}
await until(() => (partition.tiers?.localStart ?? 0) >= (partition.tiers?.storedEnd ?? 0))

const { clusterId } = engine.identity
const ranges = chain().flatMap(({ archive }) => archive)
/** Of as much as read-ahead asks for, in memory that is used again. */
const gets = ranges.flatMap(({ base, object, position, length }) => {
  const key = partitionObjectKey({ clusterId, partition: { topicId, index: 0 }, base, object })
  return Array.from({ length: Math.ceil(length / getBytes) }, (_, i) => {
    const wanted = Math.min(getBytes, length - i * getBytes)
    const blocks = Array.from({ length: Math.ceil(wanted / blockBytesMax) }, (_, j) =>
      Math.min(blockBytesMax, wanted - j * blockBytesMax),
    )
    return { key, range: { from: position + i * getBytes, length: wanted, pieces: blocks } }
  })
})
const bareGets = (sums: boolean) =>
  timed(async () => {
    const left = gets.toReversed()
    const getNext = async () => {
      for (let next = left.pop(); next !== undefined; next = left.pop()) {
        const { memory = [] } = await store.get(next.key, next.range)
        for (const [i, { bytes }] of memory.entries()) if (sums) crc32c(bytes.subarray(0, next.range.pieces[i]))
        for (const piece of memory) piece.release()
      }
    }
    await Promise.all(Array.from({ length: getsAtOnce }, getNext))
    return bytes
  })
const readAll = () =>
  timed(async () => {
    let next = 0 as Offset
    let read = 0
    while (next < (partition.tiers?.storedEnd ?? 0)) {
      const { error, records, release } = await partition.read({ from: next, bytesMax: 1 << 20, minOne: true })
      if (error !== 'NONE') throw new Error(error)
      // Batches of one record: as many as there are of that length.
      const header = readBatchHeaderOfRope(records)
      if (header !== null) next = (next + records.length / header.bytes) as Offset
      read += records.length
      release?.()
    }
    return read
  })
// The block cache holds a part only, and the last.
const reads: Round[] = []
while (reads.length < rounds) {
  const bare = await bareGets(true)
  counts.gets = 0
  const ours = await readAll()
  if (reads.length === 0) console.log(`gets for a gigabyte: ${((counts.gets * 1e9) / bytes).toFixed(0)}`)
  const round = { ours, bare, barest: await bareGets(false) }
  tell('cold read', round)
  reads.push(round)
  if (!values.s3) continue
  usesNodeClient = true
  const { cpuPerMegabyte } = await readAll()
  usesNodeClient = false
  console.log(`${''.padEnd(10)} with Node's HTTP client ${cpuPerMegabyte.toFixed(2)} ms of CPU a MB`)
}
sumUp('cold reads', reads)
await engine.close()
await opened.close()
// An exit leaves out what is disposed of at the end.
await s3?.kill()
await dir[Symbol.asyncDispose]()
process.exit()
