/** What the queue layers of three applications ask of BullMQ or Bull, done with tidelog's API. No code is theirs. */
import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { startBroker } from '../../src/index.ts'
import { type Connection, connect, type Queue } from '../../src/queue.ts'
import { eventually } from '../support/waiting.ts'

const waitMs = 60_000
const hourMs = 3_600_000

const untilCount = <T>(queue: Queue<T>, name: 'locked' | 'completed', count: number) =>
  eventually(waitMs, `${count} ${name} jobs`, async () => (await queue.info())[name] === count)

for (const way of ['in the program', 'over HTTP']) {
  describe(`queue patterns of real applications, ${way}`, () => {
    const owned = new AsyncDisposableStack()
    let server: Pick<Connection, 'queue'>
    let workers: typeof server
    before(async () => {
      const broker = owned.use(await startBroker({ http: true }))
      const open = () => (way === 'over HTTP' ? owned.use(connect(broker.http as string)) : broker)
      ;[server, workers] = [open(), open()]
    })
    after(() => owned.disposeAsync())

    it('Immich: only one scan job exists at a time, while an admin pauses, resumes and empties the queue', async () => {
      await using queue = await server.queue<string>('media')
      const scan = async () => (await queue.add({ id: 'scan', value: 'scan', ifUnfinished: 'skip' })).isStored
      await queue.pause()
      assert.deepEqual([await scan(), await scan()], [true, false])
      await queue.add(Array.from({ length: 500 }, (_, at) => ({ value: `photo ${at}` })))
      await queue.add({ value: 'face' }, { priority: 1 })
      await queue.add({ value: 'tonight' }, { delayMs: hourMs })
      const ran: string[] = []
      const gate = Promise.withResolvers<void>()
      await using worker = (await workers.queue<string>('media')).work(job => ran.push(job.value) && gate.promise)
      try {
        await queue.resume()
        await untilCount(queue, 'locked', 1)
        worker.concurrency = 3
        await untilCount(queue, 'locked', 3)
        assert.equal(await scan(), false, 'the scan is running')
        assert.equal(await queue.cancelAll({ keepDelayed: true }), 499)
      } finally {
        gate.resolve()
      }
      await untilCount(queue, 'completed', 3)
      assert.equal(await scan(), true)
      await untilCount(queue, 'completed', 4)
      assert.deepEqual(ran, ['face', 'scan', 'photo 0', 'scan'])
      assert.partialDeepStrictEqual(await queue.info(), { ready: 0, delayed: 1, dead: 0, isPaused: false })
    })

    it('Immich: several changes to an album are merged into one delayed mail job for all recipients', async () => {
      await using queue = await server.queue<string[]>('albums')
      for (const recipient of ['ada', 'bob', 'eve']) {
        const earlier = (await queue.get('album-1'))?.value ?? []
        await queue.add({ id: 'album-1', value: [...earlier, recipient] }, { ifUnfinished: 'replace', delayMs: hourMs })
      }
      assert.deepEqual([(await queue.info()).delayed, await queue.promote('album-1')], [1, 'promoted'])
      const [job] = await queue.take({ waitMs })
      await job?.accept()
      assert.deepEqual([job?.value, await queue.get('album-1')], [['ada', 'bob', 'eve'], null])
    })

    it('Outline: tasks run in priority order, and each task can have its own number of attempts', async () => {
      const settings = { attempts: 2, backoffMs: hourMs, keepResultsMs: hourMs, deadLetters: 'dlq.tasks' }
      await using queue = await server.queue<string>('tasks', settings)
      const priorities = { background: -2, low: -1, normal: 0, high: 1 }
      await queue.add(Object.entries(priorities).map(([id, priority]) => ({ id, value: id, priority })))
      const completed: unknown[] = []
      const cleaned: unknown[] = []
      const dead: unknown[] = []
      let isBroken = true
      await using worker = (await workers.queue<string>('tasks')).work(
        ({ id, value, attempt, isLastAttempt }) => {
          if (value !== 'export' || !isBroken) return { url: `/${id}` }
          if (isLastAttempt) cleaned.push([id, attempt])
          throw new Error('no space')
        },
        {
          onError() {},
          onCompleted: ({ id }) => completed.push(id),
          onDead: ({ id }, error) => dead.push(`${id}: ${error}`),
        },
      )
      assert.deepEqual(await queue.result('background'), { url: '/background' })
      for (const [id, attempts] of Object.entries({ once: 1, often: 4 })) {
        await queue.add({ id, value: 'export' }, { attempts, backoffMs: 5 })
        await assert.rejects(queue.result(id, { waitMs }), { code: 'JOB_FAILED', message: /no space/ })
      }
      isBroken = false
      await queue.idle({ timeoutMs: waitMs })
      assert.deepEqual(
        (await queue.jobs({ state: 'dead' })).jobs.map(({ id, value }) => `${id} ${value}`),
        ['once export', 'often export'],
      )
      assert.equal((await queue.retryDead('once')).retried, 1)
      assert.deepEqual(await queue.result('once'), { url: '/once' })
      await worker.stop()
      assert.deepEqual(completed, ['high', 'normal', 'low', 'background', 'once'])
      assert.equal(cleaned.join(' '), 'once,1 often,4')
      assert.deepEqual(dead, ['once: Error: no space', 'often: Error: no space'])
    })

    it("Twenty: the application reads a job's progress and error, lists unfinished jobs, and cancels one", async () => {
      await using queue = await server.queue<number>('imports', { partitions: 3, keepResultsMs: hourMs })
      await queue.add({ id: 'first', value: -1 }, { attempts: 3, backoffMs: hourMs })
      const [job] = await (await workers.queue('imports')).take({ waitMs })
      await job?.progress({ rows: 40 })
      assert.partialDeepStrictEqual(await queue.get('first'), { state: 'locked', value: -1, progress: { rows: 40 } })
      assert.deepEqual([job?.attempts, await queue.cancel('first')], [3, 'locked'])
      await job?.release({ error: 'throttled' })
      assert.partialDeepStrictEqual(await queue.get('first'), { state: 'delayed', attempt: 1, lastError: 'throttled' })

      const added = Array.from({ length: 25 }, (_, value) => ({ id: `sync-${value}`, key: `${value}`, value }))
      await queue.add(added.slice(0, 10), { ifUnfinished: 'skip' })
      const again = await queue.add(added, { ifUnfinished: 'skip' })
      assert.deepEqual(
        again.map(({ isStored }) => isStored),
        added.map(({ value }) => value >= 10),
      )
      assert.equal(await queue.cancel('sync-0'), 'cancelled')
      const listed = []
      let after: string | null = null
      do {
        const page = await queue.jobs({ state: 'ready', max: 7, after })
        listed.push(...page.jobs.map(({ id, key, value = -1 }) => ({ id, key, value })))
        after = page.next
      } while (after !== null)
      assert.deepEqual(
        listed.sort((a, b) => a.value - b.value),
        added.slice(1),
      )
    })

    it('Twenty: a recurring job is not added again while its previous run is unfinished', async () => {
      await using queue = await server.queue<string>('cron')
      assert.equal((await queue.schedule('five', { cron: '0/5 * * * *' }, { value: 'five' })).nextMs % 300_000, 0)
      await queue.unschedule('five')
      await queue.add({ value: 'plain' })
      const timing = { everyMs: 1_000, skipIfUnfinished: true }
      await queue.schedule('poll', timing, { value: 'poll', priority: 3, attempts: 1 })
      await eventually(waitMs, 'a skipped tick', async () => {
        const [{ last = null, nextMs = null } = {}] = await queue.schedules()
        return last !== null && nextMs !== null && nextMs > last.tickMs + 2_000
      })
      const jobs = (await queue.take({ max: 9, waitMs })).filter(({ value }) => value !== 'five')
      assert.deepEqual(
        jobs.map(({ value, attempts }) => `${value} ${attempts}`),
        ['poll 1', 'plain 5'],
      )
    })
  })
}
