/**
 * The simulator's command line:
 *
 *   npm run sim -- --seed 7 [--scenario NAME] [--trace]      repeat one run, event by event
 *   npm run sim -- --seeds 500 [--from 1] [--scenario NAME]  500 runs over all single-node scenarios
 *   npm run sim -- --cluster --seeds 500                     the same over all scenarios of protocol cores
 *   npm run sim -- --nodes --seeds 100                       the same over all scenarios of whole nodes
 *   npm run sim -- --nodes --operators --seeds 100           only those with all features and operator actions
 *   npm run sim -- --client --seeds 100                      whole nodes with the client tidelog/kafka
 *   … --client --exactly-once, … --client --new-groups       its transactions; its groups with KIP-848
 *   … --client --heavy                                       hundreds of partitions, and handlers that block
 *   npm run sim -- --year --seeds 3                          months of churn, in which nothing may keep growing
 *   … --within 4 --reach recoveries=300                      stop after 4 minutes; fail if the counter is lower
 *   npm run sim -- [--cluster|--nodes] --hunt 30             run fresh seeds for 30 minutes
 *   npm run sim -- --sweep 7                                 repeat a small run with a fault at every 7th disk call
 *   npm run sim -- [--cluster|--nodes|--year] --mutants      check that every planted bug is found
 *   npm run sim -- --client --mutants                        the same for the bugs that are planted in the client
 *   … --mutants --scenario NAME                              only the planted bugs of one scenario
 *
 * If a run fails, it prints the command that reproduces the run and exits with status 1.
 */

import { availableParallelism } from 'node:os'
import { parseArgs } from 'node:util'
import { forEachConcurrently } from '../src/base/concurrently.ts'
import { clusterMutants } from './cores/mutants/mutant-list.ts'
import { findClusterMutant } from './cores/mutants/mutants.ts'
import { clientMutants } from './full/mutants/client.ts'
import { nodesMutants } from './full/mutants/index.ts'
import { findNodesMutant } from './mutant-process.ts'
import { mutants } from './single/mutant-list.ts'
import { findMutant } from './single/mutants.ts'
import { sweepFaults, sweepScenario, sweepSeed } from './single/scenarios/sweep.ts'
import type { RunReport } from './single/simulation.ts'
import type { Counts } from './single/world.ts'
import { startWatchdog } from './watchdog.ts'
import { type Job, jobNamed, nodeJob, worlds } from './worlds.ts'
import { yearMutants } from './year/mutants.ts'
import { yearLimitMs } from './year/scenarios.ts'

const { values } = parseArgs({
  options: {
    seed: { type: 'string' },
    scenario: { type: 'string' },
    cluster: { type: 'boolean', default: false },
    nodes: { type: 'boolean', default: false },
    operators: { type: 'boolean', default: false },
    client: { type: 'boolean', default: false },
    'exactly-once': { type: 'boolean', default: false },
    'new-groups': { type: 'boolean', default: false },
    heavy: { type: 'boolean', default: false },
    year: { type: 'boolean', default: false },
    trace: { type: 'boolean', default: false },
    seeds: { type: 'string' },
    from: { type: 'string' },
    within: { type: 'string' },
    reach: { type: 'string', multiple: true, default: [] },
    hunt: { type: 'string' },
    sweep: { type: 'string' },
    mutants: { type: 'boolean', default: false },
    help: { type: 'boolean', default: false },
  },
})

/** A search stops after this many failed runs. */
const badRunsMax = 10
/** How many planted bugs of whole nodes are searched for at once. Each search is a process. */
const searchesMax = 4

// Exits quietly when the reader of a pipe, such as `head`, closes it.
process.stdout.on('error', () => process.exit())

const watchdog = startWatchdog(yearLimitMs(values.year ? 'year-' : (values.scenario ?? '')))
process.exitCode = await main()
await watchdog.stop()

function main(): number | Promise<number> {
  if (values.help) return printHelp()
  if (values.mutants) return plant()
  if (values.sweep !== undefined) return search(sweep(Number(values.sweep)))
  if (values.seed !== undefined) return repeat(Number(values.seed))
  return search(runs())
}

function printHelp(): number {
  console.log(
    'npm run sim -- --seed N [--scenario NAME] [--trace] | [--cluster|--nodes [--operators]|--client [--exactly-once|--new-groups|--heavy]|--year] --seeds COUNT [--from N] [--within MINUTES] [--reach NAME=COUNT]… | [--cluster|--nodes|--client] --hunt MINUTES | --sweep STEP | [--cluster|--nodes|--client|--year] --mutants',
  )
  for (const [world, { scenarios }] of Object.entries(worlds)) {
    if (scenarios.length === 0) continue
    console.log(
      `\nscenarios of ${world === 'nodes' ? 'whole nodes' : world.includes('-') ? `a client, with --${world}` : `a ${world}`}:`,
    )
    for (const { name, title } of scenarios) console.log(`  ${name.padEnd(46)} ${title}`)
  }
  return 0
}

async function repeat(seed: number): Promise<number> {
  watchdog.begin(seed)
  const report = await jobOf(seed).run(values.trace ? line => console.log(line) : undefined)
  printRun(report)
  if (report.state !== undefined) console.log(report.state)
  printCounts(report.counts)
  return report.anomalies.length > 0 ? 1 : 0
}

