/**
 * Logins by the thousand from another address, with wrong passwords and with the right one: how many a second are taken and turned away, what that
 * costs the broker, and what a good client notices: the time of single records, and of new logins.
 *
 *     node bench/logins.ts [--rate N] [--seconds N] [--addresses N] [--rounds N] [--ahead]
 *
 * Needs a C compiler. With `--ahead` it goes before this machine's other programs, as `latency.ts` does.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { percentilesOf } from '../src/cli/bench/percentiles.ts'
import { apis } from '../src/wire/api-keys.ts'
import { buildBatch } from '../src/wire/build-batch.ts'
import { KafkaClient } from '../test/support/kafka-client.ts'
import { loginOf } from '../test/support/login-flood.ts'
import { residentBytes } from '../test/support/resident-memory.ts'
import { tempDir } from '../test/support/temp-dir.ts'
import { Tidelog } from '../test/support/tidelog.ts'
import { compile, type Program } from './compile.ts'
import { printMachine } from './machine.ts'
import { cpuMs, putAhead } from './process.ts'

/** More than are ever open at a time, so that nothing of the flood waits for the broker. */
const openMax = 12_000
const restMs = 500

const { values } = parseArgs({
  options: {
    rate: { type: 'string', default: '10000' },
    seconds: { type: 'string', default: '4' },
    addresses: { type: 'string', default: '1' },
    rounds: { type: 'string', default: '2' },
    ahead: { type: 'boolean', default: false },
  },
})
const seconds = Number(values.seconds)
const password = 'open sesame'
const floods = {
  'wrong, by SCRAM': loginOf('scram', 'guess'),
  'wrong, by PLAIN': loginOf('plain', 'guess'),
  'right, by PLAIN': loginOf('plain', password),
}

interface Times {
  readonly records: number[]
  readonly logins: number[]
}

/** As `login-flood.c` prints it. */
interface Outcome {
  readonly begun: number
  readonly answered: number
  readonly closed: number
  readonly late: number
  readonly p50: number
  readonly p99: number
}

printMachine()
await using program = await compile('login-flood')
if (program !== null) await measure(program)

async function measure(program: Program): Promise<void> {
  await using dir = await tempDir()
  await using tidelog = await Tidelog.start({ dataDir: dir.path, env: { TIDELOG_FIRST_USER: `admin:${password}` } })
  await using client = await logIn(tidelog.port)
  await client.createTopic('good')
  await notice(tidelog.port, client)
  if (values.ahead) putAhead()
  print('what', ['records: p50', 'p99', 'max', 'logins: p50', 'p99', 'max', 'CPU %', 'MB'])
  for (let round = 1; round <= Number(values.rounds); round++) {
    const share = watchCpu(tidelog.pid)
    printTimes('nothing else', await notice(tidelog.port, client), [share(), residentBytes(tidelog.pid) / 1e6])
    for (const [name, requests] of Object.entries(floods)) {
      const share = watchCpu(tidelog.pid)
      const outcome = flood(program, tidelog.port, requests)
      const times = await notice(tidelog.port, client)
      printTimes(name, times, [share(), residentBytes(tidelog.pid) / 1e6])
      const { begun, answered, closed, late, p50, p99 } = await outcome
      const each = (count: number) => (count / seconds).toFixed(0)
      console.log(
        `  a second ${each(begun)} came, ${each(answered)} heard an answer, ${each(closed)} were closed without, ${each(late)} had no end; half of them within ${p50} ms, 99 % within ${p99}`,
      )
      await sleep(restMs)
    }
  }
}

async function flood({ path }: Program, port: number, requests: Buffer): Promise<Outcome> {
  const args = [port, '127.0.1.1', values.addresses, values.rate, seconds, openMax].map(String)
  const child = spawn(path, args, { stdio: ['pipe', 'pipe', 'inherit'] })
  child.stdin.end(requests)
  const [printed, [code]] = await Promise.all([text(child.stdout), once(child, 'close')])
  if (code !== 0) throw new Error(`login-flood ended with ${code}`)
  return JSON.parse(printed)
}

async function logIn(port: number): Promise<KafkaClient> {
  const client = await KafkaClient.connect(port)
  await client.call(apis.saslHandshake, 1, { mechanism: 'PLAIN' })
  const { errorCode } = await client.call(apis.saslAuthenticate, 2, { authBytes: Buffer.from(`\0admin\0${password}`) })
  if (errorCode !== 0) throw new Error(`a good login was refused: ${errorCode}`)
  return client
}

async function notice(port: number, client: KafkaClient): Promise<Times> {
  const times: Times = { records: [], logins: [] }
  const untilMs = performance.now() + seconds * 1000
  for (let i = 0; performance.now() < untilMs; i++) {
    times.records.push(await msOf(() => client.produce('good', 0, buildBatch([{ value: 'x' }]))))
    if (i % 20 === 0) times.logins.push(await msOf(async () => (await logIn(port))[Symbol.asyncDispose]()))
    await sleep(4)
  }
  return times
}

async function msOf(work: () => Promise<unknown>): Promise<number> {
  const beganMs = performance.now()
  await work()
  return performance.now() - beganMs
}

/** Of one processor, in percent. */
function watchCpu(pid: number): () => number {
  const before = { cpuMs: cpuMs(pid), atMs: performance.now() }
  return () => ((cpuMs(pid) - before.cpuMs) / (performance.now() - before.atMs)) * 100
}

function printTimes(name: string, { records, logins }: Times, more: readonly number[]): void {
  const cells = [records, logins].flatMap(times => {
    const { p50, p99, max } = percentilesOf(times) ?? { p50: Number.NaN, p99: Number.NaN, max: Number.NaN }
    return [p50, p99, max].map(ms => ms.toFixed(1))
  })
  print(name, [...cells, ...more.map(number => number.toFixed(0))])
}

function print(name: string, cells: readonly string[]): void {
  console.log(`${name.padEnd(16)}${cells.map(cell => cell.padStart(13)).join('')}`)
}
