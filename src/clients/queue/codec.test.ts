/** A queue's codec and schema, above all asynchronous ones. */
import assert from 'node:assert/strict'
import { afterEach, describe, it } from 'node:test'
import type { TidelogError } from '../../base/errors.ts'
import type { CodecContext, StandardSchema } from '../shared/format-types.ts'
import { InvalidRecordError, isInvalidRecordError } from '../shared/invalid-records.ts'
import { progressText, resultText } from './job-reports.ts'
import { delivery, place, scripted, stopWorkers, valuesOf } from './testing/scripted.ts'

afterEach(stopWorkers)

/** Accepts numbers, and doubles them. */
const schema: StandardSchema = {
  '~standard': {
    validate: value =>
      typeof value === 'number' ? { value: 2 * value } : { issues: [{ message: 'Expected a number' }] },
  },
}

/** A codec whose calls end when the test says so. They are known by their text. */
function heldCodec() {
  const calls = new Map<string, PromiseWithResolvers<string>>()
  const hold = (value: unknown) => {
    calls.set(String(value), Promise.withResolvers())
    return calls.get(String(value))!.promise
  }
  return { codec: { encode: hold, decode: hold }, calls, end: (text: string) => calls.get(text)!.resolve(text) }
}

it("a job's value, progress and result keep a 64-bit id", async () => {
  const value = { id: 1790012345678901235n }
  const text = '{"id":1790012345678901235}'
  const { queue, adds, takes, next } = await scripted()
  void queue.add({ value })
  assert.deepEqual([...valuesOf(await next(adds)), progressText(value), resultText(value).text], [text, text, text])
  const taking = queue.take({ waitMs: 1 })
  ;(await next(takes)).resolve([delivery(0, text)])
  assert.deepEqual((await taking)[0]?.value, value)
})

describe('a schema', () => {
  it("fails the whole call of an invalid job, with an error that does not condemn a consumer's own record", async () => {
    const { queue, adds, pass } = await scripted({ schema })
    const error = await queue.add([{ value: 1 }, { value: 'two' }]).catch(error => error)
    assert.match(`${error.code} ${error.message}`, /^INVALID_RECORD.*schema of t: Expected a number/)
    await pass()
    assert.deepEqual([isInvalidRecordError(error), adds], [false, []])
  })

  it('gives handlers its result, and makes a job that it rejects dead at once', async () => {
    const { work, takes, errors, next, confirm } = await scripted({ schema })
    const values: unknown[] = []
    work(job => values.push(job.value) && new Promise(() => {}), { concurrency: 3 })
    ;(await next(takes)).resolve([delivery(0, '"a"'), delivery(1, '{'), delivery(2)])
    assert.deepEqual([await confirm(), values], [['reject r0', 'release r1'], [4]])
    assert.deepEqual(
      errors.map(error => (error as TidelogError).code),
      ['INVALID_RECORD', 'CORRUPT'],
    )
  })
})

describe('an asynchronous codec', () => {
  it('keeps jobs in the order of their calls, and fails only the call for which it throws or hangs', async () => {
    const { codec, calls, end } = heldCodec()
    const encode = (value: unknown) => (value === 'at once' ? value : codec.encode(value))
    const { queue, adds, next, pass } = await scripted({ codec: { ...codec, encode }, timeoutMs: 1000 })
    const values = ['slow', 'at once', 'throws', 'hangs', 'quick']
    const outcomes = Promise.all(values.map(value => queue.add({ value }).then(Boolean, error => error.message)))
    const closing = queue.close()
    end('quick')
    calls.get('throws')!.reject(new Error('down'))
    await pass()
    assert.equal(adds.length, 0)
    end('slow')
    const first = await next(adds)
    first.resolve({ positions: [place(0), place(1)], error: null })
    await pass(1000)
    const second = await next(adds)
    second.resolve({ positions: [place(2)], error: null })
    assert.deepEqual([first, second].map(valuesOf), [['slow', 'at once'], ['quick']])
    assert.deepEqual(await outcomes, [true, true, 'down', 'The codec or schema did not return within 1000 ms.', true])
    await closing
  })

  it('gets the topic, and may add headers', async () => {
    const encode = async (_: unknown, { topic, headers }: CodecContext<string>) =>
      headers.push(['id', '7']) ? topic : ''
    const { queue, adds, next } = await scripted({ codec: { encode, decode: String } })
    void queue.add({ value: 1 })
    assert.partialDeepStrictEqual((await next(adds)).request, [{ value: 't', headers: [['id', '7']] }])
  })

  it('holds a slot of the worker, and ends a job by what it throws', async () => {
    const { codec, calls, end } = heldCodec()
    const { work, takes, next, pass, confirm } = await scripted({ codec })
    const values: unknown[] = []
    const worker = work(job => values.push(job.value), { concurrency: 3 })
    ;(await next(takes)).resolve([delivery(0), delivery(1), delivery(2)])
    await pass()
    assert.deepEqual(takes, [])
    const stopped = worker.stop()
    calls.get('0')!.reject(new Error('down'))
    calls.get('1')!.reject(new InvalidRecordError('no schema id'))
    end('2')
    assert.deepEqual([await confirm(), values], [['release r0', 'reject r1', 'accept r2'], ['2']])
    await stopped
  })

  it('starts no handler after a pause or an abort, and such a job uses no attempt', async () => {
    const { codec, end } = heldCodec()
    const { work, takes, acknowledgements, next, pass, confirm } = await scripted({ codec })
    const worker = work(() => assert.fail('started'), { concurrency: 2 })
    ;(await next(takes)).resolve([delivery(0), delivery(1)])
    await pass()
    worker.pause()
    end('0')
    assert.deepEqual(await confirm(), ['giveBack r0'])
    const stopped = worker.stop({ timeoutMs: 1 })
    await pass(1)
    assert.deepEqual(await confirm(), ['giveBack r1'])
    await stopped
    end('1')
    await pass()
    assert.deepEqual(acknowledgements, [])
  })
})

it("a decode that takes the context for a length, as Protobuf's does, fails instead of giving an empty value", async () => {
  const decode = (bytes: Buffer, length = bytes.length) => bytes.subarray(0, 0 + length)
  const { work, takes, errors, next, confirm } = await scripted({ codec: { encode: String, decode } })
  work(() => {})
  ;(await next(takes)).resolve([delivery(0)])
  assert.deepEqual(await confirm(), ['release r0'])
  assert.match(String(errors), /second argument is a context/)
})
