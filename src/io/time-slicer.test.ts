import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { ManualClock } from './testing/clock.ts'
import { TimeSlicer } from './time-slicer.ts'

describe('the time slicer', () => {
  it('runs tasks in turns, giving them as much time as other work took, up to 1 ms per loop iteration', async () => {
    const clock = new ManualClock()
    let nowMs = 0
    const turns = new TimeSlicer({
      nowMs: () => 0,
      monotonicMs: () => nowMs,
      setTimer: (ms, task) => clock.setTimer(ms, task),
    })
    const done: string[] = []
    const work = async (name: string) => {
      for (let i = 0; i < 3; i++) {
        await turns.run(() => {
          nowMs += 0.4
          done.push(name)
        })
      }
    }
    const all = Promise.all(['a', 'b', 'c', 'd'].map(work))
    const byTurn: string[] = []
    while (byTurn.join('').length < 12) {
      await new Promise<void>(resolve => setImmediate(resolve))
      byTurn.push(done.splice(0).join(''))
      nowMs += [0, 0.7][byTurn.length - 1] ?? 5
      clock.advance(0)
    }
    await all
    assert.deepEqual(byTurn, ['a', 'b', 'cd', 'abc', 'dab', 'cd'])
  })

  it('continues after a task fails', async () => {
    const turns = new TimeSlicer(new ManualClock())
    const failing = () => turns.run(() => assert.fail('it failed'))
    await assert.rejects(failing, /it failed/)
    assert.equal(await turns.run(() => 1), 1)
  })
})
