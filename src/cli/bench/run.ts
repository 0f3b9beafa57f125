/**
 * `tidelog bench`: runs the producer, consumer and latency tests in sequence. Without `--topic` it uses a temporary
 * topic, which is deleted at the end even after a failure.
 *
 *     producer: keeps --in-flight requests in flight, and times each from its send to its acknowledgement
 *     consumer: reads the topic from beginning to end, as fast as possible
 *     latency:  schedules a record every 1/rate seconds, and times it from its scheduled time even if it is sent late,
 *               so that a broker stall is not hidden by fewer samples (coordinated omission)
 */
import { randomBytes } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { exitCodes } from '../../base/errors.ts'
import { apis } from '../../wire/api-keys.ts'
import {
  type ClusterConnection,
  refuseInternal,
  requestMsMax,
  type TopicFacts,
  withCluster,
} from '../client/connection.ts'
import { readPartitions } from '../consume/partition-reader.ts'
import { attempt, CliError, interruptedExitCode } from '../terminal/failure.ts'
import { interrupted } from '../terminal/interrupt.ts'
import type { BrokerFlags, OutputFlags } from '../terminal/options.ts'
import { bytesText, type Json, note, paint, show } from '../terminal/output.ts'
import { ProgressLine } from '../terminal/progress.ts'
import { type Percentiles, percentilesOf, rounded } from './percentiles.ts'
import { BenchProducer, type RequestFlags } from './producer.ts'

interface BenchFlags extends BrokerFlags, OutputFlags, RequestFlags {
  readonly topic?: string
  readonly partitions: number
  readonly replicationFactor?: number
  readonly config?: readonly (readonly [string, string])[]
  readonly records: number
  readonly size: number
  readonly batchRecords: number
  readonly inFlight: number
  readonly rate: number
  readonly duration: number
}

const allParts = ['producer', 'consumer', 'latency'] as const
type Part = (typeof allParts)[number]

interface Result {
  readonly part: Part
  readonly records: number
  readonly seconds: number
  readonly recordsPerSecond: number
  /** Counts only the bytes of record values. */
  readonly bytesPerSecond: number
  readonly latencyMs: Percentiles | null
}

interface Bench {
  readonly cluster: ClusterConnection
  readonly topic: TopicFacts
  readonly flags: BenchFlags
  readonly signal: AbortSignal
}

export async function bench(asked: readonly Part[], flags: BenchFlags): Promise<void> {
  const parts = allParts.filter(part => asked.length === 0 || asked.includes(part))
  if (parts.includes('consumer') && !parts.includes('producer') && flags.topic === undefined) {
    throw new CliError(
      exitCodes.usage,
      'consumer alone needs existing records; name a topic with --topic, or measure producer too',
    )
  }
  const signal = interrupted()
  await withCluster(flags.brokers, async cluster => {
    await using place = await placeFor(cluster, flags)
    const results: Result[] = []
    for (const part of parts) {
      if (!signal.aborted)
        results.push(await attempt(part, () => measure(part, { cluster, topic: place.topic, flags, signal })))
    }
    if (signal.aborted) throw new CliError(interruptedExitCode, 'interrupted; the measurements are discarded')
    await showResults(results, cluster, flags)
  })
}

interface Place extends AsyncDisposable {
  readonly topic: TopicFacts
}

async function placeFor(cluster: ClusterConnection, flags: BenchFlags): Promise<Place> {
  if (flags.topic !== undefined) {
    return { topic: refuseInternal(await cluster.topic(flags.topic)), [Symbol.asyncDispose]: () => Promise.resolve() }
  }
  const name = `tidelog-bench-${randomBytes(4).toString('hex')}`
  const { partitions: numPartitions, replicationFactor = -1, config = [] } = flags
  const configs = config.map(([each, value]) => ({ name: each, value }))
  await attempt(`create topic ${name}`, () => cluster.createTopic(name, { numPartitions, replicationFactor, configs }))
  const remove = async () => {
    await cluster
      .callWithRetries(apis.deleteTopics, { topicNames: [name], timeoutMs: requestMsMax })
      .catch(() => note(`topic ${name} could not be deleted; tidelog topic rm ${name} --yes`))
  }
  return { topic: await cluster.createdTopic(name), [Symbol.asyncDispose]: remove }
}

