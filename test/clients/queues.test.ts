/** Queues over HTTP, the text protocol and `tidelog/queue`, with real sockets: access, limits, bad input and failures of nodes. */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { Agent, type IncomingMessage, request } from 'node:http'
import { connect as connectSocket } from 'node:net'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { json } from 'node:stream/consumers'
import { after, before, describe, it } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'
import { promisify } from 'node:util'
import { WebSocket } from 'ws'
import { type EmbeddedBroker, type Queue, startBroker } from '../../src/index.ts'
import { connect } from '../../src/queue.ts'
import { startCluster } from '../../src/testing.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { blocksOf, commandsOf } from '../operations/page.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { root } from '../support/source.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'

interface Response {
  readonly status: number | undefined
  readonly code?: string
  readonly message?: string
  readonly records?: readonly { readonly receipt?: string; readonly [field: string]: unknown }[]
  readonly results?: readonly { readonly code: string; readonly lockMs?: number }[]
}

interface PostOptions {
  readonly headers?: Readonly<Record<string, string>>
  readonly agent?: Agent | false
  readonly signal?: AbortSignal
  readonly method?: string
}

async function post(address: string | null, path: string, body: unknown, options: PostOptions = {}): Promise<Response> {
  const headers = { 'content-type': 'application/json', ...options.headers }
  const sent = request(`http://${address}/api/v1/${path}`, { method: 'POST', agent: false, ...options, headers })
  sent.end(typeof body === 'string' || Buffer.isBuffer(body) ? body : JSON.stringify(body))
  const [response] = (await once(sent, 'response')) as [IncomingMessage]
  sent.on('error', () => {})
  return { status: response.statusCode, ...((await json(response)) as object) }
}

function textClient({ text }: Pick<EmbeddedBroker, 'text'>) {
  const socket = connectSocket(Number(text?.split(':')[1]), '127.0.0.1')
  const lines = createInterface({ input: socket })[Symbol.asyncIterator]()
  const reply = async () => String((await lines.next()).value)
  const say = (command: string) => {
    socket.write(`${command}\n`)
    return reply()
  }
  return { socket, say, reply, [Symbol.dispose]: () => void socket.destroy() }
}

const outcome = ({ status, code }: Response) => [status, code]

async function countOf(broker: EmbeddedBroker, topic: string): Promise<number> {
  let count = 0
  for await (const _ of broker.read(topic)) count++
  return count
}

