/**
 * Each kind of work through each interface, beside the usual tool or the fastest interface, at two sizes that differ tenfold.
 * It compares CPU time at a broker that is near, and counts round trips and bytes at one that is 30 ms away.
 *
 *     node bench/interfaces.ts [quick] [WORK...] [--records 50000] [--rounds 3] [--write]
 *
 * Work, all by default: produce, produce-one, read, group, jobs, search, encode, decode, transactions, topics. `quick` only
 * checks that each interface does its work. `--write` puts the larger size of all work into docs/benchmarks.md.
 * Needs Linux and kcat. Run `npm run build` first, or commands start slowly.
 */
import { parseArgs } from 'node:util'
import { embeddedSite, processSite, type Site } from './interfaces/sites.ts'
import { type Side, type Work, works } from './interfaces/works.ts'
import { describeMachine, median, printMachine } from './machine.ts'
import { inDigits, tableOf } from './table/figures.ts'
import { writeBlock } from './table/page.ts'

const { values, positionals } = parseArgs({
  options: {
    records: { type: 'string', default: '50000' },
    rounds: { type: 'string', default: '3' },
    write: { type: 'boolean', default: false },
  },
  allowPositionals: true,
})
const isQuick = positionals.includes('quick')
const asked = positionals.filter(name => name !== 'quick')
const sizes = isQuick ? [100] : [Number(values.records) / 10, Number(values.records)]
const rounds = isQuick ? 1 : Number(values.rounds)
const gapsShown = 10

/** A figure for each size. An embedded broker is never far away. */
interface Row {
  readonly side: string
  readonly cpuMs: number[]
  readonly roundTrips: number[]
  readonly kilobytes: number[]
}

const measures = { cpuMs: 'CPU ms', roundTrips: 'round trips', kilobytes: 'KB' } as const

const countOf = (work: Work, size: number) => Math.ceil(size * work.share)

/** Fails unless the side has done all its work. */
async function measure(site: Site, work: Work, side: Side, count: number) {
  const task = await site.prepare(work.needs, count)
  const before = site.used()
  const reported = await side(task)
  const after = site.used()
  const done = (await work.stored?.(task)) ?? reported
  if (done !== count) throw new Error(`it did ${done} of ${count}`)
  return {
    cpuMs: after.cpuMs - before.cpuMs,
    roundTrips: after.roundTrips - before.roundTrips,
    kilobytes: (after.bytes - before.bytes) / 1000,
  }
}

async function rowOf(work: Work, name: string, side: Side): Promise<Row> {
  const row: Row = { side: name, cpuMs: [], roundTrips: [], kilobytes: [] }
  const isEmbedded = name === 'embedded'
  for (const size of sizes) {
    const count = countOf(work, size)
    const cpuMs: number[] = []
    while (cpuMs.length < rounds) cpuMs.push((await measure(isEmbedded ? embedded : near, work, side, count)).cpuMs)
    row.cpuMs.push(median(cpuMs))
    if (isEmbedded) continue
    const { roundTrips, kilobytes } = await measure(far, work, side, count)
    row.roundTrips.push(roundTrips)
    row.kilobytes.push(kilobytes)
  }
  return row
}

const ratioOf = (row: Row, yardstick: Row, key: keyof typeof measures) => row[key].at(-1)! / yardstick[key].at(-1)!

function summaryOf(row: Row, yardstick: Row): string[] {
  const ratio = row === yardstick ? '' : `${inDigits(ratioOf(row, yardstick, 'cpuMs'))} ×`
  return [row.side, row.cpuMs.at(-1)!.toFixed(0), ratio, String(row.roundTrips.at(-1) ?? '')]
}

const unknown = asked.filter(name => !Object.hasOwn(works, name))
if (unknown.length > 0)
  throw new Error(`no such work: ${unknown.join(', ')}; there is ${Object.keys(works).join(', ')}`)
if (values.write && positionals.length > 0) throw new Error('--write needs a run of all work')
// The programs that it starts are ended at its exit.
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(1))
printMachine()
const machine = describeMachine().replace('\n', '; ')
await using near = await processSite(null)
await using far = await processSite(isQuick ? 1 : 15)
await using embedded = await embeddedSite()
const gaps: { readonly ratio: number; readonly what: string }[] = []
const published: string[][] = []
for (const [name, work] of Object.entries(works)) {
  if (asked.length > 0 && !asked.includes(name)) continue
  const rows: Row[] = []
  for (const [sideName, side] of Object.entries(work.sides)) {
    try {
      rows.push(await rowOf(work, sideName, side))
    } catch (error) {
      console.log(`FAILED: ${name}, ${sideName}: ${error}`)
      process.exitCode = 1
    }
  }
  const cellOf = (row: Row, key: keyof typeof measures) => {
    if (row[key].length === 0) return ''
    const ratio = ratioOf(row, rows[0]!, key)
    if (row !== rows[0]) gaps.push({ ratio, what: `${measures[key]} of ${name}, ${row.side} beside ${rows[0]!.side}` })
    return `${row[key].map(Math.round).join(', ')} (${inDigits(ratio)} ×)`
  }
  const keys = Object.keys(measures) as (keyof typeof measures)[]
  const lines = rows.map(row => [row.side, ...keys.map(key => cellOf(row, key))])
  const counts = sizes.map(size => countOf(work, size)).join(', ')
  console.log(`\n${tableOf([`${name}: ${counts}`, ...Object.values(measures)], lines)}`)
  for (const row of rows)
    published.push([row === rows[0] ? `${name}, ${countOf(work, sizes.at(-1)!)}` : '', ...summaryOf(row, rows[0]!)])
}
if (values.write && process.exitCode !== 1) {
  const table = tableOf(['work, and how many', 'interface', 'CPU ms', 'ratio', 'round trips'], published)
  writeBlock('interfaces', `${table}\n\nMeasured on ${machine}; rounds: ${rounds}`)
}
console.log('\nThe widest gaps:')
for (const { ratio, what } of gaps.sort((a, b) => b.ratio - a.ratio).slice(0, gapsShown))
  console.log(`${inDigits(ratio)} × the ${what}`)
