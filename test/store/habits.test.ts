/** The habits of S3-compatible servers that differ from Amazon's. */
import assert from 'node:assert/strict'
import { it } from 'node:test'
import { ropeOf } from '../../src/base/rope.ts'
import type { ObjectStore } from '../../src/io/object-store.ts'
import { ManualClock } from '../../src/io/testing/clock.ts'
import { checkReadsBack, checkStore } from '../../src/platform/store/check.ts'
import { openStore } from '../../src/platform/store/open.ts'
import { CarelessS3 } from '../support/careless-s3.ts'
import { s3Environment } from '../support/s3-server.ts'
import { put, textOf } from './contract.ts'

async function storeWith(habits: Partial<CarelessS3>) {
  const s3 = await CarelessS3.start({ isAtomic: true, ...habits })
  const store = (await openStore(s3.storeUrl, s3Environment)) as ObjectStore
  return Object.assign(store, { [Symbol.asyncDispose]: () => store.close().then(() => s3[Symbol.asyncDispose]()) })
}

it('the S3 client accepts a partial response that has status 200 instead of 206', async () => {
  await using store = await storeWith({ rangeStatus: 200 })
  await put(store, 'a', '0123456789')
  for (const range of [{ last: 3 }, { from: 7, length: 3 }, { from: 7, length: 3, pieces: [3] }]) {
    const { bytes, size } = await store.get('a', range)
    assert.deepEqual([textOf(bytes), size], ['789', 10])
  }
})

it('the startup check refuses an S3 server that sends a range as if it were the whole object', async () => {
  await using store = await storeWith({ rangeStatus: 200, sendsContentRange: false })
  await assert.rejects(checkReadsBack(store), { code: 'STORE_UNFIT', message: /range .* size of the object/ })
})

it('reading the end of an empty object returns no bytes, even with a malformed range in the response', async () => {
  await using store = await storeWith({ sendsEmptyRanges: true })
  await put(store, 'a', ropeOf())
  const { bytes, size } = await store.get('a', { last: 100 })
  assert.deepEqual([bytes.length, size], [0, 0])
})

// Garage returns InvalidDigest for a damaged upload. MinIO can return NoSuchKey while it removes an empty folder.
for (const putError of ['InvalidDigest', 'NoSuchKey']) {
  it(`an upload that is refused with ${putError} is retriable`, async () => {
    await using store = await storeWith({ putError })
    await assert.rejects(put(store, 'a', 'x'), { code: 'STORE_BUSY' })
  })
}

it('the connection on which MinIO has refused a put is not reused', async () => {
  await using store = await storeWith({ hangsUpAs: 'MinIO' })
  await put(store, 'a', 'first')
  assert.equal(await put(store, 'a', 'second', true), 'exists')
  assert.equal(await put(store, 'b', 'third'), 'stored')
})

it('a dropped S3 connection that has worked before gives an error without advice about TLS', async () => {
  await using store = await storeWith({ hangsUpAs: 'another server' })
  await put(store, 'a', 'first')
  await put(store, 'a', 'second', true)
  await assert.rejects(put(store, 'b', 'third'), { code: 'STORE_UNKNOWN', message: /socket hang up$/ })
})

it('the startup check refuses an object store whose listings are not sorted', async () => {
  await using store = await storeWith({ order: keys => keys })
  await assert.rejects(checkReadsBack(store), { code: 'STORE_UNFIT', message: /not sorted/ })
})

it('store check detects unsorted listings although two keys happen to be in order', async () => {
  await using store = await storeWith({ order: keys => keys.reverse() })
  assert.match((await checkStore(store))[0]?.sentence ?? '', /not sorted/)
})

it('`store check` detects a store that lets two conditional puts succeed in only one of 100 races', async () => {
  await using store = await storeWith({})
  const sound = store.put.bind(store)
  const raced = new Set<string>()
  store.put = (key, body, crc32c, onlyNew) => {
    if (onlyNew) raced.add(key)
    return sound(key, body, crc32c, onlyNew && raced.size !== 100)
  }
  const finding = (await checkStore(store)).find(({ what }) => what === 'only new')
  assert.match(finding?.sentence ?? '', /succeeded at a time.*within 100 races/)
  assert.equal(finding?.isGood, false)
})

it('`store check` runs fewer races of conditional puts on a slow store, and says so', async () => {
  await using store = await storeWith({})
  const sound = store.put.bind(store)
  const clock = new ManualClock()
  store.put = (...request) => {
    clock.advance(500)
    return sound(...request)
  }
  const finding = (await checkStore(store, undefined, { clock })).find(({ what }) => what === 'only new')
  assert.match(finding?.sentence ?? '', /each of 25 races.*--races 500/)
})
