/** Long gets, whose answers are read to where they stay: against small servers that do one thing each. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { createServer, type RequestListener, type Server } from 'node:http'
import { createServer as createSecureServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { after, describe, it } from 'node:test'
import { getCACertificates, setDefaultCACertificates } from 'node:tls'
import { flattenRope } from '../../src/base/rope.ts'
import { openStore } from '../../src/platform/store/open.ts'
import { s3Environment } from '../support/s3-server.ts'
import { tempDir } from '../support/temp-dir.ts'
import { skipWithout } from '../support/tools.ts'

const object = Buffer.from(Array.from({ length: 3_000_000 }, (_, i) => (i * 31) % 251))
const pieces = [700_000, 1, 800_000]
const length = 1_500_001
const range = { from: 1000, length, pieces }
const wanted = object.subarray(1000, 1000 + length)

/** What an S3 server says of the range above. */
const head = { 'content-range': `bytes 1000-${999 + length}/${object.length}`, 'content-length': length }

async function storeAt(server: Server, scheme = 'http') {
  await new Promise<void>(resolve => server.listen(0, '127.0.0.1', resolve))
  const { port } = server.address() as AddressInfo
  const store = await openStore(`s3://tide?endpoint=${scheme}://127.0.0.1:${port}`, s3Environment)
  assert.ok(store !== null)
  after(async () => {
    await store.close()
    server.closeAllConnections()
    server.close()
  })
  return store
}

/** Counts connections and requests. */
function served(answer: RequestListener) {
  const counts = { connections: 0, requests: 0 }
  const server = createServer((request, response) => {
    counts.requests++
    answer(request, response)
  }).on('connection', () => counts.connections++)
  return { server, counts }
}

describe('a large read from S3', { timeout: 50_000 }, () => {
  it('fills reused buffers of the requested sizes, over one connection', async () => {
    const { server, counts } = served((_, response) => response.writeHead(206, head).end(wanted))
    const store = await storeAt(server)
    const memory = new Set<unknown>()
    for (let i = 0; i < 5; i++) {
      const got = await store.get('a', range)
      assert.equal(got.size, object.length)
      assert.deepEqual(
        got.bytes.chunks.map(chunk => chunk.length),
        pieces,
      )
      assert.ok(flattenRope(got.bytes).equals(wanted))
      for (const piece of got.memory ?? []) {
        memory.add(piece)
        piece.release()
      }
    }
    assert.equal(memory.size, pieces.length)
    assert.deepEqual(counts, { connections: 1, requests: 5 })
  })

  it('uses a new connection when the server has closed the idle one', async () => {
    const { server, counts } = served((_, response) => response.writeHead(206, head).end(wanted))
    const store = await storeAt(server)
    for (let i = 0; i < 3; i++) {
      assert.ok(flattenRope((await store.get('a', range)).bytes).equals(wanted))
      server.closeIdleConnections()
    }
    assert.equal(counts.requests, 3)
  })

  it('works with a server that sends chunked responses, which costs only one extra request', async () => {
    const { 'content-length': _, ...unsized } = head
    const { server, counts } = served((_, response) => {
      response.writeHead(206, unsized)
      response.write(wanted.subarray(0, 10))
      response.end(wanted.subarray(10))
    })
    const store = await storeAt(server)
    for (let i = 0; i < 4; i++) assert.ok(flattenRope((await store.get('a', range)).bytes).equals(wanted))
    assert.equal(counts.requests, 5)
  })

  it('fails with the error message of the store', async () => {
    const words = '<Error><Code>NoSuchKey</Code><Message>There is no such key.</Message></Error>'
    const { server } = served((_, response) => response.writeHead(404).end(words))
    await assert.rejects((await storeAt(server)).get('a', range), { code: 'STORE_MISSING', message: /no such key/ })
  })

  it('that is interrupted fails with STORE_UNKNOWN, and does not affect the next one', async () => {
    let isCut = true
    const { server } = served((_, response) => {
      response.writeHead(206, head)
      if (isCut) response.write(wanted.subarray(0, 900_000), () => response.destroy())
      else response.end(wanted)
    })
    const store = await storeAt(server)
    await assert.rejects(store.get('a', range), { code: 'STORE_UNKNOWN' })
    isCut = false
    assert.ok(flattenRope((await store.get('a', range)).bytes).equals(wanted))
  })

  it('works over TLS, and only with a trusted certificate', {
    skip: skipWithout('openssl'),
  }, async () => {
    await using dir = await tempDir()
    const keyPath = `${dir.path}/key`
    const certPath = `${dir.path}/cert`
    const about = ['-subj', '/CN=store', '-addext', 'subjectAltName=IP:127.0.0.1', '-days', '2']
    const kind = ['-x509', '-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:prime256v1', '-nodes']
    execFileSync('openssl', ['req', ...kind, '-keyout', keyPath, '-out', certPath, ...about], { stdio: 'ignore' })
    const [key, cert] = [keyPath, certPath].map(path => readFileSync(path, 'utf8'))
    const server = createSecureServer({ key, cert }, (_, response) => response.writeHead(206, head).end(wanted))
    const store = await storeAt(server, 'https')
    await assert.rejects(store.get('a', range), { code: 'STORE_UNFIT', message: /certificate is not trusted/ })
    const known = getCACertificates('default')
    setDefaultCACertificates([...known, cert as string])
    try {
      const got = await store.get('a', range)
      assert.ok(flattenRope(got.bytes).equals(wanted))
      assert.equal(got.memory?.length, pieces.length)
    } finally {
      setDefaultCACertificates(known)
    }
  })
})
