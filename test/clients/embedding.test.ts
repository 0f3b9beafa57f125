/** Brokers inside a program, as its clients and its process see them. */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { after, before, describe, it } from 'node:test'
import { pathToFileURL } from 'node:url'
import { Consumer, Producer, stringDeserializers, stringSerializers } from '@platformatic/kafka'
import kafkajs from 'kafkajs'
import { type EmbeddedBroker, startBroker } from '../../src/index.ts'
import { blocksOf } from '../operations/page.ts'
import { root } from '../support/source.ts'
import { tempDir } from '../support/temp-dir.ts'
import { eventually, within } from '../support/waiting.ts'

const index = pathToFileURL(join(root, 'src', 'index.ts')).href
const client = pathToFileURL(join(root, 'src', 'kafka.ts')).href
const testing = pathToFileURL(join(root, 'src', 'testing.ts')).href

/** What a program prints that ends by itself. */
function run(program: string): string {
  const args = ['--input-type=module', '--eval', `import { openLog, startBroker } from '${index}'\n${program}`]
  const { status, stdout, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8', timeout: 50_000 })
  assert.equal(status, 0, stderr)
  return stdout + stderr
}

describe('a program with embedded brokers', () => {
  it('runs fifty brokers at once without any output from them, and exits when they are closed', () => {
    const output = run(`
      const brokers = await Promise.all(Array.from({ length: 50 }, () => startBroker()))
      await Promise.all(brokers.map(async (broker, i) => {
        await broker.createTopic('t', { partitions: 3 })
        await broker.produce('t', [{ key: 'a', value: String(i) }, { key: 'b', value: 'x' }])
        const values = []
        for await (const { key, value } of broker.read('t')) if (String(key) === 'a') values.push(Number(value))
        if (values.length !== 1 || values[0] !== i) throw new Error('broker ' + i + ' has ' + values)
      }))
      const ports = new Set(brokers.map(broker => broker.bootstrap))
      await Promise.all(brokers.map(broker => broker.close()))
      console.log(ports.size, process.memoryUsage.rss() < 1024 * 1024 * 1024)`)
    assert.equal(output, '50 true\n')
  })

  it('exits as soon as its embedded log is closed', () => {
    const output = run(`
      import { mkdtempSync, rmSync } from 'node:fs'
      import { tmpdir } from 'node:os'
      const dir = mkdtempSync(tmpdir() + '/tidelog-log-')
      for (const expected of [null, 1]) {
        await using log = await openLog(dir)
        const cursor = log.cursor('c')
        if ((await cursor.position()) !== expected) throw new Error('the cursor is elsewhere')
        await log.append('x')
        await cursor.save(1)
      }
      rmSync(dir, { recursive: true })
      console.log('done')`)
    assert.equal(output, 'done\n')
  })

  it('loses no acknowledged record in its directory when it is killed without closing the broker', () => {
    const output = run(`
      import { mkdtempSync, rmSync } from 'node:fs'
      import { tmpdir } from 'node:os'
      import { spawnSync } from 'node:child_process'
      const dir = mkdtempSync(tmpdir() + '/tidelog-dir-')
      const program = \`
        import { startBroker } from '${index}'
        const broker = await startBroker({ storage: { dir: '\${dir}' } })
        await broker.createTopic('t')
        await broker.produce('t', { value: 'acknowledged' })
        process.kill(process.pid, 'SIGKILL')\`
      spawnSync(process.execPath, ['--input-type=module', '--eval', program])
      await using broker = await startBroker({ storage: { dir } })
      for await (const { value } of broker.read('t')) console.log(String(value))
      rmSync(dir, { recursive: true })`)
    assert.equal(output, 'acknowledged\n')
  })
})

describe('the text and HTTP listeners of an embedded broker', () => {
  it('open if configured, stay open through `reset()`, and close with the broker', async () => {
    await using broker = await startBroker({ text: true, http: true })
    const [host = '', port] = (broker.text ?? '').split(':')
    const socket = connect(Number(port), host)
    const lines = createInterface({ input: socket })[Symbol.asyncIterator]()
    const say = async (line: string) => {
      socket.write(`${line}\n`)
      return (await lines.next()).value
    }
    const topics = async () => {
      const answer = await fetch(`http://${broker.http}/api/v1/topics`)
      return ((await answer.json()) as { topics: { name: string }[] }).topics.map(({ name }) => name)
    }
    assert.equal(await say('REGISTER logs'), 'OK')
    assert.equal(await say('PUT logs hello'), 'OK')
    assert.deepEqual(await topics(), ['logs'])
    const kept = await broker.snapshot()
    await broker.reset()
    assert.equal(await say('GET logs'), 'ERR unknown topic logs')
    assert.deepEqual(await topics(), [])
    await broker.reset(kept)
    assert.equal(await say('GET logs'), 'OK hello')
    const ended = new Promise(resolve => socket.once('close', resolve))
    await broker.close()
    await ended
    await assert.rejects(fetch(`http://${broker.http}/livez`))
  })
})

describe('the documentation', () => {
  it('docs/embedding.md: with the examples of users and injected faults, a producer succeeds after one retry', () => {
    const fragments = blocksOf('docs/embedding.md').filter(({ text }) => !text.startsWith('import '))
    const output = run(`import { Kafka } from '${import.meta.resolve('kafkajs')}'
      ${fragments.map(({ text }) => text).join('')}
      const producer = kafka.producer()
      await producer.connect()
      await producer.send({ topic: 'orders', messages: [{ value: 'x' }] })
      await producer.disconnect()
      console.log(broker.calls.filter(({ api }) => api === 'Produce').length, 'attempts')`)
    assert.match(output, /^2 attempts$/m)
  })

  it('docs/embedding.md: the hot reload example keeps one broker, and only the newest handler gets jobs', async () => {
    await using dir = await tempDir()
    const recipe = blocksOf('docs/embedding.md').find(({ text }) => text.includes('globalThis'))?.text ?? ''
    const file = join(dir.path, 'app.mts')
    writeFileSync(file, recipe.replace("'tidelog'", `'${index}'`).replace("'sent'", 'import.meta.url.at(-1)'))
    const output = run(`process.chdir(${JSON.stringify(dir.path)})
      const load = version => import('${pathToFileURL(file)}?' + version)
      await Promise.all([load(1), load(2)])
      await load(3)
      const mail = await (await globalThis.broker).queue('mail')
      await mail.add([{ value: 'a' }, { value: 'a' }])
      await mail.idle()
      await (await globalThis.broker).close()`)
    assert.equal(output.trim(), '3 a\n3 a')
  })

  const outputs = {
    'clock.advance': /^How was it\?\n$/,
    openLog: /^0 something happened\n$/,
    '.topic(': /^ada \{ amount: 3 \}\n$/,
    '.queue(': /^sent Welcome!\n$/,
    startBroker: /^\d 0 ada \{"amount":3\}\n$/,
    startCluster: /^before\nafter\n$/,
  }
  for (const page of ['docs/embedding.md', 'README.md', 'docs/getting-started.md']) {
    const blocks = [...readFileSync(join(root, page), 'utf8').matchAll(/```ts\n([\s\S]*?)```/g)]
    const programs = blocks.map(([, text = '']) => text).filter(text => /from 'tidelog(?:\/testing)?'/.test(text))
    for (const [i, program] of programs.entries()) {
      if (program.includes('globalThis')) continue
      it(`${page}: example program ${i + 1} runs as written`, async () => {
        await using dir = await tempDir()
        const source = program
          .replace("'tidelog'", `'${index}'`)
          .replace("'tidelog/testing'", `'${testing}'`)
          .replace("'tidelog/kafka'", `'${client}'`)
        const args = ['--input-type=module', '--eval', source]
        const options = { cwd: dir.path, encoding: 'utf8', timeout: 50_000 } as const
        const { status, stdout, stderr } = spawnSync(process.execPath, args, options)
        assert.equal(status, 0, stderr)
        const [, output] = Object.entries(outputs).find(([name]) => program.includes(name)) ?? []
        assert.match(stdout, output as RegExp)
      })
    }
  }
})

describe('clients of a broker that is reset', () => {
  let broker: EmbeddedBroker
  before(async () => {
    broker = await startBroker()
  })
  after(() => broker.close())

  it('kafkajs keeps producing and consuming in its group', async t => {
    const kafka = new kafkajs.Kafka({ brokers: [broker.bootstrap], logLevel: kafkajs.logLevel.NOTHING })
    const producer = kafka.producer({ createPartitioner: kafkajs.Partitioners.DefaultPartitioner, idempotent: true })
    const consumer = kafka.consumer({ groupId: 'kafkajs', maxWaitTimeInMs: 100, retry: { retries: 20 } })
    t.after(() => Promise.all([producer.disconnect(), consumer.disconnect()]))
    const received: string[] = []
    await Promise.all([producer.connect(), consumer.connect(), broker.createTopic('t')])
    await consumer.subscribe({ topics: ['t'], fromBeginning: true })
    await consumer.run({ eachMessage: async ({ message }) => void received.push(String(message.value)) })
    const send = (value: string) => producer.send({ topic: 't', messages: [{ key: 'k', value }] })
    await send('before')
    await eventually(30_000, 'the first record', () => received.includes('before'))
    const kept = await broker.snapshot()
    await send('forgotten')
    for (const value of ['after one reset', 'after another']) {
      await broker.reset(kept)
      await send(value)
      await eventually(30_000, `the record ${value}`, () => received.includes(value))
    }
    const stored = []
    for await (const record of broker.read('t')) stored.push(String(record.value))
    assert.deepEqual(stored, ['before', 'after another'])
  })

  it('a kafkajs consumer disconnects without waiting out the maximum wait of its fetch', async () => {
    await broker.reset()
    await broker.createTopic('t')
    const kafka = new kafkajs.Kafka({ brokers: [broker.bootstrap], logLevel: kafkajs.logLevel.NOTHING })
    const consumer = kafka.consumer({ groupId: 'idle', maxWaitTimeInMs: 20_000 })
    await consumer.connect()
    await consumer.subscribe({ topics: ['t'] })
    await consumer.run({ eachMessage: async () => {} })
    for (const state of ['as it was', 'reset']) {
      if (state === 'reset') await broker.reset()
      const fetches = () => broker.calls.filter(({ api }) => api === 'Fetch').length
      const before = fetches()
      await eventually(30_000, `a fetch of a broker ${state}`, () => fetches() > before)
    }
    await within(15_000, 'the end of the consumer', consumer.disconnect())
  })

  it('@platformatic/kafka keeps producing and consuming', async t => {
    await broker.reset()
    await broker.createTopic('t')
    const connection = { clientId: 'platformatic', bootstrapBrokers: [broker.bootstrap], retries: 20, retryDelay: 50 }
    const producer = new Producer({ ...connection, serializers: stringSerializers })
    const consumer = new Consumer({
      ...connection,
      groupId: 'platformatic',
      deserializers: stringDeserializers,
      maxWaitTime: 100,
    })
    // One that is closed while it joins again emits this. Without a listener that throws within `close`, which then never returns.
    consumer.on('error', () => undefined)
    const received: string[] = []
    const stream = await consumer.consume({ topics: ['t'], mode: 'earliest', autocommit: true })
    t.after(async () => {
      await stream.close()
      await Promise.all([producer.close(), consumer.close()])
    })
    stream.on('data', ({ value }) => void received.push(value ?? ''))
    const send = (value: string) => producer.send({ messages: [{ topic: 't', value }] })
    await send('before')
    await eventually(30_000, 'the first record', () => received.includes('before'))
    const kept = await broker.snapshot()
    await broker.reset(kept)
    await send('after')
    await eventually(30_000, 'the record behind the reset', () => received.includes('after'))
  })
})
