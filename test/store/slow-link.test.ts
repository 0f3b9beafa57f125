/** A request to an S3 server fails after silence, never for its duration. Time is virtual; the sockets are real. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { describe, it, type TestContext } from 'node:test'
import { setImmediate as turn } from 'node:timers/promises'
import { BufferPool } from '../../src/base/buffer-pool.ts'
import { ropeOf } from '../../src/base/rope.ts'
import { ManualClock } from '../../src/io/testing/clock.ts'
import { withSecondAttempts } from '../../src/objects/hedged-requests.ts'
import { openStore } from '../../src/platform/store/open.ts'
import { s3Environment } from '../support/s3-server.ts'
import { put } from './contract.ts'

async function linked(t: TestContext) {
  const server = createServer().listen(0, '127.0.0.1')
  await once(server, 'listening')
  const clock = new ManualClock()
  const url = `s3://tide?endpoint=http://127.0.0.1:${(server.address() as AddressInfo).port}`
  const store = await openStore(url, s3Environment, { clock })
  assert.ok(store !== null)
  t.after(async () => {
    await store.close()
    server.closeAllConnections()
    server.close()
  })
  const nextRequest = () => once(server, 'request') as Promise<[IncomingMessage, ServerResponse]>
  return { store, clock, nextRequest }
}

/** The event loop polls its sockets between two turns. */
async function polled(): Promise<void> {
  for (let i = 0; i < 4; i++) await turn()
}

describe('the S3 client on a slow network', { timeout: 50_000 }, () => {
  it("does not reuse an upload's buffer while it is still sending, even after the server has responded", async t => {
    const { store, nextRequest } = await linked(t)
    const pool = new BufferPool(0)
    const buffer = pool.take(48 << 20)
    const small = pool.take(4096)
    for (const sent of [small, buffer]) {
      const putting = store.put('key', ropeOf(sent.bytes.fill(7)), 0, false)
      const [request, response] = await nextRequest()
      request.pause()
      response.writeHead(200, { 'content-length': 0 }).flushHeaders()
      assert.equal(await putting, 'stored')
      sent.release()
      if (sent === small) response.end()
    }
    assert.equal(pool.lentBytes, 48 << 20)
  })

  for (const [bytes, bytesPerSecond] of [
    [500_000, 16_000],
    [24 << 20, 100_000],
  ] as const) {
    it(`completes an upload of ${bytes} bytes at ${bytesPerSecond} bytes a second`, async t => {
      const { store, clock, nextRequest } = await linked(t)
      const receive = async () => {
        const [request, response] = await nextRequest()
        for await (const chunk of request) {
          clock.advance((chunk.length / bytesPerSecond) * 1000)
          await polled()
        }
        response.end()
      }
      const [outcome] = await Promise.all([put(store, 'a', ropeOf(Buffer.alloc(bytes))), receive()])
      assert.equal(outcome, 'stored')
    })
  }

  it('gives up an upload that the server has stopped reading', async t => {
    const { store, clock, nextRequest } = await linked(t)
    const failed = assert.rejects(put(store, 'a', ropeOf(Buffer.alloc(24 << 20))), { code: 'STORE_UNKNOWN' })
    await nextRequest()
    while (clock.pendingTimers > 0) await clock.run(130_000)
    await failed
  })

  it('repeats an upload that gets no response, and closes the first connection', async t => {
    const { store, clock, nextRequest } = await linked(t)
    const stored = put(withSecondAttempts(store, clock), 'a', ropeOf(Buffer.alloc(1_000_000)))
    const [first] = await nextRequest()
    await first.toArray()
    const closed = once(first.socket, 'close')
    const again = nextRequest()
    await clock.run(1000)
    const [second, response] = await again
    assert.equal(Buffer.concat(await second.toArray()).length, 1_000_000)
    response.end()
    assert.equal(await stored, 'stored')
    await closed
    assert.equal(clock.pendingTimers, 0)
  })

  for (const [name, range] of [
    ['a get', { from: 0, length: 1000 }],
    ['a get into pooled memory', { from: 0, length: 1000, pieces: [1000] }],
  ] as const) {
    const head = { 'content-range': 'bytes 0-999/1000', 'content-length': 1000 }

    it(`lets ${name} take minutes while bytes arrive`, async t => {
      const { store, clock, nextRequest } = await linked(t)
      const send = async () => {
        const [, response] = await nextRequest()
        response.writeHead(206, head)
        for (let i = 0; i < 50; i++) {
          await new Promise(resolve => response.write(Buffer.alloc(20), resolve))
          await polled()
          clock.advance(3_000)
        }
        response.end()
      }
      const [{ bytes }] = await Promise.all([store.get('a', range), send()])
      assert.equal(bytes.length, 1000)
    })

    it(`gives up ${name} after ten seconds of silence`, async t => {
      const { store, clock, nextRequest } = await linked(t)
      const failed = assert.rejects(store.get('a', range), { code: 'STORE_UNKNOWN', message: /silent for 10 s/ })
      const [, response] = await nextRequest()
      response.writeHead(206, head).write('x')
      while (clock.pendingTimers > 0) await clock.run(10_000)
      await failed
    })
  }
})
