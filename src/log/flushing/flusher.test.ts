import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { TidelogError } from '../../base/errors.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import { systemError } from '../../io/testing/file-system.ts'
import { pieceBytes } from '../disk/background-throttle.ts'
import { rest } from '../testing/journal.ts'
import { Flusher } from './flusher.ts'
import type { PartitionFlusher } from './partition-flush.ts'

/** A partition as the flusher sees it. */
class FakeLog {
  readonly name: string
  unflushedBytes: number
  awaitsSeal = false
  isCacheNext = false
  /** What the next flush meets. */
  trouble: unknown = null
  /** Runs while it is being flushed. */
  onFlush: () => void | Promise<void> = () => {}
  readonly #diary: string[]

  constructor(name: string, unflushedBytes: number, diary: string[]) {
    this.name = name
    this.unflushedBytes = unflushedBytes
    this.#diary = diary
  }

  get needsFlush(): boolean {
    return this.unflushedBytes > 0 || this.awaitsSeal
  }

  async flushNext(bytesMax: number): Promise<boolean> {
    await this.onFlush()
    if (this.trouble !== null) throw this.trouble
    if (!this.needsFlush) return false
    this.#diary.push(this.name)
    if (this.unflushedBytes <= bytesMax) this.awaitsSeal = false
    this.unflushedBytes = Math.max(this.unflushedBytes - bytesMax, 0)
    return true
  }
}

function setUp(runBytesMax = 2000) {
  const clock = new ManualClock()
  const diary: string[] = []
  const told: string[] = []
  const state = {
    pressure: 0,
    bytesSoFar: 0,
    flushSlack: 1,
    isLong: false,
    oldest: null as FakeLog | null,
    trims: 0,
    trimTrouble: null as unknown,
  }
  const flusher = new Flusher({
    clock,
    settings: { runBytes: 1000, runBytesMax, thinBytes: 100, idleMs: 5000 },
    journal: {
      isLong: () => state.isLong,
      holdsOldest: log => (log as unknown as FakeLog) === state.oldest,
      bytesSoFar: () => state.bytesSoFar,
      flushSlack: () => state.flushSlack,
      trim: async () => {
        if (state.trimTrouble !== null) throw state.trimTrouble
        return state.trims-- > 0
      },
    },
    pressure: () => state.pressure,
    onProgress: () => {},
    onFailure: error => void told.push(`failed: ${error.code}`),
    onBlocked: error => void told.push(`blocked: ${(error as Error).message}`),
  })
  const add = (log: FakeLog) => flusher.add(log as unknown as PartitionFlusher)
  const make = (name: string, bytes: number, onFlush?: () => void | Promise<void>) => {
    const log = new FakeLog(name, bytes, diary)
    if (onFlush !== undefined) log.onFlush = onFlush
    add(log)
    return log
  }
  return { clock, diary, told, state, flusher, add, make }
}

const full = () => systemError('ENOSPC', 'somewhere')

