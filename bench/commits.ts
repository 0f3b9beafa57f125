/**
 * What a single record waits and costs, through io_uring and by threads, beside what it stands on. Those are the disk alone, and librdkafka with a
 * broker that keeps nothing. Linux; needs a C compiler and librdkafka.
 *
 *     node bench/commits.ts [--rate N] [--seconds N] [--rounds N] [--against PROGRAM]
 *
 * All take turns of `--seconds`, after one that is not counted. `--against`: `bin/tidelog` of another checkout takes part.
 */
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { percentilesOf } from '../src/cli/bench/percentiles.ts'
import { KafkaClient } from '../test/support/kafka-client.ts'
import { tempDir } from '../test/support/temp-dir.ts'
import { Tidelog } from '../test/support/tidelog.ts'
import { compile } from './compile.ts'
import { median, printMachine } from './machine.ts'
import { buildPaced, paceLibrdkafka, type Sample, writtenFile } from './pace.ts'
import { exactCpuMs } from './process.ts'
import { startThrowaway, throwawayTopic } from './systems/throwaway.ts'

const commitBytes = 4096
/** V8 compiles for about so long what a new load has made hot. */
const warmUpSeconds = 8

const { values } = parseArgs({
  options: {
    rate: { type: 'string', default: '2000' },
    seconds: { type: 'string', default: '3' },
    rounds: { type: 'string', default: '7' },
    against: { type: 'string' },
  },
})
const rate = Number(values.rate)

interface Runner {
  readonly name: string
  readonly pid?: number
  run(seconds: number): Promise<Sample[]>
}

printMachine()
await using stack = new AsyncDisposableStack()
const paced = stack.use(await buildPaced())
const client = stack.use(await compile('rdkafka-paced', ['rdkafka']))
const keepsNothing = stack.use(await compile('throwaway'))
if (paced !== null && client !== null && keepsNothing !== null) {
  const dir = stack.use(await tempDir())
  const file = await writtenFile(dir.path)
  const produce = (port: number) => (seconds: number) => paceLibrdkafka(client, { rate, seconds }, port, throwawayTopic)
  const runners: Runner[] = [
    { name: 'the disk alone', run: seconds => paced.disk({ rate, seconds }, file, commitBytes) },
    { name: 'the client alone', run: produce(stack.use(await startThrowaway(keepsNothing, 1)).port) },
  ]
  const brokers = {
    io_uring: { set: { 'tidelog.io.uring': 'on' } },
    'io_uring, ordinary time slices': { set: { 'tidelog.io.uring': 'on', 'tidelog.time.slices': 'false' } },
    threads: { set: { 'tidelog.io.uring': 'off' } },
    ...(values.against === undefined ? {} : { [values.against]: { program: values.against } }),
  }
  for (const [i, [name, options]] of Object.entries(brokers).entries()) {
    const tidelog = stack.use(await Tidelog.start({ dataDir: join(dir.path, String(i)), ...options }))
    if (name.startsWith('io_uring') && !tidelog.stderr.includes('through io_uring')) {
      console.log(`no io_uring: ${tidelog.logged('warn')}`)
      continue
    }
    await using admin = await KafkaClient.connect(tidelog.port)
    await admin.createTopic(throwawayTopic)
    await produce(tidelog.port)(warmUpSeconds)
    runners.push({ name, pid: tidelog.pid, run: produce(tidelog.port) })
  }
  await measure(runners, Number(values.seconds), Number(values.rounds))
}

async function measure(runners: readonly Runner[], seconds: number, rounds: number): Promise<void> {
  const turns = new Map(runners.map(({ name }) => [name, [] as number[][]]))
  for (let round = 0; round < rounds; round++) {
    for (const { name, pid, run } of round % 2 === 0 ? runners : runners.toReversed()) {
      const usedMs = () => (pid === undefined ? Number.NaN : exactCpuMs(pid))
      const beforeMs = usedMs()
      const found = percentilesOf((await run(seconds)).map(({ tookMs }) => tookMs))
      if (found === null) throw new Error(`${name}: nothing was measured`)
      turns.get(name)?.push([found.p50, found.p99, found.max, (usedMs() - beforeMs) / (rate * seconds)])
    }
  }
  const titles = ['median', 'p99', 'longest', 'CPU for each']
  console.log(
    `${'ms: medians of the turns (least to most)'.padEnd(42)}${titles.map(title => title.padEnd(24)).join('')}`,
  )
  for (const [name, figures] of turns) {
    const cells = titles.map((_, column) => describe(figures.map(turn => turn[column] as number)).padEnd(24))
    console.log(`${name.padEnd(42)}${cells.join('')}`)
  }
}

function describe(figures: readonly number[]): string {
  if (figures.some(Number.isNaN)) return ''
  const [middle, least, most] = [median(figures), Math.min(...figures), Math.max(...figures)].map(ms =>
    ms.toPrecision(3),
  )
  return `${middle} (${least} to ${most})`
}
