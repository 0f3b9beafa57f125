/**
 * Every test file ends by itself, or keeps its suite waiting for some minutes only, and fails. Loaded into the runner and, by that, into
 * each file. A file whose tests are over and whose process goes on (a timer, a socket, a server that nobody closed) says itself what
 * keeps it. One that does not come to that, in a loop without a pause, is ended by the runner.
 */
const { subscribe } = require('node:diagnostics_channel')
const { basename, dirname, resolve } = require('node:path')
const { isMainThread } = require('node:worker_threads')

/** By folder; with the rest of its suite it is less than `.ci/run` gives that. Package managers take minutes on a slow machine. */
const minutesMax = {
  'any-language': 14,
  applications: 14,
  clients: 8,
  image: 19,
  packages: 19,
  'power-cuts': 14,
  operations: 8,
  'other-stores': 9,
  kubernetes: 14,
  degraded: 14,
  producers: 14,
  schemas: 14,
  site: 9,
  tables: 14,
  windows: 14,
  store: 1,
}
const minutesMaxElsewhere = 4
const limitMsOf = file =>
  Number(process.env.TEST_FILE_MS_MAX ?? (minutesMax[basename(dirname(file))] ?? minutesMaxElsewhere) * 60_000)
/** How much later the runner ends a file that has not said anything. */
const silenceMs = 10_000

// Threads of a test file are loaded with it, too.
if (process.env.NODE_TEST_CONTEXT !== undefined && isMainThread) {
  setTimeout(() => {
    process.stderr.write(`${process.argv[1]} does not end; it has ${process.getActiveResourcesInfo().join(', ')}\n`)
    process.exit(1)
  }, limitMsOf(process.argv[1])).unref()
} else if (isMainThread) {
  subscribe('child_process', ({ process: child }) => {
    child.once('spawn', () => endInTime(child))
  })
}

function endInTime(child) {
  const file = resolve(child.spawnargs.at(-1))
  const limitMs = limitMsOf(file)
  const timer = setTimeout(() => {
    process.stderr.write(`${basename(file)} stood still, and was killed\n`)
    child.kill('SIGKILL')
  }, limitMs + Math.min(limitMs, silenceMs))
  child.once('exit', () => clearTimeout(timer))
}