describe('the flusher, which writes cached batches to segment files,', () => {
  it('flushes a partition as soon as it has enough unflushed bytes, the largest backlog first', async () => {
    const { diary, make } = setUp()
    make('first', 1000)
    make('small', 1000)
    make('large', 1900)
    make('middle', 1500)
    await rest()
    assert.deepEqual(diary, ['first', 'large', 'middle', 'small'])
  })

  it('flushes a sealed segment first, even if another partition has more unflushed bytes', async () => {
    const { diary, make, state, flusher } = setUp()
    state.pressure = 0
    const sealed = make('sealed', 10)
    sealed.awaitsSeal = true
    make('large', 1900)
    flusher.kick()
    await rest()
    assert.deepEqual(diary, ['sealed', 'large'])
  })

  it('first flushes the partition that needs the oldest journal file if the journal is long', async () => {
    const { diary, make, state, flusher } = setUp()
    make('large', 900)
    const oldest = make('oldest', 5)
    const sealed = make('sealed', 10)
    sealed.awaitsSeal = true
    state.isLong = true
    state.oldest = oldest
    flusher.kick()
    await rest()
    assert.deepEqual(diary, ['oldest', 'sealed'], 'and what is small can go on waiting')
  })

  it('flushes a partition with very few unflushed bytes only under memory pressure', async () => {
    const { diary, make, state, clock, add } = setUp()
    const thin = make('thin', 99)
    await clock.run(60_000)
    await rest()
    assert.deepEqual(diary, [])
    state.pressure = 0.8
    add(thin)
    await rest()
    assert.deepEqual(diary, ['thin'])
  })

  it('flushes a partition with few unflushed bytes after a timeout', async () => {
    const { diary, make, clock } = setUp()
    make('patient', 100)
    await clock.run(4999)
    assert.deepEqual(diary, [])
    await clock.run(1000)
    await rest()
    assert.deepEqual(diary, ['patient'])
  })

  it('is under pressure while the journal is long or memory is short', () => {
    const { state, flusher } = setUp()
    const isPressed = (isLong: boolean, pressure: number) =>
      Object.assign(state, { isLong, pressure }) && flusher.isPressed
    assert.deepEqual([isPressed(false, 0.5), isPressed(true, 0), isPressed(false, 0.75)], [false, true, true])
  })

  it('lets a run grow while batches keep arriving, however few', async () => {
    const { diary, make, add, clock } = setUp()
    const log = make('fed', 100)
    const feed = async (seconds: number) => {
      for (let i = 0; i < 10 * seconds; i++) {
        add(log)
        await clock.run(100)
      }
    }
    await feed(24)
    assert.deepEqual(diary, [])
    await feed(2)
    assert.deepEqual(diary, ['fed'])
  })

  it('delays and enlarges its writes under steady load, unless memory is short', async () => {
    const { diary, make, clock, state } = setUp(8 * pieceBytes)
    const passSteadily = async (seconds: number) => {
      for (let i = 0; i < 10 * seconds; i++) {
        state.bytesSoFar += 2 << 20
        await clock.run(100)
      }
    }
    make('patient', 100)
    await passSteadily(24)
    assert.deepEqual(diary, [])
    await passSteadily(2)
    assert.deepEqual(diary.splice(0), ['patient'])
    state.pressure = 0.25
    make('pressed', 100)
    await passSteadily(6)
    assert.deepEqual(diary.splice(0), ['pressed'])
    make('long', 8 * pieceBytes)
    await passSteadily(1)
    assert.deepEqual(diary, ['long'])
  })

  it('flushes the remaining backlog in large writes without pauses once producers have stopped', async () => {
    const { clock, diary, make } = setUp(8 * pieceBytes)
    const beganMs: number[] = []
    make('left', 19 * pieceBytes, () => {
      beganMs.push(clock.monotonicMs())
      clock.advance(150)
    })
    await clock.run(5000)
    assert.equal(diary.length, 5, 'three short pieces with their rests, then two for the other sixteen')
    assert.equal(beganMs[4]! - beganMs[3]!, 150, 'without a rest')
  })

  it('flushes data that is only a local cache, not a replica, in one large write', async () => {
    const { diary, add, clock } = setUp(8 * pieceBytes)
    add(Object.assign(new FakeLog('cache', 8 * pieceBytes, diary), { isCacheNext: true }))
    await clock.run(1000)
    assert.deepEqual(diary, ['cache'])
  })

  it('pauses between the writes of a large backlog, until it is told to hurry', async () => {
    const { clock, diary, make, flusher } = setUp(8 * pieceBytes)
    make('long', 12 * pieceBytes, () => clock.advance(2))
    await rest()
    await clock.run(5)
    await rest()
    assert.deepEqual(diary, ['long'], 'it rests')
    await clock.run(1)
    await rest()
    assert.deepEqual(diary, ['long', 'long'])
    flusher.hurry()
    await rest()
    assert.deepEqual(diary, ['long', 'long', 'long', 'long'], 'the last 10 of 12 pieces in two runs')
  })

  it('shortens its pauses as the journal nears its size limit, down to none', async () => {
    const { clock, diary, make, state } = setUp(8 * pieceBytes)
    state.flushSlack = 0.5
    make('long', 12 * pieceBytes, () => clock.advance(2))
    await rest()
    await clock.run(3)
    await rest()
    assert.deepEqual(diary, ['long', 'long'], 'half a rest')
    state.flushSlack = 0
    await clock.run(10)
    await rest(100)
    assert.equal(diary.length, 12, 'none')
  })

  it('uses large writes under heavy load, and small writes with pauses under light load', async () => {
    const { clock, diary, make, state } = setUp(8 * pieceBytes)
    state.pressure = 0.5
    const arrive = (bytes: number) => () => {
      clock.advance(100)
      state.bytesSoFar += bytes
    }
    await clock.run(1000)
    state.bytesSoFar += 1 << 30
    const log = make('long', 40 * pieceBytes, arrive(16 << 20))
    await rest()
    assert.equal(log.unflushedBytes, 0)
    assert.equal(diary.length, 5, 'eight pieces at a time, without a rest')
    log.unflushedBytes = 40 * pieceBytes
    log.onFlush = arrive(50_000)
    diary.length = 0
    await clock.run(1000)
    make('other', 10 * pieceBytes, arrive(50_000))
    await rest()
    assert.equal(diary.length, 1, 'one piece, and a rest')
  })

  it('flushes everything when it is told to hurry, and then lets small backlogs wait again', async () => {
    const { diary, make, flusher } = setUp()
    for (const name of ['a', 'b', 'c']) make(name, 5)
    flusher.hurry()
    await rest()
    assert.deepEqual([...diary].sort(), ['a', 'b', 'c'])
    make('d', 5)
    await rest()
    assert.equal(diary.includes('d'), false)
  })

  it('chooses the most urgent partition again after each write of the maximum size', async () => {
    const { diary, make } = setUp()
    const large = make('large', 5000)
    large.onFlush = () => {
      if (diary.length === 1) make('larger', 4000)
    }
    await rest()
    assert.deepEqual(diary, ['large', 'large', 'larger', 'larger', 'large'])
  })

  it('forgets a partition that is removed during its flush', async () => {
    const { diary, make, flusher, clock } = setUp()
    const gone = make('gone', 900)
    gone.onFlush = () => {
      flusher.remove(gone as unknown as PartitionFlusher)
      gone.unflushedBytes = 0
    }
    flusher.hurry()
    await rest()
    await clock.run(10_000)
    assert.deepEqual(diary, [])
    assert.equal(clock.pendingTimers, 0, 'it is not even waited for')
  })
})

