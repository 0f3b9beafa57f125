import assert from 'node:assert/strict'
import { afterEach, describe, it } from 'node:test'
import { errorText } from '../shared/error-text.ts'
import type { Job } from './job.ts'
import { delivery, down, heldJobs, lockMs, lost, place, scripted, stopWorkers } from './testing/scripted.ts'
import type { Delivery } from './transport.ts'
import type { WorkOptions } from './worker.ts'

afterEach(stopWorkers)

describe('a job whose lock may have expired', () => {
  for (const freeze of ['block', 'suspend'] as const) {
    it(`starts only if the broker renews the lock (${freeze === 'block' ? 'blocked event loop' : 'suspended machine'})`, async () => {
      const { work, takes, acknowledgements, next, pass, ...time } = await scripted()
      const { running, handler } = heldJobs()
      work(handler, { concurrency: 2 })
      const poll = await next(takes)
      time[freeze](lockMs)
      poll.resolve([delivery(0), delivery(1)])
      await pass()
      assert.equal(running.size, 0)
      ;(await next(acknowledgements)).resolve([lost, lockMs])
      await pass()
      assert.deepEqual([...running.keys()], [1])
    })
  }

  it('does not start while the broker has not responded to the lock renewal', async () => {
    const { work, takes, block, next, pass } = await scripted()
    const { running, handler } = heldJobs()
    work(handler)
    const poll = await next(takes)
    block(lockMs)
    poll.resolve([delivery(0)])
    await pass(lockMs * 0.9)
    assert.deepEqual([running.size, takes.length], [0, 1])
  })

  it("does not start after it has waited for the worker's other jobs to finish", async () => {
    const { work, takes, block, next, pass, confirm } = await scripted()
    const { running, handler } = heldJobs()
    work(handler, { concurrency: 2 })
    ;(await next(takes)).resolve([delivery(0)])
    ;(await next(takes)).resolve([{ ...delivery(1), isSuspect: true }])
    await pass()
    running.get(0)?.end()
    block(lockMs)
    await confirm()
    await pass()
    assert.deepEqual([...running.keys()], [0])
  })

  it('is returned by take() only if the broker renews the lock', async () => {
    const { queue, takes, acknowledgements, block, next, confirm } = await scripted()
    const taking = queue.take({ max: 2, waitMs: 1_000 })
    const poll = await next(takes)
    block(lockMs)
    poll.resolve([delivery(0), delivery(1)])
    ;(await next(acknowledgements)).resolve([lost, lockMs])
    assert.deepEqual([(await taking).map(job => job.offset), await confirm()], [[1], ['giveBack r0']])
  })
})

