import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { TidelogError } from '../base/errors.ts'
import { nextIteration } from '../platform/real-time.ts'
import { ManualClock } from '../sim/testing/clock.ts'
import type { Job } from './job.ts'
import { type QueueOptions, queueOpener } from './queue.ts'
import type {
  Acknowledgement,
  AcknowledgeResult,
  AddOutcome,
  Delivery,
  OutgoingRecord,
  Transport,
} from './transport.ts'

interface Asked<Request, Response> extends PromiseWithResolvers<Response> {
  readonly request: Request
}

const down = new TidelogError('OVERLOADED', 'The node is down.')
const lost = new TidelogError('LOCK_LOST', 'The lock is lost.')
const lockMs = 3_000

/** A queue whose requests the test answers one by one, on a clock that the test moves. */
async function scripted(options: QueueOptions<unknown> = {}) {
  const clock = new ManualClock()
  const adds: Asked<readonly OutgoingRecord[], AddOutcome>[] = []
  const takes: Asked<{ max: number; waitMs: number; signal: AbortSignal }, readonly Delivery[]>[] = []
  const acknowledgements: Asked<readonly Acknowledgement[], readonly AcknowledgeResult[]>[] = []
  const ask = <Request, Response>(list: Asked<Request, Response>[], request: Request) => {
    const asked = { request, ...Promise.withResolvers<Response>() }
    list.push(asked)
    return asked.promise
  }
  const unused = () => Promise.reject(new Error('not asked in these tests'))
  const transport: Transport = {
    setUp: async () => {},
    add: (_topic, records) => ask(adds, records),
    take: (_queue, max, waitMs, signal) => ask(takes, { max, waitMs, signal }),
    acknowledge: (_queue, sent) => ask(acknowledgements, sent),
    info: unused,
    retryDead: unused,
  }
  const errors: unknown[] = []
  const queue = await queueOpener({ transport: () => transport, clock })('t', {
    onError: error => void errors.push(error),
    ...options,
  })
  const pass = async (ms = 0) => {
    for (let turn = 0; turn < 3; turn++) await nextIteration()
    if (ms === 0) return
    await clock.run(ms)
    await pass()
  }
  const next = async <T>(list: T[]) => {
    await pass()
    assert.equal(list.length, 1, 'one request is in flight')
    return list.shift() as T
  }
  const confirm = async () => {
    const { request, resolve } = await next(acknowledgements)
    resolve(request.map(({ type }) => (type === 'renew' ? lockMs : 0)))
    return request.map(({ type, receipt }) => `${type} ${receipt}`)
  }
  return { queue, adds, takes, acknowledgements, errors, pass, next, confirm }
}

function delivery(offset: number, value = String(offset)): Delivery {
  return {
    receipt: `r${offset}`,
    partition: 0,
    offset,
    deliveryCount: 1,
    lockMs,
    timestampMs: 0,
    key: null,
    value,
    headers: [],
  }
}

const place = (offset: number) => ({ partition: 0, offset })
const valuesOf = ({ request }: { request: readonly OutgoingRecord[] }) => request.map(({ value }) => value)

/** A handler whose jobs end when the test says so. */
function heldJobs() {
  const running = new Map<number, { job: Job<unknown>; end: () => void }>()
  const handler = (job: Job<unknown>) => new Promise<void>(end => void running.set(job.offset, { job, end }))
  return { running, handler }
}

describe('add', () => {
  it('shares requests, and repeats only what is not written, ahead of later jobs', async () => {
    const { queue, adds, next, pass } = await scripted()
    const early = [queue.add({ value: 1 }), queue.add([{ value: 2 }, { value: 3 }])]
    const first = await next(adds)
    assert.deepEqual(valuesOf(first), ['1', '2', '3'])
    const late = queue.add({ value: 4 })
    first.resolve({ places: [place(0), null, place(1)], error: down })
    await pass(20)
    const second = await next(adds)
    assert.deepEqual(valuesOf(second), ['2', '4'])
    second.resolve({ places: [place(2), place(3)], error: null })
    assert.deepEqual(await Promise.all([...early, late]), [place(0), [place(2), place(1)], place(3)])
  })

  it('fails only the call whose job the broker refuses', async () => {
    const { queue, adds, next } = await scripted()
    const refused = new TidelogError('REFUSED', 'No delays.')
    const outcomes = Promise.allSettled([queue.add({ value: 1 }, { delayMs: 5 }), queue.add({ value: 2 })])
    for (const values of [['1', '2'], ['1'], ['2']]) {
      const asked = await next(adds)
      assert.deepEqual(valuesOf(asked), values)
      asked.resolve(values.includes('1') ? { places: [], error: refused } : { places: [place(0)], error: null })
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
    await pass(1_000)
    first.reject(down)
    const reasons = new Set((await outcomes).map(outcome => (outcome as PromiseRejectedResult).reason.message))
    assert.deepEqual([...reasons], ['Gave up after 1000 ms: The node is down.'])
    await pass(20)
    assert.equal(adds.length, 0)
  })

  it('refuses what is no job, and options that do not exist', async () => {
    const { queue } = await scripted()
    for (const job of ['text', null, { value: undefined }, { value: 1, delay: 5 }, { value: 1, key: 7 }]) {
      await assert.rejects(queue.add(job as never), { code: 'USAGE' })
    }
    await assert.rejects(queue.add({ value: 1 }, { delayMs: -1 }), /delayMs must be a whole number/)
    assert.throws(() => queue.work(() => {}, { concurrency: 0 }), { code: 'USAGE' })
    await assert.rejects(scripted({ retries: 3 } as never), /queue\(\) has no option retries/)
  })
})

describe('a worker', () => {
  it('asks for its free slots, shares requests with others, and stops gracefully', async () => {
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

  it('takes no more while its acknowledgements stall', async () => {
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

  it('renews locks, and aborts a job whose lock is lost or runs out', async () => {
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

  it('releases what throws or cannot be decoded, keeps what the handler chose, and reports', async () => {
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

  it('outlasts an outage and reports it, but ends when it is refused', async () => {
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

  it('aborts its jobs by its signal, and when a stop takes too long', async () => {
    const { queue, takes, next, pass, confirm } = await scripted()
    const controller = new AbortController()
    const reasons: string[] = []
    const handler = ({ signal }: Job<unknown>) =>
      new Promise((_, reject) => signal.addEventListener('abort', () => reject(reasons.push(signal.reason.message))))
    const [aborted, stopped] = [queue.work(handler, { signal: controller.signal }), queue.work(handler)]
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
})

describe('take', () => {
  it('shares a request, asks again for callers that got nothing, and renews no lock by itself', async () => {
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