describe('many small sealed segments', () => {
  function sealMany(count: number, bytes: number) {
    const made = setUp(1 << 20)
    const gate = Promise.withResolvers<void>()
    const begun = { count: 0 }
    const logs = Array.from({ length: count }, (_, n) => {
      const log = made.make(`${n}`, 1, () => {
        begun.count++
        return n === 0 ? undefined : gate.promise
      })
      return Object.assign(log, { awaitsSeal: true, unflushedBytes: bytes })
    })
    return { ...made, logs, begun, open: gate.resolve }
  }

  it('are flushed sixteen at a time, whereas large segments are flushed one by one', async () => {
    for (const [bytes, together] of [
      [100, 16],
      [pieceBytes, 2],
    ] as const) {
      const { flusher, begun, open, diary, clock } = sealMany(40, bytes)
      flusher.kick()
      await rest()
      // The first flush does not wait for the gate.
      assert.equal(begun.count, together)
      open()
      await clock.run(1000)
      assert.equal(new Set(diary).size, 40)
    }
  })

  it('do not delay the report of a failed sync while they are being flushed', async () => {
    const { flusher, logs, told } = sealMany(8, 100)
    ;(logs[0] as FakeLog).trouble = new TidelogError('DISK_FAILED', 'the sync failed')
    flusher.kick()
    await rest()
    assert.deepEqual(told, ['failed: DISK_FAILED'])
  })
})

describe('many partitions with few unflushed bytes each', () => {
  /** Forty partitions whose flushes wait until `finish` ends those that have begun. */
  function dirtyMany(bytes: number, change: Partial<ReturnType<typeof setUp>['state']>) {
    const made = setUp()
    const begun: (() => void)[] = []
    const logs = Array.from({ length: 40 }, (_, n) =>
      made.make(`${n}`, bytes, () => new Promise(resolve => void begun.push(resolve))),
    )
    Object.assign(made.state, change)
    const finish = async (count = begun.length) => {
      for (const end of begun.splice(0, count)) end()
      await rest()
    }
    return { ...made, logs, begun, finish }
  }

  it('are flushed with more concurrency the further the flusher falls behind', async () => {
    const counts = []
    for (const change of [{}, { flushSlack: 0.75 }, { pressure: 0.5 }, { flushSlack: 0 }, { pressure: 0.8 }]) {
      const { clock, begun } = dirtyMany(100, change)
      await clock.run(6000)
      counts.push(begun.length)
    }
    assert.deepEqual(counts, [1, 4, 8, 10, 10], 'ten of them are the size of one run')
  })

  it('are each flushed once after ENOSPC, and the retry waits for all running flushes', async () => {
    const { clock, logs, begun, finish, told, diary } = dirtyMany(10, { pressure: 0.8 })
    await clock.run(500)
    const first = logs[0] as FakeLog
    first.trouble = full()
    await finish(15)
    await clock.run(10_000)
    assert.deepEqual([begun.length, told], [1, []])
    await finish()
    assert.match(told.join(), /^blocked/)
    first.trouble = null
    for (let round = 0; round < 5; round++) await clock.run(500).then(() => finish())
    assert.deepEqual(diary.toSorted(), logs.map(({ name }) => name).toSorted())
  })

  it('do not delay the report of a failed sync while they are being flushed', async () => {
    const { clock, logs, finish, told } = dirtyMany(10, { pressure: 0.8 })
    await clock.run(500)
    ;(logs[0] as FakeLog).trouble = new TidelogError('DISK_FAILED', 'the sync failed')
    await finish(1)
    assert.deepEqual(told, ['failed: DISK_FAILED'])
  })
})

