// Fills Node's compile cache after an install by loading the broker and the most used commands once. It covers both
// dist/, which `bin/tidelog` starts, and the sources, which tests run. This is optional: if it fails, the first start
// is only slower.
const module_ = require('node:module')
const { join } = require('node:path')

const root = join(__dirname, '..', '..')

async function warmUp() {
  if (Number(process.versions.node.split('.')[0]) < 24) return
  module_.enableCompileCache(join(root, 'node_modules', '.cache', 'tidelog'))
  await import('./warm-up.ts')
  await import('../../dist/warm-up.js')
  module_.flushCompileCache()
}

warmUp().catch(() => module_.flushCompileCache?.())
