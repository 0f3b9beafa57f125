/** How jobs end other than by their handler's choice: a deployment, a cancellation, a dead worker, a discard. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { afterEach, beforeEach, describe, it } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { startBroker } from '../../src/index.ts'
import { type Connection, connect, type Job, type Queue, type TidelogError } from '../../src/queue.ts'
import { eventually } from '../support/waiting.ts'

const waitMs = 60_000
const hourMs = 3_600_000
const history = { keepResultsMs: 24 * hourMs, keepHistory: true }
const idle = (queue: Pick<Queue<unknown>, 'idle'>) => queue.idle({ timeoutMs: waitMs })
const forever = new Promise(() => {})
const aborted = ({ signal }: Job<unknown>) => once(signal, 'abort').then(() => signal.reason)

/** The handlers, of which a job's value selects one. */
const handlers: Record<string, (job: Job<unknown>) => unknown> = {
  hangs: () => forever,
  'throws the reason': async job => Promise.reject(await aborted(job)),
  sleeps: ({ signal }) => setTimeout(hourMs, null, { signal }),
  wraps: ({ signal }) =>
    setTimeout(hourMs, null, { signal }).catch(cause => Promise.reject(new Error('no', { cause }))),
  fails: job => aborted(job).then(() => Promise.reject(new Error('broken'))),
  completes: job => aborted(job).then(() => 'done'),
}

