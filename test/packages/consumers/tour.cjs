// What a test does with tidelog, for every runner and runtime. It uses no timer itself, so it ends only if the broker goes on.
'use strict'

const assert = require('node:assert/strict')
const { generateKeyPairSync, sign } = require('node:crypto')
const { mkdtempSync, rmSync, writeFileSync } = require('node:fs')
const { request: httpRequest } = require('node:http')
const { connect } = require('node:net')
const { tmpdir } = require('node:os')
const { join } = require('node:path')
const { pathToFileURL } = require('node:url')
const { Kafka, logLevel } = require('kafkajs')

/** Fakes are set to 2001 or left at 1970; this is later than both, and earlier than the real time. */
const year2020Ms = Date.UTC(2020, 0)

async function valuesOf(records) {
  const values = []
  for await (const { value } of records) values.push(String(value))
  return values
}

/** With `json`, it is a POST. */
function askHttp(address, path, json) {
  const post = json && { method: 'POST', headers: { 'content-type': 'application/json' } }
  return new Promise((resolve, reject) => {
    httpRequest(`http://${address}${path}`, { agent: false, ...post }, response => {
      let body = ''
      response.on('data', chunk => {
        body += chunk
      })
      response.on('end', () => resolve({ status: response.statusCode, body }))
    })
      .on('error', reject)
      .end(JSON.stringify(json))
  })
}

/** Sends bytes, and resolves with all that has arrived once it matches `until`. */
function exchange(address, bytes, until) {
  const [host, port] = address.split(':')
  return new Promise((resolve, reject) => {
    let received = ''
    const socket = connect({ host, port: Number(port) }, () => socket.write(bytes))
    socket.on('error', reject).on('close', () => reject(new Error(`closed after ${received}`)))
    socket.on('data', chunk => {
      received += chunk.toString('latin1')
      if (!until.test(received)) return
      resolve(received)
      socket.destroy()
    })
  })
}

/** The handshake, and one text frame with a mask of zeros. */
function webSocketBytes(address, line) {
  const headers = [`Host: ${address}`, 'Upgrade: websocket', 'Connection: Upgrade', 'Sec-WebSocket-Version: 13']
  const request = ['GET /text HTTP/1.1', ...headers, `Sec-WebSocket-Key: ${'A'.repeat(22)}==`, '', ''].join('\r\n')
  return Buffer.concat([Buffer.from(request), Buffer.of(0x81, 0x80 | line.length, 0, 0, 0, 0), Buffer.from(line)])
}

async function kafkaProduce(config, topic, value) {
  const producer = new Kafka({ logLevel: logLevel.NOTHING, ...config }).producer()
  await producer.connect()
  await producer.send({ topic, messages: [{ value, timestamp: String(year2020Ms) }] })
  await producer.disconnect()
}

async function inFolder(work) {
  const dir = mkdtempSync(join(tmpdir(), 'tidelog-tour-'))
  try {
    await work(dir)
  } finally {
    rmSync(dir, { recursive: true, force: true })
  }
}

async function useBroker(broker) {
  await broker.createTopic('orders')
  await broker.produce('orders', { value: 'own' })
  for await (const { timestampMs } of broker.read('orders')) assert.ok(timestampMs > year2020Ms, 'the real time')
  // The response comes only when a timer of the broker has fired.
  const delay = broker.faults.once('Produce', { delayMs: 5 })
  await kafkaProduce({ brokers: [broker.bootstrap] }, 'orders', 'kafka')
  assert.equal(delay.met, 1)
  await exchange(broker.text, 'PUT orders text\n', /^OK\n/)
  await exchange(broker.http, webSocketBytes(broker.http, 'PUT orders websocket'), /\r\n\r\n..OK/s)
  const written = ['own', 'kafka', 'text', 'websocket']
  assert.deepEqual(await valuesOf(broker.read('orders')), written)

  for (const path of ['/readyz', '/metrics']) assert.equal((await askHttp(broker.http, path)).status, 200, path)
  assert.match((await askHttp(broker.http, '/api/v1/topics')).body, /"orders"/)
  const registered = await askHttp(broker.http, '/subjects/s/versions', { schema: '"int"' })
  assert.equal(registered.body, '{"id":1,"guid":"ef524ea1-b91e-7317-3d93-8ade36c1db32"}\n')
  await broker.createTopic('avro')
  await broker.produce('avro', { value: Buffer.from('000000000154', 'hex') })
  assert.match((await askHttp(broker.http, '/api/v1/topics/avro/export')).body, /"json":"42"/)
  // It ends only if the monotonic clock goes on.
  await assert.rejects(broker.waitForLag('absent', 0, { timeoutMs: 20 }), { code: 'TIMED_OUT' })

  for (const codec of ['gzip', 'snappy', 'lz4', 'zstd']) {
    await broker.createTopic(codec, { configs: { 'compression.type': codec } })
    await broker.produce(codec, { value: codec.repeat(1000) })
    assert.deepEqual(await valuesOf(broker.read(codec)), [codec.repeat(1000)])
  }

  const snapshot = await broker.snapshot()
  await broker.produce('orders', { value: 'undone' })
  await broker.reset(snapshot)
  assert.deepEqual(await valuesOf(broker.read('orders')), written)
}