describe('queues over HTTP', () => {
  let broker: EmbeddedBroker
  const ask = (path: string, body: unknown, options?: PostOptions) => post(broker.http, path, body, options)
  before(async () => {
    broker = await startBroker({ http: true, text: true })
  })
  after(() => broker.close())

  it('produce, take and acknowledge text and binary records, with a result for each record', async () => {
    assert.deepEqual(await ask('groups/senders/setup', { topic: 'mail', lockMs: 60_000 }), { status: 200 })
    const records = [
      { key: 'ada', value: 'hello', headers: { trace: { base64: '/w==' } } },
      { value: { base64: '/wA' }, timestampMs: Date.now() - 5 },
    ]
    const produced = await ask('topics/mail/records', `\ufeff${JSON.stringify({ records })}\r\n`)
    assert.deepEqual(produced, { status: 200, records: [0, 1].map(offset => ({ partition: 0, offset })) })
    const { records: [first, second] = [] } = await ask('groups/senders/take', {
      topic: 'mail',
      max: 5,
      waitMs: 20_000,
    })
    assert.deepEqual(
      [first?.['key'], first?.['value'], first?.['headers'], first?.['deliveryCount'], first?.['lockMs']],
      ['ada', 'hello', [['trace', { base64: '/w==' }]], 1, 60_000],
    )
    assert.deepEqual([second?.['value'], second?.['timestampMs']], [{ base64: '/wA=' }, records[1]?.timestampMs])
    const acknowledgements = [
      { receipt: first?.receipt, type: 'accept' },
      { receipt: second?.receipt, type: 'renew' },
    ]
    const acknowledge = () => ask('groups/senders/acknowledge', { topic: 'mail', acknowledgements })
    assert.deepEqual(await acknowledge(), { status: 200, results: [{ code: 'OK' }, { code: 'OK', lockMs: 60_000 }] })
    const again = await acknowledge()
    assert.deepEqual(
      [...outcome(again), again.results?.map(({ code }) => code)],
      [409, 'LOCK_LOST', ['LOCK_LOST', 'OK']],
    )
  })

  it('refuse invalid input with its cause, and write none of it', async () => {
    await broker.createTopic('strict')
    const good = { value: 'x' }
    const bodies: readonly (readonly [unknown, number, RegExp])[] = [
      ['{', 400, /not JSON/],
      [Buffer.from('{"records":[]}', 'utf16le'), 400, /UTF-16/],
      [Buffer.from([0x22, 0xc3, 0x22]), 400, /not UTF-8/],
      [[], 400, /the body must be an object/],
      [{ records: [] }, 400, /records must be an array that is not empty/],
      [{ records: [good, { value: 'x', delay: 5 }] }, 400, /records\[1\] has no field 'delay'/],
      [{ records: [good, { value: { a: 1 } }] }, 400, /records\[1\]\.value must be a string/],
      [{ records: [good, { value: { base64: 'a!b?' } }] }, 400, /not valid base64/],
      [{ records: [good, { value: '\ud800' }] }, 400, /surrogate/],
      [{ records: [good, { value: 'x', partition: 1 }] }, 400, /no partition 1/],
      [{ records: [good, { value: 'x', delayMs: 5 }] }, 400, /tidelog\.share\.delay\.enable/],
      [{ records: [good, { value: 'x'.repeat(2 << 20) }] }, 413, /max\.message\.bytes/],
      [{ records: Array(10_001).fill(good) }, 413, /more than 10000 elements/],
      [`[${'[],'.repeat(150_000)}0]`, 413, /more than 200000 values/],
    ]
    for (const [body, status, message] of bodies) {
      const response = await ask('topics/strict/records', body)
      assert.equal(response.status, status, response.message)
      assert.match(response.message ?? '', message)
    }
    const guarded = [
      [{ origin: 'https://other.example' }, 403, 'FOREIGN_ORIGIN'],
      [{ 'sec-fetch-site': 'cross-site' }, 403, 'FOREIGN_ORIGIN'],
      [{ host: 'other.example' }, 403, 'FOREIGN_HOST'],
      [{ 'x-forwarded-for': '192.0.2.7' }, 403, 'WRITES_DISABLED'],
      [{ 'content-type': 'text/plain' }, 415, 'NOT_JSON'],
      [{ 'content-length': String(9 << 20) }, 413, 'BODY_TOO_LARGE'],
    ] as const
    for (const [headers, ...expected] of guarded) {
      assert.deepEqual(outcome(await ask('topics/strict/records', { records: [good] }, { headers })), expected)
    }
    const chunked = { headers: { 'transfer-encoding': 'chunked' } }
    assert.deepEqual(outcome(await ask('topics/strict/records', ' '.repeat((8 << 20) + 1), chunked)), [
      413,
      'BODY_TOO_LARGE',
    ])
    assert.deepEqual(outcome(await ask('topics/strict/records', {}, { method: 'PUT' })), [405, 'METHOD_NOT_ALLOWED'])
    assert.deepEqual(outcome(await ask('topics/none/records', { records: [good] })), [404, 'UNKNOWN_TOPIC'])
    assert.deepEqual(outcome(await ask('topics/%ff/records', { records: [good] })), [400, 'BAD_REQUEST'])
    assert.equal((await ask('topics/__consumer_offsets/records', { records: [good] })).records, undefined)
    const preflight = await fetch(`http://${broker.http}/api/v1/topics/strict/records`, { method: 'OPTIONS' })
    assert.deepEqual(
      [preflight.headers.get('allow'), preflight.headers.has('access-control-allow-origin')],
      ['GET, HEAD, POST, OPTIONS', false],
    )
    assert.equal(await countOf(broker, 'strict'), 0)
  })

  it('serve 300 waiting `take` requests at once, and give no job to a client that has disconnected', async () => {
    await using queue = await broker.queue('many', { codec: 'string' })
    const agent = new Agent({ keepAlive: true, maxFreeSockets: 300 })
    const take = (options: PostOptions) => ask('groups/many/take', { topic: 'many', waitMs: 30_000 }, options)
    const gone = new AbortController()
    const abandoned = take({ signal: gone.signal })
    const takes = []
    for (let count = 0; count < 300; count++) {
      await ask('groups/many/info', { topic: 'many' }, { agent })
      takes.push(take({ agent }))
    }
    gone.abort()
    await assert.rejects(abandoned)
    await ask('groups/many/info', { topic: 'many' })
    await queue.add(takes.map((_, index) => ({ value: String(index) })))
    const taken = (await Promise.all(takes)).flatMap(({ records = [] }) => records)
    assert.equal(new Set(taken.map(record => record['value'])).size, 300)
    agent.destroy()
  })

  it('refuse WebSocket queue commands that come through a proxy without authentication', async () => {
    await broker.queue('pages')
    const replies = []
    for (const headers of [{ origin: 'http://localhost:3000' }, { via: '1.1 proxy' }]) {
      const socket = new WebSocket(`ws://${broker.http}/text`, { headers })
      await once(socket, 'open')
      socket.send('TAKE pages readers')
      replies.push(String((await once(socket, 'message'))[0]))
      socket.terminate()
    }
    assert.match(replies.join('\n'), /^EMPTY\nERR without authentication/)
  })
})

