/**
 * What a long history costs on a cloud's disks, beside Apache Kafka: gigabytes, restarts, many partitions and background work.
 *
 *     node bench/history.ts [WORKLOAD…] [--sizes N,N] [--systems tidelog,kafka] [--against DIR] [--judge]
 *
 * An unknown workload's name lists them all. `--against` adds another checkout, and `--systems` takes checkouts too.
 * It ends with a Markdown table. `--judge` makes only the runs that the workloads' bounds need, and exits with 1 if one is broken.
 * Needs Linux, root, FUSE, loop devices, a memory cgroup, Java 17, Maven, versitygw, and 25 GB in the temporary folder.
 */
import { basename, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { root } from '../test/support/source.ts'
import { tempDir } from '../test/support/temp-dir.ts'
import { Brokers } from './history/brokers.ts'
import { JavaClients } from './history/clients.ts'
import { changelog, compaction, compressed, keys } from './history/compaction.ts'
import { container } from './history/container.ts'
import { coldReader, rebuild, retention, volume } from './history/disks.ts'
import { aborted, committed, positions, restarts, smallBatches } from './history/reads.ts'
import { diskless, replay } from './history/store.ts'
import { type Figures, problemsOf, shown, type Workload } from './history/workload.ts'
import { attempt } from './large/probe.ts'
import { printMachine } from './machine.ts'

const workloads: Readonly<Record<string, Workload>> = {
  container,
  restarts,
  committed,
  aborted,
  'small-batches': smallBatches,
  positions,
  replay,
  diskless,
  volume,
  'cold-reader': coldReader,
  retention,
  rebuild,
  compaction,
  keys,
  compressed,
  changelog,
}

const { values, positionals } = parseArgs({
  options: {
    sizes: { type: 'string' },
    systems: { type: 'string', default: 'tidelog,kafka' },
    against: { type: 'string' },
    judge: { type: 'boolean', default: false },
  },
  allowPositionals: true,
})
const unknown = positionals.find(name => !(name in workloads))
if (unknown !== undefined)
  throw new Error(`there is no workload ${unknown}; there are ${Object.keys(workloads).join(', ')}`)
const systems = [...values.systems.split(','), ...(values.against === undefined ? [] : [values.against])]
const titleOf = (system: string) => (system === 'kafka' ? 'Kafka' : basename(system))

let current = new AsyncDisposableStack()
// Gigabytes, mounts and cgroups must not stay behind.
for (const signal of ['SIGINT', 'SIGTERM'])
  process.on(signal, () => current.disposeAsync().finally(() => process.exit(1)))

printMachine()
const java = await JavaClients.start()
const problems: string[] = []
const table = [
  ['workload', 'figure', ...systems.map(titleOf)],
  ['---', '---', ...systems.map(() => '--:')],
]
for (const [name, workload] of Object.entries(workloads))
  if (positionals.length === 0 || positionals.includes(name)) await compare(name, workload)
console.log(['', ...table.map(row => `| ${row.join(' | ')} |`), ''].join('\n'))
for (const problem of problems) console.log(`FAILED: ${problem}`)
// Exits explicitly, because the Java clients run until then.
process.exit(values.judge && problems.length > 0 ? 1 : 0)

async function compare(name: string, workload: Workload): Promise<void> {
  const given = values.sizes?.split(',').map(Number)
  const sizes = given ?? (values.judge ? workload.judgedSizes : undefined) ?? workload.sizes
  const bySize: Map<string, Figures | undefined>[] = []
  for (const [index, size] of sizes.entries()) {
    const runs = new Map<string, Figures | undefined>()
    for (const system of systems.filter(system => isWanted(workload, system, index === sizes.length - 1)))
      runs.set(system, await measure(name, workload, system, size))
    bySize.push(runs)
    const figures = new Set([...runs.values()].flatMap(run => Object.keys(run ?? {})))
    for (const [row, figure] of [...figures].entries()) {
      const cells = systems
        .map(system => runs.get(system)?.[figure])
        .map(value => (value === undefined ? '' : shown(value)))
      table.push([row === 0 ? `\`${name}\`, ${shown(size)} ${workload.counts}` : '', figure, ...cells])
    }
  }
  const larger = bySize.pop()
  for (const [system, figures] of larger ?? []) {
    if (system === 'kafka' || figures === undefined) continue
    const compared = { kafka: larger?.get('kafka'), smaller: bySize[0]?.get(system) }
    problems.push(...problemsOf(workload.bounds, figures, compared).map(each => `${name} of ${system}, ${each}`))
  }
}

function isWanted({ brokers = {}, bounds }: Workload, system: string, isLargest: boolean): boolean {
  if (system === 'kafka' && (brokers.store || brokers.memoryMib !== undefined)) return false
  if (!values.judge) return true
  const all = Object.values(bounds)
  if (system === 'kafka') return isLargest && all.some(bound => bound.timesKafka !== undefined)
  return isLargest || all.some(bound => bound.timesSmaller !== undefined)
}

/** On new brokers. Undefined if the work fails. */
async function measure(name: string, workload: Workload, system: string, size: number): Promise<Figures | undefined> {
  const checkout = system === 'kafka' ? null : system === 'tidelog' ? root : resolve(system)
  const startMs = performance.now()
  let figures: Figures | undefined
  console.log(`\n${name}, ${shown(size)} ${workload.counts}, ${system}`)
  await using stack = new AsyncDisposableStack()
  current = stack
  const failure = await attempt(async () => {
    const dir = stack.use(await tempDir()).path
    figures = await workload.run(await Brokers.start({ checkout, dir, java }, workload.brokers ?? {}, stack), size)
  })
  for (const [figure, value] of Object.entries(figures ?? {}))
    console.log(`  ${figure.padEnd(44)}${shown(value).padStart(10)}`)
  console.log(`  ${failure ?? 'done'} after ${((performance.now() - startMs) / 1000).toFixed(0)} s`)
  if (failure !== undefined) problems.push(`${name} of ${system} broke off at ${shown(size)}: ${failure}`)
  return figures
}
