import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ManualClock } from '../../io/testing/clock.ts'
import { DecompressionLimit } from './decompression-limit.ts'

const limits = { atOnceMax: 2, bytesMax: 100, waitMsMax: 50 }
const turn = () => new Promise<void>(resolve => setImmediate(resolve))

/** Tasks that go through a gate, each ended by hand. */
function start() {
  const clock = new ManualClock()
  const gate = new DecompressionLimit(clock, limits)
  const begun: string[] = []
  const ends = new Map<string, () => void>()
  const pass = (name: string, bytes = 10) =>
    gate.pass(bytes, () => {
      begun.push(name)
      return new Promise<string>(resolve => ends.set(name, () => resolve(name)))
    })
  const end = async (name: string) => {
    ends.get(name)?.()
    await turn()
  }
  return { clock, gate, begun, pass, end }
}

test('a limited number of decompressions run at once, and the others wait in order', async () => {
  const { begun, pass, end } = start()
  const all = ['a', 'b', 'c', 'd'].map(name => pass(name))
  await turn()
  assert.deepEqual(begun, ['a', 'b'])
  await end('b')
  assert.deepEqual(begun, ['a', 'b', 'c'])
  await end('a')
  await end('c')
  await end('d')
  assert.deepEqual(await Promise.all(all), ['a', 'b', 'c', 'd'])
})

test('a decompression that waits too long is dropped, and later ones still run', async () => {
  const { clock, begun, pass, end } = start()
  const first = pass('a')
  pass('b')
  const late = pass('c')
  clock.advance(30)
  const later = pass('d')
  clock.advance(20)
  assert.equal(await late, null)
  await end('a')
  assert.deepEqual(begun, ['a', 'b', 'd'])
  await end('d')
  assert.deepEqual([await first, await later], ['a', 'd'])
  assert.equal(clock.pendingTimers, 0)
})

test('a decompression over the byte limit is refused at once, unless it is the only one', async () => {
  const { pass, end } = start()
  const large = pass('large', 1000)
  assert.equal(await pass('b'), null)
  await end('large')
  assert.equal(await large, 'large')
  const next = pass('b')
  await turn()
  await end('b')
  assert.equal(await next, 'b')
})

test('a failed decompression frees its slot, and its caller gets the error', async () => {
  const { gate, pass, end } = start()
  for (let i = 0; i < 3; i++) await assert.rejects(gate.pass(60, () => Promise.reject(new Error('broken'))))
  const next = pass('a')
  await turn()
  await end('a')
  assert.equal(await next, 'a')
})

test('closing the decompression limiter drops the waiting jobs and lets running ones finish', async () => {
  const { clock, gate, pass, end } = start()
  const running = [pass('a'), pass('b')]
  const waiting = pass('c')
  gate.close()
  assert.equal(await waiting, null)
  await end('a')
  await end('b')
  assert.deepEqual(await Promise.all(running), ['a', 'b'])
  assert.equal(clock.pendingTimers, 0)
})

test('a decompression with its own deadline may wait beyond the default limits on time and bytes', async () => {
  const { clock, gate, pass, end } = start()
  const first = [pass('a', 50), pass('b', 50)]
  const patient = gate.pass(50, async () => 'c', 1000)
  const late = gate.pass(50, async () => 'd', 200)
  clock.advance(500)
  assert.equal(await late, null)
  await end('a')
  await end('b')
  assert.deepEqual(await Promise.all([...first, patient]), ['a', 'b', 'c'])
})
