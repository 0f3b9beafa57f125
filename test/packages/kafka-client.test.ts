/** `tidelog/kafka` in each runtime and from bundles, with TLS, SCRAM, a group, and the four codecs to and from librdkafka. */
import assert from 'node:assert/strict'
import { cpSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { promisify } from 'node:util'
import { type EmbeddedBroker, startBroker } from '../../src/index.ts'
import { mustRun } from '../support/commands.ts'
import { kcat, withoutKcat } from '../support/kcat.ts'
import { bundlers, missing, noOldest, oldestNode, packIn, runtimeEnv, runtimes } from '../support/packed-package.ts'
import { type TempDir, tempDir } from '../support/temp-dir.ts'

const user = 'ada'
const password = 'open sesame'
const codecs = ['gzip', 'snappy', 'lz4', 'zstd']
/** Longer than a block of snappy or LZ4. */
const text = Array.from({ length: 3000 }, (_, i) => `order ${i} was paid and has been shipped`).join()
/** The topics refuse the text unless it is compressed. */
const configs = { 'max.message.bytes': Math.floor(text.length / 2) }
const entries = {
  'app.mjs': "import { connect } from 'tidelog/kafka'\nimport tour from './kafka-tour.cjs'\ntour(connect)",
  'app.cjs': "require('./kafka-tour.cjs')(require('tidelog/kafka').connect)",
}

describe('the installed tidelog/kafka', { skip: noOldest || withoutKcat }, () => {
  let dir: TempDir
  let broker: EmbeddedBroker
  /** Why the tests are skipped, or null. */
  let why: string | null
  /** `project` has the package, and `tools` has the runtimes and bundlers. */
  const pathOf = (...names: string[]) => join(dir.path, ...names)
  const toolOf = (path: string) => pathOf('tools', 'node_modules', path)

  before(async () => {
    dir = await tempDir()
    broker = await startBroker({ tls: true, users: { [user]: password } })
    writeFileSync(pathOf('ca.pem'), broker.tlsFor().ca ?? '')
    const project = pathOf('project')
    const tools = pathOf('tools')
    for (const cwd of [project, tools]) {
      mkdirSync(cwd)
      writeFileSync(join(cwd, 'package.json'), '{ "private": true }')
    }
    cpSync(join(import.meta.dirname, 'consumers', 'kafka-tour.cjs'), join(project, 'kafka-tour.cjs'))
    for (const [file, code] of Object.entries(entries)) writeFileSync(join(project, file), code)
    const others = Object.entries(runtimes).map(([name, { version }]) => `${name}@${version}`)
    why =
      (await missing(project, await packIn(dir.path), '--ignore-scripts')) ??
      (await missing(tools, `oldest@${oldestNode}`, ...others, ...bundlers))
  })
  after(async () => {
    await broker.close()
    await dir[Symbol.asyncDispose]()
  })

  async function withKcat(words: readonly string[], input = ''): Promise<string> {
    const settings = [
      'security.protocol=SASL_SSL',
      `ssl.ca.location=${pathOf('ca.pem')}`,
      'sasl.mechanism=SCRAM-SHA-512',
    ]
    const login = [...settings, `sasl.username=${user}`, `sasl.password=${password}`].flatMap(setting => [
      '-X',
      setting,
    ])
    const { code, stdout, stderr } = await kcat(broker.bootstrap, [...login, ...words], { input })
    assert.equal(code, 0, stderr)
    return stdout
  }

  let tours = 0
  async function completesTour(cwd: string, program: string, ...words: string[]): Promise<void> {
    const name = `tour-${++tours}`
    for (const codec of codecs) {
      await broker.createTopic(`${name}.${codec}`, { configs })
      await withKcat(['-P', '-t', `${name}.${codec}`, '-z', codec], text)
    }
    // In a file, because the text is too long for a variable of the environment.
    const login = { user, password, tls: broker.tlsFor() }
    writeFileSync(pathOf('tour.json'), JSON.stringify({ address: broker.bootstrap, login, name, text }))
    const env = { ...runtimeEnv(pathOf('tools')), TOUR: pathOf('tour.json') }
    assert.equal(await mustRun({ cwd, env, timeoutMs: 60_000 }, program, ...words), 'handled 8\n')
    for (const codec of codecs)
      assert.ok((await withKcat(['-C', '-t', `${name}.${codec}`, '-o', '1', '-c', '1'])) === `${name} ${text}\n`, codec)
    await broker.waitForLag(name, 0)
  }

  const programs: Record<string, () => [program: string, ...words: string[]]> = {
    'this Node': () => [process.execPath],
    'the oldest supported Node': () => [toolOf('oldest/bin/node')],
    Bun: () => [toolOf('.bin/bun'), ...runtimes.bun.words],
    Deno: () => [toolOf('.bin/deno'), ...runtimes.deno.words],
  }
  for (const [runtime, wordsOf] of Object.entries(programs)) {
    it(`works under ${runtime} without install scripts, imported and required, and lets the program end`, async t => {
      if (why !== null) return t.skip(why)
      for (const file of Object.keys(entries)) await completesTour(pathOf('project'), ...wordsOf(), file)
    })
  }

  it('works as CommonJS in a loader that cannot require an ES module', async t => {
    if (why !== null) return t.skip(why)
    await completesTour(pathOf('project'), process.execPath, '--no-experimental-require-module', 'app.cjs')
  })

  /** Each returns its warnings and errors. */
  const load = (name: string) => createRequire(pathOf('tools', 'package.json'))(name)
  const builds = {
    async esbuild(entry: string, folder: string, file: string): Promise<unknown[]> {
      const format = file.endsWith('.mjs') ? 'esm' : 'cjs'
      const outfile = join(folder, file)
      const options = { entryPoints: [entry], bundle: true, platform: 'node', format, outfile }
      return (await load('esbuild').build(options)).warnings
    },
    async webpack(entry: string, path: string, filename: string): Promise<unknown[]> {
      const module = filename.endsWith('.mjs')
      const options = { mode: 'production', target: 'node22', entry, experiments: { outputModule: module } }
      const { compilation } = await promisify(load('webpack'))({ ...options, output: { path, filename, module } })
      return [...compilation.errors, ...compilation.warnings].map(String)
    },
  }
  for (const [bundler, build] of Object.entries(builds)) {
    for (const file of Object.keys(entries)) {
      it(`works from the one file that ${bundler} makes of ${file}, in a folder without packages`, async t => {
        if (why !== null) return t.skip(why)
        const cwd = pathOf(`${bundler}-${file}`)
        assert.deepEqual(await build(pathOf('project', file), cwd, file), [])
        assert.deepEqual(readdirSync(cwd), [file])
        await completesTour(cwd, process.execPath, file)
      })
    }
  }
})