function jobOf(seed: number): Job {
  if (values.scenario !== undefined) return jobNamed(seed, values.scenario)
  if (values.year) return worlds.year.job(seed)
  if (values['exactly-once']) return worlds['exactly-once'].job(seed)
  if (values['new-groups']) return worlds['new-groups'].job(seed)
  if (values.heavy) return worlds.heavy.job(seed)
  if (values.client) return worlds.client.job(seed)
  if (values.operators) return worlds.operators.job(seed)
  return worlds[values.nodes ? 'nodes' : values.cluster ? 'cluster' : 'node'].job(seed)
}

function* runs(): Generator<Job> {
  const untilMs = Date.now() + Number(values.hunt ?? values.within ?? Number.POSITIVE_INFINITY) * 60_000
  const first = Number(values.from ?? (values.hunt === undefined ? 1 : Date.now() % 1_000_000_000))
  const count = values.hunt === undefined ? Number(values.seeds ?? 100) : Number.POSITIVE_INFINITY
  for (let seed = first; seed < first + count && Date.now() < untilMs; seed++) yield jobOf(seed)
}

/**
 * Yields one run for each kind of fault at every `step`-th disk operation, up to the number of operations in a
 * fault-free run.
 */
async function* sweep(step: number): AsyncGenerator<Job> {
  const whole = await nodeJob(sweepSeed, sweepScenario('kill', 0)).run()
  const operations = whole.counts.get('operations') ?? 0
  console.log(`a sweep over ${operations} operations, every ${step}`)
  for (const fault of sweepFaults) {
    for (let at = 1; at <= operations; at += step) yield nodeJob(sweepSeed, sweepScenario(fault, at))
  }
}

async function search(jobs: Iterable<Job> | AsyncIterable<Job>): Promise<number> {
  const startedMs = Date.now()
  const counts: Counts = new Map()
  const sum = { runs: 0, bad: 0, events: 0, virtualMs: 0 }
  for await (const job of jobs) {
    watchdog.begin(job.seed)
    const report = await job.run()
    sum.runs += 1
    sum.events += report.events
    sum.virtualMs += report.virtualMs
    for (const [what, times] of report.counts) counts.set(what, (counts.get(what) ?? 0) + times)
    if (report.anomalies.length === 0) continue
    sum.bad += 1
    printRun(report)
    if (sum.bad >= badRunsMax) break
  }
  printCounts(counts)
  const seconds = ((Date.now() - startedMs) / 1000).toFixed(1)
  const virtual = Math.round(sum.virtualMs / 1000)
  console.log(`${sum.runs} runs, ${sum.bad} bad; ${sum.events} events, ${virtual} s of virtual time in ${seconds} s`)
  return sum.bad > 0 || !isReached(counts) ? 1 : 0
}

/**
 * Whether the counters named by `--reach` hit their targets. Runs that never reach the critical states cannot find bugs
 * there.
 */
function isReached(counts: Counts): boolean {
  const missed = values.reach.filter(wanted => {
    const [name = '', count] = wanted.split('=')
    return (counts.get(name) ?? 0) < Number(count)
  })
  for (const wanted of missed) console.log(`NOT REACHED: ${wanted}`)
  return missed.length === 0
}

function plant(): Promise<number> {
  const isWanted = ({ scenario }: Planted) => scenario === (values.scenario ?? scenario)
  const ofNodes = values.year ? yearMutants : values.client ? clientMutants : nodesMutants
  if (values.nodes || values.client || values.year)
    return plantAll(ofNodes.filter(isWanted), findNodesMutant, Math.min(availableParallelism(), searchesMax))
  if (values.cluster) return plantAll(clusterMutants.filter(isWanted), findClusterMutant)
  return plantAll(mutants.filter(isWanted), async (mutant, onSeed) => {
    const report = await findMutant(mutant, onSeed)
    const first = report?.anomalies[0]
    return report === null || first === undefined ? null : { seed: report.seed, ...first }
  })
}

interface Planted {
  readonly name: string
  readonly scenario: string
  readonly seedsMax: number
}

async function plantAll<M extends Planted>(
  planted: readonly M[],
  find: (
    mutant: M,
    onSeed: (seed: number) => void,
  ) => Promise<{ readonly seed: number; readonly kind: string; readonly text: string } | null>,
  concurrency = 1,
): Promise<number> {
  if (planted.length === 0) {
    console.log(
      `no planted bug has the scenario ${values.scenario}; whole nodes need --nodes or --client, and cores --cluster`,
    )
    return 1
  }
  let missed = 0
  await forEachConcurrently(concurrency, planted, async mutant => {
    const found = await find(mutant, seed => watchdog.begin(seed))
    if (found === null) missed += 1
    const what =
      found === null ? `MISSED in ${mutant.seedsMax} seeds` : `seed ${found.seed}: ${found.kind}, ${found.text}`
    console.log(`${mutant.name.padEnd(64)} ${mutant.scenario.padEnd(24)} ${what.split('\n')[0]?.slice(0, 140)}`)
  })
  return missed > 0 ? 1 : 0
}

function printRun(report: RunReport): void {
  const { seed, scenario, hash, events, virtualMs, anomalies } = report
  const result =
    anomalies.length === 0 ? 'good' : `BROKEN: npm run sim -- --seed ${seed} --scenario ${scenario} --trace`
  console.log(`seed ${seed} ${scenario} ${hash} ${events} events ${Math.round(virtualMs)} ms: ${result}`)
  for (const { kind, text, atMs } of anomalies.slice(0, 5)) console.log(`  ${atMs.toFixed(3)} ${kind}: ${text}`)
}

function printCounts(counts: Counts): void {
  const rows = [...counts].sort(([a], [b]) => (a < b ? -1 : 1))
  for (const [what, times] of rows) console.log(`${String(times).padStart(10)} ${what}`)
}