for (const way of ['in the program', 'over HTTP']) {
  describe(`how jobs end, ${way}`, () => {
    let broker: Awaited<ReturnType<typeof startBroker>>
    let connection: Connection
    let open: Connection['queue']
    const errors: unknown[] = []
    const onError = (error: unknown) => void errors.push(error)
    beforeEach(async () => {
      errors.length = 0
      broker = await startBroker({ http: true })
      connection = connect(broker.http as string)
      open = (way === 'over HTTP' ? connection : broker).queue
    })
    afterEach(() => connection.close().finally(() => broker.close()))

    /** Resolves when a job for each name is running. */
    async function running(names: readonly string[], settings = {}, options = {}) {
      const queue = await open<string>('jobs', { attempts: 1, partitions: 1, onError, ...history, ...settings })
      const started = [] as Job<string>[]
      const dead = [] as string[]
      const worker = queue.work(job => started.push(job) && handlers[job.value]?.(job), {
        concurrency: names.length,
        onDead: job => dead.push(job.value),
        ...options,
      })
      await queue.add(names.map(value => ({ id: value, value })))
      await eventually(waitMs, 'the jobs to start', () => started.length === names.length)
      return { queue, worker, started, dead }
    }

    it('when `worker.stop()` times out, interrupted jobs return to the queue without using up an attempt', async () => {
      const { queue, worker, dead } = await running(Object.keys(handlers))
      await worker.stop({ timeoutMs: 0 })
      await worker.idle()
      assert.deepEqual(dead, ['fails'])
      assert.deepEqual(
        (await queue.take({ max: 9 })).map(job => [job.value, job.attempt]),
        ['hangs', 'throws the reason', 'sleeps', 'wraps'].map(value => [value, 1]),
      )
      assert.partialDeepStrictEqual(await queue.info(), { dead: 1, completed: 1 })
    })

    it("when a worker's abort signal fires, interrupted jobs return to the queue", async () => {
      const deployment = new AbortController()
      const { queue, worker } = await running(['sleeps', 'fails'], {}, { signal: deployment.signal })
      deployment.abort('SIGTERM')
      await worker.done
      assert.partialDeepStrictEqual(await queue.info(), { ready: 1, dead: 1 })
    })

    it('cancelling a running job aborts it without a retry, but a job that still completes keeps its result', async () => {
      const names = ['throws the reason', 'sleeps', 'fails', 'completes']
      const { queue, started, dead } = await running(names, { lockMs: 1_500, deadLetters: 'dlq.jobs' })
      await queue.add({ id: 'waits', value: 'hangs' })
      assert.equal(await queue.cancel('waits', { running: true }), 'cancelled')
      for (const id of names) assert.equal(await queue.cancel(id, { running: true, all: id === 'sleeps' }), 'locked')
      assert.equal(await queue.result('completes'), 'done')
      await assert.rejects(queue.result('fails'), { code: 'NOT_FOUND', message: /cancelled/ })
      await idle(queue)
      const codes = started.map(job => (job.signal.reason as TidelogError).code)
      assert.deepEqual([codes, dead, errors.map(String)], [Array(4).fill('CANCELLED'), [], ['Error: broken']])
      assert.partialDeepStrictEqual(await queue.info(), { completed: 1, dead: 0, delayed: 0, lastError: null })
    })

    it('`idle()` of a paused worker resolves once its running jobs are acknowledged', async () => {
      const queue = await open<number>('jobs', { partitions: 1 })
      const ends: (() => void)[] = []
      const worker = queue.work(() => new Promise<void>(end => ends.push(end)), { concurrency: 2 })
      await worker.idle()
      await queue.add([1, 2, 3].map(value => ({ value })))
      await eventually(waitMs, 'two jobs to start', () => ends.length === 2)
      worker.pause()
      const counts = worker.idle().then(() => queue.info())
      ends[0]?.()
      await eventually(waitMs, 'the first end', async () => (await queue.info()).completed === 1)
      ends[1]?.()
      assert.partialDeepStrictEqual(await counts, { completed: 2, locked: 0, ready: 1 })
    })

    it('a job whose lock expires on its last attempt is reported as dead, with the reason', async () => {
      for (const letters of [{}, { deadLetters: 'dlq.jobs' }]) {
        const queue = await open(`jobs-${letters.deadLetters}`, {
          attempts: 2,
          backoffMs: 0,
          lockMs: 1_000,
          ...history,
          ...letters,
        })
        await queue.add({ id: 'a', value: 7 })
        await (await queue.take({ waitMs }))[0]?.release({ error: 'no route' })
        await queue.take({ waitMs })
        const reason = /lock ran out.*no route/
        await assert.rejects(queue.result('a'), { code: 'JOB_FAILED', message: reason })
        await eventually(waitMs, 'the count', async () => (await queue.info()).dead === 1)
        const ended = await queue.get('a')
        const listed = letters.deadLetters && (await queue.jobs({ state: 'dead' }))
        assert.partialDeepStrictEqual(ended, { state: 'dead', attempt: 2, value: 7 })
        assert.deepEqual((await queue.history()).jobs, [ended])
        assert.match(`${ended?.lastError}`, reason)
        assert.equal((await queue.info()).lastError?.text, ended?.lastError)
        if (listed) assert.equal(listed.jobs[0]?.lastError, ended?.lastError)
      }
    })

    it('`discardDead` keeps the dead jobs of other queues that share the group and the dead-letter topic', async () => {
      const settings = { group: 'shop', deadLetters: 'dlq.shop', partitions: 2 }
      const mail = await open('mail', settings)
      const payments = await open('payments', settings)
      const workers = [mail, payments].map(queue => queue.work(job => job.reject()))
      for (const hours of [3, 0]) {
        for (const queue of [payments, mail]) await queue.add(['a', 'b', 'c', 'd'].map(key => ({ key, value: 0 })))
        await Promise.all([mail, payments].map(idle))
        await broker.clock.advance(hours * hourMs + 1)
      }
      await Promise.all(workers.map(worker => worker.stop()))
      const older = { olderThanMs: 2 * hourMs }
      assert.deepEqual(
        [await mail.discardDead(older), await mail.discardDead(older), await mail.discardDead()],
        [4, 0, 4],
      )
      assert.deepEqual([(await mail.info()).dead, (await payments.info()).dead], [0, 8])
      assert.deepEqual([await mail.retryDead(), (await mail.info()).ready], [{ retried: 8, skipped: 0 }, 0])
    })

    it('`discardDead` with a job id discards every dead job that has this id', async () => {
      const queue = await open('jobs', { deadLetters: 'dlq.jobs' })
      const worker = queue.work(job => job.reject())
      for (const id of ['twice', 'twice', 'other', ...Array(20).fill('often')]) {
        await queue.add({ id, value: 0, ifUnfinished: 'supersede' })
        await idle(queue)
      }
      await worker.stop()
      assert.deepEqual([await queue.discardDead('twice'), await queue.discardDead('often')], [2, 20])
      assert.deepEqual(await queue.retryDead(), { retried: 1, skipped: 0 })
    })

    it("if a backoff function returns -1, the worker reports an error and uses the queue's backoff", async () => {
      const queue = await open<number>('jobs', { attempts: 2, backoffMs: 600_000, onError })
      await queue.add([-1, -2, -0.5].map(value => ({ value })))
      queue.work(() => Promise.reject('failed'), { backoff: job => job.value })
      await idle(queue)
      assert.partialDeepStrictEqual(await queue.info(), { delayed: 1, dead: 2 })
      assert.match(errors.filter(error => error !== 'failed').join('|'), /^[^|]*-1[^|]*job\.reject\(\)[^|]*$/)
    })

    it('a class method is refused as a handler, and the error says what to write instead', async () => {
      class Methods {
        resize = () => {}
        remove() {
          assert.fail('called')
        }
      }
      const queue = await open('jobs', { partitions: 1, onError })
      const advice = /A method of a class is no handler.*job => handlers\./
      for (const handlers of [new (class {})(), Object.assign(new Methods(), { database: {} })])
        assert.throws(() => queue.work(handlers as never), advice)
      await queue.add(['remove', 'toString', 'other'].map(name => ({ name, value: 0 })))
      queue.work(new Methods() as never)
      await idle(queue)
      assert.deepEqual(
        errors.map(error => advice.test(String(error))),
        [true, false, false],
      )
    })

    it('`partitionConcurrency` limits the running jobs per partition, across all workers', async () => {
      const queue = await open('jobs', { partitions: 2, partitionConcurrency: 2 })
      await queue.add(Array.from({ length: 20 }, (_, key) => ({ key: `${key}`, value: 0 })))
      const held = await (await open('jobs')).take({ max: 20 })
      assert.deepEqual([held.map(job => job.partition).sort(), await queue.take()], [[0, 0, 1, 1], []])
      const waiting = queue.take({ max: 20, waitMs })
      await held[0]?.accept()
      assert.partialDeepStrictEqual(await waiting, [{ partition: held[0]?.partition }])
      for (const partitionConcurrency of [0, 1_000_001, 1.5])
        await assert.rejects(open('jobs', { partitionConcurrency }), /partitionConcurrency must be/)
    })

    it("a job's name narrows the TypeScript type of its value in every call and hook", async () => {
      type Jobs = { count: number; shout: string; ping: undefined }
      const seen = new Set<number>()
      const queue = await open<Jobs>('jobs', {
        named: true,
        onError: (_, job) => job?.name === 'count' && seen.add(job.value),
        ...history,
      })
      // @ts-expect-error: JSON has no undefined
      await assert.rejects(queue.add({ name: 'ping', value: undefined }), /without data needs null/)
      await queue.add({ id: 'a', name: 'count', value: 1 })
      for (const job of (await queue.jobs({ state: 'ready' })).jobs) if (job.name === 'count') seen.add(job.value ?? 0)
      for (const job of await queue.take({ waitMs })) await job.postpone(job.name === 'count' ? job.value : 0)
      queue.work(() => {}, {
        onCompleted: job => job.name === 'count' && seen.add(job.value),
        onDead: job => job.name === 'shout' && job.value.toUpperCase(),
        onError: (_, job) => job?.name === 'shout' && job.value.toUpperCase(),
        backoff: job => (job.name === 'count' ? job.value : undefined),
      })
      await queue.result('a')
      for (const job of [await queue.get('a'), ...(await queue.history()).jobs]) {
        if (job?.name !== 'count') assert.fail()
        // @ts-expect-error: retention may have deleted the value
        seen.add(job.value)
        seen.add(job.value ?? 0)
      }
      assert.deepEqual([...seen], [1])
    })
  })
}
