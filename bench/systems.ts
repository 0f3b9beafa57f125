/**
 * One node beside Apache Kafka, NATS JetStream, Redis Streams and the crate walrus-rust, in turns in one run, on the same disk, with the same
 * clients. Prints which goals are met, and all figures, as medians of the rounds.
 *
 *     node bench/systems.ts [quick] [PARTS...] [--rounds 5] [--release DIR]
 *
 * `quick` takes ten minutes. Parts, all by default: large, small, even, commits, reader, footprint, embedded, partitions.
 * `--release` adds an installed checkout of the last release.
 *
 * Linux, a C compiler and librdkafka (Debian: gcc, librdkafka-dev). Kafka needs Java 17 and Maven, which fetches it. `nats-server` and
 * `redis-server` are looked for on PATH, or are where NATS_SERVER and REDIS_SERVER say; cargo fetches walrus-rust. Who is missing is named, and
 * has no figures.
 */
import { parseArgs } from 'node:util'
import { describeMachine, watchIdle } from './machine.ts'
import { goalsTable } from './systems/goals.ts'
import { openParts, type PartName, partNames } from './systems/parts.ts'
import { Figures } from './table/figures.ts'

const quickMs = 9.5 * 60_000

const { values, positionals } = parseArgs({
  options: {
    rounds: { type: 'string', default: '5' },
    release: { type: 'string' },
  },
  allowPositionals: true,
})

// Each program that it starts is ended at its exit.
process.setMaxListeners(0)

const beganMs = performance.now()
const machine = describeMachine()
const idleShare = watchIdle()
const figures = new Figures()

// Whoever ends it early has something all the same; brokers are ended at an exit.
for (const signal of ['SIGINT', 'SIGTERM']) {
  process.once(signal, () => {
    report('ended early')
    process.exit(1)
  })
}
process.exitCode = await main()

async function main(): Promise<number> {
  const isQuick = positionals.includes('quick')
  const asked = positionals.filter(name => name !== 'quick')
  const unknown = asked.filter(name => !partNames.includes(name as PartName))
  if (unknown.length > 0) {
    console.error(`no such part: ${unknown.join(', ')}; there are ${partNames.join(', ')}`)
    return 2
  }
  console.log(machine)
  await using parts = await openParts(values.release)
  if (parts === null) return 2
  const names = asked.length > 0 ? (asked as PartName[]) : partNames
  const tookMs = new Map<PartName, number>()
  const fits = (name: PartName) => performance.now() - beganMs + (tookMs.get(name) ?? 0) < quickMs
  for (let round = 1; round <= Number(values.rounds); round++) {
    // With `quick`: for each of them the time is up.
    if (isQuick && !names.some(fits)) break
    for (const name of names) {
      if (isQuick && !fits(name)) continue
      const partMs = performance.now()
      const measured = new Figures()
      try {
        await parts.run[name](measured)
        figures.add(measured)
      } catch (error) {
        // Half of a round would make pairs of what does not belong together.
        console.log(`${name} is left out of round ${round}: ${(error as Error).message}`)
      }
      tookMs.set(name, performance.now() - partMs)
      console.log(`${name}: ${((performance.now() - partMs) / 1000).toFixed(0)} s`)
    }
    report(round === 1 ? 'one round' : `${round} rounds`)
  }
  return 0
}

function report(rounds: string): void {
  const minutes = ((performance.now() - beganMs) / 60_000).toFixed(1)
  const told = `${machine}; ${rounds} in ${minutes} minutes, CPUs idle for ${(idleShare() * 100).toFixed(0)} %`
  console.log(`\n${told}\n\n${goalsTable(figures)}\n\n${figures}`)
}
