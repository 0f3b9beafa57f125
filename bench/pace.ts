/** Latency at a fixed rate, by a client in C (`latency.c`): of records, and of what they stand on, the disk and the machine. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { open } from 'node:fs/promises'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { Prng } from '../src/base/prng.ts'
import { flattenRope, ropeOf } from '../src/base/rope.ts'
import { percentilesOf } from '../src/cli/bench/percentiles.ts'
import { apis } from '../src/wire/api-keys.ts'
import { buildBatch } from '../src/wire/build-batch.ts'
import { encodeRequest } from '../src/wire/exchange.ts'
import { compile, type Program } from './compile.ts'
import type { Publisher } from './systems/publishers.ts'

const writtenFileBytes = 64 << 20
const connectingMs = 500
const floodBytes = 16 << 10
const floodUnderWay = 4
/** Requests a second: more than are under way at any time. */
const floodRate = 1e6

export interface Sample {
  /** On the machine's monotonic clock. */
  readonly dueMs: number
  readonly tookMs: number
}

export interface Pace {
  readonly rate: number
  readonly seconds: number
}

export interface Paced extends AsyncDisposable {
  /** Single records to partition 0 of a topic, each in a request of its own, acknowledged by all. */
  produce(pace: Pace, port: number, topic: string, valueBytes: number): Promise<Sample[]>
  /** Single records in a protocol of text. */
  publish(pace: Pace, to: Publisher, valueBytes: number): Promise<Sample[]>
  /** What takes it a second or so, as fast as it goes: how long that took. */
  flood(to: Publisher, valueBytes: number): Promise<{ readonly ms: number }>
  /** Writes with a sync each, in a file that was written before. */
  disk(pace: Pace, path: string, bytes: number): Promise<Sample[]>
  /** Nothing but waiting. */
  idle(pace: Pace): Promise<Sample[]>
}

/** Null, after a word about it, where it cannot be compiled. */
export async function buildPaced(): Promise<Paced | null> {
  const program = await compile('latency')
  if (program === null) return null
  const run = async (args: readonly (string | number)[], input?: Buffer): Promise<Sample[]> => {
    const child = spawn(program.path, args.map(String), { stdio: ['pipe', 'pipe', 'inherit'] })
    child.stdin.on('error', () => undefined).end(input)
    let lines = ''
    child.stdout.setEncoding('utf8').on('data', text => {
      lines += text
    })
    const [code] = await once(child, 'close')
    if (code !== 0) throw new Error(`latency ${args.join(' ')} ended with ${code}`)
    return lines.trim().split('\n').map(toSample)
  }
  const publish = (
    to: Publisher,
    { rate, seconds }: Pace,
    valueBytes: number,
    records: number,
    underWayMax: number,
  ) => {
    const { port, mark, greeting } = to
    const input = Buffer.from(greeting + to.record(valueBytes).repeat(records))
    return run(['publish', port, rate, seconds, mark, greeting.length, records, underWayMax], input)
  }
  return {
    publish: (pace, to, valueBytes) => publish(to, pace, valueBytes, 1, Number.MAX_SAFE_INTEGER),
    async flood(to, valueBytes) {
      const together = Math.ceil(floodBytes / valueBytes)
      const each = {
        rate: floodRate,
        seconds: Math.ceil(to.flood.records / to.flood.connections / together) / floodRate,
      }
      const one = () => publish(to, each, valueBytes, together, floodUnderWay)
      const samples = (await Promise.all(Array.from({ length: to.flood.connections }, one))).flat()
      const beganMs = Math.min(...samples.map(({ dueMs }) => dueMs))
      return { ms: Math.max(...samples.map(({ dueMs, tookMs }) => dueMs + tookMs)) - beganMs }
    },
    produce: ({ rate, seconds }, port, topic, valueBytes) =>
      run(['produce', port, rate, seconds], produceRequest(topic, valueBytes)),
    disk: ({ rate, seconds }, path, bytes) => run(['disk', path, rate, seconds, bytes]),
    idle: ({ rate, seconds }) => run(['idle', rate, seconds]),
    [Symbol.asyncDispose]: () => program[Symbol.asyncDispose](),
  }
}

