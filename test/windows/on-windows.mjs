// The tests that `wine.test.ts` runs with Node's Windows build, in a project that has the package and npm.
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import * as fs from 'node:fs'
import { Agent, createServer, get } from 'node:http'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { text } from 'node:stream/consumers'
import { afterEach, it } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { startBroker } from 'tidelog'

assert.equal(process.platform, 'win32')
const project = import.meta.dirname
const installed = join(project, 'node_modules/tidelog')
const tidelog = join(installed, 'bin/tidelog.cjs')
const npm = join(project, 'node_modules/npm/bin/npm-cli.js')
const work = fs.mkdtempSync(join(tmpdir(), 'Zoë (潮) #1 50% '))
process.env.PATH = `${dirname(process.execPath)};${process.env.PATH}`
process.env.npm_config_update_notifier = 'false'

const cleanups = []
afterEach(async () => {
  for (const cleanup of cleanups.splice(0).reverse()) await cleanup()
})

function node(args, { input = '', cwd = work, env } = {}) {
  const child = spawn(process.execPath, args, { cwd, env: { ...process.env, ...env } })
  const ended = once(child, 'close').then(([code]) => code)
  const program = { child, ended, stdout: '', stderr: '', kill: () => child.kill() && ended }
  if (input !== null) child.stdin.end(input)
  for (const name of ['stdout', 'stderr']) child[name].setEncoding('utf8').on('data', more => (program[name] += more))
  cleanups.push(program.kill)
  return program
}

async function outputOf(args, options) {
  const program = node(args, options)
  assert.equal(await program.ended, 0, program.stdout + program.stderr)
  return program.stdout
}

async function until(isDone) {
  for (const endMs = Date.now() + 90_000; !(await isDone()); await sleep(100))
    assert.ok(Date.now() < endMs, `${isDone}`)
}

async function serve(args, options) {
  const program = node(args, options)
  await until(() => / ready /.test(program.stdout) || program.child.exitCode !== null)
  assert.equal(program.child.exitCode, null, program.stderr)
  return program
}

async function embedded(name, topicConfigs) {
  const intervals = ['log.segment.delete.delay.ms', 'log.retention.check.interval.ms', 'log.cleaner.backoff.ms']
  const configs = Object.fromEntries(intervals.map(interval => [interval, 200]))
  const broker = await startBroker({ storage: { dir: join(work, name) }, configs })
  cleanups.push(() => broker.close())
  if (topicConfigs) await broker.createTopic('t', { configs: { 'segment.bytes': 1 << 20, ...topicConfigs } })
  return broker
}

async function fill(broker, count) {
  for (let i = 0; i < count; i++) await broker.produce('t', { key: 'k', value: `${i}`.padEnd(400_000) })
}

const valuesOf = broker => Array.fromAsync(broker.read('t'), ({ value }) => Number(String(value)))
const lines = Array.from({ length: 2000 }, (_, i) => `${i}\n`).join('')
/** The global `fetch` cannot connect under Wine 8. */
const page = async url => text((await once(get(url, { agent: new Agent() }), 'response'))[0])

it('runs the examples of the README and of Getting started', async () => {
  const pages = ['README.md', 'docs/getting-started.md'].map(name => fs.readFileSync(join(installed, name), 'utf8'))
  const examples = pages.join('').matchAll(/```ts\n(.*?)```/gs)
  let output = ''
  for (const [, code] of examples) {
    // Node 22 has no `await using`.
    const closes = [...code.matchAll(/await using (\w+)/g)].map(([, name]) => `await ${name}.close()\n`).reverse()
    fs.writeFileSync('example.mts', code.replaceAll('await using', 'const') + closes.join(''))
    output += await outputOf(['example.mts'], { cwd: project })
  }
  assert.match(output, /ada .*sent Welcome!.*before\nafter/s)
})

it('starts with `npm start` in a checkout, and passes on flags and the exit code', async () => {
  const options = { cwd: installed }
  for (const name of ['node_modules/.bin', 'src']) fs.mkdirSync(join(installed, name), { recursive: true })
  await outputOf(['scripts/prepare.cjs'], options)
  assert.match(await outputOf([npm, 'start', '--', '--help'], options), /Usage: tidelog start/)
  const refused = node([npm, 'start', '--', '--port', 'no number'], options)
  assert.equal(await refused.ended, 78, refused.stderr)
  assert.match(refused.stderr, /no number/)
})

