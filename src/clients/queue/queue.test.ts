import assert from 'node:assert/strict'
import { afterEach, describe, it } from 'node:test'
import { TidelogError } from '../../base/errors.ts'
import type { Job } from './job.ts'
import { delivery, down, heldJobs, lockMs, lost, place, scripted, stopWorkers, valuesOf } from './testing/scripted.ts'

afterEach(stopWorkers)

describe('queue.add()', () => {
  it('batches concurrent calls, and retries only the unwritten jobs, ahead of later jobs', async () => {
    const { queue, adds, next, pass } = await scripted()
    const early = [queue.add({ value: 1 }), queue.add([{ value: 2 }, { value: 3 }])]
    const first = await next(adds)
    assert.deepEqual(valuesOf(first), ['1', '2', '3'])
    const late = queue.add({ value: 4 })
    first.resolve({ positions: [place(0), null, place(1)], error: down })
    await pass(20)
    const second = await next(adds)
    assert.deepEqual(valuesOf(second), ['2', '4'])
    second.resolve({ positions: [place(2), place(3)], error: null })
    assert.deepEqual(await Promise.all([...early, late]), [place(0), [place(2), place(1)], place(3)])
  })

  it('retries with the same sequence number and job indexes, so that the broker can detect duplicates', async () => {
    const { queue, adds, names, next, pass } = await scripted()
    const stale = (nowMs: number) => ({ positions: [], error: down, isStale: true, basis: { nowMs, partitions: 3 } })
    const early = queue.add([1, 2, 3].map(value => ({ value })))
    ;(await next(adds)).resolve(stale(5_000))
    const first = await next(adds)
    const late = queue.add({ value: 4 })
    first.resolve({ positions: [place(0), null, null], error: down })
    await pass(20)
    const second = await next(adds)
    assert.deepEqual(
      second.request.map(({ value, index }) => [value, index]),
      [
        ['2', 1],
        ['3', 2],
      ],
    )
    second.resolve({ positions: [place(1), place(2)], error: null })
    ;(await next(adds)).resolve({ positions: [place(3)], error: null })
    assert.deepEqual([await early, await late], [[0, 1, 2].map(place), place(3)])
    assert.deepEqual(
      names.slice(1).map(({ sequence, sinceMs, partitions, isRetry }) => [sequence, sinceMs, partitions, isRetry]),
      [
        [1, 5_000, 3, false],
        [1, 5_000, 3, true],
        [2, 5_020, 3, false],
      ],
    )
  })

  it('fails only the call whose job the broker refuses', async () => {
    const { queue, adds, next } = await scripted()
    const refused = new TidelogError('REFUSED', 'No delays.')
    const outcomes = Promise.allSettled([queue.add({ value: 1 }, { delayMs: 5 }), queue.add({ value: 2 })])
    for (const values of [['1', '2'], ['1'], ['2']]) {
      const asked = await next(adds)
      assert.deepEqual(valuesOf(asked), values)
      asked.resolve(values.includes('1') ? { positions: [], error: refused } : { positions: [place(0)], error: null })
    }
    assert.deepEqual(await outcomes, [
      { status: 'rejected', reason: refused },
      { status: 'fulfilled', value: place(0) },
    ])
  })

  it('gives up on all waiting jobs together after the timeout', async () => {
    const { queue, adds, next, pass } = await scripted({ timeoutMs: 1_000 })
    const outcomes = Promise.allSettled(Array.from({ length: 2_500 }, (_, value) => queue.add({ value })))
    const first = await next(adds)
    assert.equal(first.request.length, 2_000)
    first.reject(down)
    await pass(20)
    const hanging = await next(adds)
    await pass(1_000)
    const reasons = new Set((await outcomes).map(outcome => (outcome as PromiseRejectedResult).reason.message))
    assert.deepEqual([...reasons], ['Gave up after 1000 ms: The node is down.'])
    hanging.reject(down)
    await pass(100)
    assert.equal(adds.length, 0)
  })

  it("does not time out just because the client's own event loop was blocked", async () => {
    const { queue, adds, block, next, pass } = await scripted({ timeoutMs: 1_000 })
    const added = queue.add({ value: 1 })
    const first = await next(adds)
    block(5_000)
    await pass(100)
    first.reject(down)
    await pass(20)
    ;(await next(adds)).resolve({ positions: [place(0)], error: null })
    assert.deepEqual(await added, place(0))
  })

  it('converts the option `at` into a delay, which is zero for a past time', async () => {
    const { queue, adds, clock, next } = await scripted()
    const inMs = (ms: number) => new Date(clock.nowMs() + ms)
    const jobs = [{ value: 1 }, { value: 2, at: inMs(-5) }, { value: 3, delayMs: 7 }]
    void queue.add(jobs, { at: inMs(60_000) })
    assert.deepEqual(
      (await next(adds)).request.map(({ delayMs }) => delayMs),
      [60_000, 0, 7],
    )
    for (const options of [{ at: new Date('never') }, { at: 5 }, { at: inMs(1), delayMs: 1 }]) {
      await assert.rejects(queue.add({ value: 1 }, options as never), { code: 'USAGE' })
    }
  })

  it('refuses invalid jobs, and invalid or unknown options', async () => {
    const { queue } = await scripted()
    for (const job of ['text', null, { value: undefined }, { value: 1, delay: 5 }, { value: 1, key: 7 }]) {
      await assert.rejects(queue.add(job as never), { code: 'USAGE' })
    }
    await assert.rejects(queue.add({ value: 1 }, { delayMs: Number.NaN }), /delayMs must be a number/)
    const priorities = [11, -11, 0.5, Number.NaN].map(priority => ({ priority }))
    for (const options of [...priorities, { attempts: 0 }, { ifUnfinished: 'skip' }, { id: 'a', ifUnfinished: true }]) {
      await assert.rejects(queue.add({ value: 1 }, options as never), { code: 'USAGE' })
    }
    assert.throws(() => queue.work(() => {}, { concurrency: 0 }), { code: 'USAGE' })
    await assert.rejects(scripted({ retries: 3 } as never), /queue\(\) has no option retries/)
    await assert.rejects(scripted({ keyConcurrency: Number.NaN }), /keyConcurrency must be a whole number/)
    await assert.rejects(scripted({ lockMs: Number.NaN }), { code: 'USAGE', message: /lockMs must be a finite number/ })
    await assert.rejects(queue.cancel('a', 0 as never), { code: 'USAGE' })
  })
})

