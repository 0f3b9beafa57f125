/**
 * `npm run kills`: the tests of this folder. What else is given goes to Node's test runner.
 *
 *     npm run kills                    one node
 *     npm run kills -- --cluster       three
 *
 * Lives of a broker go to their files through io_uring and by threads in turns, unless `TEST_IO_URING` says `on` or `off`.
 */
import { spawnSync } from 'node:child_process'
import { globSync } from 'node:fs'
import { basename, join } from 'node:path'

const isCluster = process.argv.includes('--cluster')
const words = process.argv.slice(2).filter(word => word !== '--cluster')
const files = globSync(join(import.meta.dirname, '*.test.ts')).filter(
  path => basename(path).startsWith('cluster') === isCluster,
)
const args = ['--test', '--test-reporter=spec', ...words, ...files]
const env = { TEST_IO_URING: 'turns', ...process.env }
const { status, signal } = spawnSync(process.execPath, args, { stdio: 'inherit', env })
process.exitCode = status ?? (signal === null ? 1 : 128)