function measure(part: Part, bench: Bench): Promise<Result> {
  switch (part) {
    case 'producer':
      return measureProducer(bench)
    case 'consumer':
      return measureConsumer(bench)
    default:
      return measureLatency(bench)
  }
}

/** Returns a generator of random text values, so that codecs compress them no better than any other random text. */
function valuesOf(size: number): () => Buffer {
  const pool = Buffer.from(randomBytes(Math.ceil((size + poolBytes) * 0.75)).toString('base64'))
  return () => {
    const from = Math.floor(Math.random() * poolBytes)
    return pool.subarray(from, from + size)
  }
}

const poolBytes = 1 << 20

/** Key of the record that is sent before measuring starts. The consumer does not count it. */
const warmUpKey = Buffer.from('tidelog-bench-warm-up')

async function measureProducer({ cluster, topic, flags, signal }: Bench): Promise<Result> {
  const { records, size, batchRecords, inFlight } = flags
  using producer = new BenchProducer(cluster.addresses, topic.name, flags)
  const value = valuesOf(size)
  const partitions = topic.partitions.length
  const latencies: number[] = []
  let taken = 0
  let acknowledged = 0
  let requests = 0
  using progress = new ProgressLine()
  const work = async () => {
    while (taken < records && !signal.aborted) {
      const count = Math.min(batchRecords, records - taken)
      taken += count
      const partition = requests++ % partitions
      const batch = Array.from({ length: count }, () => ({ value: value() }))
      const sentMs = performance.now()
      await producer.send(partition, batch)
      latencies.push(performance.now() - sentMs)
      acknowledged += count
      progress.tell(() => `producer: ${acknowledged} of ${records} records`)
    }
  }
  // Send a warm-up record, so that the connection setup and the code that is loaded on first use are not measured.
  await producer.send(0, [{ key: warmUpKey, value: value() }])
  const startedMs = performance.now()
  await Promise.all(Array.from({ length: inFlight }, work))
  return resultOf('producer', acknowledged, performance.now() - startedMs, acknowledged * size, latencies)
}

async function measureConsumer({ cluster, topic, signal }: Bench): Promise<Result> {
  let records = 0
  let bytes = 0
  using progress = new ProgressLine()
  const startedMs = performance.now()
  await readPartitions(cluster, topic, {
    from: { at: 'beginning' },
    follow: false,
    signal,
    print: async found => {
      for (const { key, value } of found) {
        if (key?.equals(warmUpKey)) continue
        records++
        bytes += value?.length ?? 0
      }
      progress.tell(() => `consumer: ${records} records`)
      return { count: found.length, goesOn: true }
    },
  })
  return resultOf('consumer', records, performance.now() - startedMs, bytes, [])
}

/** How long to wait after the last send for records that have not been consumed yet. */
const lateMsMax = 10_000

