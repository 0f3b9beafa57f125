/**
 * Consumers that catch up: records that were just written, cold records, and records that others have read.
 *
 *     node bench/reads.ts [fresh] [cold] [beside] [warm] [groups] [--kafka] [--against DIR] [--profile] [--rounds 5] [--scale 1] [--fetch-bytes N]
 *
 * All parts by default. librdkafka reads 600 MB times `--scale` from six partitions, and `fresh` also measures what producing them costs.
 * `--profile` prints a profile of this checkout's last read in each part. Needs Linux, a C compiler and librdkafka, `perf` for the kernel's
 * counts, and Java 17 and Maven for Kafka.
 */
import { resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { root } from '../test/support/source.ts'
import { tempDir } from '../test/support/temp-dir.ts'
import { measureBeside, measureCold, measureFresh, measureGroups, measureWarm } from './loads/bulk.ts'
import { type Checkout, deployKafka, deployTidelog } from './loads/deployments.ts'
import { profiledNodeOptions } from './loads/profile.ts'
import { printMachine } from './machine.ts'
import { columns, Figures } from './table/figures.ts'

const { values, positionals } = parseArgs({
  options: {
    kafka: { type: 'boolean', default: false },
    against: { type: 'string' },
    profile: { type: 'boolean', default: false },
    rounds: { type: 'string', default: '5' },
    scale: { type: 'string', default: '1' },
    'fetch-bytes': { type: 'string', default: String(1 << 20) },
  },
  allowPositionals: true,
})
const nodeOptions = values.profile ? profiledNodeOptions : ''
const checkouts: Checkout[] = [{ column: columns.tidelog, dir: root, nodeOptions }]
if (values.against !== undefined) checkouts.push({ column: columns.against, dir: resolve(values.against), nodeOptions })

// The programs that it starts are ended at its exit.
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(1))
printMachine()
await using stack = new AsyncDisposableStack()
// A profiled V8 leaves a log in the working directory.
process.chdir(stack.use(await tempDir()).path)
const deployments = await Promise.all(checkouts.map(async one => stack.use(await deployTidelog(one, 1))))
if (values.kafka) deployments.push(stack.use(await deployKafka(1)))
for (const [name, measure] of Object.entries({
  cold: measureCold,
  beside: measureBeside,
  warm: measureWarm,
  groups: measureGroups,
  fresh: measureFresh,
})) {
  if (positionals.length > 0 && !positionals.includes(name)) continue
  const figures = new Figures()
  await measure(deployments, {
    rounds: Number(values.rounds),
    scale: Number(values.scale),
    figures,
    isProfiled: values.profile,
    settings: { 'fetch.message.max.bytes': values['fetch-bytes'] },
  })
  console.log(`\n${figures}\n`)
  for (const other of [columns.against, columns.kafka]) figures.printRatios(/CPU|median|MB\/s/, columns.tidelog, other)
}