describe('HTTP clients are subject to', () => {
  it('the same max.connections and request memory budget as Kafka clients', async () => {
    const configs = { 'max.connections': 2, 'tidelog.request.budget.bytes': 1 << 20 }
    await using broker = await startBroker({ http: true, configs })
    await broker.createTopic('big')
    const agents = [0, 1].map(() => new Agent({ keepAlive: true }))
    const records = Array(6).fill({ value: 'x'.repeat(500_000) })
    const sent = await Promise.all(agents.map(agent => post(broker.http, 'topics/big/records', { records }, { agent })))
    assert.deepEqual([sent.map(({ status }) => status), await countOf(broker, 'big')], [[200, 200], 12])
    const third = await post(broker.http, 'topics/big/records', { records: [{ value: 'x' }] })
    assert.deepEqual([third.status, third.message], [503, 'rejected a connection: max.connections is reached'])
    const metrics = await (await fetch(`http://${broker.http}/metrics`)).text()
    assert.match(metrics, /^tidelog_request_bytes 0$/m)
    for (const agent of agents) agent.destroy()
  })

  for (const upgrade of [true, false])
    it(`authentication and ACLs, over TLS, with upgrade: ${upgrade}`, async () => {
      await using broker = await startBroker({ http: true, tls: true, users: { admin: 'secret-a', app: 'secret-b' } })
      const as = (user: string, password: string) =>
        connect(`https://${broker.http}`, { user, password, tls: broker.tlsFor(), upgrade })
      const settings = { group: 'senders', attempts: 3, deadLetters: 'dlq.mail' }
      await using admin = as('admin', 'secret-a')
      await using app = as('app', 'secret-b')
      await using wrong = as('app', 'wrong')
      await using distrustful = connect(`https://${broker.http}`)
      await assert.rejects(wrong.queue('mail'), { code: 'REFUSED', message: /LOGIN_REQUIRED/ })
      await assert.rejects(distrustful.queue('mail'), { code: 'CONFIG', message: /certificate.*tls\.ca/ })
      await using withPath = connect(`https://${broker.http}`, { tls: { ca: 'ca.pem' } })
      await assert.rejects(withPath.queue('mail'), { code: 'CONFIG', message: /tls\.ca.*not its path/ })
      await assert.rejects(app.queue('mail'), /NOT_ALLOWED/)
      await admin.queue('mail', settings)

      await broker.addRule({ user: 'app', operations: 'write', topic: 'mail' })
      const producer = await app.queue('mail', { group: 'senders' })
      await producer.add({ value: 1 })
      await assert.rejects(producer.take(), /NOT_ALLOWED/)
      await assert.rejects(producer.info(), /NOT_ALLOWED/)
      await broker.addRule({ user: 'app', operations: 'read', topic: 'mail' })
      await broker.addRule({ user: 'app', operations: 'read', group: 'senders' })
      const [job] = await (await app.queue('mail', settings)).take({ waitMs: 20_000 })
      await job?.accept()
      assert.equal(job?.value, 1)
      await assert.rejects(
        app.queue('mail', { ...settings, attempts: 9 }),
        /share\.delivery\.count\.limit.*ALTER_CONFIGS/,
      )
    })

  it('quotas and --http-writes', async () => {
    await using dir = await tempDir()
    await using open = await Tidelog.start({ dataDir: dir.path, flags: ['--http-writes', 'any'], httpPort: 0 })
    const address = `127.0.0.1:${open.httpPort}`
    const headers = { 'x-forwarded-for': '192.0.2.7' }
    assert.equal((await post(address, 'groups/g/setup', { topic: 't' }, { headers })).status, 200)
    await using client = await KafkaClient.connect(open.port)
    const ops = [{ key: 'producer_byte_rate', value: 1_000, remove: false }]
    const entries = [{ entity: [{ entityType: 'user', entityName: null }], ops }]
    await client.call(apis.alterClientQuotas, 1, { entries, validateOnly: false })
    const produce = () => post(address, 'topics/t/records', { records: [{ value: 'x'.repeat(500_000) }] })
    assert.deepEqual([(await produce()).status, outcome(await produce())], [200, [429, 'TOO_MANY']])
  })
})