describe('a queue worker', () => {
  it('requests as many jobs as it has free slots, in one request with the other workers of its queue', async () => {
    const { queue, takes, next, pass, confirm } = await scripted()
    const { running, handler } = heldJobs()
    for (const concurrency of [2, 3]) queue.work(handler, { concurrency })
    const first = await next(takes)
    assert.equal(first.request.max, 5)
    first.resolve([0, 1, 2, 3, 4].map(offset => delivery(offset)))
    await pass()
    assert.deepEqual([running.size, takes.length], [5, 0])
    for (const offset of [0, 4]) running.get(offset)?.end()
    const second = await next(takes)
    assert.equal(second.request.max, 2)
    assert.deepEqual(await confirm(), ['accept r0', 'accept r4'])

    let isClosed = false
    const closing = queue.close().then(() => (isClosed = true))
    assert.ok(second.request.signal.aborted)
    second.resolve([delivery(5)])
    await pass()
    for (const { job, end } of running.values()) {
      assert.ok(!job.signal.aborted)
      end()
    }
    await pass()
    assert.ok(!isClosed, 'the acknowledgements are not confirmed yet')
    assert.deepEqual(await confirm(), ['accept r1', 'accept r2', 'accept r3', 'accept r5'])
    await closing
    assert.equal(takes.length, 0)
  })

  it('takes no more jobs while its acknowledgements stall', async () => {
    const { queue, takes, next, pass, confirm } = await scripted()
    const worker = queue.work(() => {})
    for (const offset of [0, 1]) (await next(takes)).resolve([delivery(offset)])
    await pass()
    assert.equal(takes.length, 0)
    await confirm()
    const third = await next(takes)
    await confirm()
    const stopped = worker.stop()
    third.resolve([])
    await pass(20)
    await stopped
  })

  it('renews locks, and aborts a job whose lock is lost or expires', async () => {
    const { queue, takes, acknowledgements, errors, next, pass, confirm } = await scripted()
    const { running, handler } = heldJobs()
    const worker = queue.work(handler, { concurrency: 2 })
    ;(await next(takes)).resolve([delivery(0), delivery(1)])
    const reasons = () => [...running.values()].map(({ job }) => job.signal.reason?.message)
    for (let round = 0; round < 4; round++) {
      await pass(1_200)
      assert.deepEqual(await confirm(), ['renew r0', 'renew r1'])
    }
    await pass(1_200)
    ;(await next(acknowledgements)).resolve([lost, lockMs])
    await pass(1_200)
    assert.deepEqual(reasons(), [lost.message, undefined])
    const unanswered = await next(acknowledgements)
    await pass(1_800)
    assert.match(reasons()[1], /ran out after 3000 ms/)
    unanswered.resolve([lost])
    const stopped = worker.stop()
    for (const { end } of running.values()) end()
    ;(await next(acknowledgements)).resolve([lost, lost])
    await stopped
    assert.deepEqual(errors, [lost, lost])
  })

  it('releases a job for a retry if its handler throws or its value cannot be decoded', async () => {
    const { queue, takes, errors, next, confirm } = await scripted()
    const handler = (job: Job<unknown>) => {
      void worker.stop()
      if (job.offset === 0) throw new Error('failed')
      void job.reject()
    }
    const worker = queue.work(handler, { concurrency: 3 })
    ;(await next(takes)).resolve([delivery(0), delivery(1), delivery(2, '{')])
    assert.deepEqual((await confirm()).sort(), ['reject r1', 'release r0', 'release r2'])
    await worker.done
    assert.match(errors.join('\n'), /^Error: failed\nTidelogError: The record at offset 2 of t-0 cannot be decoded/)
  })

  it('survives a broker outage and reports it, but stops when the broker refuses its requests', async () => {
    const { queue, takes, errors, next, pass } = await scripted({ timeoutMs: 1_500 })
    const worker = queue.work(() => {})
    for (let round = 0; round < 3; round++) {
      ;(await next(takes)).reject(down)
      await pass(1_000)
    }
    assert.deepEqual(errors.map(String), ['TidelogError: Gave up after 1500 ms: The node is down.'])
    const refused = new TidelogError('REFUSED', 'Not authorised.')
    ;(await next(takes)).reject(refused)
    await assert.rejects(worker.done, refused)
    assert.equal(errors[1], refused)
  })

  it('aborts its running jobs when its AbortSignal fires, or when stop() times out', async () => {
    const { queue, takes, next, pass, confirm } = await scripted()
    const controller = new AbortController()
    const reasons: string[] = []
    const handler = ({ signal }: Job<unknown>) =>
      new Promise((_, reject) => signal.addEventListener('abort', () => reject(reasons.push(signal.reason.message))))
    const aborted = queue.work(handler, { signal: controller.signal })
    const stopped = queue.work(handler)
    ;(await next(takes)).resolve([delivery(0), delivery(1)])
    await pass()
    controller.abort(new Error('SIGTERM'))
    assert.deepEqual(await confirm(), ['release r0'])
    await aborted.done
    const stopping = stopped.stop({ timeoutMs: 500 })
    await pass(500)
    assert.deepEqual(await confirm(), ['release r1'])
    await stopping
    assert.deepEqual(reasons, ['SIGTERM', 'The worker had 500 ms to stop.'])
  })

  it('runs a job that may have crashed an earlier worker with no other job at the same time', async () => {
    const { work, takes, next, pass, confirm } = await scripted()
    const { running, handler } = heldJobs()
    work(handler, { concurrency: 5 })
    const again = (offset: number, isSuspect = false) => ({ ...delivery(offset), deliveryCount: 5, isSuspect })
    ;(await next(takes)).resolve([again(0), again(1)])
    ;(await next(takes)).resolve([delivery(2), again(3, true), again(4, true)])
    assert.deepEqual(await confirm(), ['giveBack r2', 'giveBack r4'])
    for (const { end } of running.values()) end()
    await pass()
    assert.deepEqual([...running.keys()], [0, 1], 'the suspect waits for their acknowledgements too')
    await confirm()
    await pass()
    assert.deepEqual([[...running.keys()], takes.length], [[0, 1, 3], 0])
    running.get(3)?.end()
    await confirm()
    assert.equal((await next(takes)).request.max, 5)
  })

  it('sends acknowledgements and lock renewals between jobs that block the event loop', async () => {
    const { work, takes, acknowledgements, block, next, pass } = await scripted()
    const events: string[] = []
    const handler = async ({ offset }: Job<unknown>) => {
      await null
      events.push(`run r${offset}`)
      block(lockMs * 0.6)
    }
    work(handler, { concurrency: 3 })
    ;(await next(takes)).resolve([0, 1, 2].map(offset => delivery(offset)))
    while (!events.includes('accept r2')) {
      await pass()
      for (const { request, resolve } of acknowledgements.splice(0)) {
        events.push(...request.map(({ type, receipt }) => `${type} ${receipt}`))
        resolve(request.map(() => lockMs))
      }
    }
    assert.equal(
      events.join(', '),
      'run r0, accept r0, renew r1, renew r2, run r1, accept r1, renew r2, run r2, accept r2',
    )
  })

  it('keeps a lock whose renewal was confirmed while its event loop was blocked', async () => {
    const { work, takes, block, next, pass, confirm } = await scripted()
    const { running, handler } = heldJobs()
    work(handler)
    ;(await next(takes)).resolve([delivery(0)])
    await pass(1_200)
    block(lockMs * 0.6)
    await pass(300)
    await confirm()
    await pass(300)
    assert.equal(running.get(0)?.job.signal.aborted, false)
  })

  it('gives back the jobs that it has not started when it is aborted', async () => {
    const { queue, takes, next, confirm } = await scripted()
    const controller = new AbortController()
    const worker = queue.work(() => controller.abort(), { concurrency: 3, signal: controller.signal })
    ;(await next(takes)).resolve([0, 1, 2].map(offset => delivery(offset)))
    assert.deepEqual(await confirm(), ['accept r0', 'giveBack r1', 'giveBack r2'])
    await worker.done
  })

  it('stops within the timeout of stop() although its handler and the broker hang, and gives the job back', async () => {
    const { queue, takes, acknowledgements, next, pass } = await scripted()
    const { running, handler } = heldJobs()
    const worker = queue.work(handler)
    ;(await next(takes)).resolve([delivery(0)])
    await pass()
    let isStopped = false
    void Promise.all([worker.stop({ timeoutMs: 500 }), worker.done]).then(() => (isStopped = true))
    await pass(1_500)
    assert.ok(isStopped)
    const { request, resolve } = await next(acknowledgements)
    assert.deepEqual(
      request.map(({ type, delayMs }) => [type, delayMs]),
      [['giveBack', undefined]],
    )
    resolve([0])
    await assert.rejects((running.get(0) as { job: Job<unknown> }).job.accept(), { code: 'LOCK_LOST' })
    running.get(0)?.end()
    await pass(lockMs)
    assert.equal(acknowledgements.length, 0)
  })

  it('fails a job at its time limit, whether the handler then throws, returns or hangs', async () => {
    const { work, takes, errors, next, pass, confirm } = await scripted()
    const handler = ({ offset, signal }: Job<unknown>) =>
      new Promise((resolve, reject) => {
        if (offset < 2) signal.addEventListener('abort', () => (offset === 0 ? reject : resolve)(signal.reason))
      })
    work(handler, { concurrency: 3, timeoutMs: 400 })
    ;(await next(takes)).resolve([0, 1, 2].map(offset => delivery(offset)))
    await pass(400)
    assert.deepEqual(await confirm(), ['release r0', 'release r1'])
    await pass(250)
    assert.deepEqual(await confirm(), ['release r2'])
    assert.deepEqual(errors.map(String), Array(3).fill('TidelogError: The handler ran for more than 400 ms.'))
  })
})

