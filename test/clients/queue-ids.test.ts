/** An id means one job: also where two jobs share it, where calls overlap, and where another job is in trouble. */
import assert from 'node:assert/strict'
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { afterEach, beforeEach, describe, it } from 'node:test'
import { setTimeout as pause } from 'node:timers/promises'
import { Kafka, logLevel } from 'kafkajs'
import { IndexedRecordBatch } from '../../src/broker/queues/queue-batch.ts'
import { startBroker } from '../../src/index.ts'
import { type Connection, connect, type Queue } from '../../src/queue.ts'
import { Gateway } from '../../src/services/gateway/gateway.ts'

const waitMs = 60_000
const hourMs = 3_600_000
const keepResultsMs = hourMs
const takeOne = async <T>(queue: Queue<T>) => (await queue.take({ waitMs }))[0] ?? assert.fail('no job')

for (const way of ['in the program', 'over HTTP']) {
  describe(`job ids, ${way}`, () => {
    let broker: Awaited<ReturnType<typeof startBroker>>
    let connection: Connection
    let open: Connection['queue']
    beforeEach(async () => {
      broker = await startBroker({ http: true, configs: { 'transaction.state.log.num.partitions': 1 } })
      connection = connect(broker.http as string)
      open = (way === 'over HTTP' ? connection : broker).queue
    })
    afterEach(() => connection.close().finally(() => broker.close()))

    it('a job that fails after a newer job with its id superseded it is neither retried nor marked as dead', async () => {
      const queue = await open<string>('index', { keepResultsMs, deadLetters: 'dlq.index' })
      for (const id of ['release', 'reject'] as const) {
        await queue.add({ id, value: 'old' })
        const old = await takeOne(queue)
        await queue.add({ id, value: 'new' }, { ifUnfinished: 'supersede' })
        await (await takeOne(queue)).accept({ result: 'new' })
        assert.equal(await queue.result(id, { waitMs: 0 }), 'new')
        await old[id]()
      }
      assert.partialDeepStrictEqual(await queue.info(), { ready: 0, dead: 0, deadLettersWaiting: 0, completed: 2 })
    })

    it('`result()` returns the result of a delayed replacement job, not that of the job it replaced', async () => {
      const queue = await open<string>('index', { keepResultsMs })
      await queue.add({ id: 'a', value: 'old' })
      const old = await takeOne(queue)
      await queue.add({ id: 'a', value: 'new' }, { ifUnfinished: 'replace', delayMs: 2 * hourMs })
      await old.release({ delayMs: 2.1 * hourMs })
      queue.work(job => job.value)
      await broker.clock.advance(2.2 * hourMs)
      assert.equal(await queue.result('a'), 'new')
    })

    it('`cancel(id, { all: true })` cancels all waiting jobs with that id, but not one that is added later', async () => {
      const queue = await open<number>('reminders', { idWindowMs: 1_000, partitions: 2, lockMs: 600_000 })
      for (let value = 0; value < 50; value++) {
        await queue.add({ id: 'a', value }, { delayMs: hourMs })
        await broker.clock.advance(2_000)
      }
      await queue.promote('a')
      const running = await takeOne(queue)
      const [outcome] = await Promise.all([queue.cancel('a', { all: true }), queue.add({ id: 'a', value: 50 })])
      assert.partialDeepStrictEqual({ outcome, ...(await queue.info()) }, { outcome: 'locked', delayed: 0, ready: 1 })
      await running.accept()
      assert.deepEqual(
        [await queue.cancel('a', { all: true }), await queue.cancel('a', { all: true })],
        ['cancelled', 'unknown'],
      )
    })

    it('`cancel`, `get`, `info` and `result` see a job whose earlier `add` call has not returned yet', async () => {
      const queue = await open<string>('early', { keepResultsMs })
      const add = (value: string) => queue.add({ id: 'a', value, ifUnfinished: 'skip' })
      assert.equal((await Promise.all([add('cancelled'), queue.cancel('a')]))[1], 'cancelled')
      const [, found, { ready }] = await Promise.all([add('first'), queue.get('a'), queue.info()])
      assert.deepEqual([found?.value, ready], ['first', 1])
      queue.work(job => job.value)
      await queue.result('a')
      assert.equal((await Promise.all([add('second'), queue.result('a')]))[1], 'second')
    })

    it('a job behind 101,000 other jobs can be replaced, and jobs with its key still run in order', async () => {
      const queue = await open<number>('sync', { order: 'key', partitions: 1 })
      await queue.add(Array.from({ length: 101_000 }, (_, value) => ({ key: 'large', value })))
      const debounce = (value: number) =>
        queue.add({ id: 'a', key: 'small', value, ifUnfinished: 'replace', delayMs: hourMs })
      await queue.add({ id: 'first', key: 'small', value: 0, delayMs: hourMs })
      await debounce(1)
      await Promise.all([debounce(2), queue.add({ key: 'third', value: 0 })])
      assert.equal(await queue.cancelAll({ keepDelayed: true }), 101_001)
      for (const id of ['a', 'first']) await queue.promote(id)
      const ran: number[] = []
      queue.work(job => ran.push(job.value))
      await queue.idle({ timeoutMs: waitMs })
      assert.deepEqual(ran, [0, 2])
    })

    it('an `add` that waits for an open transaction in order to replace a job does not block other adds', async t => {
      const queue = await open<string>('held', { partitions: 1, isolation: 'read_committed' })
      const producer = new Kafka({ brokers: [broker.bootstrap], logLevel: logLevel.NOTHING }).producer({
        transactionalId: 'open',
      })
      await producer.connect()
      t.after(() => producer.disconnect())
      const transaction = await producer.transaction()
      await transaction.send({ topic: 'held', messages: [{ value: '"aborted"' }] })
      const replace = (value: string) => queue.add({ id: 'a', value, ifUnfinished: 'replace' })
      await replace('old')
      const replacing = Promise.all([replace('kept out'), replace('new')])
      await Promise.race([replacing, queue.add({ value: 'beside' }).then(() => queue.add({ value: 'later' }))])
      await transaction.abort()
      assert.deepEqual(
        (await replacing).map(job => `${job.offset} ${job.isStored}`),
        ['2 false', '2 true'],
      )
      assert.deepEqual(
        (await queue.jobs({ state: 'ready' })).jobs.map(job => job.value),
        ['new', 'beside', 'later'],
      )
    })

    it('1,000 concurrent `retryDead` calls use few sockets, and do not each scan the dead-letter topic', async t => {
      const queue = await open('many', { deadLetters: 'dlq.many', partitions: 1 })
      const added = await queue.add(Array.from({ length: 1_000 }, (_, value) => ({ id: `${value}`, value })))
      const worker = queue.work(job => job.reject(), { concurrency: 100 })
      await queue.idle({ timeoutMs: waitMs })
      await worker.stop()
      const reads = t.mock.method(Gateway.prototype, 'read')
      const records = t.mock.method(IndexedRecordBatch.prototype, 'record')
      const sockets = t.mock.fn()
      subscribe('net.client.socket', sockets)
      t.after(() => unsubscribe('net.client.socket', sockets))
      const results = await Promise.all(added.map((place, at) => queue.retryDead(at % 2 === 0 ? `${at}` : place)))
      assert.ok(results.every(({ retried }) => retried === 1))
      assert.equal(reads.mock.callCount(), 0)
      assert.ok(records.mock.callCount() < 10 * added.length && sockets.mock.callCount() <= 17)
    })

    it('when a job is added again with its old headers, new `priority` and `delayMs` options override them', async () => {
      const queue = await open<string>('again', { partitions: 1 })
      await queue.add([{ value: 'plain' }, { id: 'a', value: 'again', priority: 5, delayMs: hourMs }])
      const { value = '', headers } = (await queue.get('a')) ?? assert.fail()
      await queue.add({ id: 'a', value, headers }, { ifUnfinished: 'replace', priority: 0, delayMs: 0 })
      assert.deepEqual(
        (await queue.take({ max: 2, waitMs })).map(job => job.value),
        ['plain', 'again'],
      )
    })

    it('`get` shows a job as blocked by an earlier job with the same key, even before any worker has started', async () => {
      const queue = await open('keys', { order: 'key' })
      await queue.add(['a', 'b'].map(id => ({ id, key: 'same', value: 0 })))
      assert.deepEqual([(await queue.get('b'))?.state, (await queue.get('a'))?.state], ['blocked', 'ready'])
    })

    it("the embedded broker's `clock.advance()` waits for an `onCompleted` hook that adds a job", async () => {
      const queue = await open<number>('chain')
      const ran: number[] = []
      const onCompleted = ({ value }: { value: number }) =>
        pause(20).then(() => void queue.add({ value: value + 1, delayMs: hourMs }))
      queue.work(job => ran.push(job.value), { onCompleted })
      await queue.add({ value: 1, delayMs: hourMs })
      await broker.clock.advance(3.5 * hourMs)
      assert.deepEqual(ran, [1, 2, 3])
    })

    it("a worker's queue settings still apply after the broker is reset to a snapshot that lacks them", async () => {
      await (await open('seeded')).close()
      const snapshot = await broker.snapshot()
      const queue = await open('seeded', { attempts: 2, keepResultsMs })
      queue.work(job => job.attempts)
      await queue.idle({ timeoutMs: waitMs })
      await broker.reset(snapshot)
      await queue.add({ id: 'a', value: 0 })
      assert.equal(await queue.result('a'), 2)
    })
  })
}