describe('the text protocol', () => {
  let broker: EmbeddedBroker
  before(async () => {
    broker = await startBroker({ text: true })
  })
  after(() => broker.close())

  it('delays, takes and acknowledges jobs on any connection, without moving the read position of GET', async () => {
    using client = textClient(broker)
    using other = textClient(broker)
    for (const command of ['REGISTER mail', 'LATER mail 86400000 tomorrow', 'LATER mail 20 two  words']) {
      assert.equal(await client.say(command), 'OK')
    }
    const take = async (count: number) => {
      const [, receipt] =
        new RegExp(`^OK (\\S+) ${count} two  words$`).exec(await client.say('TAKE mail senders 20000')) ?? []
      assert.ok(receipt !== undefined)
      return receipt
    }
    const first = await take(1)
    assert.equal(await other.say(`RENEW mail senders ${first}`), 'OK')
    assert.equal(await other.say(`RELEASE mail senders ${first} 10`), 'OK')
    const second = await take(2)
    assert.equal(await other.say(`REJECT mail senders ${first}`), 'ERR lock lost')
    assert.equal(await other.say(`ACCEPT mail senders ${second}`), 'OK')
    assert.equal(await client.say('TAKE mail senders'), 'EMPTY')
    assert.equal(await client.say('GET mail'), 'OK tomorrow')
  })

  it('explains what is wrong with an invalid queue command', async () => {
    using client = textClient(broker)
    await broker.createTopic('plain')
    await broker.produce('plain', { value: Buffer.from([0xff]) })
    await client.say('REGISTER timed')
    const replies = {
      'LATER plain 5 x': /^ERR .*tidelog\.share\.delay\.enable/,
      'LATER timed 999999999999 x': /^ERR .*retention\.ms/,
      'LATER timed -5 x': /^ERR LATER requires a delay/,
      'LATER timed 5': /^ERR LATER requires a payload/,
      'LATER none 5 x': /^ERR unknown topic none$/,
      'TAKE timed': /^ERR TAKE requires a group/,
      'TAKE timed g soon': /^ERR TAKE requires a group/,
      'TAKE __consumer_offsets g': /^ERR invalid topic name/,
      'ACCEPT timed g': /^ERR ACCEPT requires a group and a receipt/,
      'ACCEPT timed g nonsense': /^ERR .*receipt/,
      'TAKE plain g 20000': /^ERR value is not text/,
    }
    for (const [command, reply] of Object.entries(replies)) assert.match(await client.say(command), reply, command)
  })

  it('keeps a TAKE waiting after the client has half-closed, and ends waiting takes at shutdown', async () => {
    await using own = await startBroker({ text: true, http: true })
    const queue = await own.queue('mail', { codec: 'string' })
    using piped = textClient(own)
    piped.socket.end('TAKE mail mail 30000\n')
    await sleep(100)
    await queue.add({ value: 'late' })
    assert.match(await piped.reply(), /^OK \S+ 1 late$/)
    using waiting = textClient(own)
    const replies = [
      waiting.say('TAKE mail mail 30000'),
      post(own.http, 'groups/mail/take', { topic: 'mail', waitMs: 30_000 }),
    ]
    await post(own.http, 'groups/mail/info', { topic: 'mail' })
    await sleep(100)
    await own.close()
    assert.deepEqual(await Promise.all(replies), ['EMPTY', { status: 200, records: [] }])
  })
})

