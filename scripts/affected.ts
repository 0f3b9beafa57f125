/**
 * Runs the suites that the changed files call for, beyond `npm run check` and `npm test`:
 *
 *     npm run affected                   the changes since this branch left main, committed or not
 *     npm run affected -- --since REF    the changes since it left another branch or commit
 *     npm run affected -- --list         only names the suites
 */
import { execFileSync, spawnSync } from 'node:child_process'
import { parseArgs } from 'node:util'
import { affectedSuites } from './subjects.ts'
import { root } from './suites.ts'

const { values } = parseArgs({ options: { since: { type: 'string' }, list: { type: 'boolean', default: false } } })
const git = (...args: string[]) =>
  execFileSync('git', args, { cwd: root, encoding: 'utf8', stdio: ['ignore', 'pipe', 'inherit'] })

// On main itself, only the remote branch tells which commits are new.
const since = values.since ?? (git('branch', '--remotes', '--list', 'origin/main').trim() || 'main')
const changed = git('diff', '--name-only', '--no-renames', '-z', '--merge-base', since, '--')
const added = git('ls-files', '--others', '--exclude-standard', '-z')
const files = (changed + added).split('\0').filter(file => file !== '')
const suites = affectedSuites(files)

console.log(`Files changed since ${since}: ${files.length}. Further suites: ${suites.size}.`)
for (const [suite, file] of suites) console.log(`  ${suite.padEnd(24)} for ${file}`)
// Without a name, .ci/full would run every suite.
if (!values.list && suites.size > 0)
  process.exitCode = spawnSync('bash', ['.ci/full', ...suites.keys()], { cwd: root, stdio: 'inherit' }).status ?? 1
