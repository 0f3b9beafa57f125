/**
 * The embedded log beside walrus-rust: writers that each append a record, and the next when that is synced.
 *
 *     node bench/append.ts [--writers 1] [--against DIR] [--profile] [--warm 4] [--seconds 2] [--rounds 5]
 *
 * Each checkout keeps one log open in a process of its own, and the systems take turns. Needs Linux, cargo for walrus-rust, and `perf` for
 * the kernel's counts.
 */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { join, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { root } from '../test/support/source.ts'
import { tempDir } from '../test/support/temp-dir.ts'
import { startEvents } from './loads/meter.ts'
import { printProfile, profiledNodeOptions, recordProfile } from './loads/profile.ts'
import { printMachine } from './machine.ts'
import { cpuMs } from './process.ts'
import { appendFor, appendToWalrus, buildWalrus, embeddedRow } from './systems/embedded.ts'
import { type Column, columns, Figures, inDigits } from './table/figures.ts'

interface Turn {
  readonly records: number
  readonly iterations: number
}

const { values } = parseArgs({
  options: {
    writers: { type: 'string', default: '1' },
    against: { type: 'string' },
    profile: { type: 'boolean', default: false },
    warm: { type: 'string', default: '4' },
    seconds: { type: 'string', default: '2' },
    rounds: { type: 'string', default: '5' },
    serve: { type: 'string' },
  },
})
const writers = Number(values.writers)
const seconds = Number(values.seconds)
const rateRow = embeddedRow(writers)

await (values.serve === undefined ? main() : serve(values.serve))

async function main(): Promise<void> {
  printMachine()
  const walrus = buildWalrus()
  await using ours = await start(columns.tidelog, root)
  await using other = values.against === undefined ? null : await start(columns.against, resolve(values.against))
  const figures = new Figures()
  for (let round = 0; round < Number(values.rounds); round++) {
    await ours.measure(figures)
    if (walrus !== null)
      figures.note(rateRow, columns.walrus, (await appendToWalrus(walrus, writers, seconds)) / seconds)
    await other?.measure(figures)
  }
  if (values.profile) await printProfile((await Promise.all([recordProfile([ours.pid], 4), ours.run(5)]))[0])
  console.log(`\n${figures}\n`)
  for (const column of [columns.against, columns.walrus]) {
    const ratio = figures.ratio([rateRow, columns.tidelog], [rateRow, column])
    if (ratio !== null) console.log(`${rateRow}: ${inDigits(ratio)} × ${column}`)
  }
}

async function start(column: Column, checkout: string) {
  const dir = await tempDir()
  const options = { cwd: dir.path, execArgv: values.profile ? [profiledNodeOptions] : [] }
  const child = fork(import.meta.filename, ['--serve', checkout, '--writers', values.writers], options)
  const pid = child.pid as number
  const exited = once(child, 'exit')
  const reply = async (): Promise<Turn> => {
    const [turn] = await Promise.race([once(child, 'message'), exited.then(() => [null])])
    if (turn === null) throw new Error(`the process of ${column} has ended`)
    return turn
  }
  const run = (forSeconds: number) => {
    child.send(forSeconds)
    return reply()
  }
  await reply()
  await run(Number(values.warm))
  return {
    pid,
    run,
    async measure(into: Figures) {
      const stopEvents = await startEvents([pid])
      const beforeMs = cpuMs(pid)
      const { records, iterations } = await run(seconds)
      into.note(rateRow, column, records / seconds)
      into.note('CPU µs per record', column, ((cpuMs(pid) - beforeMs) * 1000) / records)
      into.note('event loop iterations per record', column, iterations / records)
      for (const [name, count] of await stopEvents()) into.note(`${name} per record`, column, count / records)
    },
    async [Symbol.asyncDispose]() {
      if (child.connected) child.disconnect()
      await exited
      await dir[Symbol.asyncDispose]()
    },
  }
}

/** The child process: appends for as many seconds as each message says. */
async function serve(checkout: string): Promise<void> {
  const { openLog }: typeof import('../src/index.ts') = await import(join(checkout, 'src', 'index.ts'))
  await using log = await openLog('log')
  const iterations = () => performance.nodeTiming.uvMetricsInfo.loopCount
  process.on('message', async (forSeconds: number) => {
    const before = iterations()
    const records = await appendFor(log, writers, forSeconds)
    process.send?.({ records, iterations: iterations() - before } satisfies Turn)
  })
  process.send?.('open')
  await once(process, 'disconnect')
}