it('keeps its records through a kill, and locks a data directory with a long path', async () => {
  const start = [tidelog, 'start', '--data-dir', join('long'.repeat(40), 'path'.repeat(40))]
  const first = await serve(start)
  await outputOf([tidelog, 'produce', 't', '--create', '--compression', 'gzip'], { input: lines })
  assert.match(await page('http://127.0.0.1:8080/metrics'), /^tidelog_/m)
  const second = node([...start, '--port', '0'])
  assert.equal(await second.ended, 78)
  assert.match(second.stderr, new RegExp(`process ${first.child.pid} uses it`))
  assert.doesNotMatch(first.stderr, /cannot be locked/)
  await first.kill()
  await serve(start)
  assert.equal(await outputOf([tidelog, 'consume', 't']), lines)
})

it('leaves port 8080 to an application', async () => {
  const application = createServer((_, response) => response.end('mine')).listen(8080, '0.0.0.0')
  cleanups.push(() => application.close())
  await serve([tidelog, 'start'])
  assert.equal(await page('http://127.0.0.1:8080/'), 'mine')
})

it('waits for a file that another program has open', async () => {
  const broker = await embedded('held', {})
  await broker.snapshot()
  await broker.createTopic('another')
  const path = join(work, 'held/metadata')
  const held = fs.openSync(path)
  const closed = broker.close()
  await until(() => fs.existsSync(`${path}.tmp`))
  await sleep(500)
  fs.closeSync(held)
  await closed
  assert.ok(!fs.existsSync(`${path}.tmp`))
})

it('deletes segments that were read, and then their topic', async () => {
  const broker = await embedded('retention', { 'retention.bytes': 3 << 20 })
  const topics = join(work, 'retention/topics')
  const hasFirst = () => fs.readdirSync(topics, { recursive: true }).some(name => /0{20}/.test(name))
  await fill(broker, 6)
  await until(hasFirst)
  assert.equal((await valuesOf(broker)).length, 6)
  await fill(broker, 10)
  await until(() => !hasFirst())
  await broker.deleteTopic('t')
  await until(() => fs.readdirSync(topics).length === 0)
})

it('compacts, backs up, and restores into a folder that Explorer has shown', async () => {
  const broker = await embedded('compaction', { 'cleanup.policy': 'compact' })
  await fill(broker, 12)
  await until(async () => (await valuesOf(broker)).length <= 7)
  await outputOf([tidelog, 'backup', 'backups', '--brokers', broker.bootstrap])
  fs.mkdirSync(join(work, 'restored'))
  fs.writeFileSync(join(work, 'restored/desktop.ini'), '')
  await outputOf([tidelog, 'restore', 'backups', '--data-dir', 'restored'])
  assert.equal((await valuesOf(await embedded('restored'))).at(-1), 11)
})

it('refuses a journal store on a drive that does not exist', async () => {
  const refused = node([tidelog, 'start', '--stateless', '--store', 'store', '--journal-store', 'Q:\\journal'])
  assert.equal(await refused.ended, 78, refused.stderr)
  assert.match(refused.stderr, /Q:\\ does not exist/)
})

it('runs a credential_process whose path is quoted', async () => {
  const keys = { Version: 1, AccessKeyId: 'from-the-program', SecretAccessKey: 'secret' }
  fs.writeFileSync(join(work, 'keys.cjs'), `console.log('${JSON.stringify(keys)}')`)
  fs.writeFileSync(join(work, 'credentials'), `[default]\ncredential_process = "${process.execPath}" keys.cjs\n`)
  const store = createServer().listen(9000, '127.0.0.1')
  cleanups.push(() => store.close())
  const url = 's3://bucket?endpoint=http://127.0.0.1:9000&region=here&credentials=file'
  const check = node([tidelog, 'store', 'check', url], { env: { AWS_SHARED_CREDENTIALS_FILE: 'credentials' } })
  const signed = once(store, 'request').then(([request]) => request.headers.authorization)
  assert.match(await Promise.race([signed, check.ended.then(() => check.stdout + check.stderr)]), /from-the-program/)
})

it('restarts a killed node of a local cluster, and stops the nodes gracefully', async () => {
  // A program cannot send Ctrl-C, so the supervisor raises it when it gets input.
  fs.writeFileSync(
    join(work, 'ctrl-c.cjs'),
    `process.send ?? process.stdin.on('data', () => process.emit('SIGINT', 'SIGINT'))`,
  )
  const cluster = await serve(['--require', './ctrl-c.cjs', tidelog, 'cluster', 'start', '--log-level', 'info'], {
    input: null,
  })
  process.kill(Number(/(\d+) +\S*node-2/.exec(cluster.stdout + cluster.stderr)[1]))
  await until(() => /node 2 now has the process/.test(cluster.stderr))
  await outputOf([tidelog, 'cluster', 'health', '--wait', '90s'])
  cluster.child.stdin.end('stop')
  assert.equal(await cluster.ended, 0)
  assert.equal(cluster.stderr.match(/\|.*\bstopped\b/g)?.length, 3, cluster.stderr)
})
