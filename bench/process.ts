/** What a process has used, as Linux counts it. */
import { execFileSync } from 'node:child_process'
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'

/** The kernel counts in hundredths of a second (USER_HZ). */
const tickMs = 10

/** CPU time of all threads, in user space and in the kernel. */
export const cpuMs = (pid: number) => userAndSystemMs(pid, 14)

/** The CPU time of a process's children that have ended. */
export const endedChildrenCpuMs = (pid = process.pid) => userAndSystemMs(pid, 16)

/** With that of the children of its main thread, whether they run or have ended. */
export function familyCpuMs(pid: number): number {
  const ofChild = (child: string) => {
    try {
      return cpuMs(Number(child))
    } catch {
      // It has ended since it was listed, and is counted below.
      return 0
    }
  }
  const children = readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').match(/\d+/g) ?? ([] as string[])
  return children.reduce((sum, child) => sum + ofChild(child), 0) + endedChildrenCpuMs(pid) + cpuMs(pid)
}

function userAndSystemMs(pid: number, userField: number): number {
  const stat = readFileSync(`/proc/${pid}/stat`, 'utf8')
  // Field 3 begins after the process's name, which may contain any character. System time follows user time.
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
  return (Number(fields[userField - 3]) + Number(fields[userField - 2])) * tickMs
}

/** The same to the microsecond, of the threads that are still there. */
export function exactCpuMs(pid: number): number {
  return readdirSync(`/proc/${pid}/task`).reduce((sum, id) => sum + threadCpuMs(pid, Number(id)), 0)
}

export function threadCpuMs(pid: number, threadId: number): number {
  return Number(readFileSync(`/proc/${pid}/task/${threadId}/schedstat`, 'utf8').split(' ')[0]) / 1e6
}

/** Of the threads in which a JVM compiles; 0 for other programs. */
export function javaCompilerCpuMs(pid: number): number {
  const ofThread = (id: string) => {
    try {
      const isCompiler = /^C[12] Compiler/.test(readFileSync(`/proc/${pid}/task/${id}/comm`, 'utf8'))
      return isCompiler ? threadCpuMs(pid, Number(id)) : 0
    } catch {
      // The thread has ended.
      return 0
    }
  }
  return readdirSync(`/proc/${pid}/task`).reduce((sum, id) => sum + ofThread(id), 0)
}

/** What it made the drives read. Reads from the page cache do not count. */
export function diskReadBytes(pid: number): number {
  return Number(/^read_bytes: (\d+)$/m.exec(readFileSync(`/proc/${pid}/io`, 'utf8'))?.[1])
}

/** All its threads get only what others leave of the processors, as if it had a machine of its own. */
export function makeIdle(pid: number): void {
  execFileSync('chrt', ['--idle', '--all-tasks', '--pid', '0', String(pid)])
}

/**
 * This terminal's programs go before all others until this one ends (the session's autogroup, sched(7); as root). The threads of each keep their
 * order among themselves.
 */
export function putAhead(): void {
  const group = '/proc/self/autogroup'
  writeFileSync(group, '-20')
  process.on('exit', () => writeFileSync(group, '0'))
  for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1))
}
