/** The parts of the table, in the order in which they run. Parts that follow each other share their brokers, which start and warm up once. */
import { setTimeout as sleep } from 'node:timers/promises'
import {
  type Bulk,
  measureCodecs,
  measureCold,
  measureFresh,
  measureGroups,
  measureLarge,
  measureTls,
} from '../loads/bulk.ts'
import type { Checkout, Deployment } from '../loads/deployments.ts'
import { javaGroup, javaProducer, javaProducerAt, keyedProducerAt } from '../loads/java.ts'
import { singleRecords } from '../loads/kafkajs.ts'
import type { Load } from '../loads/load.ts'
import { fetchOver } from '../loads/sessions.ts'
import { during, measureInTurns, type Opened, openLoad, untilLevel } from '../loads/turns.ts'
import { measureFootprint } from '../systems/footprint.ts'
import { columns } from './figures.ts'
import { runProgram } from './programs.ts'

export interface PartRun extends Bulk {
  /** With as many nodes as the part wants. */
  readonly deployments: readonly Deployment[]
  readonly checkouts: readonly Checkout[]
  readonly hasKafka: boolean
  /** Aborted when the part has taken too long. */
  readonly signal: AbortSignal
}

export interface Part {
  readonly name: string
  /** 0 where it starts its own brokers. */
  readonly nodes: number
  /** About, with five rounds on two idle cores. */
  readonly seconds: number
  measure(run: PartRun): Promise<void>
}

const slowTimes = { warmSeconds: 25, turnSeconds: 4, warmsUntilLevel: true }

/** The first load also warms up the code that all loads share. */
const ordinary = {
  java: (run: PartRun) => measureLoad(javaProducer, run, { warmSeconds: 25, turnSeconds: 4 }),
  /**
   * The Java producer at 2 MB/s. At the full rate, three nodes saturate two cores, and the slower system gets
   * fewer and larger requests.
   */
  slowJava: (run: PartRun) => measureLoad(javaProducerAt(2000), run, slowTimes),
  slowKeyed: (run: PartRun) => measureLoad(keyedProducerAt(2000), run, slowTimes),
  kafkajs: (run: PartRun) => measureLoad(singleRecords, run, { warmSeconds: 12, turnSeconds: 3 }),
  group: (run: PartRun) => measureLoad(javaGroup, run, { warmSeconds: 8, turnSeconds: 2 }),
}

export const parts: readonly Part[] = [
  { name: 'java', nodes: 1, seconds: 140, measure: ordinary.java },
  { name: 'kafkajs', nodes: 1, seconds: 90, measure: ordinary.kafkajs },
  { name: 'large', nodes: 1, seconds: 100, measure: run => measureFresh(run.deployments, run) },
  { name: 'cold', nodes: 1, seconds: 45, measure: run => measureCold(run.deployments, run) },
  { name: 'catch-up', nodes: 1, seconds: 80, measure: run => measureGroups(run.deployments, run) },
  { name: 'codecs', nodes: 1, seconds: 90, measure: run => measureCodecs(run.deployments, run) },
  { name: 'group', nodes: 1, seconds: 70, measure: ordinary.group },
  { name: 'fetch', nodes: 1, seconds: 60, measure: measureFetches },
  { name: 'java-3', nodes: 3, seconds: 600, measure: ordinary.slowJava },
  { name: 'keyed-3', nodes: 3, seconds: 400, measure: ordinary.slowKeyed },
  { name: 'kafkajs-3', nodes: 3, seconds: 95, measure: ordinary.kafkajs },
  { name: 'large-3', nodes: 3, seconds: 70, measure: run => measureLarge(run.deployments, run) },
  { name: 'group-3', nodes: 3, seconds: 90, measure: ordinary.group },
  { name: 'start', nodes: 0, seconds: 80, measure: measureStarts },
  { name: 'jobs', nodes: 0, seconds: 100, measure: measureJobs },
  { name: 'tls', nodes: 0, seconds: 120, measure: run => measureTls(run.checkouts, run.hasKafka, run) },
  { name: 'diskless', nodes: 0, seconds: 110, measure: measureDiskless },
  { name: 'queues', nodes: 0, seconds: 80, measure: measureQueues },
]

async function measureLoad(
  load: Load,
  run: PartRun,
  times: { readonly warmSeconds: number; readonly turnSeconds: number; readonly warmsUntilLevel?: boolean },
) {
  const { deployments, rounds, scale, figures } = run
  await using stack = new AsyncDisposableStack()
  const all: Opened[] = []
  for (const deployment of deployments) all.push(stack.use(await openLoad(load, deployment)))
  // A JVM needs longer, and the cores to itself.
  for (const [isKafka, some] of Map.groupBy(all, ({ deployment }) => deployment.column === columns.kafka)) {
    const warmMs = times.warmSeconds * 1000 * scale * (isKafka ? 1.5 : 1)
    await during(some, () => (times.warmsUntilLevel === true && scale === 1 ? untilLevel(some) : sleep(warmMs)))
  }
  await measureInTurns(all, { rounds, turnMs: Math.max(times.turnSeconds * scale, 1) * 1000 }, figures)
  await Promise.all(all.map(({ clients }) => clients.verify()))
}

async function measureFetches(run: PartRun): Promise<void> {
  for (const partitions of [10, 1000]) await measureLoad(fetchOver(partitions), run, { warmSeconds: 4, turnSeconds: 1 })
}

async function measureStarts({ rounds, hasKafka, figures }: PartRun): Promise<void> {
  for (let round = 0; round < rounds; round++) await measureFootprint(figures, hasKafka)
}

function measureJobs({ scale, rounds, figures, signal }: PartRun): Promise<void> {
  return runProgram('queue', ['--rounds', String(rounds), '--warm', '2', '--scale', String(scale)], figures, signal)
}

function measureDiskless({ scale, figures, signal }: PartRun): Promise<void> {
  return runProgram('diskless', ['cost', '--gb', String(scale)], figures, signal)
}

function measureQueues({ scale, rounds, hasKafka, figures, signal }: PartRun): Promise<void> {
  const systems = hasKafka ? [] : ['tidelog']
  return runProgram('share', [...systems, '--rounds', String(rounds), '--scale', String(scale * 0.7)], figures, signal)
}
