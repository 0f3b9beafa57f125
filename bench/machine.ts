/** What every figure needs: the machine that it was measured on, and the middle of several runs. */
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { cpus, release, totalmem, type } from 'node:os'

export function printMachine(): void {
  console.log(describeMachine())
}

export function describeMachine(): string {
  const commit = spawnSync('git', ['rev-parse', '--short', 'HEAD'], { encoding: 'utf8' }).stdout.trim()
  const load = readFileSync('/proc/loadavg', 'utf8').split(' ')[0]
  const gigabytes = (totalmem() / 1e9).toFixed(0)
  const [kernel] = release().split(/[-+]/)
  const when = `${new Date().toISOString().slice(0, 10)}, ${commit || 'no commit'}, node ${process.version}`
  return `${when}\n${cpus().length} × ${cpus()[0]?.model}, ${gigabytes} GB, ${type()} ${kernel}; load before: ${load}`
}

/** Tells which share of its CPUs' time the machine has had nothing to do since this was called. Linux. */
export const watchIdle = () => watchShare('idle')

/** The same for the time that the host of a virtual machine gave to others. The load average does not show it. */
export const watchStolen = () => watchShare('stolen')

function watchShare(kind: 'idle' | 'stolen'): () => number {
  const before = cpuTicks()
  return () => {
    const now = cpuTicks()
    return (now[kind] - before[kind]) / (now.all - before.all)
  }
}

function cpuTicks(): { readonly idle: number; readonly stolen: number; readonly all: number } {
  const ticks = readFileSync('/proc/stat', 'utf8').split('\n', 1)[0]?.split(/\s+/).slice(1, 9).map(Number) ?? []
  const [, , , idle = 0, waitingForDisk = 0, , , stolen = 0] = ticks
  return { idle: idle + waitingForDisk, stolen, all: ticks.reduce((sum, count) => sum + count, 0) }
}

export function median(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[Math.floor(values.length / 2)] as number
}
