/** Names, history, postponing, discarding, and a worker's pause and backoff, as applications use them. */
import assert from 'node:assert/strict'
import { afterEach, beforeEach, describe, it } from 'node:test'
import { startBroker } from '../../src/index.ts'
import { connect as connectKafka, type StandardSchema } from '../../src/kafka.ts'
import { type Connection, connect, type Queue } from '../../src/queue.ts'
import { eventually } from '../support/waiting.ts'

const waitMs = 60_000
const hourMs = 3_600_000
const history = { keepResultsMs: 24 * hourMs, keepHistory: true }
const idle = (queue: Pick<Queue<unknown>, 'idle'>) => queue.idle({ timeoutMs: waitMs })

for (const way of ['in the program', 'over HTTP']) {
  describe(`job names, history and backoff, ${way}`, () => {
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

    it('each job goes to the handler for its name, and `history()` lists finished jobs until they expire', async () => {
      const queue = await open<{ double: number; shout: string }>('named', { named: true, partitions: 1, ...history })
      queue.work({ double: job => job.value * 2, shout: job => job.reject(job.value.toUpperCase()) })
      const { id } = await queue.add({ name: 'double', value: 21 }, { generateId: true })
      assert.equal(await queue.result(id), 42)
      await queue.add({ name: 'shout', value: 'no' })
      await queue.schedule('tick', { everyMs: hourMs }, { name: 'double', value: 2 })
      await broker.clock.advance(hourMs)
      await queue.unschedule('tick')
      await idle(queue)
      const { jobs, next } = await queue.history()
      assert.partialDeepStrictEqual(jobs, [
        { id: null, name: 'double', value: 2, result: 4, state: 'completed' },
        { id: null, name: 'shout', value: 'no', lastError: 'NO', state: 'dead', attempt: 1 },
        { id, value: 21, result: 42 },
      ])
      assert.ok(jobs.every(job => job.timestampMs! <= job.startedAtMs! && job.startedAtMs! <= job.endedAtMs))
      assert.deepEqual([await queue.get(id), next], [jobs.at(-1), null])
      for (const filter of [{ state: 'dead' }, { name: 'shout' }] as const)
        assert.deepEqual((await queue.history(filter)).jobs, [jobs.at(-2)])
      assert.deepEqual((await (await open('named', { group: 'other' })).history()).jobs, [])
      await broker.clock.advance(history.keepResultsMs)
      assert.deepEqual(await queue.history(), { jobs: [], next: null })
      // @ts-expect-error: the value is of another name
      await queue.add({ name: 'double', value: 'text', delayMs: hourMs })
      // @ts-expect-error: no name
      await assert.rejects(queue.add({ value: 1 }), { code: 'USAGE' })
    })

    it('the pages of `history()` list each job once, even with large jobs in several partitions', async () => {
      const queue = await open<string>('large', { partitions: 3, ...history })
      const ran: unknown[] = []
      await queue.add(Array.from({ length: 30 }, (_, key) => ({ key: `${key}`, value: 'x'.repeat(300_000) })))
      queue.work(job => void ran.unshift(job.key))
      await idle(queue)
      const pages = [await queue.history()]
      for (const { next } of pages) if (next !== null) pages.push(await queue.history({ after: next }))
      assert.deepEqual([pages.length > 2, pages.flatMap(page => page.jobs.map(job => job.key))], [true, ran])
    })

    it('one schema and one asynchronous codec serve a topic and a queue on it', async () => {
      const validate = async (value: unknown) =>
        /^\d+$/.test(String(value)) ? { value: Number(value) } : { issues: [{ message: 'Expected digits' }] }
      const schema: StandardSchema<string, number> = { '~standard': { validate } }
      const codec = {
        encode: async (text: string) => `#${text}`,
        decode: async (bytes: Buffer) => String(bytes).slice(1),
      }
      const queue = await open('typed', { schema, codec, partitions: 1, onError, ...history })
      await using kafka = connectKafka(broker.bootstrap)
      const topic = kafka.topic('typed', { schema, codec })
      await topic.produce({ value: '1' })
      void queue.add({ id: 'two', value: '2' })
      assert.equal((await queue.get('two'))?.value, 2)
      const read: unknown[] = []
      for await (const { value } of topic.read()) read.push(value)
      await kafka.topic('typed', { codec: 'string' }).produce({ value: '#three' })
      const ran: number[] = []
      queue.work(job => ran.push(job.value))
      await idle(queue)
      assert.deepEqual({ read, ran }, { read: [1, 2], ran: [1, 2] })
      const { jobs } = await queue.jobs({ state: 'dead' })
      assert.match(`${jobs[0]?.attempt} ${jobs[0]?.lastError}`, /^1 .*Expected digits/)
    })

    it('a job that a worker has no handler for is postponed for another worker, without using up an attempt', async () => {
      const queue = await open('deploy', { attempts: 1, partitions: 1 })
      const older = await open('deploy', { onError, codec: { encode: String, decode: () => assert.fail('decoded') } })
      await queue.add(['newer', 'constructor', null].map(name => ({ name, value: 0 })))
      older.work({ known: () => {} })
      await idle(older)
      await older.close()
      assert.match(errors.join(), /no handler for the name "newer".*postponed.*"constructor".*without a name/)
      const ran: string[] = []
      queue.work(job => ran.push(`${job.name} ${job.attempt}`))
      await broker.clock.advance(hourMs)
      await idle(queue)
      assert.deepEqual(ran.sort(), ['constructor 1', 'newer 1', 'null 1'])
    })

    it('a job that no worker has a handler for is marked as dead before retention deletes it', async () => {
      const queue = await open('typo', { retentionMs: 60_000, backoffMs: 0, deadLetters: 'dlq.typo', onError })
      await queue.add({ name: 'wlecome', value: 0 })
      queue.work({ welcome: () => {} })
      await idle(queue)
      await broker.clock.advance(120_000)
      assert.match(`${(await queue.jobs({ state: 'dead' })).jobs[0]?.lastError}`, /no handler for the name "wlecome"/)
    })

    it('`job.postpone()` uses up no attempt and triggers neither `onCompleted` nor `onDead`', async () => {
      const queue = await open('later', { attempts: 1, onError })
      const seen: unknown[] = []
      const hooks = { onCompleted: () => seen.push('completed'), onDead: () => seen.push('dead') }
      queue.work(job => void (seen.push(job.attempt) < 3 && job.postpone(hourMs)), hooks)
      await queue.add({ value: 0 })
      await idle(queue)
      await broker.clock.advance(3 * hourMs)
      assert.deepEqual([seen, errors], [[1, 1, 1, 'completed'], []])
    })

    it("`discardDead` discards one group's dead jobs by age or id, and leaves the dead-letter topic intact", async () => {
      const queue = await open('dead', { deadLetters: 'dlq.dead' })
      const other = await open('dead', { group: 'other', deadLetters: 'dlq.dead' })
      const workers = [queue, other].map(one => one.work(job => job.reject()))
      await queue.add([0, 0, 3, 3, 3].map((hours, value) => ({ id: `${value}`, value, delayMs: hours * hourMs })))
      await Promise.all([queue, other].map(idle))
      await broker.clock.advance(4 * hourMs)
      await Promise.all(workers.map(worker => worker.stop()))
      const counts = []
      for (const which of [{ olderThanMs: 5 * hourMs }, { olderThanMs: 2 * hourMs }, '0', '3'])
        counts.push(await queue.discardDead(which))
      assert.deepEqual(
        [counts, await queue.discardDead(), await queue.retryDead()],
        [[0, 2, 0, 1], 2, { retried: 0, skipped: 0 }],
      )
      assert.partialDeepStrictEqual(await queue.info(), { dead: 0, completed: 0, ready: 0 })
      assert.deepEqual([(await other.retryDead()).retried, (await (await open('dlq.dead')).info()).ready], [5, 10])
    })

    it('a paused worker starts no further jobs, and holds no locks on them', async () => {
      const queue = await open('paused', { partitions: 1 })
      const ran: number[] = []
      const worker = queue.work(job => ran.push(job.attempt) && worker.pause(), { concurrency: 5 })
      await idle(queue)
      worker.pause()
      await queue.add([1, 2, 3].map(value => ({ value })))
      for (const left of [3, 2, 1]) {
        await eventually(
          waitMs,
          'the jobs to be given back',
          async () => worker.isPaused && (await queue.info()).ready === left,
        )
        assert.deepEqual(ran, Array(3 - left).fill(1))
        if (left > 1) worker.resume()
      }
      await worker.stop()
    })

    it("a backoff function chooses the delay, and the queue's backoff applies if its result is invalid", async () => {
      const queue = await open<string>('backoff', { backoffMs: 600_000, partitions: 1, onError })
      const waits: Record<string, number> = { chosen: 5 * hourMs, wrong: Number.NaN, endless: 1e12 }
      await queue.add(['chosen', 'none', 'wrong', 'endless'].map(value => ({ value })))
      queue.work(job => Promise.reject(job.value), { backoff: (_, error) => waits[String(error)] })
      await idle(queue)
      const { jobs } = await queue.jobs({ state: 'delayed' })
      assert.deepEqual(
        jobs.map(job => Math.round((job.untilMs! - Date.now()) / hourMs)),
        [5, 0, 0, 0],
      )
      assert.match(errors.join(), /backoff must be a number.*Retention would delete/)
    })

    it('invalid names, times and options get errors that explain them', async () => {
      const queue = await open('wrong', { deadLetters: 'dlq.wrong' })
      await queue.add({ value: 0 })
      const job = (await queue.take({ waitMs }))[0] ?? assert.fail()
      const calls: [() => unknown, RegExp][] = [
        [() => queue.add({ name: 'é'.repeat(129), value: 0 }), /name of a job must be a string of 1 to 256 bytes/],
        [() => queue.history({ name: '' }), /name of a job must be/],
        [() => queue.work({}), /an object with such a function for each name/],
        [() => job.postpone(new Date() as never), /must be a number of milliseconds, not Date/],
        [() => job.postpone(Date.now()), /Retention would delete the job.*still locked/],
        [() => queue.discardDead({ olderThanMs: -1 }), /at least 0/],
        [() => queue.discardDead({ olderThanMs: undefined as never }), /must be a number/],
        [() => queue.discardDead(undefined as never), /takes an id.*olderThanMs/],
        [() => queue.cancel(job, { all: true }), /needs an id/],
        [() => queue.history({ after: '0-1' }), /after must be/],
        [() => queue.history(), /keeps no history/],
        [() => open('wrong', { keepHistory: true }), /needs keepResultsMs/],
      ]
      for (const [call, message] of calls) await assert.rejects(async () => call(), message)
      await job.accept()
    })
  })
}
