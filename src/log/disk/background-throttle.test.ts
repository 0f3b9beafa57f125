import assert from 'node:assert/strict'
import { beforeEach, describe, it } from 'node:test'
import { ManualClock } from '../../io/testing/clock.ts'
import { BackgroundIoQueue, slackOf } from './background-throttle.ts'

const workMs = 2

describe('background work on a disk', () => {
  let clock: ManualClock
  let groups: number
  let isProducing: boolean
  let turns: BackgroundIoQueue
  let began: string[]

  beforeEach(() => {
    clock = new ManualClock()
    groups = 0
    isProducing = true
    turns = new BackgroundIoQueue(clock, () => groups)
    began = []
  })

  /** A piece that takes the disk for a while. */
  const piece = (name: string) =>
    turns.take(async () => {
      began.push(`${name} at ${clock.monotonicMs()}`)
      if (isProducing) groups++
      await new Promise<void>(resolve => clock.setTimer(workMs, resolve))
    })

  it('runs one operation at a time, and leaves the disk to producers for most of the time', async () => {
    const all = Promise.all([piece('compaction'), piece('backup'), piece('compaction')])
    await clock.run(100)
    await all
    assert.deepEqual(began, ['compaction at 0', 'backup at 8', 'compaction at 16'])
  })

  it('does not pause while no client produces', async () => {
    isProducing = false
    const all = Promise.all([piece('compaction'), piece('backup')])
    await clock.run(100)
    await all
    assert.deepEqual(began, ['compaction at 0', 'backup at 2'])
  })

  it('pauses after using the CPU while clients produce, for as long as it worked, up to a limit', async () => {
    const think = async (ms: number) => {
      await turns.think(async () => {
        if (isProducing) groups++
        await new Promise<void>(resolve => clock.setTimer(ms, resolve))
      })
      began.push(`behind ${ms} ms at ${clock.monotonicMs()}`)
    }
    const all = think(1).then(() => think(100))
    await clock.run(200)
    await all
    isProducing = false
    await clock.run(200)
    const alone = think(1)
    await clock.run(10)
    await alone
    assert.deepEqual(began, ['behind 1 ms at 2', 'behind 100 ms at 107', 'behind 1 ms at 401'])
  })

  it('runs the next operation after one has failed', async () => {
    const failing = turns.take(() => Promise.reject(new Error('no room')))
    const next = piece('next')
    await assert.rejects(failing, { message: 'no room' })
    await clock.run(100)
    await next
    assert.deepEqual(began, ['next at 0'])
  })
})

describe('the share of its normal pause that background work takes (`slackOf`)', () => {
  it('is 1 while the backlog is small, and falls linearly to 0 as the backlog grows', () => {
    assert.deepEqual(
      [0, 10, 15, 25, 30, 1000].map(backlog => slackOf(backlog, 10, 30)),
      [1, 1, 0.75, 0.25, 0, 0],
    )
  })

  it('drops from 1 to 0 at once if the lower and upper backlog limits are equal', () => {
    assert.deepEqual([slackOf(0, 0, 0), slackOf(1, 0, 0)], [1, 0])
  })
})
