/**
 * What large clusters and large requests cost in CPU time and stalls, each at two sizes that differ tenfold.
 *
 *     node bench/large.ts [PROBE…] [--sizes N,N] [--systems tidelog,kafka,DIR] [--judge] [--busy] [--java] [--diskless] [--all-nodes] [--logs DIR]
 *
 * An unknown probe's name lists them all. `--systems` names this checkout, Apache Kafka (for `cluster` only) and other checkouts.
 * `--judge` exits with 1 if work fails, or its cost grows faster than its size (`large/growth.ts`).
 * In `cluster`, `--busy` writes to a tenth of the partitions, and `--java` does that with Java's producer in place of librdkafka.
 * `--diskless` makes all topics but the bystander's diskless, `--all-nodes` ends with a start of all nodes, and `--logs` keeps the nodes' logs.
 * Needs Linux, and a hard limit above 10,000 open files. `cluster` needs a C compiler and librdkafka, and Kafka needs Java 17 and Maven.
 */
import { resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { root } from '../test/support/source.ts'
import * as admin from './large/admin.ts'
import * as backlogs from './large/backlogs.ts'
import * as clients from './large/clients.ts'
import { cluster } from './large/cluster.ts'
import { problemsOf } from './large/growth.ts'
import { attempt, type Measurement, type Probe } from './large/probe.ts'
import { printMachine } from './machine.ts'

const probes: Readonly<Record<string, Probe>> = { ...admin, ...clients, ...backlogs, cluster }

const { values, positionals } = parseArgs({
  options: {
    sizes: { type: 'string' },
    systems: { type: 'string', default: 'tidelog' },
    judge: { type: 'boolean', default: false },
    busy: { type: 'boolean', default: false },
    java: { type: 'boolean', default: false },
    diskless: { type: 'boolean', default: false },
    'all-nodes': { type: 'boolean', default: false },
    logs: { type: 'string' },
  },
  allowPositionals: true,
})
const unknown = positionals.find(name => !(name in probes))
if (unknown !== undefined) throw new Error(`there is no probe ${unknown}; there are ${Object.keys(probes).join(', ')}`)

printMachine()
const problems: string[] = []
for (const [name, probe] of Object.entries(probes)) {
  if (positionals.length > 0 && !positionals.includes(name)) continue
  for (const system of values.systems.split(',')) {
    if (system === 'kafka' && probe !== cluster) continue
    const larger = (values.judge ? probe.judgedSize : undefined) ?? probe.size
    const runs: Measurement[][] = []
    for (const size of values.sizes?.split(',').map(Number) ?? [larger / 10, larger])
      runs.push(await measure(name, probe, system, size))
    problems.push(
      ...problemsOf(runs[0] ?? [], runs.length > 1 ? (runs.at(-1) ?? []) : []).map(
        each => `${name} of ${system}, ${each}`,
      ),
    )
  }
}
console.log(['', ...problems.map(problem => `FAILED: ${problem}`)].join('\n'))
// Exits explicitly, because work that has timed out may still be running.
process.exit(values.judge && problems.length > 0 ? 1 : 0)

async function measure(name: string, probe: Probe, system: string, size: number): Promise<Measurement[]> {
  const { busy, java, diskless, 'all-nodes': allNodes, logs } = values
  const checkout = system === 'kafka' ? null : system === 'tidelog' ? root : resolve(system)
  const all: Measurement[] = []
  console.log(`\n${name}, ${size} ${probe.counts}, ${system}`)
  const failure = await attempt(async () => {
    for await (const measurement of probe.run({ size, checkout, busy, java, diskless, allNodes, logs })) {
      all.push(measurement)
      print(measurement)
    }
  })
  if (failure !== undefined) problems.push(`${name} of ${system} broke off at ${size}: ${failure}`)
  return all
}

function print({ name, cpuMs, units, tookMs, stallMs, notes, failure }: Measurement): void {
  const parts = [
    `CPU ${(cpuMs / 1000).toFixed(2).padStart(6)} s, ${(cpuMs / units).toFixed(4).padStart(8)} ms each`,
    ...(stallMs === undefined ? [] : [`longest stall ${stallMs.toFixed(0)} ms`]),
    `took ${(tookMs / 1000).toFixed(1)} s`,
    ...notes,
    ...(failure === undefined ? [] : [failure]),
  ]
  console.log(`  ${name.padEnd(27)}${parts.join('; ')}`)
}
