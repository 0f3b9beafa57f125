/** tidelog under strace, which stands in for a disk that refuses: system calls fail with the error that a test wants. */
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { type TempDir, tempDir } from './temp-dir.ts'
import { Tidelog, type TidelogOptions } from './tidelog.ts'
import { skipWithout } from './tools.ts'

/**
 * `inject` is what strace takes after `inject=`: `fdatasync:error=EIO:when=3+`. One thread for files, and no io_uring, makes counts exact, and strace
 * is the grandchild, so that signals and exit codes are tidelog's own. What was called is in `strace` in the folder.
 */
export function spawnTraced(
  dir: TempDir,
  trace: string,
  inject: readonly string[] = [],
  { set, path }: { readonly set?: TidelogOptions['set']; readonly path?: string } = {},
) {
  const injections = inject.flatMap(one => ['-e', `inject=${one}`])
  // Calls about this file alone are traced, count, and fail.
  if (path !== undefined) injections.push('-P', `${dir.path}/data/${path}`)
  return Tidelog.spawn({
    dataDir: `${dir.path}/data`,
    env: { UV_THREADPOOL_SIZE: '1' },
    under: ['strace', '-D', '-f', '-qq', '-o', `${dir.path}/strace`, '-e', `trace=${trace}`, ...injections],
    set: { 'tidelog.io.uring': 'off', ...set },
  })
}

/** Of the journal: each commit is one call that writes and syncs. */
export interface Commits {
  /** Which call that is depends on whether the file system takes writes past its cache. */
  readonly call: string
  /** How many such calls a first start takes, with what comes at its end. */
  readonly ofStart: number
}

const firstJournalFile = 'journal/000001.journal'
const commitCalls = 'pwrite64,pwritev'

export async function lookAtCommits(): Promise<Commits> {
  await using dir = await tempDir()
  await using tidelog = spawnTraced(dir, commitCalls, [], { path: firstJournalFile })
  await tidelog.ready()
  // What comes later, such as a mark of the journal, is counted with them.
  await tidelog.stop()
  const calls = [...readFileSync(`${dir.path}/strace`, 'utf8').matchAll(/^\d+ +(pwritev|pwrite64)\(/gm)].map(
    ([, name]) => name,
  )
  const call = calls.at(-1) ?? ''
  return { call, ofStart: calls.filter(name => name === call).length }
}

/** `when` is strace's, and counts from the end of the start: `[3]` for the third and all that follow, `[3, 9]` for seven of them. */
export function spawnFailing(dir: TempDir, { call, ofStart }: Commits, error: string, [from, to]: readonly number[]) {
  const when = `${ofStart + (from ?? 1)}${to === undefined ? '+' : `..${ofStart + to}`}`
  return spawnTraced(dir, commitCalls, [`${call}:error=${error}:when=${when}`], { path: firstJournalFile })
}

/** For `skip` of a test. A container may have strace and not be allowed to use it. */
export const withoutStrace = reasonAgainst()

function reasonAgainst(): string | false {
  const missing = skipWithout('strace')
  if (missing !== false) return missing
  const probe = spawnSync('strace', ['-f', '-o', '/dev/null', '-e', 'inject=fdatasync:error=EIO', 'true'])
  return probe.status === 0 ? false : 'strace may not trace here'
}