async function measureLatency({ cluster, topic, flags, signal }: Bench): Promise<Result> {
  const { rate, duration, size } = flags
  const total = Math.max(Math.round((rate * duration) / 1000), 1)
  using producer = new BenchProducer(cluster.addresses, topic.name, flags)
  const value = valuesOf(size)
  const dueMs = new Map<string, number>()
  const latencies: number[] = []
  const over = new AbortController()
  const reading = readPartitions(cluster, topic, {
    from: { at: 'end' },
    follow: true,
    signal: AbortSignal.any([signal, over.signal]),
    print: async found => {
      const nowMs = performance.now()
      for (const { key } of found) {
        const due = key === null ? undefined : dueMs.get(key.toString())
        if (due !== undefined) latencies.push(nowMs - due)
      }
      return { count: found.length, goesOn: latencies.length < total }
    },
  })
  // Give the consumer time to reach the end of the topic before the first record is sent.
  await sleep(settleMs)
  const startedMs = performance.now()
  const run = randomBytes(4).toString('hex')
  const sends: Promise<unknown>[] = []
  using progress = new ProgressLine()
  try {
    for (let i = 0; i < total && !signal.aborted; i++) {
      const due = startedMs + (i * 1000) / rate
      const earlyMs = due - performance.now()
      if (earlyMs > 1) await sleep(earlyMs)
      const key = `${run}-${i}`
      dueMs.set(key, due)
      const partition = i % topic.partitions.length
      sends.push(producer.send(partition, [{ key, value: value() }]))
      // Prevent an unhandled rejection; all sends are awaited together below.
      sends.at(-1)?.catch(() => undefined)
      progress.tell(() => `latency: ${i} of ${total} records`)
    }
    await Promise.all(sends)
    await Promise.race([reading, sleep(lateMsMax, undefined, { ref: false })])
    over.abort()
    await reading
    return resultOf('latency', latencies.length, performance.now() - startedMs, latencies.length * size, latencies)
  } finally {
    over.abort()
    await reading.catch(() => undefined)
  }
}

const settleMs = 1_000

function resultOf(part: Part, records: number, tookMs: number, bytes: number, latencies: readonly number[]): Result {
  const seconds = tookMs / 1000
  return {
    part,
    records,
    seconds,
    recordsPerSecond: records / seconds,
    bytesPerSecond: bytes / seconds,
    latencyMs: percentilesOf(latencies),
  }
}

async function showResults(results: readonly Result[], cluster: ClusterConnection, flags: BenchFlags): Promise<void> {
  const { size, batchRecords, inFlight, acks, compression, rate, partitions } = flags
  const settings = {
    valueBytes: size,
    batchRecords,
    inFlight,
    acks,
    compression,
    rate,
    partitions: flags.topic === undefined ? partitions : null,
  }
  await show(flags.output, {
    data: {
      brokers: cluster.name,
      client: 'tidelog/kafka',
      node: process.versions.node,
      settings,
      results,
    } as unknown as Json,
    names: () => results.map(({ part }) => part),
    table: () => `${results.map(result => textOf(result, flags)).join('\n')}\n${paint('dim', caveat)}\n`,
  })
}

const caveat =
  'One client process (tidelog/kafka) on this machine, with random text as values. The client may be the bottleneck.'

function textOf(
  { part, records, seconds, recordsPerSecond, bytesPerSecond, latencyMs }: Result,
  flags: BenchFlags,
): string {
  const { size, acks, batchRecords, inFlight, rate } = flags
  const figures = `${records} records in ${rounded(seconds)} s: ${rounded(recordsPerSecond)} records/s, ${bytesText(rounded(bytesPerSecond))}/s of values`
  const times = latencyMs === null ? '' : percentileText(latencyMs)
  switch (part) {
    case 'producer':
      return `${paint('bold', 'producer')}   ${figures}\n           request to acknowledgement (acks=${acks}), ${batchRecords} records of ${size} bytes each, ${inFlight} at a time:\n           ${times}\n`
    case 'consumer':
      return `${paint('bold', 'consumer')}   ${figures}\n`
    default:
      return `${paint('bold', 'latency')}    ${records} records at ${rate} a second, from when each was due to when it was read (acks=${acks}):\n           ${times}\n`
  }
}

function percentileText({ p50, p90, p99, p999, max }: Percentiles): string {
  const entries = { p50, p90, p99, 'p99.9': p999, max }
  return Object.entries(entries)
    .map(([name, ms]) => `${name} ${rounded(ms)} ms`)
    .join('  ')
}
