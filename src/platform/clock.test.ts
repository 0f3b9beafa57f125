import assert from 'node:assert/strict'
import { mock, test } from 'node:test'
import { chainTimeouts } from './clock.ts'

function mockedTimeout(delayMs: number, task: () => void) {
  const timeout = setTimeout(task, delayMs)
  return { cancel: () => clearTimeout(timeout) }
}

test("a timer can exceed the maximum delay of Node's setTimeout, and can be cancelled", () => {
  mock.timers.enable({ apis: ['setTimeout'] })
  try {
    const fired: string[] = []
    const month = 30 * 24 * 60 * 60 * 1000
    chainTimeouts(mockedTimeout, month, () => fired.push('a month'))
    const cancelled = chainTimeouts(mockedTimeout, month, () => fired.push('never'))
    chainTimeouts(mockedTimeout, 10, () => fired.push('soon'))
    const ofNode = 2 ** 31 - 1
    mock.timers.tick(ofNode)
    mock.timers.tick(month - ofNode - 1)
    assert.deepEqual(fired, ['soon'])
    cancelled.cancel()
    mock.timers.tick(1)
    assert.deepEqual(fired, ['soon', 'a month'])
  } finally {
    mock.timers.reset()
  }
})

test('a time that has passed sets a timer of 0 ms, because Node warns about a negative one', () => {
  const start = mock.fn((_delayMs: number, _task: () => void) => ({ cancel() {} }))
  chainTimeouts(start, -5, () => {})
  assert.equal(start.mock.calls[0]?.arguments[0], 0)
})
