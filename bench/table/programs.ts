/** Parts of the table that other benchmarks measure. Each runs as a child process, and sends the table its rows. */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import type { Column, Figures } from './figures.ts'

export const programRows = {
  replicated: 'tuned Java producer, 3 nodes, replicated: CPU ms per MB',
  diskless: 'tuned Java producer, 3 nodes, diskless: CPU ms per MB',
  shareMany: 'share consumer, 500 records a fetch: CPU µs per record',
  shareOne: 'share consumer, one record a fetch: CPU µs per record',
} as const

/** The steps of `queue.ts`. */
export const jobSteps = {
  addOne: 'add, one at a time',
  workOne: 'one worker',
  workUnshared: 'one worker, a sync for each job',
  addMany: 'add, 100 at a time',
  addBulk: 'add, 1,000 in a call',
  workMany: '100 workers',
} as const

export const jobRows = (step: string) => ({ rate: `${step}: jobs/s`, cpu: `${step}: CPU µs per job` })

/** Does nothing in a benchmark that runs by itself. */
export function tellTable(row: keyof typeof programRows, column: Column, value: number): void {
  process.send?.([programRows[row], column, value])
}

/** The same for all figures of a benchmark. */
export function tellTableAll(figures: Figures): void {
  for (const [row, column, values] of figures.cells()) for (const value of values) process.send?.([row, column, value])
}

export async function runProgram(name: string, args: readonly string[], figures: Figures, signal: AbortSignal) {
  // In a process group of its own, so that its brokers end with it.
  const child = fork(join(import.meta.dirname, '..', `${name}.ts`), args, { detached: true })
  const kill = () => {
    if (child.exitCode === null && child.signalCode === null) process.kill(-(child.pid as number), 'SIGKILL')
  }
  signal.addEventListener('abort', kill)
  process.once('exit', kill)
  child.on('message', ([row, column, value]: [string, Column, number]) => figures.note(row, column, value))
  const [code] = await once(child, 'close')
  if (code !== 0) throw new Error(`bench/${name}.ts ended with ${code}`)
}
