/** What all nodes of a deployment use: CPU time, bytes allocated on V8's heap, and the kernel's events where `perf` may count them. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Tidelog } from '../../test/support/tidelog.ts'
import { cpuMs, javaCompilerCpuMs, threadCpuMs } from '../process.ts'
import type { Deployment } from './deployments.ts'

const events = {
  'system calls': 'raw_syscalls:sys_enter',
  'socket sends': 'sock:sock_send_length',
  'context switches': 'context-switches',
  'page faults': 'page-faults',
}

const idleSampleMs = 1500

/** A JVM goes on compiling for many minutes, which a broker that runs for weeks has behind it. So Kafka is not charged for that; tidelog is. */
export function usedCpuMs({ nodes }: Deployment): number {
  return nodes.reduce((sum, { pid }) => sum + cpuMs(pid) - javaCompilerCpuMs(pid), 0)
}

/** What it uses in the next `ms` beyond what it uses when idle, which is measured right afterwards. */
export async function lateCpuMs(deployment: Deployment, ms: number): Promise<number> {
  if (ms === 0) return 0
  const usedIn = async (waitMs: number) => {
    const cpu = usedCpuMs(deployment)
    const began = performance.now()
    await sleep(waitMs)
    return { cpuMs: usedCpuMs(deployment) - cpu, ms: performance.now() - began }
  }
  const late = await usedIn(ms)
  const idle = await usedIn(idleSampleMs)
  return Math.max(late.cpuMs - (idle.cpuMs / idle.ms) * late.ms, 0)
}

/** Without the threads of V8's compiler and collector, this settles much sooner after a start. */
export function eventLoopCpuMs({ tidelogs }: Deployment): number {
  return tidelogs.reduce((sum, { pid }) => sum + threadCpuMs(pid, pid), 0)
}

/** Starts counting. The returned function ends it, and gives the counts by name. */
export async function startCounts(deployment: Deployment): Promise<() => Promise<Map<string, number>>> {
  const stopEvents = await startEvents(deployment.nodes.map(({ pid }) => pid))
  const before = await heapCounts(deployment)
  return async () => {
    const [counts, after] = await Promise.all([stopEvents(), heapCounts(deployment)])
    if (deployment.tidelogs.length === 0) return counts
    return counts.set('KB allocated', (after.bytes - before.bytes) / 1000).set('full collections', after.full)
  }
}

/** Counts nothing where `perf` is missing or lacks the permission. */
export async function startEvents(pids: readonly number[]): Promise<() => Promise<Map<string, number>>> {
  // perf counts while `cat` runs, and the echo shows that it has begun.
  const perf = spawn('perf', ['stat', '-x', ',', '-e', Object.values(events).join(), '-p', pids.join(), '--', 'cat'])
  let output = ''
  perf.stderr.setEncoding('utf8').on('data', (text: string) => {
    output += text
  })
  const closed = new Promise(resolve => perf.on('close', resolve).on('error', resolve))
  perf.stdin.on('error', () => undefined).write('\n')
  await Promise.race([once(perf.stdout, 'data'), closed])
  return async () => {
    perf.stdin.end()
    await closed
    const found = Object.entries(events).flatMap(([name, event]) => {
      const count = new RegExp(`^(\\d+),,${event},`, 'm').exec(output)?.[1]
      return count === undefined ? [] : [[name, Number(count)] as const]
    })
    return new Map(found)
  }
}

/** The first call begins to count the promises that the nodes make, and the next one ends it. */
export async function promiseCount(deployment: Deployment): Promise<number> {
  return (await ask(deployment, 'SIGWINCH', 'promises'))(0)
}

/** The same for allocated bytes and full collections. */
export async function heapCounts(deployment: Deployment): Promise<{ bytes: number; full: number }> {
  const sumOf = await ask(deployment, 'SIGURG', 'allocated')
  return { bytes: sumOf(0), full: sumOf(1) }
}

const asked = new WeakMap<Tidelog, Record<string, number>>()

/** Has `table/inside.ts` print a line of numbers in each node. The returned function adds up one field of these lines. */
async function ask({ tidelogs }: Deployment, signal: NodeJS.Signals, what: string): Promise<(field: number) => number> {
  const ofNode = async (tidelog: Tidelog) => {
    const count = (asked.get(tidelog)?.[what] ?? 0) + 1
    asked.set(tidelog, { ...asked.get(tidelog), [what]: count })
    tidelog.signal(signal)
    const [, numbers = ''] = await tidelog.logs(new RegExp(`^${what} ${count}: (.*)\n`, 'm'))
    return numbers.split(' ')
  }
  const lines = await Promise.all(tidelogs.map(ofNode))
  return field => lines.reduce((sum, line) => sum + Number(line[field]), 0)
}
