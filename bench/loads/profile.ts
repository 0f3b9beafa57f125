/** Samples all threads of a deployment with `perf`, in the kernel, in native code and in JavaScript, and prints the largest items. */
import { type ChildProcessWithoutNullStreams, execFile } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'

/** Makes V8 write the names of compiled functions to /tmp/perf-PID.map, where perf finds them. */
export const profiledNodeOptions = '--perf-basic-prof'

/** Title, number of lines, whether callees count, perf's sort key, and the lines to show. */
const views = [
  ['by thread', 8, false, 'comm', /%/],
  ['by library', 8, false, 'dso', /%/],
  ['own time', 30, false, 'symbol', /%/],
  ['JavaScript, with callees', 70, true, 'symbol', /JS:/],
  [
    'system calls, collector and compiler, with callees',
    20,
    true,
    'symbol',
    /_sys_|io_wq_worker|page_fault$|::Run$|Heap::CollectGarbage$/,
  ],
] as const
const lineCharactersMax = 150

const perf = (...args: string[]) => promisify(execFile)('perf', args, { maxBuffer: 1 << 28 })

/** Returns the file with the samples. */
export async function recordProfile(pids: readonly number[], seconds: number): Promise<string> {
  const stop = await startProfile(pids)
  await sleep(seconds * 1000)
  return stop()
}

/** The returned function ends the sampling, and gives the file with the samples. */
export async function startProfile(pids: readonly number[]): Promise<() => Promise<string>> {
  const file = join(mkdtempSync(join(tmpdir(), 'tidelog-profile-')), 'perf.data')
  const how = ['-e', 'cpu-clock', '-F', '1999', '-g', '--no-buildid', '--no-buildid-cache']
  // perf samples while `cat` runs, and the echo shows that it has begun.
  const recording = perf('record', ...how, '-o', file, '-p', pids.join(), '--', 'cat')
  const { stdin, stdout } = recording.child as ChildProcessWithoutNullStreams
  stdin.write('\n')
  await Promise.race([once(stdout, 'data'), recording])
  return async () => {
    stdin.end()
    await recording
    return file
  }
}

export async function printProfile(file: string): Promise<void> {
  for (const [title, count, hasCallees, key, wanted] of views) {
    const how = [hasCallees ? '--children' : '--no-children', '--sort', key]
    const { stdout } = await perf('report', '-i', file, '--stdio', '-q', '-g', 'none', ...how)
    const lines = stdout.split('\n').filter(line => wanted.test(line.trimEnd()))
    const short = (line: string) =>
      line
        .replace(/file:\S*\/src\//, '')
        .slice(0, lineCharactersMax)
        .trimEnd()
    console.log(`\n${title}\n${lines.slice(0, count).map(short).join('\n')}`)
  }
  console.log(`\nmore: perf report -i ${file} --stdio --no-children -g caller -S SYMBOL`)
}