/** Each takes the package's exports, and a function that it calls once the broker runs. */
module.exports = {
  async 'a broker in memory'({ startBroker }, whenRunning) {
    const broker = await startBroker({ text: true, http: true })
    whenRunning()
    await useBroker(broker)
    await broker.close()
  },

  'a broker with a directory': ({ startBroker }, whenRunning) =>
    inFolder(async dir => {
      const broker = await startBroker({ storage: { dir }, text: true, http: true })
      whenRunning()
      await useBroker(broker)
      // Long enough for the writes that bypass the page cache.
      const large = Array.from({ length: 12 }, (_, index) => ({ value: String(index % 10).repeat(500_000) }))
      await broker.createTopic('large')
      await broker.produce('large', large)
      await broker.close()
      const again = await startBroker({ storage: { dir } })
      await assert.rejects(startBroker({ storage: { dir } }), { code: 'DATA_DIR_IN_USE' })
      assert.equal((await valuesOf(again.read('orders'))).length, 4)
      assert.ok((await valuesOf(again.read('large'))).join() === large.map(({ value }) => value).join())
      await again.close()
    }),

  async 'a broker with TLS and SASL'({ startBroker }, whenRunning) {
    const broker = await startBroker({ tls: true, users: { admin: 'open sesame' } })
    whenRunning()
    await broker.createTopic('orders')
    const sasl = { mechanism: 'scram-sha-512', username: 'admin', password: 'open sesame' }
    await kafkaProduce({ brokers: [broker.bootstrap], ssl: broker.tlsFor(), sasl }, 'orders', 'secret')
    assert.deepEqual(await valuesOf(broker.read('orders')), ['secret'])
    await broker.close()
  },

  // The library for tokens is loaded only here, and exists only as an ES module.
  'a broker with OAuth': ({ startBroker }, whenRunning) =>
    inFolder(async dir => {
      const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
      const keys = join(dir, 'keys.json')
      writeFileSync(keys, JSON.stringify({ keys: [publicKey.export({ format: 'jwk' })] }))
      const parts = [{ alg: 'ES256' }, { sub: 'admin', aud: 'tour', exp: 2 ** 33 }]
      const signed = parts.map(part => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.')
      const signature = sign('sha256', Buffer.from(signed), { key: privateKey, dsaEncoding: 'ieee-p1363' })
      const configs = {
        'sasl.oauthbearer.jwks.endpoint.url': pathToFileURL(keys).href,
        'sasl.oauthbearer.expected.audience': 'tour',
      }
      const broker = await startBroker({ users: { admin: 'open sesame' }, configs })
      whenRunning()
      await broker.createTopic('orders')
      const oauthBearerProvider = async () => ({ value: `${signed}.${signature.toString('base64url')}` })
      const sasl = { mechanism: 'oauthbearer', oauthBearerProvider }
      await kafkaProduce({ brokers: [broker.bootstrap], sasl }, 'orders', 'signed')
      assert.deepEqual(await valuesOf(broker.read('orders')), ['signed'])
      await broker.close()
    }),

  async 'a cluster whose leader is killed'({ startCluster }, whenRunning) {
    const cluster = await startCluster({ brokers: 3 })
    whenRunning()
    await cluster.createTopic('orders')
    await cluster.broker(1).produce('orders', { value: 'before' })
    const first = await cluster.writerOf('orders', 0)
    await cluster.kill(first)
    await cluster.broker(await cluster.writerOf('orders', 0)).produce('orders', { value: 'after' })
    await cluster.restart(first)
    assert.deepEqual(await valuesOf(cluster.broker(first).read('orders')), ['before', 'after'])
    await cluster.close()
  },

  async 'a job for tomorrow, and a nightly one'({ startBroker }, whenRunning) {
    const broker = await startBroker({ now: Date.now() })
    whenRunning()
    const queue = await broker.queue('mail')
    const values = []
    queue.work(job => values.push(job.value))
    await queue.add({ value: 'tomorrow' }, { at: new Date(Date.now() + 86_400_000) })
    await queue.idle()
    assert.equal(values.length, 0)
    await queue.schedule('digest', { cron: '0 3 * * *' }, { value: 'night' })
    await broker.clock.advance(2 * 86_400_000)
    assert.deepEqual([...new Set(values)].sort(), ['night', 'tomorrow'])
    await broker.close()
  },

  'a log': ({ openLog }, whenRunning) =>
    inFolder(async dir => {
      const log = await openLog(dir)
      whenRunning()
      await Promise.all([log.append('one'), log.append('two')])
      await log.cursor('mail').save(1)
      assert.deepEqual(await valuesOf(log.cursor('mail').read()), ['two'])
      await log.close()
    }),
}