describe('a worker with `sharedSyncs`, whose acknowledgements share disk syncs,', () => {
  /** Delivers jobs while the worker asks for them, and confirms none. */
  async function runAhead(
    options: WorkOptions<unknown> = {},
    { handler = (_: Job<unknown>): unknown => null, more = {} as Partial<Delivery>, canShare = true } = {},
  ) {
    const script = await scripted({}, () => canShare)
    const worker = script.work(handler, options)
    let delivered = 0
    const deliverAll = async () => {
      for (await script.pass(); script.takes.length > 0; await script.pass()) {
        const { request, resolve } = await script.next(script.takes)
        resolve(Array.from({ length: request.max }, () => ({ ...delivery(delivered++), ...more })))
      }
      return delivered
    }
    return { ...script, worker, deliverAll, delivered: await deliverAll() }
  }

  it('sends each acknowledgement at once, and takes more jobs until 16 are unconfirmed', async () => {
    const { delivered, sharing, acknowledgements, deliverAll } = await runAhead()
    // The last one ends the broker's wait.
    assert.deepEqual([delivered, sharing.length, acknowledgements.length], [16, 15, 1])
    for (const { resolve } of sharing.splice(0, 8)) resolve([0])
    assert.equal(await deliverAll(), 24)
  })

  it('leaves at most 16 jobs unconfirmed, or twice its concurrency if that is more', async () => {
    for (const concurrency of [3, 7, 8, 20]) {
      const { delivered, sharing } = await runAhead({ concurrency })
      assert.deepEqual([delivered, sharing.length > 0], [Math.max(16, 2 * concurrency), concurrency < 8])
    }
  })

  const failing = () => Promise.reject(new Error('failed'))
  const without: Record<string, readonly [jobs: number, ...Parameters<typeof runAhead>]> = {
    'if the option is false': [2, { sharedSyncs: false }],
    'if it has an `onCompleted` hook': [2, { onCompleted() {} }],
    'if the handler calls accept() itself': [2, {}, { handler: job => void job.accept() }],
    'for a failed job': [2, {}, { handler: failing }],
    'if the queue stores job results': [2, {}, { more: { keepsResults: true } }],
    'for a job that may have crashed a worker': [1, {}, { more: { isSuspect: true } }],
    'if its connection may reorder requests': [2, {}, { canShare: false }],
  }
  for (const [name, [jobs, ...given]] of Object.entries(without)) {
    it(`asks for an immediate sync ${name}`, async () => {
      const { delivered, sharing } = await runAhead(...given)
      assert.deepEqual([delivered, sharing.length], [jobs, 0])
    })
  }

  it('asks for an immediate sync while it stops, and waits for all earlier confirmations', async () => {
    const { work, takes, sharing, next, pass, confirm } = await scripted({}, () => true)
    const { running, handler } = heldJobs()
    const worker = work(handler)
    ;(await next(takes)).resolve([delivery(0)])
    await pass()
    running.get(0)?.end()
    ;(await next(takes)).resolve([delivery(1)])
    await pass()
    let isStopped = false
    const stopping = worker.stop().then(() => (isStopped = true))
    running.get(1)?.end()
    assert.deepEqual(await confirm(), ['accept r1'])
    const first = await next(sharing)
    assert.equal(isStopped, false)
    first.resolve([0])
    await stopping
  })

  it('takes no more jobs while it retries acknowledgements that the broker has refused', async () => {
    const { work, takes, sharing, acknowledgements, next, pass } = await scripted({}, () => true)
    work(() => {})
    ;(await next(takes)).resolve([delivery(0)])
    ;(await next(sharing)).resolve([down])
    ;(await next(takes)).resolve([delivery(1)])
    await pass()
    assert.deepEqual([takes.length, sharing.length], [0, 0])
    while (acknowledgements.length > 0) {
      const { request, resolve } = await next(acknowledgements)
      resolve(request.map(() => 0))
      await pass()
    }
    ;(await next(takes)).resolve([delivery(2)])
    await next(sharing)
  })

  it('retries failed acknowledgements in one request, and gives up at the timeout', async () => {
    const { sharing, acknowledgements, errors, pass, confirm } = await runAhead()
    for (const { reject } of sharing.splice(0, 14)) reject(down)
    assert.deepEqual(await confirm(), ['accept r15'])
    assert.deepEqual([(await confirm()).length, acknowledgements.length, errors], [14, 0, []])
    await pass(31_000)
    assert.deepEqual(
      errors.map(error => (error as { code: string }).code),
      ['TIMED_OUT'],
    )
  })
})

it('the queue client rounds a fractional delay up, and treats a negative delay or timeout as zero', async () => {
  const { queue, work, adds, takes, acknowledgements, errors, next, pass } = await scripted()
  const delays = [1_500.2, -3]
  const delaysOf = (sent: readonly { delayMs?: number | undefined }[]) => sent.map(({ delayMs }) => delayMs)
  const worker = work(job => job.release({ delayMs: delays[job.offset] as number }), { concurrency: 2 })
  ;(await next(takes)).resolve([delivery(0), delivery(1)])
  const released = await next(acknowledgements)
  assert.deepEqual([delaysOf(released.request), errors], [[1_501, 0], []])
  await Promise.all([worker.stop({ timeoutMs: -0.5 }), pass(1_000)])
  void queue.add(delays.map(delayMs => ({ value: 0, delayMs })))
  const added = await next(adds)
  added.resolve({ positions: [place(0), place(1)], error: null })
  assert.deepEqual(delaysOf(added.request), [1_501, 0])
  const taking = queue.take({ waitMs: -1.5 })
  ;(await next(takes)).resolve([])
  assert.deepEqual(await taking, [])
})