describe('a failed job', () => {
  it('is reported with the error message and the start of the stack, whatever was thrown', async () => {
    const { work, takes, acknowledgements, next } = await scripted()
    const thrown = [new TypeError('🌊'.repeat(2_500_000)), 'text', undefined, Object.create(null), { message: 'plain' }]
    work(({ offset }) => Promise.reject(thrown[offset]), { concurrency: 6 })
    ;(await next(takes)).resolve([...thrown.map((_, offset) => delivery(offset)), delivery(5, '{')])
    const { request } = await next(acknowledgements)
    const [large = '', ...others] = request.map(({ error }) => error)
    assert.match(large, /^TypeError: (🌊){253}\n {4}at .*queue\.test\.ts/)
    assert.ok(Buffer.byteLength(large) <= 2_048)
    assert.deepEqual(others.slice(0, 4), ['text', 'undefined', 'The error cannot be shown as text.', 'plain'])
    assert.match(others[4] ?? '', /cannot be decoded/)
  })

  const refused = new TidelogError('REFUSED', 'The delay is too long.')
  const handlers: Record<string, (job: Job<unknown>) => unknown> = {
    throws: job => job.release({ delayMs: 9e9 }),
    'ignores the refusal': job => job.release({ delayMs: 9e9 }).catch(() => {}),
    'does not await release()': job => void job.release({ delayMs: 9e9 }),
  }
  for (const [what, handler] of Object.entries(handlers)) {
    it(`is released without a delay if the broker refuses the requested delay and the handler ${what}`, async () => {
      const { work, takes, acknowledgements, errors, next, pass } = await scripted()
      work(handler)
      ;(await next(takes)).resolve([delivery(0)])
      ;(await next(acknowledgements)).resolve([refused])
      const { request, resolve } = await next(acknowledgements)
      assert.deepEqual([request[0]?.type, request[0]?.delayMs], ['release', undefined])
      assert.match(request[0]?.error ?? '', /The delay is too long/)
      resolve([0])
      await pass(lockMs)
      assert.deepEqual([errors, acknowledgements], [[refused], []])
    })
  }

  it('stays locked if the broker refuses its retry delay, so that the handler can choose a shorter one', async () => {
    const { work, takes, acknowledgements, errors, next, pass, confirm } = await scripted()
    const thought = Promise.withResolvers<void>()
    work(job => job.release({ delayMs: 9e9 }).catch(() => thought.promise.then(() => job.release({ delayMs: 5 }))))
    ;(await next(takes)).resolve([delivery(0)])
    ;(await next(acknowledgements)).resolve([refused])
    await pass(1_200)
    assert.deepEqual(await confirm(), ['renew r0'])
    thought.resolve()
    const { request, resolve } = await next(acknowledgements)
    resolve([0])
    await pass()
    assert.deepEqual([request, errors], [[{ receipt: 'r0', type: 'release', delayMs: 5 }], []])
  })
})

