import assert from 'node:assert/strict'
import { test } from 'node:test'
import { HangDetector } from './hang-detector.ts'

function setUp() {
  const timers = [] as (() => void)[]
  const changes = [] as boolean[]
  let nowMs = 0
  const setTimer = (_ms: number, task: () => void) => {
    timers.push(task)
    return { cancel() {} }
  }
  const detector = new HangDetector({ nowMs: () => nowMs, monotonicMs: () => nowMs, setTimer }, is => changes.push(is))
  const check = (count: number, afterMs = 1000) => {
    for (let i = 0; i < count; i++) {
      nowMs += afterMs
      timers.shift()?.()
    }
  }
  return { detector, timers, changes, check }
}

test('a hung disk write is reported once, even while cached reads succeed, and cleared when it ends', async () => {
  const { detector, timers, changes, check } = setUp()
  const write = {}
  detector.begin(write)
  for (let second = 1; second < 30; second++) {
    await detector.watch(Promise.resolve())
    check(1)
    assert.equal(detector.isHung, second >= 10)
  }
  detector.end(write, false)
  check(1)
  assert.deepEqual(changes, [true, false])
  assert.equal(timers.length, 0, 'an idle disk needs no timer')
})

test('a disk is not hung while it works through a long queue or completes syncs', async () => {
  const { detector, changes, check } = setUp()
  const queue = [{}, {}, {}]
  for (const read of [...queue, {}]) detector.begin(read)
  for (const read of queue) {
    check(9)
    detector.end(read, false)
  }
  for (let syncs = 0; syncs < 3; syncs++) {
    check(9)
    await detector.watch(Promise.resolve(), true)
  }
  assert.deepEqual(changes, [])
})

test('neither a failed operation nor a pause of the process is reported as a hung disk', async () => {
  const { detector, changes, check } = setUp()
  await assert.rejects(detector.watch(Promise.reject(new Error('full'))))
  check(20)
  detector.begin({})
  check(1, 600_000)
  assert.deepEqual(changes, [])
})
