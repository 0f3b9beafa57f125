/**
 * The package as somebody else gets it: packed, installed into empty projects, imported, required, compiled against, started,
 * and the examples run there.
 */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { cpSync, globSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { mustRun } from '../support/commands.ts'
import { bundlers, missing, noOldest, oldestNode, packIn, runtimeEnv, runtimes } from '../support/packed-package.ts'
import { startPostgres } from '../support/postgres.ts'
import { root } from '../support/source.ts'
import { type TempDir, tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'
import { skipWithout } from '../support/tools.ts'

/** Every codec, in memory: what is packed here goes through the thread. */
const useCodecs = `
  for (const codec of ['gzip', 'snappy', 'lz4', 'zstd']) {
    await broker.createTopic(codec, { configs: { 'compression.type': codec } })
    const done = await broker.produce(codec, { value: codec.repeat(1000) }).catch(error => error)
    if (done instanceof Error) console.log(done.message)
    else for await (const { value } of broker.read(codec)) console.log(String(value).slice(0, codec.length))
  }`
/** As `curl --http2` asks: with an offer to upgrade, which may be passed over. Not every Node lets a server do that. */
const offerHttp2 = `
  const headers = { connection: 'Upgrade, HTTP2-Settings', upgrade: 'h2c', 'http2-settings': 'AAMAAABkAAQAoAAAAAIAAAAA' }
  await new Promise((resolve, reject) => {
    const asked = request('http://' + broker.http + '/readyz', { headers, agent: false })
    asked.on('error', reject).on('response', ({ statusCode }) => {
      if (statusCode !== 200) console.log('HTTP', statusCode)
      asked.destroy()
      resolve()
    })
    asked.end()
  })`
/** The console's page and script, which the broker finds in the installed package. */
const askConsole = `
  for (const path of ['/', '/console/console.js']) {
    const response = await fetch('http://' + broker.http + path, { headers: { accept: 'text/html' } })
    const isText = response.headers.get('content-type').startsWith('text/')
    if ((await response.text()) === '' || !response.ok || !isText) console.log('no console at', path)
  }`
const programs = {
  'import.mjs': `import { request } from 'node:http'
    import { startBroker } from 'tidelog'
    const broker = await startBroker({ http: true, text: true })
    ${offerHttp2}
    ${askConsole}
    ${useCodecs}
    await broker.close()`,
  'require.cjs': `const { startBroker } = require('tidelog')
    if (typeof require('tidelog/testing').startCluster !== 'function') throw new Error('no startCluster')
    if (typeof require('tidelog/queue').connect !== 'function') throw new Error('no connect')
    if (typeof require('tidelog/kafka').connect !== 'function') throw new Error('no Kafka client')
    startBroker({ http: true }).then(async broker => { ${askConsole}
      ${useCodecs}
      await broker.close() })`,
}
const consumers = join(import.meta.dirname, 'consumers')
/** The number of visits in `consumers/tour.cjs`. */
const tourLength = 7
/** Where nothing else is said Jest and Vitest give a test five seconds, and a machine that has much to do may need more. */
const patience = '--testTimeout=60000'
const examples = [
  ['node-test', 'test'],
  ['jest', 'test', '--', patience],
  ['vitest', 'test', '--', patience, '--hookTimeout=60000'],
  ['closed', 'test'],
  ['cluster', 'test'],
  ['exactly-once', 'test'],
  ['table', 'test'],
  ['avro', 'test'],
  ['sql', 'test'],
  ['mail', 'test'],
  ['reminders', 'test'],
  ['parent', 'test'],
  ['log', 'start'],
] as const
const everyCodec = ['gzip', 'snappy', 'lz4', 'zstd']

describe('the npm package', () => {
  let dir: TempDir
  let tarball: string
  /** An empty project, until the package is in it. */
  let project: string

  /** What the examples need, installed once into `project`. */
  let runners: Promise<string | null> | null = null
  function missingRunners(): Promise<string | null> {
    const names = [...examples.map(([name]) => name), 'outbox']
    runners ??= missing(
      project,
      tarball,
      ...new Set(names.flatMap(name => dependenciesOf(join(root, 'examples', name)))),
    )
    return runners
  }

  /** The project `oldest`, with the package and that Node. */
  let oldest: Promise<string | null> | null = null
  function missingOldest(): Promise<string | null> {
    oldest ??= missing(newProject('oldest'), tarball, `oldest@${oldestNode}`)
    return oldest
  }

  /** A folder in `project` with the programs of `consumers/`. */
  function withConsumers(name: string): string {
    const cwd = join(project, name)
    cpSync(consumers, cwd, { recursive: true })
    writeFileSync(join(cwd, 'package.json'), '{ "private": true }')
    return cwd
  }

  function newProject(name: string): string {
    const cwd = join(dir.path, name)
    mkdirSync(cwd)
    writeFileSync(join(cwd, 'package.json'), '{ "private": true, "type": "module" }')
    for (const [file, text] of Object.entries(programs)) writeFileSync(join(cwd, file), text)
    return cwd
  }

  before(async () => {
    dir = await tempDir()
    project = newProject('project')
    tarball = await packIn(dir.path)
  })
  after(() => dir[Symbol.asyncDispose]())

  it('is under 2.5 MiB, contains no tests or simulators, and depends on no Node binary', async () => {
    assert.ok(readFileSync(tarball).length < 2.5 * 2 ** 20, 'small')
    const files = (await mustRun({ cwd: dir.path }, 'tar', 'tzf', tarball)).trim().split('\n')
    for (const needed of ['index.d.ts', 'compute-worker.js']) assert.ok(files.includes(`package/dist/${needed}`))
    for (const name of ['fetch-threads', 'crc32c'])
      assert.ok(files.includes(`package/src/platform/native/${name}.c`), 'what is compiled where it runs')
    const strangers = files.filter(file => /\.test\.|\/testing\/|\/sim\/|(?<!\.d)\.ts$/.test(file))
    assert.deepEqual(strangers, [])
    const manifest = JSON.parse(await mustRun({ cwd: dir.path }, 'tar', 'xzOf', tarball, 'package/package.json')) as {
      readonly dependencies: object
    }
    assert.ok(!('optionalDependencies' in manifest))
    assert.deepEqual(
      Object.keys(manifest.dependencies).filter(name => name.startsWith('node-')),
      ['node-api-headers'],
    )
  })

  it('works with `import`, with `require` and as a command in an empty project', async t => {
    const why = await missing(project, tarball)
    if (why !== null) return t.skip(why)
    for (const file of Object.keys(programs)) {
      const output = await mustRun({ cwd: project }, process.execPath, file)
      assert.deepEqual(output.trim().split('\n'), everyCodec, file)
    }
    const { version } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as { version: string }
    const told = await mustRun({ cwd: project }, 'npx', '--no-install', 'tidelog', '--version')
    assert.equal(told.split('\n')[0], version)
    await startsAndStops(process.execPath, project)
  })

  it('has clients that work as ES modules and as CommonJS, and load no broker code', async t => {
    const why = await missing(project, tarball)
    if (why !== null) return t.skip(why)
    const output = await mustRun({ cwd: withConsumers('clients') }, process.execPath, 'clients.cjs')
    assert.deepEqual(output.trim().split('\n'), [
      'queue.js: hello',
      'queue.cjs: hello',
      'kafka.js: hello',
      'kafka.cjs: hello',
    ])
  })

  const noAddOns = process.platform === 'linux' ? skipWithout('cc') : 'needs Linux'
  it('compiles its add-ons where it is installed, and uses them', { skip: noAddOns }, async t => {
    const why = await missing(project, tarball)
    if (why !== null) return t.skip(why)
    await using tidelog = await Tidelog.start({
      under: [process.execPath],
      program: join(project, 'node_modules', 'tidelog', 'bin', 'tidelog.cjs'),
      dataDir: join(dir.path, 'data'),
      env: { XDG_CACHE_HOME: join(dir.path, 'cache') },
    })
    await tidelog.logs(/native add-ons in use: [^;]*fetch threads/)
  })

  it('has type declarations that compile without @types/node or special compiler options', async t => {
    const cwd = newProject('types')
    const why = await missing(cwd, tarball)
    if (why !== null) return t.skip(why)
    writeFileSync(
      join(cwd, 'use.ts'),
      `import { type EmbeddedBroker, openLog, startBroker } from 'tidelog'
       import { startCluster, type TestCluster } from 'tidelog/testing'
       import { connect, type Queue } from 'tidelog/queue'
       import { connect as connectKafka, type Topic } from 'tidelog/kafka'
       const mail: Queue<{ to: string }> = await connect('http://localhost:8080').queue<{ to: string }>('mail')
       mail.work(job => job.value.to.length)
       // @ts-expect-error: the value of a job has the type of its queue.
       await mail.add({ value: 5 })
       const orders: Topic<{ total: number }> = connectKafka('localhost:9092').topic<{ total: number }>('orders')
       orders.consume(({ value }) => value?.total.toFixed(), { group: 'billing' })
       // @ts-expect-error: the value of a record has the type of its topic.
       await orders.produce({ value: 5 })
       const lines: Queue<string> = await (await startBroker()).queue('lines', { codec: 'string' })
       const cluster: TestCluster = await startCluster({ brokers: 3 })
       const writer: number = await cluster.writerOf('t', 0)
       await cluster.broker(writer).produce('t', { value: 'x' })
       // @ts-expect-error: what one of several holds is not exchanged.
       await cluster.broker(writer).reset()
       const broker: EmbeddedBroker = await startBroker({ http: true })
       for await (const { offset, value } of broker.read('t')) {
         const text: string | undefined = value?.toString('utf8')
         // @ts-expect-error: it is a number, not just anything.
         const wrong: string = offset
       }
       await (await openLog('.')).close()`,
    )
    await compiles(cwd, { module: 'nodenext', target: 'es2022', strict: true, skipLibCheck: false })
  })

  it('works when bundled by esbuild or webpack, or else says to mark it as external', async t => {
    const cwd = newProject('bundlers')
    const why = await missing(cwd, tarball, ...bundlers)
    if (why !== null) return t.skip(why)
    cpSync(join(consumers, 'bundlers.mjs'), join(cwd, 'bundlers.mjs'))
    await mustRun({ cwd }, process.execPath, 'bundlers.mjs', join(dir.path, 'deployed'))
  })

  it("infers the type of a queue's jobs from a zod codec under TypeScript's `strict`", async t => {
    const cwd = newProject('zod')
    const why = await missing(cwd, tarball, 'zod@4.6.7')
    if (why !== null) return t.skip(why)
    writeFileSync(
      join(cwd, 'use.ts'),
      `import { type Codec, type QueueOptions, startBroker } from 'tidelog'
       import { connect } from 'tidelog/queue'
       import { z } from 'zod'
       const { queue } = connect((await startBroker({ http: true })).http)
       const Mail = z.object({ to: z.string() })
       type Mail = z.infer<typeof Mail>
       const parse = (bytes: Buffer) => Mail.parse(JSON.parse(String(bytes)))
       declare const typed: Codec<Mail>
       declare const options: QueueOptions<Mail>
       ${[
         "queue('t', { codec: { encode: JSON.stringify, decode: parse } })",
         "queue('t', { codec: { encode: mail => JSON.stringify(mail), decode: bytes => parse(bytes) } })",
         "queue('t', { codec: { decode: bytes => parse(bytes), encode: mail => mail.to } })",
         "queue('t', { codec: z.codec(z.custom<Buffer>(), Mail, { decode: parse, encode: ({ to }) => Buffer.from(to) }) })",
         "queue<Mail>('t', { codec: { encode: mail => mail.to, decode: bytes => parse(bytes) } })",
         "queue('t', { codec: typed })",
         "queue('t', options)",
         "queue('t', { schema: Mail })",
         "queue('t', { codec: { encode: async (mail: Mail) => mail.to, decode: async bytes => parse(bytes) } })",
       ]
         .map(
           open => `for (const job of await (await ${open}).take()) {
             job.value.to.length
             // @ts-expect-error: the value is not any.
             job.value.from
           }`,
         )
         .join('\n')}`,
    )
    await compiles(cwd, { module: 'nodenext', target: 'es2022', strict: true, skipLibCheck: true })
  })

  it('runs under the oldest supported version of Node', { skip: noOldest }, async t => {
    const cwd = join(dir.path, 'oldest')
    const why = await missingOldest()
    if (why !== null) return t.skip(why)
    const node = join(cwd, 'node_modules', 'oldest', 'bin', 'node')
    for (const file of Object.keys(programs)) {
      assert.deepEqual((await mustRun({ cwd }, node, file)).trim().split('\n'), everyCodec, file)
    }
    await startsAndStops(node, cwd)
  })

  it('runs without its optional dependencies, and says which package snappy and lz4 need', async t => {
    const cwd = newProject('bare')
    const why = await missing(cwd, tarball, '--omit=optional')
    if (why !== null) return t.skip(why)
    const [gzip, snappy, lz4, zstd] = (await mustRun({ cwd }, process.execPath, 'import.mjs')).trim().split('\n')
    assert.deepEqual([gzip, zstd], ['gzip', 'zstd'])
    assert.match(snappy ?? '', /snappy is not installed for .*; install the package snappy on this machine/)
    assert.match(lz4 ?? '', /lz4 is not installed for .*; install the package lz4-napi on this machine/)
    await startsAndStops(process.execPath, cwd)
  })

  it('runs the examples, which compile against its types', async t => {
    const why = await missingRunners()
    if (why !== null) return t.skip(why)
    for (const [name, script, ...more] of examples) {
      const cwd = join(project, name)
      cpSync(join(root, 'examples', name), cwd, { recursive: true })
      const output = await mustRun({ cwd }, 'npm', 'run', '--loglevel=error', script, ...more)
      const sources = globSync('*.test.*', { cwd }).map(file => readFileSync(join(cwd, file), 'utf8'))
      const passed = new RegExp(`(?:pass|Tests:?)\\s+${sources.join('').match(/^ *(?:it|test)\(/gm)?.length}\\b`)
      assert.match(output, script === 'start' ? /mailed 3 of offsets 0 to 2/ : passed)
      if (name === 'jest') {
        const vitest = ['vitest', 'run', '--globals', patience, '--hookTimeout=60000']
        assert.match(await mustRun({ cwd }, 'npx', '--no-install', ...vitest), /Tests\s+3 passed/)
        continue
      }
      // The types of other packages are looked at by what the program uses of them.
      await compiles(cwd, { module: 'nodenext', target: 'es2024', lib: ['es2024', 'esnext'], skipLibCheck: true })
    }
  })

  it('runs the outbox example with PostgreSQL', { skip: skipWithout('psql') }, async t => {
    const why = await missingRunners()
    if (why !== null) return t.skip(why)
    const cwd = join(project, 'outbox')
    cpSync(join(root, 'examples', 'outbox'), cwd, { recursive: true })
    await using postgres = await startPostgres()
    const env = { DATABASE_URL: `postgres://postgres@127.0.0.1:${postgres.port}/postgres` }
    assert.match(await mustRun({ cwd, env }, 'npm', 'run', '--loglevel=error', 'test'), /pass 3/)
    await compiles(cwd, { module: 'nodenext', target: 'es2024', lib: ['es2024', 'esnext'], skipLibCheck: true })
  })

  const underFakes = {
    'node:test': { words: ['--test-reporter=spec', 'fakes.node.mjs'], passed: `pass ${tourLength}` },
    Jest: { words: ['../node_modules/jest/bin/jest.js', patience, 'fakes.jest'], passed: `${tourLength} passed` },
    // Only in threads does Vitest fake process.nextTick, for which it has one more test.
    Vitest: {
      words: ['../node_modules/vitest/vitest.mjs', 'run', '--pool=threads', patience, 'fakes.vitest'],
      passed: `${tourLength + 1} passed`,
    },
  }
  for (const [runner, { words, passed }] of Object.entries(underFakes)) {
    it(`works under the fake timers of ${runner}, whenever they are turned on`, async t => {
      const why = await missingRunners()
      if (why !== null) return t.skip(why)
      const cwd = withConsumers('fakes')
      for (const FAKES_FROM of ['import', 'start', 'running']) {
        const output = await mustRun({ cwd, env: { FAKES_FROM } }, process.execPath, ...words)
        assert.ok(output.includes(passed), `from ${FAKES_FROM}: ${output}`)
      }
    })
  }

  for (const [name, { version, words }] of Object.entries(runtimes)) {
    it(`runs under ${name}, in memory and with a data directory`, async t => {
      const home = newProject(name)
      const why = (await missingRunners()) ?? (await missing(home, `${name}@${version}`))
      if (why !== null) return t.skip(why)
      const env = runtimeEnv(home)
      const program = join(home, 'node_modules', '.bin', name)
      const output = await mustRun({ cwd: withConsumers('runtimes'), env }, program, ...words, 'runtime.mjs')
      assert.equal(output.match(/^done: /gm)?.length, tourLength, output)
    })
  }

  it('has a `start:windows` script that needs no POSIX shell', async () => {
    const cwd = join(dir.path, 'checkout')
    const { scripts } = JSON.parse(readFileSync(join(cwd, 'package.json'), 'utf8')) as {
      scripts: Record<string, string>
    }
    // Plain words mean the same in cmd.exe.
    assert.match(scripts['start:windows'] ?? '', /^node(?: [\w./]+)+$/)
    const help = await mustRun({ cwd }, 'npm', 'run', '--loglevel=error', 'start:windows', '--', '--help')
    assert.match(help, /Usage: tidelog start/)
  })
})

/** As its manifest pins them, but for the package itself. */
function dependenciesOf(example: string): string[] {
  const { dependencies = {}, devDependencies = {} } = JSON.parse(
    readFileSync(join(example, 'package.json'), 'utf8'),
  ) as Partial<Record<'dependencies' | 'devDependencies', Record<string, string>>>
  return Object.entries({ ...dependencies, ...devDependencies }).flatMap(([name, version]) =>
    name === 'tidelog' ? [] : `${name}@${version}`,
  )
}

async function compiles(cwd: string, options: Readonly<Record<string, unknown>>): Promise<void> {
  const compilerOptions = { ...options, noEmit: true, allowImportingTsExtensions: true }
  writeFileSync(join(cwd, 'tsconfig.json'), JSON.stringify({ compilerOptions, include: ['*.ts'] }))
  await mustRun({ cwd }, process.execPath, join(root, 'node_modules', 'typescript', 'bin', 'tsc'))
}

/** The command of an installed package runs a broker, and ends it in order. */
async function startsAndStops(node: string, project: string): Promise<void> {
  const bin = join(project, 'node_modules', 'tidelog', 'bin', 'tidelog.cjs')
  const doors = ['--port', '0', '--text-port', 'off', '--http-port', 'off']
  const broker = spawn(node, [bin, 'start', ...doors, '--data-dir', join(project, 'data')])
  const ended = new Promise<number | null>(resolve => broker.once('exit', resolve))
  const output: string[] = []
  broker.stderr.on('data', chunk => output.push(String(chunk)))
  try {
    const ready = new Promise<string>(resolve => broker.stdout.once('data', chunk => resolve(String(chunk))))
    const line = await Promise.race([ready, ended.then(code => `ended with ${code}: ${output.join('')}`)])
    assert.match(line, /^tidelog ready kafka=localhost:\d+ data=/)
    broker.kill('SIGTERM')
    assert.equal(await ended, 0, output.join(''))
  } finally {
    broker.kill('SIGKILL')
  }
}
