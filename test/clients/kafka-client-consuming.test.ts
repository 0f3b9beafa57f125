/** The consumers of `tidelog/kafka` with real processes: brokers that restart, and consumers that are killed or denied. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { it } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from '../../src/kafka.ts'
import { Machines } from '../support/machines.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'
import { eventually, slowestMsMax, within } from '../support/waiting.ts'

const hangMs = 60_000
const numbers = (count: number) => Array.from({ length: count }, (_, at) => at)

/** A process that runs `code`, which has the topic `t`. */
function program(address: string, code: string) {
  const imports = `import { connect } from '${import.meta.resolve('../../src/kafka.ts')}'; import fs from 'node:fs'`
  const source = `${imports}; const kafka = connect('${address}'); const t = kafka.topic('t'); ${code}`
  const child = spawn(process.execPath, ['--input-type=module', '-e', source], { stdio: ['ignore', 'ignore', 'pipe'] })
  let stderr = ''
  child.stderr.on('data', text => (stderr += text))
  const ended = once(child, 'close').then(([code]) => ({ code, stderr }))
  return { child, ended, [Symbol.asyncDispose]: async () => void (child.kill('SIGKILL') && (await ended)) }
}

// tulios/kafkajs#1439, tulios/kafkajs#1513
it('two consumers go on within seconds through a rolling restart, and get each record in order', async () => {
  await using dir = await tempDir()
  await using cluster = await Machines.start({ dir: dir.path, canBeCut: false })
  await cluster.whole(hangMs)
  const errors: { code?: string }[] = []
  await using kafka = connect(cluster.address, { onError: error => errors.push(error as object) })
  await kafka.createTopic('t', { partitions: 6 })
  const topic = kafka.topic<number>('t')
  const seen = numbers(6).map(() => new Set<number | null>())
  const consumers = numbers(2).map(() =>
    topic.consume(({ partition, value }) => seen[partition]?.add(value), { group: 'g' }),
  )
  await eventually(hangMs, 'an even assignment', () => consumers.every(({ status }) => status.partitions.length === 3))
  let rounds = 0
  const round = async () => {
    await topic.produce(numbers(6).map(partition => ({ partition, value: rounds })))
    await eventually(slowestMsMax, `round ${rounds}`, () => seen.every(values => values.has(rounds)))
    rounds++
  }
  const during = async (step: Promise<unknown>) => {
    const isOver = step.then(() => true)
    while (!(await Promise.race([isOver, sleep(20, false)]))) await round()
    await round()
  }
  for (const node of cluster.nodes) {
    await during(node.process.stop())
    await during(node.start().then(() => cluster.whole(hangMs)))
  }
  for (const values of seen) assert.deepEqual([...values], numbers(rounds))
  assert.deepEqual(
    errors.filter(({ code }) => code !== 'UNREACHABLE'),
    [],
  )
  assert.deepEqual(
    consumers.map(({ status }) => status.state),
    ['consuming', 'consuming'],
  )
})

it('a consumer that is killed again and again skips no record, and its successors keep its commits', async () => {
  await using dir = await tempDir()
  await using broker = await Tidelog.start({ dataDir: join(dir.path, 'data') })
  await using kafka = connect(broker.address)
  await kafka.createTopic('t', { partitions: 3 })
  const count = 3000
  await kafka.topic('t').produce(numbers(count).map(value => ({ key: `k${value % 50}`, value })))
  const file = join(dir.path, 'handled')
  const handled = () => readFileSync(file, 'utf8').split('\n').slice(0, -1).map(Number)
  writeFileSync(file, '')
  // A static member takes over at once. The record at `stuck` never ends, while later ones do.
  const consumer = (stuck: number) =>
    program(
      broker.address,
      `const consumer = t.consume(async ({ value, partition, offset }) => {
        while (value === ${stuck}) {
          await new Promise(resolve => setTimeout(resolve, 50))
          const { committed } = consumer.status.partitions[partition]
          if (committed >= offset) process.kill(process.pid, 'SIGKILL')
        }
        await new Promise(resolve => setTimeout(resolve, value % 7))
        fs.appendFileSync(${JSON.stringify(file)}, value + '\\n')
      }, { group: 'g', instanceId: 'a', concurrency: 10 })
      process.once('SIGTERM', () => kafka.close())`,
    )
  for (const stuck of [500, 1400, 2300]) {
    await using killed = consumer(stuck)
    assert.deepEqual(await within(hangMs, 'the kill', killed.ended), { code: null, stderr: '' })
    assert.ok(!handled().includes(stuck) && handled().some(value => value > stuck))
  }
  await using last = consumer(-1)
  await eventually(hangMs, 'all records', () => new Set(handled()).size === count)
  last.child.kill('SIGTERM')
  assert.deepEqual(await within(hangMs, 'the exit', last.ended), { code: 0, stderr: '' })
  assert.ok(handled().length < 1.5 * count, `${handled().length} handlers have run`)
})

it('a consumer that cannot go on ends its process, unless it has an onError', async () => {
  await using dir = await tempDir()
  await using broker = await Tidelog.start({ dataDir: dir.path })
  const refused = `group: 'g', sessionTimeoutMs: 100`
  await using plain = program(broker.address, `t.consume(() => {}, { ${refused} })`)
  await using listening = program(
    broker.address,
    `t.consume(() => {}, { ${refused}, onError: e => console.error(e.code) })`,
  )
  const [died, told] = await within(hangMs, 'the exits', Promise.all([plain.ended, listening.ended]))
  assert.deepEqual([died.code, told.code], [1, 0])
  assert.match(died.stderr, /INVALID_SESSION_TIMEOUT/)
  assert.match(told.stderr, /^REFUSED$/m)
})