it('queue.close() gives back jobs that were taken or are still arriving, and waits a second at most', async () => {
  const { queue, takes, acknowledgements, next, pass } = await scripted()
  const early = queue.take()
  ;(await next(takes)).resolve([delivery(0)])
  const [job] = await early
  const late = queue.take({ waitMs: 5_000 })
  const inFlight = await next(takes)
  let isClosed = false
  void queue.close().then(() => (isClosed = true))
  await pass()
  inFlight.resolve([delivery(1)])
  await pass(999)
  const sent = acknowledgements.flatMap(({ request }) => request.map(({ type, receipt }) => `${type} ${receipt}`))
  assert.deepEqual([sent, await late, isClosed], [['giveBack r0', 'giveBack r1'], [], false])
  await pass(1)
  assert.deepEqual([isClosed, job?.signal.reason.code], [true, 'CLOSED'])
})

it('every queue call fails with TIMED_OUT if the broker does not respond in time', async () => {
  const { queue, takes, next, pass } = await scripted({ timeoutMs: 1_000 })
  const taking = queue.take()
  ;(await next(takes)).resolve([delivery(0)])
  const [job] = await taking
  const codes: string[] = []
  for (const call of [queue.add({ value: 1 }), queue.info(), job?.accept(), queue.take({ waitMs: 100 })]) {
    call?.catch(error => codes.push(error.code))
  }
  const { request, reject } = await next(takes)
  request.signal.addEventListener('abort', () => reject(down))
  await pass(1_200)
  assert.deepEqual(codes, Array(4).fill('TIMED_OUT'))
})

