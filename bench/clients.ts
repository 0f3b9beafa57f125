/**
 * The CPU time that a program spends on each record with `tidelog/kafka`, beside kafkajs, @platformatic/kafka and
 * @confluentinc/kafka-javascript. Each library has a process of its own, and they take turns on one broker.
 *
 *     node bench/clients.ts [tidelog] [kafkajs] [Platformatic] [Confluent] [--sizes 100,1000] [--rounds 5] [--warm 1]
 *
 * `--warm` rounds are not counted. The first run compiles Confluent's client into a cache, which takes minutes, and
 * needs Linux, npm, `c++` and `make`.
 */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { builtPackage } from '../test/support/built-package.ts'
import { installConfluent, noConfluent } from '../test/support/confluent.ts'
import { KafkaClient } from '../test/support/kafka-client.ts'
import { readEnds } from '../test/support/read-committed.ts'
import { Tidelog } from '../test/support/tidelog.ts'
import { within } from '../test/support/waiting.ts'
import { type LibraryName, libraries } from './clients/libraries.ts'
import type { Cost, Turn } from './clients/turns.ts'
import { printMachine } from './machine.ts'
import { type Cell, columns, Figures, inDigits, tableOf } from './table/figures.ts'

const { values, positionals } = parseArgs({
  options: {
    sizes: { type: 'string', default: '100,1000' },
    rounds: { type: 'string', default: '5' },
    warm: { type: 'string', default: '1' },
  },
  allowPositionals: true,
})

/** A goal is the highest ratio to the best of the other libraries. */
const sends = [
  { step: 'one awaited send', senders: 1, perCall: 1, goal: 1.1 },
  { step: '200 concurrent senders', senders: 200, perCall: 1, goal: 0.5 },
  { step: '1,000 records in a call', senders: 1, perCall: 1000, goal: 0.5 },
]
const consuming = { step: 'consuming in a group', goal: 0.75 }
const importing = { row: 'import: ms', goalMs: 50 }
const partitions = [0, 1, 2, 3, 4, 5]
const turnMs = 1500
const turnMsMax = 120_000
const turnRecords = (valueBytes: number) => Math.min(200_000, Math.ceil(50_000 / valueBytes) * 1000)
const rowOf = (step: string, valueBytes: number) => `${step}, ${valueBytes} B: µs`

async function start(name: LibraryName) {
  const child = fork(join(import.meta.dirname, 'clients', 'turns.ts'), [name, built.path, broker.address])
  const ended = once(child, 'exit')
  const failed = async () => Promise.reject(new Error(`the process of ${name} ended with ${(await ended).join(' ')}`))
  const reply = async () =>
    (await within(turnMsMax, `a turn of ${name}`, Promise.race([once(child, 'message'), failed()])))[0] as Cost
  return {
    name,
    imported: await reply(),
    take(turn: Turn): Promise<Cost> {
      child.send(turn)
      return reply()
    },
    async [Symbol.asyncDispose]() {
      child.kill()
      await ended
    },
  }
}

async function storedIn(topic: string): Promise<number> {
  let stored = 0
  for (const partition of partitions) stored += (await readEnds(admin, topic, partition))[0] ?? 0
  return stored
}

async function measure(valueBytes: number): Promise<void> {
  const count = turnRecords(valueBytes)
  const topic = `sent-${valueBytes}`
  const backlog = `backlog-${valueBytes}`
  for (const name of [topic, backlog]) await admin.createTopic(name, partitions.length)
  await programs[0]?.take({ topic: backlog, valueBytes, count, ms: turnMsMax, senders: 1, perCall: 1000 })
  const waiting = { topic: backlog, valueBytes, count: await storedIn(backlog) }
  for (let round = -Number(values.warm); round < Number(values.rounds); round++) {
    const note = (step: string, name: LibraryName, { cpuUs, count }: Cost) => {
      if (round >= 0) figures.note(rowOf(step, valueBytes), name, cpuUs / count)
    }
    for (const { step, senders, perCall } of sends) {
      for (const { name, take } of programs) {
        const before = await storedIn(topic)
        const cost = await take({ topic, valueBytes, count, ms: turnMs, senders, perCall })
        const stored = (await storedIn(topic)) - before
        if (stored !== cost.confirmed)
          throw new Error(`${name} confirmed ${cost.confirmed} records, and stored ${stored}`)
        note(step, name, cost)
      }
    }
    for (const { name, take } of programs)
      note(consuming.step, name, await take({ ...waiting, group: `${name}-${valueBytes}-${round}` }))
  }
}

function lineOf(row: string, goal: string): string[] {
  const rivals = names.filter(name => name !== columns.tidelog).map((name): Cell => [row, name])
  const [best] = rivals.sort((a, b) => figures.median(a)! - figures.median(b)!)
  const ratio = best === undefined ? '' : figures.compared([row, columns.tidelog], best)
  return [row, ...names.map(name => inDigits(figures.median([row, name])!)), ratio, goal]
}

const known = Object.keys(libraries) as LibraryName[]
let names = known.filter(name => positionals.length === 0 || positionals.includes(name))
if (names.length < positionals.length) throw new Error(`the libraries are ${known.join(', ')}`)
const whyNot = names.includes(columns.confluent) && (noConfluent || (await installConfluent('optimized')))
if (whyNot) {
  console.log(`Confluent's client is left out: ${whyNot}`)
  names = names.filter(name => name !== columns.confluent)
}
printMachine()
await using built = await builtPackage()
await using broker = await Tidelog.start({
  dataDir: join(built.path, 'data'),
  program: join(built.path, 'bin', 'tidelog'),
  set: { 'group.initial.rebalance.delay.ms': 0, 'offsets.topic.num.partitions': 1 },
})
await using admin = await KafkaClient.connect(broker.port)
await using stack = new AsyncDisposableStack()
const figures = new Figures()
for (let round = 0; round < Number(values.rounds); round++) {
  for (const name of names) {
    await using program = await start(name)
    figures.note(importing.row, name, program.imported.cpuUs / 1000)
  }
}
const programs = await Promise.all(names.map(async name => stack.use(await start(name))))
const sizes = values.sizes.split(',').map(Number)
for (const valueBytes of sizes) await measure(valueBytes)
const lines = [...sends, consuming].flatMap(({ step, goal }) =>
  sizes.map(size => lineOf(rowOf(step, size), `${goal} ×`)),
)
lines.push(lineOf(importing.row, `${importing.goalMs} ms`))
console.log(`\n${tableOf(['CPU time', ...names, 'ratio to the best', 'goal'], lines)}`)