it("the error text of a failed job has the codes of the error's causes, but not their messages", () => {
  const coded = (code: unknown, cause?: unknown) => Object.assign(new Error('secret', { cause }), { code })
  const firstLine = (cause: unknown, message = 'fetch failed') =>
    errorText(new TypeError(message, { cause })).split('\n')[0]
  const attempts = new AggregateError(['ECONNREFUSED', 'ENETUNREACH', 'ECONNREFUSED'].map(code => coded(code)))
  assert.equal(firstLine(coded(14, attempts)), 'TypeError: fetch failed (caused by 14, ECONNREFUSED, ENETUNREACH)')
  const loop = coded('ELOOP')
  loop.cause = loop
  assert.match(firstLine(loop, 'x'.repeat(5_000)) ?? '', /x \(caused by ELOOP\)$/)
  assert.equal(firstLine(coded('select secret from users')), 'TypeError: fetch failed')
})

it("a change of a worker's concurrency applies at once, also to jobs that it has already requested", async () => {
  const { work, takes, next, pass, confirm } = await scripted()
  const { running, handler } = heldJobs()
  const worker = work(handler)
  ;(await next(takes)).resolve([delivery(0)])
  await pass()
  worker.concurrency = 4
  const poll = await next(takes)
  assert.equal(poll.request.max, 3)
  worker.concurrency = 2
  poll.resolve([1, 2, 3].map(offset => delivery(offset)))
  assert.deepEqual(await confirm(), ['giveBack r2', 'giveBack r3'])
  assert.throws(() => (worker.concurrency = 0), { code: 'USAGE' })
  await pass()
  assert.deepEqual([[...running.keys()], worker.concurrency, takes.length], [[0, 1], 2, 0])
})

it('`onCompleted` and `onDead` run only after the broker confirms the outcome, and stop() waits for them', async () => {
  const { work, takes, acknowledgements, errors, next, pass } = await scripted()
  const events: string[] = []
  const slow = Promise.withResolvers<void>()
  const worker = work(job => (job.offset < 2 ? 1n : job.offset === 2 ? job.reject('bad') : Promise.reject('failed')), {
    concurrency: 5,
    onCompleted: ({ offset }, result) => events.push(`completed ${offset} ${result}`) && slow.promise,
    onDead: ({ offset }, error) => events.push(`dead ${offset} ${error}`),
  })
  ;(await next(takes)).resolve([1, 1, 2, 2, 1].map((attempts, offset) => ({ ...delivery(offset), attempts })))
  void worker.stop().then(() => events.push('stopped'))
  const { request, resolve } = await next(acknowledgements)
  assert.deepEqual([events.length, request[0]], [0, { receipt: 'r0', type: 'accept' }])
  resolve([0, lost, 0, 0, 0])
  await pass()
  assert.deepEqual(events.sort(), ['completed 0 1', 'dead 2 bad', 'dead 4 failed'])
  slow.reject('hook')
  await pass()
  assert.deepEqual([events[3], errors, acknowledgements], ['stopped', ['failed', 'failed', lost, 'hook'], []])
})

it('job.progress() sends only the latest value, and each lock renewal repeats that value', async () => {
  const { work, takes, acknowledgements, next, pass } = await scripted()
  const { running, handler } = heldJobs()
  work(handler)
  ;(await next(takes)).resolve([delivery(0)])
  await pass()
  const job = running.get(0)?.job
  for (let done = 0; done <= 1_000; done++) void job?.progress(done)
  assert.throws(() => job?.progress('ü'.repeat(512)), { code: 'TOO_LARGE', message: /1024 bytes as JSON, not 1026/ })
  assert.throws(() => job?.progress(undefined), { code: 'USAGE' })
  for (const progress of ['0', '1000', '1000']) {
    const { request, resolve } = await next(acknowledgements)
    assert.deepEqual(request, [{ receipt: 'r0', type: 'renew', progress }])
    resolve([lockMs])
    await pass(600)
  }
})

it("a finished job keeps its lock while its acknowledgement waits for another job's result to be stored", async () => {
  const { work, takes, acknowledgements, next, pass, confirm } = await scripted()
  const signals: AbortSignal[] = []
  work(job => signals.push(job.signal))
  for (const offset of [0, 1]) (await next(takes)).resolve([{ ...delivery(offset), keepsResults: true }])
  const slow = await next(acknowledgements)
  await pass(1_200)
  assert.deepEqual(await confirm(), ['renew r0', 'renew r1'])
  await pass(1_200)
  ;(await next(acknowledgements)).resolve([lost, lockMs])
  await pass()
  slow.resolve([0])
  assert.deepEqual(await confirm(), ['accept r1'])
  await pass(lockMs)
  assert.deepEqual([acknowledgements, signals.some(signal => signal.aborted)], [[], false])
})
