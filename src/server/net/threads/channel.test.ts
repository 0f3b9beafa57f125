import assert from 'node:assert/strict'
import { EventEmitter } from 'node:events'
import { it } from 'node:test'
import { Prng } from '../../../base/prng.ts'
import { newRing, type Report, ThreadChannel } from './channel.ts'
import { defaultThreadCount, movesSockets } from './network-threads.ts'

it("a channel keeps each connection's bytes and messages in order, while its ring wraps and overflows", () => {
  const prng = new Prng(1)
  const [there, back] = [newRing(10_000), newRing(0)]
  const posted: unknown[] = []
  const port = () =>
    Object.assign(new EventEmitter(), { postMessage: (batch: unknown) => posted.push(structuredClone(batch)) })
  const [sent, received] = [
    ['', '', ''],
    ['', '', ''],
  ]
  const receiver = {
    onMessage: ([kind, id]: Report) => (received[id] += kind),
    onBytes: (id: number, bytes: Buffer) => (received[id] += bytes.toString('hex')),
  }
  const far = port()
  const sender = new ThreadChannel<Report, Report>(port(), [there, back], () => {}, receiver)
  new ThreadChannel<Report, Report>(far, [back, there], () => {}, receiver)
  const hadRoom = new Set<boolean>()
  for (let step = 0; step < 3000; step++) {
    const id = prng.pick([0, 0, 1, 2])
    const chunks = [prng.bytes(prng.between(0, 2500)), prng.bytes(prng.between(0, 10))]
    hadRoom.add(sender.addBytes(id, chunks))
    sent[id] += Buffer.concat(chunks).toString('hex')
    if (prng.chance(0.1)) {
      sender.send(['paused', id])
      sent[id] += 'paused'
    }
    if (prng.chance(0.4)) sender.flush()
    if (prng.chance(0.5)) far.emit('message', posted.shift() ?? [])
  }
  sender.flush()
  for (const batch of posted) far.emit('message', batch)
  assert.ok(received.join() === sent.join(), 'what was received differs')
  assert.equal(hadRoom.size, 2)
  assert.equal(sender.addBytes(0, [Buffer.alloc(10_000)]), true, 'the whole ring is free again')
})

it('network threads are the default only with cores and memory to spare, and a Node that moves sockets', () => {
  assert.deepEqual(
    [1, 3, 4, 6, 64].map(cores => defaultThreadCount(cores, 0)),
    [0, 0, 2, 3, 4],
  )
  assert.deepEqual(
    [256, 1023, 1024].map(mib => defaultThreadCount(8, mib << 20)),
    [0, 0, 4],
  )
  const versions = ['22.22.0', '24.11.0', '24.21.0', '25.9.0', '26.0.0', '26.7.0', '27.0.0']
  assert.deepEqual(
    versions.filter(node => movesSockets({ node })),
    ['24.21.0', '26.7.0', '27.0.0'],
  )
  assert.equal(movesSockets({ node: '24.21.0', bun: '1.3.0' }), false)
})