describe('the tidelog/queue client', () => {
  /** Adds and works while `disturb` runs. Every job whose add has resolved must be handled. */
  async function loseNothing(queue: Queue<number>, disturb: (progress: () => Promise<void>) => Promise<void>) {
    const handled = new Set<number>()
    const worker = queue.work(job => void handled.add(job.value), { concurrency: 10, onError: () => {} })
    let added = 0
    let isOver = false
    const adding = (async () => {
      for (; !isOver; await sleep(20)) {
        await queue.add([0, 1, 2].map(index => ({ key: `k${added + index}`, value: added + index })))
        added += 3
      }
    })()
    const until = async (count: number) => {
      while (handled.size < count) await Promise.race([sleep(10), worker.done, isOver ? sleep(10) : adding])
    }
    await disturb(() => until(added + 9))
    isOver = true
    await adding
    await until(added)
    await worker.stop()
    assert.deepEqual(
      [...handled].sort((a, b) => a - b),
      Array.from({ length: added }, (_, value) => value),
    )
  }

  for (const upgrade of [true, false])
    it(`outlasts a restart of its broker, with upgrade: ${upgrade}`, async () => {
      await using dir = await tempDir()
      let broker = await startBroker({ storage: { dir: dir.path }, http: true })
      const http = Number(broker.http?.split(':')[1])
      await using connection = connect(`http://127.0.0.1:${http}/`, { upgrade })
      await loseNothing(await connection.queue('jobs'), async progress => {
        await progress()
        await broker.close()
        broker = await startBroker({ storage: { dir: dir.path }, http })
        await progress()
      }).finally(() => broker.close())
    })

  for (const way of ['fails over between URLs', 'works in a test cluster']) {
    it(`${way}, and loses no job while each node is killed in turn`, async () => {
      await using cluster = await startCluster({ brokers: 3, http: true })
      await using connection = connect([1, 2, 3].map(id => cluster.broker(id).http as string))
      const open = way.includes('URLs') ? connection.queue : cluster.queue
      await loseNothing(await open<number>('jobs', { partitions: 3, lockMs: 1_000, attempts: 100 }), async progress => {
        for (const id of [1, 2, 3]) {
          await progress()
          await cluster.kill(id)
          await progress()
          await cluster.restart(id)
        }
      })
    })
  }

  it('refuses options that would expose a password, and omits the password from the error', () => {
    const wrong = [
      () => connect('http://app:hunter2@localhost:8080'),
      () => connect('http://a.example:8080', { user: 'app', password: 'hunter2' }),
      () => connect('ftp://app:hunter2@localhost'),
      () => connect([]),
    ]
    for (const call of wrong) assert.throws(call, { code: 'CONFIG', message: /^(?!.*hunter2)/ })
  })

  it('runs the first example of docs/queues.md, which must stay short', async () => {
    const page = readFileSync(join(root, 'docs/queues.md'), 'utf8')
    const [, code = '', printed] = /^# Queues\n\n```ts\n(.*?)```.*?prints `(.*?)`/s.exec(page) ?? []
    assert.ok(code.split('\n').filter(line => line !== '').length <= 10)
    assert.ok(page.split(/\s+/).length <= 2_000, 'details belong in the reference')
    await using dir = await tempDir()
    const file = join(dir.path, 'mail.mts')
    writeFileSync(file, code.replace("'tidelog'", `'${pathToFileURL(join(root, 'src/index.ts'))}'`))
    const { stdout, stderr } = await promisify(execFile)(process.execPath, [file])
    assert.equal(stdout, `${printed}\n`)
    assert.match(stderr, /job mail-0@0, attempt 1: Error: the mail server is down/)
  })

  it('runs the other examples of docs/queues.md as one program', async () => {
    await using broker = await startBroker({ http: true, users: { mailer: 'secret' } })
    const [, ...examples] = blocksOf('docs/queues.md').map(({ text }) => text)
    const program =
      `const [password, reminders, user, tomorrow] = ['secret', [{}], { id: 7 }, new Date(Date.now() + 864e5)]
      const { promise: sent, resolve: send } = Promise.withResolvers()
      const isAddress = () => true
      const [customerId, row] = ['c1', {}]
      ${examples.join('')}
      console.log((await sent).subject, (await mail.schedules()).length, reminder.state, isStored, pdf.path)`
        .replace('tidelog/queue', pathToFileURL(join(root, 'src/queue.ts')).href)
        .replaceAll(/https:[^']+/g, `http://${broker.http}`)
    const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module-typescript', '-e', program])
    assert.equal(stdout, 'Welcome 2 delayed true invoice.pdf\n')
  })

  it('runs the examples of docs/http.md', async () => {
    await using broker = await startBroker({ http: true })
    const session = commandsOf('docs/http.md')
    assert.ok(session.length > 0)
    for (const { command, output } of session) {
      const { stdout } = await promisify(execFile)('sh', ['-c', command.replace('localhost:8080', `${broker.http}`)])
      assert.equal(stdout.trim(), output?.trim())
    }
  })
})
