import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { type Connection, connect } from '../clients/queue/connection.ts'
import type { Job } from '../clients/queue/job.ts'
import type { OpenQueue, Queue } from '../clients/queue/queue-types.ts'
import { realPause } from '../platform/real-time.ts'
import { queuesOf } from '../services/queues/service.ts'
import { type EmbeddedBroker, startBroker } from './broker.ts'
import { startCluster } from './cluster/cluster.ts'

const waitMs = 20_000

async function one<T>(queue: Queue<T>): Promise<Job<T>> {
  const [job] = await queue.take({ waitMs })
  assert.ok(job !== undefined, 'a job comes')
  return job
}

for (const way of ['in the program', 'over HTTP']) {
  describe(`a queue used ${way}`, () => {
    let broker: EmbeddedBroker
    let connection: Connection
    let open: OpenQueue

    before(async () => {
      broker = await startBroker({ http: true })
      connection = connect(broker.http as string)
      open = way === 'over HTTP' ? connection.queue : broker.queue
    })
    after(async () => {
      await connection.close()
      await broker.close()
    })

    it('gives each job to one worker, and runs jobs with the same key in order', async () => {
      await using queue = await open<number>('ordered', { partitions: 3, order: 'key', backoffMs: 0 })
      await Promise.all(Array.from({ length: 60 }, (_, value) => queue.add({ key: `k${value % 6}`, value })))
      const seen: number[] = []
      const all = Promise.withResolvers<void>()
      const handler = ({ value, attempt }: Job<number>) => {
        if (value % 7 === 0 && attempt === 1) throw new Error('once more')
        if (seen.push(value) === 60) all.resolve()
      }
      const workers = [4, 4].map(concurrency => queue.work(handler, { concurrency, onError: () => {} }))
      await all.promise
      await Promise.all(workers.map(worker => worker.stop()))
      for (const values of Map.groupBy(seen, value => value % 6).values()) {
        assert.deepEqual(
          values,
          Array.from({ length: 10 }, (_, index) => (values[0] as number) + index * 6),
        )
      }
      const { ready, locked, blocked, dead } = await queue.info()
      assert.deepEqual([ready, locked, blocked, dead], [0, 0, 0, 0])
    })

    it('stores jobs with the same id only once, even if their keys differ', async () => {
      await using queue = await open<string>('ids', { partitions: 3 })
      const place = await queue.add({ key: 'a', value: 'first' }, { id: 'order-17' })
      assert.deepEqual(await queue.add(['b', 'c'].map(key => ({ key, value: 'again', id: 'order-17' }))), [
        place,
        place,
      ])
      for (const id of ['', 'ü'.repeat(129), 17])
        await assert.rejects(queue.add({ value: 'x', id } as never), /1 to 256 bytes/)
      await assert.rejects(queue.add([{ value: 'x' }], { id: 'all' }), { code: 'USAGE' })
      const job = await one(queue)
      assert.deepEqual([job.id, job.value, (await queue.info()).ready], ['order-17', 'first', 0])
    })

    it('accepts a repeated job id as a new job after `idWindowMs`', async () => {
      await using queue = await open('window', { idWindowMs: 1 })
      const add = () => queue.add({ value: 1, id: 'again' })
      const first = await add()
      while ((await add()).offset === first.offset) await realPause(2)
      await assert.rejects(open('window', { idWindowMs: 0 }), { code: 'REFUSED', message: /idWindowMs/ })
    })

    it('sets, lists and removes schedules, and refuses invalid ones', async () => {
      await using queue = await open<string>('ticks')
      const job = { key: 'k', value: 'tick', headers: { binary: Buffer.from([0xff]) } }
      const { nextMs } = await queue.schedule('yearly', { cron: '0 9 1 7 *', timeZone: 'Asia/Tokyo' }, job)
      assert.match(new Date(nextMs).toISOString(), /-07-01T00:00:00/)
      await queue.schedule('often', { everyMs: 1_000 }, job)
      const wrong = [
        [{ cron: '0 0 30 2 *' }, job, 'REFUSED', /never/],
        [{ cron: 'often' }, job, 'REFUSED', /cron/],
        [{ cron: '@daily', timeZone: 'Mars/Olympus' }, job, 'REFUSED', /Mars\/Olympus/],
        [{ everyMs: 5 }, job, 'REFUSED', /everyMs/],
        [{ cron: '@daily', everyMs: 1_000 }, job, 'REFUSED', /everyMs/],
        [{ cron: '@daily', tz: 'UTC' }, job, 'USAGE', /no option tz/],
        [{ cron: '@daily' }, { ...job, id: 'a' }, 'USAGE', /no option id/],
        [{ cron: '@daily' }, { value: 'x'.repeat(70_000) }, 'TOO_LARGE', /^(?!.*max\.message).*at most 65536/s],
      ] as const
      for (const [timing, job, code, message] of wrong) {
        await assert.rejects(queue.schedule('wrong', timing as never, job), { code, message })
      }
      const [often, yearly, ...others] = await queue.schedules()
      assert.deepEqual([often?.everyMs, yearly?.timeZone, yearly?.nextMs, others], [1_000, 'Asia/Tokyo', nextMs, []])
      const { key, value, headers, raw } = await one(queue)
      assert.deepEqual([key, value, headers['tidelog-schedule']], ['k', 'tick', 'often'])
      assert.deepEqual(raw.headers[0], ['binary', job.headers.binary])
      assert.deepEqual([await queue.unschedule('often'), await queue.unschedule('often')], [true, false])
    })

    it('keeps the error of a failed job in its dead letter and in info()', async () => {
      await using queue = await open<string>('why', { attempts: 1, deadLetters: 'dlq.why', onError: () => {} })
      await using letters = await open<string>('dlq.why', { group: 'why-readers' })
      assert.equal((await queue.info()).lastError, null)
      const place = await queue.add({ value: 'thrown' })
      const worker = queue.work(() => Promise.reject(new RangeError(`<b>${'ü'.repeat(5_000_000)}`)))
      const text = (await one(letters)).headers['tidelog-error'] ?? ''
      await worker.stop()
      assert.match(text, /^RangeError: <b>ü+\n {4}at .*queue\.test\.ts/)
      const { lastError } = await queue.info()
      assert.deepEqual(lastError, { ...place, text, atMs: lastError?.atMs })
      await queue.add({ value: 'rejected' })
      await (await one(queue)).reject('No such address.')
      assert.equal((await one(letters)).headers['tidelog-error'], 'No such address.')
    })

    it('cancels a job only while it is ready or delayed', async () => {
      await using queue = await open<string>('cancelled')
      const running = await queue.add({ value: 'running' })
      const ready = await queue.add({ value: 'ready' })
      const delayed = await queue.add({ value: 'delayed', delayMs: 86_400_000 })
      await queue.add({ value: 'kept' })
      await one(queue)
      const outcomes: string[] = []
      for (const job of [running, ready, delayed, ready, { partition: 0, offset: 99 }])
        outcomes.push(await queue.cancel(job))
      assert.deepEqual(outcomes, ['locked', 'cancelled', 'cancelled', 'finished', 'unknown'])
      const { value } = await one(queue)
      const info = await queue.info()
      assert.deepEqual([value, info.ready, info.delayed, info.dead], ['kept', 0, 0, 0])
      for (const job of [undefined, '', 17, [ready], { partition: 0, offset: -1 }]) {
        await assert.rejects(queue.cancel(job as never), { code: 'USAGE' })
      }
    })

    it('is not created a second time when a producer opens its topic without naming the group', async () => {
      await using early = await open('early')
      await using senders = await open('late', { group: 'senders' })
      await using _ = await open('early', { group: 'senders' })
      await using late = await open('late')
      const listed = await broker.withGateway(gateway => queuesOf(gateway).describe('late'))
      assert.equal(listed.error, 'GROUP_ID_NOT_FOUND')
      const refusal = { code: 'REFUSED', message: /has the queues? senders\./ }
      for (const producer of [early, late]) {
        await assert.rejects(producer.cancel(await producer.add({ value: 1 })), refusal)
        await assert.rejects(producer.pause(), refusal)
        await producer.resume()
      }
      assert.equal(await senders.cancel({ partition: 0, offset: 0 }), 'cancelled')
      // A worker or a setting shows that the queue is meant.
      await one(early)
      await early.pause()
      await using meant = await open('late', { attempts: 2 })
      assert.equal(await meant.cancel({ partition: 0, offset: 0 }), 'cancelled')
    })

    it('lets timers fire while a program polls in a tight loop', async () => {
      await using queue = await open<string>('polled')
      await queue.add({ value: 'first' })
      await (await one(queue)).accept()
      let hasFired = false
      void realPause(1).then(() => (hasFired = true))
      for (let polls = 0; !hasFired; polls++) assert.ok((await queue.info()).ready === 0 && polls < 20_000)
    })

    it('retries a single dead-lettered job with retryDead()', async () => {
      await using queue = await open<string>('one', { deadLetters: 'dlq.one' })
      await using letters = await open<string>('dlq.one', { group: 'one-readers' })
      await queue.add({ value: 'left' })
      const place = await queue.add({ value: 'retried' })
      for (const job of [await one(queue), await one(queue)]) await job.reject()
      while ((await queue.info()).deadLettersWaiting > 0) await realPause(2)
      for (const job of [undefined, await one(letters)]) {
        await assert.rejects(queue.retryDead(job as never), { code: 'USAGE' })
      }
      assert.deepEqual(await queue.retryDead(place), { retried: 1, skipped: 0 })
      const { value, attempt } = await one(queue)
      assert.deepEqual([value, attempt, (await queue.info()).dead], ['retried', 1, 1])
    })

    it('delivers nothing while it is paused, also to a program that starts meanwhile', async () => {
      await using queue = await open<number>('paused')
      await queue.pause()
      await queue.add({ value: 1 })
      await using other = await open<number>('paused', { attempts: 3 })
      assert.deepEqual([await other.take({ waitMs: 30 }), (await other.info()).isPaused], [[], true])
      const waiting = one(other)
      await queue.resume()
      assert.deepEqual([(await waiting).value, (await queue.info()).isPaused], [1, false])
    })

    it('applies its rate limit to all partitions together', async () => {
      await using queue = await open<number>('limited', { partitions: 2, rateMax: 3, ratePerMs: 3_600_000 })
      await queue.add(Array.from({ length: 8 }, (_, value) => ({ key: `k${value}`, value })))
      for (let taken = 0; taken < 3; taken++) await one(queue)
      assert.deepEqual(await queue.take({ waitMs: 30 }), [])
      await assert.rejects(open('limited', { rateMax: -1 }), { code: 'REFUSED', message: /rate/ })
      await using free = await open<number>('limited', { rateMax: 0 })
      await one(free)
    })

    it('returns taken jobs to the broker when the client closes, without counting an attempt', async () => {
      const closed = await open('closed', { attempts: 1, lockMs: 3_600_000 })
      await closed.add({ value: 1 })
      await one(closed)
      await closed.close()
      await using queue = await open('closed')
      assert.equal((await queue.take())[0]?.attempt, 1)
    })

    it('delivers text and binary keys, values and headers unchanged', async () => {
      await using queue = await open('bytes', { codec: 'bytes', group: 'a/b ü' })
      const binary = Buffer.from([0xff, 0, 0xc3])
      const text = '\ufeff"\\\n🌊'
      await queue.add({ key: binary, value: binary, headers: { text, binary, none: null } })
      await queue.add({ key: text, value: Buffer.from(text) })
      const [first, second] = await queue.take({ max: 2, waitMs })
      assert.deepEqual(first?.raw, {
        key: binary,
        value: binary,
        headers: [
          ['text', Buffer.from(text)],
          ['binary', binary],
          ['none', null],
        ],
      })
      assert.deepEqual([second?.key, second?.value, second?.headers], [text, Buffer.from(text), {}])
    })

    it('holds back a delayed job, and refuses a delay that the topic does not allow', async () => {
      await using queue = await open<string>('delayed', { retentionMs: 7 * 86_400_000 })
      await queue.add([
        { value: 'tomorrow', delayMs: 86_400_000 },
        { value: 'soon', delayMs: 20 },
      ])
      assert.equal((await one(queue)).value, 'soon')
      assert.deepEqual([await queue.take(), (await queue.info()).delayed], [[], 1])
      const tooLate = queue.add({ value: 'x' }, { delayMs: 8 * 86_400_000 })
      const fine = queue.add({ value: 'y' })
      await assert.rejects(tooLate, { code: 'REFUSED', message: /less than retention\.ms of delayed/ })
      assert.deepEqual(await fine, { partition: 0, offset: 2 })
      await broker.createTopic('plain', { configs: { 'tidelog.share.delay.enable': false } })
      await using plain = await open('plain')
      await assert.rejects(plain.add({ value: 1 }, { delayMs: 1 }), /tidelog\.share\.delay\.enable/)
      await assert.rejects(plain.add({ value: 'x'.repeat(2 << 20) }), { code: 'TOO_LARGE' })
    })

    it("refuses to delay a job beyond the topic's retention, unless `keepUnfinished` is set", async () => {
      const dayMs = 86_400_000
      await using queue = await open<string>('kept-long', { retentionMs: dayMs })
      await assert.rejects(queue.add({ value: 'x', delayMs: 2 * dayMs }), { code: 'REFUSED', message: /retention/ })
      await queue.add({ value: 'later' })
      const job = await one(queue)
      await assert.rejects(job.release({ delayMs: 2 * dayMs }), { code: 'REFUSED', message: /retention/ })
      await using keeping = await open<string>('kept-long', { keepUnfinished: true })
      await job.release({ delayMs: 365 * dayMs })
      await keeping.add({ value: 'next year', at: new Date(Date.now() + 365 * dayMs) })
      await assert.rejects(keeping.add({ value: 'x', delayMs: 400 * dayMs }), { code: 'REFUSED' })
      assert.deepEqual(await keeping.take(), [])
      const { delayed, locked, holdsLog } = await keeping.info()
      assert.deepEqual([delayed, locked, holdsLog], [2, 0, false])
      for (const options of [{ retentionMs: -2 }, { keepUnfinished: 'yes' }]) {
        await assert.rejects(open('kept-long', options as never), {
          code: 'REFUSED',
          message: /retention|keepUnfinished/,
        })
      }
    })

    it('does not lose a job whose handler asks for a delay that is refused', async () => {
      await using queue = await open('too-long', {
        attempts: 2,
        backoffMs: 0,
        keepUnfinished: false,
        onError: () => {},
      })
      await queue.add({ value: 1 })
      const worker = queue.work(job => void (job.attempt === 1 ? job.release({ delayMs: 9e9 }) : worker.stop()))
      await worker.done
      assert.match((await queue.info()).lastError?.text ?? '', /retention/)
    })

    it('moves a job to the dead letter topic after its last attempt, and retryDead() runs it again', async () => {
      await using queue = await open<string>('failing', { attempts: 2, backoffMs: 0, deadLetters: 'dlq.failing' })
      await queue.add({ value: 'hard' })
      for (const attempt of [1, 2]) {
        const job = await one(queue)
        assert.equal(job.attempt, attempt)
        await job.release()
      }
      await using letters = await open<string>('dlq.failing', { group: 'readers' })
      assert.equal((await one(letters)).value, 'hard')
      while ((await queue.info()).deadLettersWaiting > 0) await realPause(2)
      assert.deepEqual(await queue.retryDead(), { retried: 1, skipped: 0 })
      const again = await one(queue)
      assert.deepEqual([again.value, again.attempt], ['hard', 1])
    })

    it('refuses to accept a job whose lock has expired, with LOCK_LOST', async () => {
      await using queue = await open('slow', { lockMs: 100, backoffMs: 0 })
      await queue.add({ value: 1 })
      const stale = await one(queue)
      assert.equal((await one(queue)).attempt, 2)
      await assert.rejects(stale.accept(), { code: 'LOCK_LOST' })
    })

    it('creates no topic if its settings are refused', async () => {
      const refused = [
        [{ attempts: 0 }, /share\.delivery\.count\.limit/],
        [{ order: 'fifo' }, /tidelog\.share\.order/],
        [{ deadLetters: 'letters' }, /must start with 'dlq\.'/],
        [{ backoffMs: '5' }, /backoffMs must be a whole number/],
      ] as const
      for (const [options, message] of refused) {
        await assert.rejects(open('refused', options as never), { code: 'REFUSED', message })
      }
      await assert.rejects(broker.read('refused').next(), { code: 'NOT_FOUND' })
    })

    it('leaves no job locked when a worker stops while it waits for jobs', async () => {
      await using queue = await open('idle')
      for (let round = 0; round < 5; round++) {
        const worker = queue.work(() => {})
        await queue.info()
        await Promise.all([queue.add({ value: round }), realPause(round).then(() => worker.stop())])
        for (const job of await queue.take()) await job.accept()
        assert.equal((await queue.info()).locked, 0)
      }
    })

    it('counts no attempt for the jobs that an aborted worker did not start', async () => {
      await using queue = await open<number>('aborted', { attempts: 1 })
      await queue.add([0, 1, 2].map(value => ({ value })))
      const controller = new AbortController()
      await queue.work(() => controller.abort(), { concurrency: 3, signal: controller.signal }).done
      const left = await queue.take({ max: 3 })
      assert.deepEqual(
        left.map(({ value, attempt }) => [value, attempt]),
        [
          [1, 1],
          [2, 1],
        ],
      )
    })

    it('retries jobs one at a time if their locks expired, but concurrently if a worker released them', async () => {
      await using queue = await open<string>('suspects', { attempts: 2, backoffMs: 0, lockMs: 100 })
      await queue.add(['released', 'released', 'silent', 'silent'].map(value => ({ value })))
      const jobs = await queue.take({ max: 4, waitMs })
      await Promise.all(jobs.slice(0, 2).map(job => job.release()))
      while ((await queue.info()).locked > 0) await realPause(20)
      await using patient = await open<string>('suspects', { lockMs: 30_000 })
      const events = [] as string[]
      const together = Promise.withResolvers<void>()
      const all = Promise.withResolvers<void>()
      const handler = async ({ value }: Job<string>) => {
        if (events.push(`+${value}`) === 2) together.resolve()
        await together.promise
        // Time for the worker to start another job, if it wrongly would.
        await realPause(50)
        if (events.push(`-${value}`) === 8) all.resolve()
      }
      patient.work(handler, { concurrency: 4 })
      await all.promise
      assert.equal(events.join(' '), '+released +released -released -released +silent -silent +silent -silent')
    })

    it('keeps its worker running across a broker reset, and stops the worker when the topic is deleted', async () => {
      await using queue = await open('kept')
      const snapshot = await broker.snapshot()
      const got = Promise.withResolvers<unknown>()
      const worker = queue.work(job => got.resolve(job.value), { onError: () => {} })
      await queue.info()
      await broker.reset(snapshot)
      await queue.add({ value: 'after' })
      assert.equal(await got.promise, 'after')
      await broker.deleteTopic('kept')
      await assert.rejects(worker.done, { code: 'NOT_FOUND' })
    })
  })
}

