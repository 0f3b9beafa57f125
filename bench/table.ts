/**
 * The tables of docs/benchmarks.md: tidelog beside Apache Kafka and BullMQ, under ordinary loads first, in turns in one run.
 *
 *     node bench/table.ts [quick] [PARTS...] [--release DIR] [--write] [--rounds 5] [--minutes N] [--no-kafka]
 *
 * Parts, all by default: java, kafkajs, large, cold, catch-up, codecs, group, fetch, java-3, keyed-3, kafkajs-3, large-3, group-3, start, jobs, tls, diskless, queues. They take about 40 minutes.
 * `--release` adds an installed checkout of the last release to what is printed. `--write` puts each part into the page and the README as soon as it is measured, and keeps the rows of the
 * other parts. `--minutes` skips the parts that would end later. `quick` only checks that the parts work, with one tiny round.
 *
 * Needs Linux, kcat, a C compiler and librdkafka (Debian: gcc, librdkafka-dev), Java 17 and Maven, `redis-server` for `jobs`, and versitygw for `diskless`. Without `perf`,
 * the kernel's counts are left out. A part that fails is reported, and the next one starts with new brokers.
 */
import { resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { root } from '../test/support/source.ts'
import { type Checkout, type Deployment, deployKafka, deployTidelog } from './loads/deployments.ts'
import { stopJava } from './loads/java.ts'
import { describeMachine, watchIdle, watchStolen } from './machine.ts'
import { whyNoKafka } from './systems/brokers.ts'
import { columns, Figures } from './table/figures.ts'
import { writeBlock } from './table/page.ts'
import { type Part, parts } from './table/parts.ts'
import { headline, report } from './table/report.ts'
import { type Results, readResults, writeResults } from './table/results.ts'

const { values, positionals } = parseArgs({
  options: {
    rounds: { type: 'string', default: '5' },
    release: { type: 'string' },
    write: { type: 'boolean', default: false },
    minutes: { type: 'string', default: 'Infinity' },
    'no-kafka': { type: 'boolean', default: false },
  },
  allowPositionals: true,
})
const isQuick = positionals.includes('quick')
const asked = positionals.filter(name => name !== 'quick')
const size = isQuick ? { rounds: 1, scale: 0.04 } : { rounds: Number(values.rounds), scale: 1 }
/** A part that takes so many times as long as it should is given up. */
const lateTimes = 2.5

const checkouts: Checkout[] = [{ column: columns.tidelog, dir: root }]
if (values.release !== undefined) checkouts.push({ column: columns.release, dir: resolve(values.release) })
const noKafka = values['no-kafka'] ? '--no-kafka' : whyNoKafka()

/** The brokers that consecutive parts share. */
let running: { readonly nodes: number; readonly deployments: Deployment[] } | null = null

// The programs that it starts are ended at its exit.
process.setMaxListeners(0)
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(1))
// The clients of a part that was given up may fail later.
process.on('unhandledRejection', error => console.log(`ignored: ${error}`))
process.exit(await main())

async function main(): Promise<number> {
  const unknown = asked.filter(name => !parts.some(part => part.name === name))
  if (unknown.length > 0) {
    console.error(`no such part: ${unknown.join(', ')}; there are ${parts.map(({ name }) => name).join(', ')}`)
    return 2
  }
  const measured = `${describeMachine().replace('\n', '; ')}; rounds: ${size.rounds}`
  console.log(measured)
  if (noKafka !== null) console.log(`no Apache Kafka: ${noKafka}`)
  const results: Results = new Map()
  const missing: string[] = []
  for (const part of parts.filter(({ name }) => asked.length === 0 || asked.includes(name))) {
    const fits = process.uptime() + part.seconds <= Number(values.minutes) * 60
    const figures = fits ? await attempt(part) : null
    if (figures === null) {
      missing.push(part.name)
      continue
    }
    results.set(part.name, { measured, figures })
    console.log(`${figures}\n`)
    figures.printRatios(/: (CPU|MB\/s|median)/, columns.tidelog, columns.release)
    if (values.write) write(results)
  }
  await stopBrokers()
  console.log(`\n${Object.values(report(results)).join('\n\n')}`)
  if (missing.length > 0) console.log(`\nnot measured: ${missing.join(' ')}`)
  return missing.length > 0 ? 1 : 0
}

function write(results: Results): void {
  const all = new Map([...readResults(), ...results])
  writeResults(all)
  // Rounded as in the file, so that a later run leaves these rows as they are.
  const stored = readResults()
  for (const [name, text] of Object.entries(report(stored))) writeBlock(name, text)
  const short = headline(stored)
  if (short !== null) writeBlock('headline', short, 'README.md')
}

/** Null where it failed. */
async function attempt(part: Part): Promise<Figures | null> {
  const beganMs = performance.now()
  const shares = [watchIdle(), watchStolen()]
  const over = new AbortController()
  const figures = new Figures()
  const measure = async () => {
    const deployments = await brokersFor(part)
    await part.measure({ ...size, deployments, checkouts, hasKafka: noKafka === null, figures, signal: over.signal })
  }
  const tooLate = async () => {
    await sleep(part.seconds * 1000 * lateTimes * Math.max(size.rounds / 5, 1), null, { signal: over.signal })
    throw new Error('it took too long')
  }
  try {
    await Promise.race([measure(), tooLate()])
    const seconds = ((performance.now() - beganMs) / 1000).toFixed(0)
    const [idle, stolen] = shares.map(share => (share() * 100).toFixed(0))
    console.log(`${part.name}: ${seconds} s, CPUs idle for ${idle} %, and taken by the host for ${stolen} %`)
    return figures
  } catch (error) {
    console.log(`${part.name} failed:`, error)
    await stopBrokers()
    return null
  } finally {
    over.abort()
  }
}

async function brokersFor({ nodes }: Part): Promise<readonly Deployment[]> {
  if (running?.nodes === nodes) return running.deployments
  await stopDeployments()
  if (nodes === 0) {
    await stopJava()
    return []
  }
  const deployments: Deployment[] = []
  running = { nodes, deployments }
  for (const checkout of checkouts) deployments.push(await deployTidelog(checkout, nodes))
  if (noKafka === null) deployments.push(await deployKafka(nodes))
  return deployments
}

async function stopDeployments(): Promise<void> {
  const deployments = running?.deployments ?? []
  running = null
  await Promise.allSettled(deployments.map(deployment => deployment[Symbol.asyncDispose]()))
}

async function stopBrokers(): Promise<void> {
  await stopJava()
  await stopDeployments()
}
