/** SIGSTOP only asks: on a busy machine the other threads of a process go on for many milliseconds, and still answer requests. */
import { execFileSync } from 'node:child_process'
import { readdirSync, readFileSync } from 'node:fs'
import { eventually, slowestMsMax } from './waiting.ts'

/** Resolves when no thread of the process runs any more. SIGCONT lets it go on. */
export async function freeze(pid: number): Promise<void> {
  process.kill(pid, 'SIGSTOP')
  const isStill = () => statesOf(pid).every(state => 'TtZX'.includes(state))
  await eventually(slowestMsMax, `the stop of process ${pid}`, isStill, 2)
}

function statesOf(pid: number): string[] {
  if (process.platform !== 'linux')
    return [execFileSync('ps', ['-o', 'state=', '-p', String(pid)], { encoding: 'utf8' }).charAt(0)]
  return readdirSync(`/proc/${pid}/task`).map(thread => {
    try {
      const stat = readFileSync(`/proc/${pid}/task/${thread}/stat`, 'utf8')
      return stat.charAt(stat.lastIndexOf(')') + 2)
    } catch {
      // The thread has ended since it was listed.
      return 'X'
    }
  })
}
