/** Results and progress at their edges. */
import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { startBroker } from '../../src/index.ts'
import { type Connection, connect, type TidelogError } from '../../src/queue.ts'

const waitMs = 60_000
const keepResultsMs = 3_600_000
const codeOf = (error: unknown) => (error as TidelogError).code

for (const way of ['in the program', 'over HTTP']) {
  describe(`job results, ${way}`, () => {
    const owned = new AsyncDisposableStack()
    let open: Connection['queue']
    before(async () => {
      const broker = owned.use(await startBroker({ http: true }))
      open = (way === 'over HTTP' ? owned.use(connect(broker.http as string)) : broker).queue
    })
    after(() => owned.disposeAsync())

    it('each of 500 concurrent callers gets the result of its own job', async () => {
      await using queue = await open<number>('many', { keepResultsMs, partitions: 2 })
      queue.work(job => job.value, { concurrency: 20 })
      const values = Array.from({ length: 500 }, (_, value) => value)
      const results = values.map(value => queue.add({ id: `${value}`, value }).then(() => queue.result(`${value}`)))
      assert.deepEqual(await Promise.all(results), values)
    })

    it('`result()` stops waiting when the job is cancelled, the call times out or aborts, or the queue closes', async () => {
      await using queue = await open('waits', { keepResultsMs })
      await queue.add(['cancelled', 'waits'].map(id => ({ id, value: 0 })))
      const outcomes = [
        queue.result('cancelled'),
        queue.result('never added'),
        queue.result('waits', { waitMs: 20 }),
        queue.result('waits', { signal: AbortSignal.timeout(20) }),
      ].map(result => result.catch(codeOf))
      const closed = queue.result('waits').catch(codeOf)
      await outcomes[2]
      await queue.cancel('cancelled')
      assert.deepEqual(await Promise.all(outcomes), ['NOT_FOUND', 'NOT_FOUND', 'TIMED_OUT', DOMException.TIMEOUT_ERR])
      await queue.close()
      assert.equal(await closed, 'CLOSED')
    })

    it('`result()` returns the result of the replacement job, not that of an earlier job with the same id', async () => {
      await using queue = await open<string>('replaced', { keepResultsMs })
      queue.work(job => job.value)
      const add = (value: string, delayMs = 0) => queue.add({ id: 'one', value, delayMs, ifUnfinished: 'replace' })
      await add('first')
      assert.equal(await queue.result('one'), 'first')
      await add('second', keepResultsMs)
      assert.equal((await Promise.all([queue.result('one'), add('third')]))[0], 'third')
    })

    it('`ifUnfinished` also applies to an earlier job with the same id in the same `add` call', async () => {
      await using queue = await open<string>('mixed', { keepResultsMs })
      const added = await queue.add([
        { id: 'one', value: 'replaced' },
        { id: 'one', value: 'replacement', ifUnfinished: 'replace' },
        { id: 'two', value: 'first' },
        { id: 'two', value: 'skipped', ifUnfinished: 'skip' },
      ])
      assert.deepEqual([added.map(job => job.isStored), (await queue.info()).ready], [[true, true, true, false], 2])
      queue.work(job => job.value)
      assert.deepEqual([await queue.result('one'), await queue.result('two')], ['replacement', 'first'])
    })

    it('`cancelAll()` cancels only jobs added before the call, and a later job still gets its result', async () => {
      await using queue = await open<string>('cleared', { keepResultsMs })
      const add = (id: string) => queue.add({ id, value: id })
      const calls = await Promise.all([add('a'), queue.cancelAll(), add('b'), queue.cancelAll(), add('c')])
      queue.work(job => job.value)
      assert.deepEqual([calls[1], calls[3], await queue.result('c')], [1, 1, 'c'])
    })

    it('a completed job does not prevent the retry of an earlier dead job with the same id', async () => {
      await using queue = await open('retried', { keepResultsMs, deadLetters: 'dlq.retried' })
      for (const end of ['reject', 'accept'] as const) {
        await queue.add({ id: 'one', value: 0, ifUnfinished: 'skip' })
        await (await queue.take({ waitMs }))[0]?.[end]()
      }
      await queue.idle({ timeoutMs: waitMs })
      assert.equal((await queue.retryDead('one')).retried, 1)
    })

    it('an `onCompleted` hook can stop its own worker without a deadlock', async () => {
      await using queue = await open('stopped')
      await queue.add({ value: 0 })
      const worker = queue.work(() => {}, { onCompleted: (): unknown => worker.stop() })
      await worker.done
      assert.equal((await queue.info()).completed, 1)
    })

    it('a result that cannot be stored is an error for the worker and the caller, and the job is not rerun', async () => {
      const errors: unknown[] = []
      const ran: string[] = []
      await using queue = await open<string>('bad', {
        keepResultsMs,
        onError: error => void errors.push(codeOf(error)),
      })
      const largest = 'x'.repeat(16_382)
      const results: Record<string, unknown> = { huge: '🌊'.repeat(3e6), symbol: Symbol(), nothing: undefined, largest }
      const ids = Object.keys(results)
      await queue.add(ids.map(id => ({ id, value: id })))
      const worker = queue.work(({ value }) => ran.push(value) && results[value])
      const outcomes = await Promise.all(ids.map(id => queue.result(id).catch(codeOf)))
      await worker.stop()
      assert.deepEqual(
        [outcomes, errors, ran],
        [['TOO_LARGE', 'CORRUPT', undefined, largest], ['TOO_LARGE', 'USAGE'], ids],
      )
    })

    it('`result()` stops waiting when the embedded broker is reset or closed', async () => {
      await using broker = await startBroker({ http: true })
      await using connection = connect(broker.http)
      const queue = await (way === 'over HTTP' ? connection : broker).queue('reset', { keepResultsMs })
      const outcomes = []
      for (const end of [() => broker.reset(), () => broker.close().then(connection.close)]) {
        await queue.add({ id: 'one', value: 0 })
        const outcome = queue.result('one').catch(codeOf)
        await queue.get('one')
        await end()
        outcomes.push(await outcome)
      }
      assert.deepEqual(outcomes, ['NOT_FOUND', 'CLOSED'])
    })

    it('a result is not stored unless the queue has `keepResultsMs`', async () => {
      const errors: unknown[] = []
      await using queue = await open('plain', { onError: error => void errors.push(error) })
      await queue.add({ id: 'one', value: 0 })
      await (await queue.take({ waitMs }))[0]?.accept({ result: 1 })
      assert.match(errors.join(), /its result was not stored.*keepResultsMs/)
      await assert.rejects(queue.result('one'), { code: 'NOT_FOUND', message: /keepResultsMs/ })
    })
  })
}