describe('queue.take()', () => {
  it('combines concurrent calls into one request, and does not renew the locks of the jobs that it returns', async () => {
    const { queue, takes, acknowledgements, next, pass } = await scripted()
    const taking = Promise.all([queue.take({ max: 2 }), queue.take()])
    const first = await next(takes)
    assert.deepEqual([first.request.max, first.request.waitMs], [3, 0])
    first.resolve([delivery(0)])
    ;(await next(takes)).resolve([])
    const [[job], none] = await taking
    assert.deepEqual([job?.value, none], [0, []])
    await pass(lockMs)
    assert.deepEqual([acknowledgements.length, job?.signal.reason.code], [0, 'LOCK_LOST'])
  })
})

it('the timeout of a queue call includes the time that it waits behind other calls', async () => {
  const { queue, pass } = await scripted({ timeoutMs: 1_000 })
  const codes: string[] = []
  const cancels = Array.from({ length: 100 }, (_, at) => queue.cancel(`${at % 50}`))
  for (const call of [...cancels, queue.get('0'), queue.result('0')]) call.catch(error => codes.push(error.code))
  await pass(1_500)
  assert.deepEqual(codes, Array(102).fill('TIMED_OUT'))
})

it('queue.retryDead(id) is not repeated after a lost response, which would put back a second job', async t => {
  const { queue, transport, pass } = await scripted()
  let retries = 0
  t.mock.method(transport, 'control', async (_group: string, name: string) => {
    if (name === 'retry' && ++retries === 1) throw down
    return {}
  })
  await Promise.all([assert.rejects(queue.retryDead('a'), { code: 'OVERLOADED' }), pass(1_000)])
  assert.equal(retries, 1)
})
