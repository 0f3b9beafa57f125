import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { type TestContext, test } from 'node:test'
import { Prng } from '../../base/prng.ts'
import { type Rope, ropeFrom } from '../../base/rope.ts'
import { nextIteration } from '../../platform/real-time.ts'
import { ResponseOutbox } from './outbox.ts'

async function connected(t: TestContext) {
  // The server's socket never reads, so only a write can notice a reset.
  const server = createServer({ pauseOnConnect: true }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const client = connect((server.address() as AddressInfo).port, '127.0.0.1')
  const [socket] = (await once(server, 'connection')) as [Socket]
  server.close()
  for (const one of [client, socket]) t.after(() => void one.destroy())
  for (const one of [client, socket]) one.on('error', () => undefined)
  const done: [Rope, boolean][] = []
  return {
    client,
    socket,
    done,
    outbox: new ResponseOutbox<Rope>(socket, (response, isSent) => done.push([response, isSent])),
  }
}

test('a client that reads late gets every byte in order, and no memory is reused before the kernel has it', async t => {
  const { client, socket } = await connected(t)
  const random = new Prng(1)
  const source = random.bytes(100_000)
  const expected: Buffer[] = []
  let added = 0
  let sent = 0
  const outbox = new ResponseOutbox<Rope>(socket, (response, isSent) => {
    if (isSent) sent++
    for (const chunk of response.chunks) chunk.fill(0)
  })
  const addSome = async () => {
    do {
      const pieces = Array.from({ length: random.between(1, 4) }, () => source.subarray(random.between(70_000, 99_999)))
      expected.push(...pieces)
      outbox.add(ropeFrom(pieces.map(piece => Buffer.from(piece))))
      added++
    } while (random.chance(0.5))
    await nextIteration()
  }
  while (socket.writableLength === 0) await addSome()
  assert.ok(sent < added)
  const received: Buffer[] = []
  client.on('data', chunk => received.push(chunk))
  for (let i = 0; i < 50; i++) await addSome()
  socket.end()
  await once(client, 'end')
  assert.ok(Buffer.concat(received).equals(Buffer.concat(expected)))
  assert.equal(sent, added)
})

test('responses for a socket that is destroyed before the write are released as unsent', async t => {
  const { socket, outbox, done } = await connected(t)
  const response = ropeFrom([Buffer.from('late')])
  outbox.add(response)
  socket.destroy()
  await once(socket, 'close')
  assert.deepEqual(done, [[response, false]])
})

test('writing to a connection that the client has reset closes the socket, and releases the response as unsent', async t => {
  const { client, socket, outbox, done } = await connected(t)
  await once(client.resetAndDestroy(), 'close')
  // The kernel accepts writes until the reset has arrived.
  let added = 0
  for (; added < 1000 && !socket.destroyed; added++) {
    outbox.add(ropeFrom([Buffer.from('response')]))
    await nextIteration()
  }
  assert.ok(socket.destroyed, 'the socket is closed')
  assert.match(String(socket.errored), /write (EPIPE|ECONNRESET)/)
  assert.equal(done.length, added)
  assert.equal(done.at(-1)?.[1], false)
})
