/**
 * What large clusters and large requests cost, each at two sizes that differ tenfold.
 *
 *     node bench/large.ts [PROBE…] [--sizes N,N] [--systems tidelog,kafka,DIR] [--busy] [--diskless] [--all-nodes] [--logs DIR]
 *
 * `--systems` names this checkout, Apache Kafka (for the probe `cluster` only) and other checkouts.
 * In `cluster`, `--busy` writes to a tenth of the partitions, `--diskless` makes all topics but the bystander's diskless,
 * `--all-nodes` ends with a start of all nodes, and `--logs` keeps the nodes' logs.
 * Needs Linux. `cluster` needs a C compiler and librdkafka, and Kafka needs Java 17 and Maven.
 */
import { resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { root } from '../test/support/source.ts'
import { cluster } from './large/cluster.ts'
import type { Measurement, Probe } from './large/probe.ts'
import { printMachine } from './machine.ts'

const probes: Readonly<Record<string, Probe>> = { cluster }

const { values, positionals } = parseArgs({
  options: {
    sizes: { type: 'string' },
    systems: { type: 'string', default: 'tidelog' },
    busy: { type: 'boolean', default: false },
    diskless: { type: 'boolean', default: false },
    'all-nodes': { type: 'boolean', default: false },
    logs: { type: 'string' },
  },
  allowPositionals: true,
})
const { busy, diskless, 'all-nodes': allNodes, logs } = values

printMachine()
for (const name of positionals.length > 0 ? positionals : Object.keys(probes)) {
  const probe = probes[name]
  if (probe === undefined) throw new Error(`there is no probe ${name}; there are ${Object.keys(probes).join(', ')}`)
  for (const system of values.systems.split(',')) {
    const checkout = system === 'kafka' ? null : system === 'tidelog' ? root : resolve(system)
    for (const size of values.sizes?.split(',').map(Number) ?? [probe.size / 10, probe.size]) {
      console.log(`\n${name}, ${size} ${probe.counts}, ${system}`)
      for await (const measurement of probe.run({ size, checkout, busy, diskless, allNodes, logs })) print(measurement)
    }
  }
}

function print({ name, cpuMs, units, notes, failure }: Measurement): void {
  const cost = `CPU ${(cpuMs / 1000).toFixed(2).padStart(6)} s, ${(cpuMs / units).toPrecision(3).padStart(7)} ms each`
  console.log(
    `  ${name.padEnd(22)}${[cost, ...notes, ...(failure === undefined ? [] : [`FAILED: ${failure}`])].join('; ')}`,
  )
}
