/**
 * As much as goes through, every record acknowledged: from librdkafka in Kafka's protocol, from a connection in C in the others. What no broker
 * can beat is measured in the same round: one stream of synced writes to this disk, and this client with a broker that keeps nothing.
 */
import { execFileSync, spawnSync } from 'node:child_process'
import { setTimeout as sleep } from 'node:timers/promises'
import { residentBytes } from '../../test/support/resident-memory.ts'
import type { Program } from '../compile.ts'
import type { Paced } from '../pace.ts'
import { cpuMs } from '../process.ts'
import type { Client } from '../rdkafka.ts'
import { type Column, columns, type Figures } from '../table/figures.ts'
import { type Broker, type Brokers, createTopic, deleteTopic } from './brokers.ts'
import { startThrowaway, throwawayTopic } from './throwaway.ts'

export interface Tools {
  readonly producer: Client
  readonly consumer: Client
  readonly paced: Paced
  readonly pacedLibrdkafka: Program
  readonly floor: Program
  readonly throwaway: Program
  /** For the disk by itself: a file that was written before. */
  readonly file: string
}

/** Less than tidelog keeps in memory, so that who reads at once reads from there. */
export const loads = [
  { name: '1 KB', valueBytes: 1000, records: 200_000 },
  { name: '100 B', valueBytes: 100, records: 2_000_000 },
] as const
export type Load = (typeof loads)[number]

export const rows = {
  produce: (load: string) => `produce ${load}, MB/s`,
  produceCpu: (load: string) => `produce ${load}, CPU ms per MB`,
  consume: (load: string) => `consume ${load}, MB/s`,
  consumeCpu: (load: string) => `consume ${load}, CPU ms per MB`,
  resident: (load: string) => `resident after ${load}, MiB`,
  even: 'produce 1 KB to 1,000 partitions, MB/s',
} as const

const partitions = 6
/** By then what was produced is in tidelog's segment files, which is part of its cost. */
const settleMs = 2_000
const floorSeconds = 2
const clientSecondsMax = 600
/** Its queue is short, so that little is left to be taken at the end. */
const even = { topic: 'even', partitions: 1_000, seconds: 4, settings: { 'queue.buffering.max.kbytes': '10000' } }
/** What is read later, when no memory has it any more. */
export const cold = { topic: 'cold', load: loads[0], records: 300_000, partitions }
const warm = { topic: 'warm', load: loads[1], records: 1_000_000 }

let topics = 0

/** Until what runs often is compiled; with topics that are read from the disk later, or are dear to make. */
export async function warmUp({ all }: Brokers, { producer, consumer }: Tools): Promise<void> {
  for (const broker of all.filter(({ column }) => column !== columns.syncedKafka)) {
    for (const { topic, load, records } of [cold, warm]) {
      await createTopic(broker, topic, partitions)
      produce(producer, broker, topic, load, records)
      consume(consumer, broker, topic, load, records)
    }
  }
  for (const broker of besideTidelog(all, columns.syncedKafka)) await createTopic(broker, even.topic, even.partitions)
}

/** Those of which one comparison is. */
export function besideTidelog(all: readonly Broker[], other: Column): Broker[] {
  return all.filter(({ column }) => column === columns.tidelog || column === other)
}

function produce(producer: Client, broker: Broker, topic: string, { valueBytes }: Load, records: number): number {
  const result = producer.run([addressOf(broker), topic, partitions, valueBytes, clientSecondsMax, records])
  if (result.records < records) throw new Error(`${broker.column} took ${result.records} records`)
  return (records * valueBytes) / 1000 / result.ms
}

const addressOf = ({ port }: Broker) => `127.0.0.1:${port}`

export async function measureThroughput(load: Load, brokers: Brokers, tools: Tools, figures: Figures): Promise<void> {
  const { name, valueBytes, records } = load
  const megabytes = (records * valueBytes) / 1e6
  await measureAlone(load, tools, figures)
  for (const broker of brokers.all) {
    const topic = `bench-${topics++}`
    await createTopic(broker, topic, partitions)
    const note = (row: string, cpuRow: string, run: () => number) =>
      noteCost(broker, figures, row, cpuRow, megabytes, run)
    await note(rows.produce(name), rows.produceCpu(name), () => produce(tools.producer, broker, topic, load, records))
    await note(rows.consume(name), rows.consumeCpu(name), () => consume(tools.consumer, broker, topic, load, records))
    figures.note(rows.resident(name), broker.column, residentBytes(broker.pid) / 2 ** 20)
    await deleteTopic(broker, topic)
  }
  for (const publisher of brokers.publishers) {
    const { ms } = await tools.paced.flood(publisher, valueBytes)
    const stored = await publisher.empty()
    if (stored < publisher.flood.records) throw new Error(`${publisher.column} has ${stored} records`)
    figures.note(rows.produce(name), publisher.column, (stored * valueBytes) / 1000 / ms)
  }
}

/** Throughput, and what all threads of the broker take for it. */
async function noteCost(
  { column, pid }: Broker,
  figures: Figures,
  row: string,
  cpuRow: string,
  megabytes: number,
  run: () => number,
): Promise<void> {
  const before = cpuMs(pid)
  figures.note(row, column, run())
  await sleep(settleMs)
  figures.note(cpuRow, column, (cpuMs(pid) - before) / megabytes)
}

async function measureAlone({ name, valueBytes, records }: Load, tools: Tools, figures: Figures): Promise<void> {
  const row = rows.produce(name)
  const output = execFileSync(tools.floor.path, ['disk', tools.file, String(floorSeconds)], { encoding: 'utf8' })
  figures.note(row, columns.disk, JSON.parse(output).megabytesPerSecond)
  using throwaway = await startThrowaway(tools.throwaway, partitions)
  const args = [`127.0.0.1:${throwaway.port}`, throwawayTopic, partitions, valueBytes, clientSecondsMax, records]
  figures.note(row, columns.client, (records * valueBytes) / 1000 / tools.producer.run(args).ms)
}

function consume(consumer: Client, broker: Broker, topic: string, { valueBytes }: Load, records: number): number {
  const result = consumer.run([addressOf(broker), topic, partitions, records])
  return (records * valueBytes) / 1000 / result.ms
}

/** All that hold much. */
export function forgetFiles(folder: string): void {
  execFileSync('sync')
  const forget = ['dd', 'if={}', 'iflag=nocache', 'count=0', 'status=none']
  const find = [folder, '-type', 'f', '-size', '+1M', '-exec', ...forget, ';']
  const { error, stderr } = spawnSync('find', find, { encoding: 'utf8', env: { ...process.env, LC_ALL: 'C' } })
  if (error !== undefined) throw error
  // Brokers remove deleted topics meanwhile.
  const complaint = stderr.split('\n').find(line => line !== '' && !line.endsWith('No such file or directory'))
  if (complaint !== undefined) throw new Error(complaint)
}

/** To a thousand partitions, a few records to each at a time. */
export async function measureEven(brokers: Brokers, { producer }: Tools, figures: Figures): Promise<void> {
  for (const broker of besideTidelog(brokers.all, columns.syncedKafka)) {
    const args = [addressOf(broker), even.topic, even.partitions, loads[0].valueBytes, even.seconds]
    const { records, ms } = producer.run(args, even.settings)
    await sleep(settleMs)
    figures.note(rows.even, broker.column, (records * loads[0].valueBytes) / 1000 / ms)
  }
}
