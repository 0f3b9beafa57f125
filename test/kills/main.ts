/**
 * `npm run kills`: the tests of this folder. What else is given goes to Node's test runner.
 *
 *     npm run kills                    one node
 *     npm run kills -- --cluster       three
 *     npm run kills -- --elastic       a cluster that grows and shrinks
 *
 * Lives of a broker go to their files through io_uring and by threads in turns, unless `TEST_IO_URING` says `on` or `off`.
 */
import { spawnSync } from 'node:child_process'
import { globSync } from 'node:fs'
import { basename, join } from 'node:path'

/** Each has the files whose names begin with it; all other files are about one node. */
const suites = ['cluster', 'elastic', 'stateless']
const wanted = suites.find(suite => process.argv.includes(`--${suite}`))
const words = process.argv.slice(2).filter(word => word !== `--${wanted}`)
const files = globSync(join(import.meta.dirname, '*.test.ts')).filter(
  path => suites.find(suite => basename(path).startsWith(suite)) === wanted,
)
const args = ['--test', '--test-reporter=spec', ...words, ...files]
const env = { TEST_IO_URING: 'turns', ...process.env }
const { status, signal } = spawnSync(process.execPath, args, { stdio: 'inherit', env })
process.exitCode = status ?? (signal === null ? 1 : 128)
