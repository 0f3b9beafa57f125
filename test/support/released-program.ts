/** The program of an earlier commit, out of the checkout's own history, with the packages of today. */
import { spawnSync } from 'node:child_process'
import { symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { unpack } from './archive.ts'
import { root } from './source.ts'

/** Why tests of this commit are skipped; false if the history has it. In CI, a missing commit is a failure. */
export function isHistoryMissing(commit: string): string | false {
  const { status } = spawnSync('git', ['cat-file', '-e', `${commit}^{commit}`], { cwd: root })
  const why = status === 0 ? false : `needs git, and a checkout with the commit ${commit}`
  const { TEST_HISTORY } = process.env
  if (why && TEST_HISTORY === 'required') throw new Error(`A test ${why}: run git fetch --unshallow.`)
  return why
}

/** The path of its program, below `folder`. */
export function programOf(commit: string, folder: string): string {
  const { stdout, status, stderr } = spawnSync(
    'git',
    ['archive', '--format=tar.gz', commit, 'bin', 'src', 'package.json'],
    { cwd: root, maxBuffer: 1 << 28 },
  )
  if (status !== 0) throw new Error(`git archive: ${stderr}`)
  const archive = join(folder, 'source.tar.gz')
  writeFileSync(archive, stdout)
  unpack(archive, folder)
  symlinkSync(join(root, 'node_modules'), join(folder, 'node_modules'))
  return join(folder, 'src', 'cli', 'main.ts')
}
