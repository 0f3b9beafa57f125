// Bundles programs that use the package, and runs them. The argument is a folder from which no package can be found.
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { basename, dirname, resolve } from 'node:path'
import { promisify } from 'node:util'
import { build } from 'esbuild'
import webpack from 'webpack'

writeFileSync('cluster.mjs', "import { startCluster } from 'tidelog/testing'; console.log(typeof startCluster)")
writeFileSync(
  'app.mjs',
  `import { startBroker } from 'tidelog'
   import { connect } from 'tidelog/queue'
   startBroker({ http: true }).then(async broker => {
     await broker.createTopic('t', { configs: { 'compression.type': 'lz4' } })
     const connection = connect(broker.http)
     const queue = await connection.queue('t')
     await queue.add({ value: 'works' })
     console.log((await queue.take({ waitMs: 30000 }))[0].value)
     await connection.close()
     await broker.close()
   })`,
)

function outputOf(file) {
  const { stdout, stderr } = spawnSync(process.execPath, [file], { encoding: 'utf8' })
  return stdout + stderr
}

async function withEsbuild(entry, format, options) {
  const outfile = format === 'esm' ? 'out/app.mjs' : 'out/app.cjs'
  await build({ entryPoints: [entry], bundle: true, platform: 'node', format, outfile, logLevel: 'error', ...options })
  return outputOf(outfile)
}

async function withWebpack(entry, options, file = resolve('out/app.cjs')) {
  const output = { path: dirname(file), filename: basename(file) }
  const stats = await promisify(webpack)({ mode: 'production', target: 'node', entry, output, ...options })
  assert.deepEqual([...stats.compilation.errors, ...stats.compilation.warnings], [])
  return outputOf(file)
}

const advice = /^\w*Error.*: The broker cannot run from a bundle: keep tidelog external/m
const onlyBroker = {
  name: 'only-broker',
  setup: ({ onResolve }) => onResolve({ filter: /^tidelog$/ }, () => ({ external: true })),
}
for (const format of ['esm', 'cjs']) {
  for (const entry of ['app.mjs', 'cluster.mjs', 'require.cjs']) assert.match(await withEsbuild(entry, format), advice)
  assert.equal(await withEsbuild('app.mjs', format, { plugins: [onlyBroker] }), 'works\n')
}
assert.equal(await withEsbuild('app.mjs', 'esm', { external: ['tidelog'] }), 'works\n')
assert.equal(await withWebpack('./app.mjs', { externals: { tidelog: 'commonjs tidelog' } }), 'works\n')
assert.equal(await withWebpack('./app.mjs'), 'works\n')
assert.equal(await withWebpack('./cluster.mjs'), 'function\n')
assert.match(await withWebpack('./cluster.mjs', {}, resolve(process.argv[2], 'app.cjs')), advice)
