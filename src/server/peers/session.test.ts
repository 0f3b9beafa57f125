import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { type TestContext, test } from 'node:test'
import { BufferPool } from '../../base/buffer-pool.ts'
import type { Offset, SegmentId } from '../../base/ids.ts'
import type { Peer } from '../../chain/messages.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import type { PeerMessage } from '../../node/peer-messages.ts'
import { nextIteration } from '../../platform/real-time.ts'
import { keepAliveTiming } from '../../wire/keep-alive.ts'
import type { Agreement } from '../../wire/peer-handshake.ts'
import { ResponseOutbox } from '../net/outbox.ts'
import { PeerSession, sessionChannels } from './session.ts'
import { PeerStream } from './stream.ts'

const leaving: PeerMessage = { type: 'leaving', incarnation: 1 }

/** Both ends of a session that has agreed on this protocol version. */
async function connected(t: TestContext, version: number) {
  const clock = new ManualClock()
  const received: PeerMessage[] = []
  const ignore = () => {}
  const sessionOf = (nodeId: number) =>
    new PeerSession({ nodeId } as Peer, version, {
      clock,
      timing: keepAliveTiming,
      handleCall: async () => null,
      onMessage: (_, message) => received.push(message),
      onUp: ignore,
      onAddresses: ignore,
      onOver: ignore,
      onFault: ignore,
    })
  const streamOf = (socket: Socket) =>
    new PeerStream(() => socket, clock, new BufferPool(0), { onFrame: ignore, onClose: ignore })
  const ours = sessionOf(2)
  const theirs = sessionOf(1)
  const server = createServer().listen(0, '127.0.0.1')
  await once(server, 'listening')
  const streamWrites = []
  for (const channel of sessionChannels) {
    const socket = connect((server.address() as AddressInfo).port, '127.0.0.1').setNoDelay()
    streamWrites.push(t.mock.method(socket, 'write').mock)
    ours.add({ channel } as Agreement, streamOf(socket))
    const [[accepted]] = await Promise.all([once(server, 'connection'), once(socket, 'connect')])
    theirs.add({ channel } as Agreement, streamOf(accepted))
  }
  server.close()
  t.after(() => [ours, theirs].forEach(session => void session.close('the test is over')))
  const arrival = async (count: number) => {
    while (received.length < count && theirs.isUp) await nextIteration()
    return received
  }
  return { clock, ours, arrival, streamWrites }
}

test("a node sends a sync's acknowledgements in one message, and singly to a node of the previous release", async t => {
  const acks = [7, 8].map(segment => ({ segment: segment as SegmentId, epoch: 3, end: (10 * segment) as Offset }))
  const current = await connected(t, 3)
  const previous = await connected(t, 2)
  for (const { ours } of [current, previous]) ours.send('data', { type: 'acks', acks })
  assert.deepEqual(await current.arrival(1), [{ type: 'acks', acks }])
  assert.deepEqual(
    await previous.arrival(2),
    acks.map(ack => ({ type: 'chain', message: { type: 'ack', ...ack } })),
  )
})

const skip = process.platform !== 'linux' && 'needs Linux'

test("a node writes to a peer past Node's stream, at once when idle and once per iteration under load", {
  skip,
}, async t => {
  const { clock, ours, arrival, streamWrites } = await connected(t, 3)
  const writes = t.mock.method(ResponseOutbox.prototype, 'flush').mock
  const sendInOwnCallback = async () => {
    ours.send('data', leaving)
    await new Promise(resolve => process.nextTick(resolve))
  }
  await clock.run(1)
  await sendInOwnCallback()
  assert.equal(writes.callCount(), 1)
  for (let i = 0; i < 10; i++) await sendInOwnCallback()
  assert.equal((await arrival(11)).length, 11)
  assert.equal(writes.callCount(), 2)
  assert.ok(streamWrites.every(mock => mock.callCount() === 0))
})
