// Preloaded into a broker: its worker threads die at their start while the file named by DYING_THREADS exists.
const { existsSync, readFileSync } = require('node:fs')
const { isMainThread } = require('node:worker_threads')

const file = process.env.DYING_THREADS
if (!isMainThread && existsSync(file)) {
  if (readFileSync(file, 'utf8') === 'exit') process.exit(3)
  throw new Error('no luck')
}
