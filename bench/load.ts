/**
 * One ordinary load on one node or three: CPU time of all threads and nodes, and counts for each request. The table has the same loads.
 *
 *     node bench/load.ts java|keyed|kafkajs|group|fetch [--nodes 3] [--against DIR] [--kafka] [--together] [--profile] [--set NAME=VALUE] [--set-other NAME=VALUE] [--rate 20000] [--idle] [--warm 6|level] [--seconds 2] [--rounds 3]
 *
 * `--against` measures another checkout in turns with this one, or at the same time with `--together`. `--set` gives this checkout a broker
 * config, so `--against .` compares with the default; `--set-other` gives one to the other.
 * `--profile` ends with a profile of this checkout. Needs Linux and kcat, `perf` for the
 * kernel's counts, and Java 17 and Maven for `java`, `keyed` and `group`. `--rate` is the records a second of the first two.
 * `--warm level` warms up until the cost has stopped falling, for five minutes at most. `--idle` measures the time
 * from 5 to 15 s after each turn instead of the turn.
 */
import { resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { root } from '../test/support/source.ts'
import { tempDir } from '../test/support/temp-dir.ts'
import { type Checkout, type Deployment, deployKafka, deployTidelog } from './loads/deployments.ts'
import { javaGroup, javaProducerAt, keyedProducerAt, stopJava } from './loads/java.ts'
import { singleRecords } from './loads/kafkajs.ts'
import type { Load } from './loads/load.ts'
import { printProfile, profiledNodeOptions, recordProfile } from './loads/profile.ts'
import { fetchOver } from './loads/sessions.ts'
import { during, measureIdle, measureInTurns, measureWindow, type Opened, openLoad, untilLevel } from './loads/turns.ts'
import { printMachine } from './machine.ts'
import { columns, Figures } from './table/figures.ts'

const profileSeconds = 4

const { values, positionals } = parseArgs({
  options: {
    nodes: { type: 'string', default: '1' },
    against: { type: 'string' },
    kafka: { type: 'boolean', default: false },
    together: { type: 'boolean', default: false },
    profile: { type: 'boolean', default: false },
    set: { type: 'string', multiple: true, default: [] },
    'set-other': { type: 'string', multiple: true, default: [] },
    rate: { type: 'string', default: '20000' },
    idle: { type: 'boolean', default: false },
    warm: { type: 'string', default: '6' },
    seconds: { type: 'string', default: '2' },
    rounds: { type: 'string', default: '3' },
  },
  allowPositionals: true,
})
const known: Readonly<Record<string, readonly Load[]>> = {
  java: [javaProducerAt(Number(values.rate))],
  keyed: [keyedProducerAt(Number(values.rate))],
  kafkajs: [singleRecords],
  group: [javaGroup],
  fetch: [fetchOver(10), fetchOver(1000)],
}
const nodes = Number(values.nodes)
const loads = known[positionals[0] ?? '']

// The programs that it starts are ended at its exit.
process.setMaxListeners(0)
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(1))
if (loads === undefined) {
  console.error(`name a load: ${Object.keys(known).join(', ')}`)
  process.exitCode = 2
} else await main(loads)

async function main(loads: readonly Load[]): Promise<void> {
  printMachine()
  await using stack = new AsyncDisposableStack()
  stack.defer(stopJava)
  const all = checkouts()
  // A profiled V8 leaves a log in the working directory.
  process.chdir(stack.use(await tempDir()).path)
  const deployments = await Promise.all(all.map(async one => stack.use(await deployTidelog(one, nodes))))
  if (values.kafka) deployments.push(stack.use(await deployKafka(nodes)))
  const figures = new Figures()
  let profile: string | null = null
  for (const load of loads) profile = await measure(load, deployments, figures, load === loads.at(-1))
  if (profile !== null) await printProfile(profile)
  console.log(`\n${figures}\n`)
  for (const { column } of deployments.slice(1)) figures.printRatios(/: (CPU|median)/, columns.tidelog, column)
}

function checkouts(): Checkout[] {
  const configs = (settings: string[]) => Object.fromEntries(settings.map(setting => setting.split(/=(.*)/)))
  const nodeOptions = values.profile ? profiledNodeOptions : ''
  const ours = { column: columns.tidelog, dir: root, set: configs(values.set), nodeOptions }
  if (values.against === undefined) return [ours]
  return [
    ours,
    { column: columns.against, dir: resolve(values.against), set: configs(values['set-other']), nodeOptions },
  ]
}

/** Returns the file of the profile, if it made one. */
async function measure(load: Load, deployments: readonly Deployment[], figures: Figures, isLast: boolean) {
  await using stack = new AsyncDisposableStack()
  const all: Opened[] = []
  for (const deployment of deployments) all.push(stack.use(await openLoad(load, deployment)))
  const rounds = Number(values.rounds)
  const turnMs = Number(values.seconds) * 1000
  const isSteady = !values.idle && (values.together || all.length === 1)
  await during(all, async () => {
    await (values.warm === 'level' ? untilLevel(all) : sleep(Number(values.warm) * 1000))
    // In a load that never stops, each window has the late work of the one before.
    for (let round = 0; isSteady && round < rounds; round++) {
      for (const noteCpu of await Promise.all(all.map(one => measureWindow(one, () => sleep(turnMs), figures))))
        noteCpu(0)
    }
  })
  if (values.idle) await measureIdle(all, { rounds, turnMs }, figures)
  else if (!isSteady) await measureInTurns(all, { rounds, turnMs }, figures)
  let profile: string | null = null
  if (values.profile && isLast) {
    const pids = deployments[0]?.nodes.map(({ pid }) => pid) ?? []
    await during(all.slice(0, 1), async () => {
      profile = await recordProfile(pids, profileSeconds)
    })
  }
  await Promise.all(all.map(({ clients }) => clients.verify()))
  return profile
}