it('a worker stops when its broker closes', async () => {
  const broker = await startBroker()
  const queue = await broker.queue('mail')
  const worker = queue.work(() => {})
  await queue.info()
  await broker.close()
  await worker.done
  await assert.rejects(queue.add({ value: 1 }), { code: 'CLOSED' })
})

const hosts = {
  async connection() {
    const broker = await startBroker({ http: true })
    return { host: connect(broker.http as string), broker }
  },
  broker: async () => ({ host: await startBroker(), broker: null }),
  cluster: async () => ({ host: await startCluster({ brokers: 1 }), broker: null }),
}

for (const [name, start] of Object.entries(hosts)) {
  it(`a job handler can still use other queues while its ${name} is closing`, async () => {
    const { host, broker } = await start()
    await using _ = broker
    const first = await host.queue('first')
    const next = await host.queue('next')
    await first.add({ value: 1 })
    const started = Promise.withResolvers<void>()
    const closing = Promise.withResolvers<void>()
    const events: unknown[] = []
    const handler = async () => {
      started.resolve()
      await closing.promise
      await first.info()
      for (const queue of [next, await host.queue('next')]) events.push((await queue.add({ value: 2 })).offset)
      assert.throws(() => next.work(() => {}), { code: 'CLOSED' })
    }
    first.work(handler, { onError: error => void events.push(error) })
    await started.promise
    const closed = host.close()
    closing.resolve()
    await closed
    assert.deepEqual(events, [0, 1])
    await assert.rejects(next.add({ value: 3 }), { code: 'CLOSED' })
    await assert.rejects(host.queue('next'), { code: 'CLOSED' })
  })
}

it('an embedded broker can be closed from a job handler without a deadlock', async () => {
  const broker = await startBroker()
  const queue = await broker.queue('mail', { onError: () => {} })
  await queue.add({ value: 1 })
  const closed = Promise.withResolvers<Job<unknown>>()
  queue.work(job => broker.close().then(() => closed.resolve(job)))
  assert.equal((await closed.promise).signal.aborted, true)
})