describe('the flusher on a full disk', () => {
  it('reports that it is blocked, and resumes automatically when there is free space', async () => {
    const { diary, told, make, clock, flusher } = setUp()
    const log = make('log', 1500)
    log.trouble = full()
    await rest()
    await clock.run(3000)
    assert.deepEqual([told.length, flusher.blocked, diary], [told.length, true, []])
    assert.match(told[0] as string, /blocked: ENOSPC/)
    log.trouble = null
    await clock.run(600)
    await rest()
    assert.deepEqual([diary, flusher.blocked], [['log'], false])
  })

  it('resumes later even if it was woken while a flush was failing', async () => {
    const { diary, make, clock, flusher } = setUp()
    const log = make('log', 1500)
    log.trouble = full()
    log.onFlush = () => flusher.kick()
    await rest()
    log.onFlush = () => {}
    log.trouble = null
    await clock.run(1000)
    await rest()
    assert.deepEqual(diary, ['log'])
  })

  it('resumes later if the failed operation was the cleanup of old journal files', async () => {
    const { diary, make, clock, flusher, state, add } = setUp()
    state.trimTrouble = full()
    const log = make('log', 1500)
    await rest()
    assert.equal(flusher.blocked, true)
    state.trimTrouble = null
    state.isLong = true
    log.unflushedBytes = 1500
    add(log)
    await clock.run(1000)
    await rest()
    assert.deepEqual([diary, flusher.blocked], [['log', 'log'], false])
  })

  it('also blocks and then resumes after EDQUOT, EMFILE, ENFILE or a write that fails with EIO', async () => {
    for (const code of ['EDQUOT', 'EMFILE', 'ENFILE', 'EIO']) {
      const { told, diary, make, clock } = setUp()
      const log = make('log', 1500)
      log.trouble = systemError(code, 'somewhere')
      await rest()
      assert.match(told[0] as string, /^blocked: /)
      log.trouble = null
      await clock.run(1000)
      await rest()
      assert.deepEqual(diary, ['log'], code)
    }
  })
})

describe('the flusher', () => {
  it('reports a failed sync once, and writes nothing afterwards', async () => {
    const { told, diary, make, clock, flusher } = setUp()
    const log = make('log', 1500)
    log.trouble = new TidelogError('DISK_FAILED', 'the sync failed')
    await rest()
    log.trouble = null
    make('other', 1900)
    flusher.hurry()
    await clock.run(60_000)
    await rest()
    assert.deepEqual([told, diary], [['failed: DISK_FAILED'], []])
  })

  it('treats an unknown error as a disk failure', async () => {
    const { told, make } = setUp()
    const log = make('log', 1500)
    log.trouble = new RangeError('a fault of the program')
    await rest()
    assert.deepEqual(told, ['failed: DISK_FAILED'])
  })

  it('checks a partition fewer than 20 times on average while it flushes 10,000 partitions', async () => {
    const { state, flusher, make, diary } = setUp()
    let checks = 0
    for (let i = 0; i < 10_000; i++) {
      Object.defineProperty(make(`${i}`, 1), 'awaitsSeal', {
        get() {
          checks++
          return false
        },
        set() {},
      })
    }
    state.pressure = 1
    flusher.kick()
    while (diary.length < 10_000) await rest()
    await flusher.stop()
    assert.ok(checks < 10_000 * 20, `${checks} looks`)
  })
})

describe('stopping the flusher', () => {
  it('waits for the running flush, and starts no other', async () => {
    const { diary, make, flusher, clock } = setUp()
    const gate = Promise.withResolvers<void>()
    make('log', 9000, () => gate.promise)
    await rest()
    let isStopped = false
    const stopping = flusher.stop().then(() => {
      isStopped = true
    })
    await rest()
    assert.equal(isStopped, false)
    gate.resolve()
    await stopping
    await clock.run(10_000)
    assert.deepEqual(diary, ['log'])
  })
})