/** Second by second until `work` is over, to a topic's partition 0. What comes behind its end is left out. */
export async function produceBeside<T>(
  produce: (seconds: number) => Promise<Sample[]>,
  work: Promise<T>,
): Promise<{ readonly samples: Sample[]; readonly result: T }> {
  const samples: Sample[] = []
  let endedMs = Number.POSITIVE_INFINITY
  const ended = work.finally(() => {
    endedMs = monotonicMs()
  })
  ended.catch(() => {})
  while (endedMs === Number.POSITIVE_INFINITY) samples.push(...(await produce(1)))
  return { samples: samples.filter(({ dueMs }) => dueMs < endedMs), result: await ended }
}

/** The clock of the samples. */
function monotonicMs(): number {
  return Number(process.hrtime.bigint()) / 1e6
}

function toSample(line: string): Sample {
  const [dueMs, tookMs] = line.split(' ').map(Number) as [number, number]
  return { dueMs, tookMs }
}

function produceRequest(topic: string, valueBytes: number): Buffer {
  const records = ropeOf(buildBatch([{ value: 'x'.repeat(valueBytes), timestampMs: Date.now() }]))
  const topicData = [{ name: topic, partitionData: [{ index: 0, records }] }]
  const body = { acks: -1, timeoutMs: 30_000, topicData }
  return flattenRope(encodeRequest(apis.produce, 9, { correlationId: 1, clientId: 'bench' }, body))
}

export function p99(samples: readonly Sample[]): number {
  return percentilesOf(samples.map(({ tookMs }) => tookMs))?.p99 ?? Number.NaN
}

const redraws = 400

/**
 * The p99 of all turns of one kind as a multiple of that of the other kind, with which they alternated; and where nine in ten such ratios lie when
 * as many pairs are drawn by chance from those. Stalls come in bunches, so turns are drawn and not records.
 */
export function describeP99Ratio(turns: readonly Sample[][], others: readonly Sample[][]): string {
  const prng = new Prng(1)
  const ratioOf = (pairs: readonly number[]) =>
    p99(pairs.flatMap(i => turns[i] ?? [])) / p99(pairs.flatMap(i => others[i] ?? []))
  const drawn = Float64Array.from({ length: redraws }, () => ratioOf(turns.map(() => prng.between(0, turns.length))))
  const [low, high] = [0.05, 0.95].map(share => drawn.sort()[Math.floor(share * redraws)]?.toFixed(2))
  return `${ratioOf([...turns.keys()]).toFixed(2)} times${turns.length > 1 ? ` (${low} to ${high})` : ''}`
}

export function describeLatency(samples: readonly Sample[]): string {
  const all = percentilesOf(samples.map(({ tookMs }) => tookMs))
  if (all === null) return 'nothing measured'
  return Object.entries(all)
    .map(([name, ms]) => `${name} ${ms.toFixed(2).padStart(6)}`)
    .join('  ')
}

/** As `produce`, but from librdkafka, as programs have it: as soon as it can, and with nothing held back. */
export async function paceLibrdkafka(
  program: Program,
  { rate, seconds }: Pace,
  port: number,
  topic: string,
): Promise<Sample[]> {
  const env = { ...process.env, CLIENT_SETTINGS: 'linger.ms=0\nsocket.nagle.disable=true' }
  const args = [`127.0.0.1:${port}`, topic, String(1000 / rate)]
  const child = spawn(program.path, args, { stdio: ['pipe', 'pipe', 'inherit'], env })
  const ended = setTimeout(() => child.stdin.end(), seconds * 1000)
  const samples: Sample[] = []
  for await (const line of createInterface({ input: child.stdout })) {
    const [dueMs, atMs] = line.split(' ').map(Number) as [number, number]
    samples.push({ dueMs, tookMs: atMs - dueMs })
  }
  clearTimeout(ended)
  // The first ones wait for the connection.
  const fromMs = (samples[0]?.dueMs ?? 0) + connectingMs
  return samples.filter(({ dueMs }) => dueMs >= fromMs)
}

/** For `disk`: overwriting costs a sync a fraction of what growing does. */
export async function writtenFile(folder: string): Promise<string> {
  const path = join(folder, 'written')
  const file = await open(path, 'w')
  await file.write(Buffer.alloc(writtenFileBytes))
  await file.sync()
  await file.close()
  return path
}
