import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { test } from 'node:test'
import { numbered, ok, QueueWorld, topic, valuesOf, watched } from '../../../broker/queues/testing/queue-world.ts'
import { movedAway } from '../../../broker/testing/test-storage.ts'
import type { AddedRecord, Once } from '../../gateway/add-records.ts'
import { IdMap, idKeyBytes } from './id-map.ts'
import { findAddedApi } from './messages.ts'

const three = { nodes: 3, partitions: 3 }
const hourMs = 3_600_000
const job = (value: string, more: Partial<AddedRecord> = {}): AddedRecord => ({ value: Buffer.from(value), ...more })
const keyed = (value: string, more: Partial<AddedRecord> = {}) => job(value, { key: Buffer.from(value), ...more })
const gatewayOf = (world: QueueWorld, node = 1) => world.broker(node).gateway('User:ada')
let sequence = 0

function named(world: QueueWorld, partitions = 1): Once {
  return {
    client: 'a-client-of-the-test',
    sequence: sequence++,
    sinceMs: world.clock.nowMs(),
    partitions,
    isRetry: false,
  }
}

const retryOf = (once: Once) => ({ ...once, isRetry: true })

const send = (world: QueueWorld, records: readonly AddedRecord[], once?: Once, node = 1) =>
  world.until(gatewayOf(world, node).addRecords(topic, records, once))

async function add(...call: Parameters<typeof send>) {
  const { places, refusal } = await send(...call)
  assert.equal(refusal, null)
  return places
}

async function stored(world: QueueWorld): Promise<string[]> {
  const values: string[] = []
  for (const { index: partition, logStartOffset: from } of world.cluster.node(1).topicByName(topic)?.partitions ?? [])
    values.push(...valuesOf(ok(await world.until(gatewayOf(world).read({ topic, partition, from }))).records))
  return values.sort()
}

async function grow(world: QueueWorld, total: number): Promise<void> {
  assert.equal((await world.cluster.node(1).createPartitions(world.partition().topicId, total)).error, 'NONE')
}

test('a retried request to add jobs stores each job once, even at another node or after a leader change', async () => {
  await using world = await QueueWorld.start(three)
  const jobs = [...numbered(9).map(value => keyed(value)), job('no key')]
  const once = named(world, 3)
  const some = [2, 3, 7].map(index => ({ ...jobs[index]!, index }))
  const first = await add(world, some, retryOf(once), 2)
  const all = await add(world, jobs, retryOf(once), 3)
  assert.deepEqual([all[2], all[3], all[7]], first)
  await grow(world, 5)
  for (let index = 0; index < 3; index++) world.cluster.lead(topic, index, 3 - index)
  assert.deepEqual(await add(world, jobs, retryOf(once)), all)
  await world.restart(3)
  assert.deepEqual(await add(world, jobs, retryOf(once), 3), all)
  const { refusal, basis } = await send(world, jobs, once)
  assert.deepEqual([refusal?.error, basis?.partitions], ['STALE_MEMBER_EPOCH', 5])
  assert.deepEqual(await stored(world), [...numbered(9), 'no key'])
})

test('deduplication reads the partition only for a retry whose first attempt is no longer remembered in memory', async () => {
  await using world = await QueueWorld.start({ nodes: 3, topicConfigs: { 'compression.type': 'gzip' } })
  const once = named(world)
  const places = await add(world, [job('first')], once, 2)
  for (const value of numbered(20)) await add(world, [job(value)], named(world), 2)
  assert.deepEqual(await add(world, [job('first')], once, 3), places)
  assert.deepEqual([world.partition().reads.length, world.calls.get(findAddedApi.key)], [0, undefined])
  await world.clock.run(200_000)
  assert.deepEqual(await add(world, [job('first')], retryOf(once), 3), places)
  assert.equal(world.partition().reads.length, 1)
  assert.equal((await send(world, [job('first')], once)).refusal?.error, 'STALE_MEMBER_EPOCH')
})

test('a duplicate job is not acknowledged until the original is durable, and is stored if the original was lost', async () => {
  await using world = await QueueWorld.start({ nodes: 3 })
  for (const [value, keepsTail] of [['kept', true] as const, ['lost', false] as const]) {
    const once = named(world)
    world.partition().hold()
    const attempts = [1, 2].map(node => gatewayOf(world, node).addRecords(topic, [job(value, { id: value })], once))
    attempts.push(gatewayOf(world, 3).addRecords(topic, [job(value, { id: value })]))
    const early = watched(Promise.race(attempts))
    await world.clock.run(1_000)
    assert.equal(early.isOver, false)
    world.cluster.lead(topic, 0, keepsTail ? 2 : 3, keepsTail)
    world.partition().release()
    for (const { places } of await world.until(Promise.all(attempts)))
      assert.deepEqual(places, [{ partition: 0, offset: keepsTail ? 0 : 1 }])
  }
  assert.deepEqual(await stored(world), ['kept', 'lost'])
})

test('a retried job is not stored twice if its first append reported an error but was committed', async () => {
  await using world = await QueueWorld.start()
  const partition = world.partition()
  const append = partition.append.bind(partition)
  partition.append = (...call) => append(...call).then(() => movedAway)
  const once = named(world)
  const jobs = [job('a'), job('b', { id: 'b' })]
  assert.equal((await send(world, jobs, once)).refusal?.error, movedAway.error)
  partition.append = append
  partition.readError = 'KAFKA_STORAGE_ERROR'
  assert.match((await send(world, jobs, retryOf(once))).refusal?.message ?? '', /cannot search its recent records/)
  assert.match((await send(world, [jobs[1]!])).refusal?.message ?? '', /cannot search its recent records/)
  partition.readError = 'NONE'
  assert.deepEqual(await add(world, [jobs[1]!]), (await add(world, jobs, retryOf(once))).slice(1))
  assert.deepEqual(await stored(world), ['a', 'b'])
})

test('a job id is deduplicated across all partitions of its topic until tidelog.id.window.ms has passed', async () => {
  await using world = await QueueWorld.start(three)
  const rivals = [0, 1, 2, 2, 1, 0].map((partition, i) =>
    gatewayOf(world, 1 + (i % 3)).addRecords(topic, [job('first', { id: 'é', partition })]),
  )
  const [first, ...others] = (await world.until(Promise.all(rivals))).map(({ places }) => places[0])
  assert.ok(first)
  assert.deepEqual(others, Array(5).fill(first))
  await grow(world, 7)
  await world.clock.run(hourMs - 60_000)
  for (const node of [1, 2, 3]) await world.restart(node)
  const places = await add(world, [
    job('again', { id: 'é', partition: 6 }),
    keyed('new', { id: 'n' }),
    keyed('twin', { id: 'n' }),
  ])
  assert.deepEqual(places, [first, places[1], places[1]])
  await world.clock.run(60_000)
  assert.notDeepEqual(await add(world, [job('later', { id: 'é' })]), [first])
  assert.deepEqual(await stored(world), ['first', 'later', 'new'])
})

test('headers copied from another job or topic do not make a job count as a duplicate', async () => {
  await using world = await QueueWorld.start()
  await world.createTopic('other')
  await world.until(gatewayOf(world).addRecords('other', [job('a', { id: 'a' })]))
  const from = world.partition(0, 'other').logStartOffset
  const [original] = ok(await world.until(gatewayOf(world).read({ topic: 'other', partition: 0, from }))).records
  const headers = original!.headers.map(({ key, value }) => [key, value] as const)
  await world.add([{ value: 'copy', headers }])
  await add(world, [job('child', { headers })], named(world))
  await add(world, [job('a', { id: 'a' })])
  assert.deepEqual(await stored(world), ['a', 'child', 'copy'])
})

test('a request to add jobs is refused entirely if one job id is invalid or exceeds tidelog.ids.max', async () => {
  await using world = await QueueWorld.start({
    set: { 'tidelog.ids.max': '2' },
    topicConfigs: { 'tidelog.id.window.ms': '5000' },
  })
  const problem = async (...jobs: AddedRecord[]) => (await send(world, [job('no id'), ...jobs])).refusal?.message ?? ''
  assert.match(await problem(job('x', { id: 'é'.repeat(129) })), /1 to 256 bytes, and this one has 258/)
  assert.match(await problem(job('x', { id: '' })), /1 to 256 bytes/)
  assert.match(await problem(job('x', { id: 'x', timestampMs: 1 })), /timestampMs cannot be given/)
  const places = await add(world, [job('a', { id: 'a'.repeat(256) }), job('b', { id: 'b' })])
  assert.match(await problem(job('c', { id: 'c' })), /at most 2 job ids \(tidelog.ids.max\)/)
  await world.take()
  const notes = async () => (await world.until(world.broker().ownOverview().queueNotes())).map(({ code }) => code)
  assert.deepEqual(await notes(), ['JOB_IDS_FULL'])
  assert.deepEqual(await add(world, [job('b', { id: 'b' })]), places.slice(1))
  for (const value of numbered(3)) await add(world, [job(value)], named(world))
  await world.clock.run(5_000)
  await add(world, [job('c', { id: 'c' })])
  assert.deepEqual(await stored(world), ['a', 'b', 'c', ...numbered(3)])
  await world.clock.run(60_000)
  assert.deepEqual(await notes(), [])
})

test('a million job ids take less than 64 MB of memory, and none once they have expired', () => {
  const map = new IdMap(new Set([1]))
  const count = 1_000_000
  const keys = randomBytes(count + idKeyBytes).toString('latin1')
  const keyOf = (i: number) => keys.slice(i, i + idKeyBytes)
  for (let offset = 0; offset < count; offset++) map.set(keyOf(offset), { owner: 1, offset, expiresMs: 1 }, 0)
  assert.equal(map.size, count)
  assert.ok(map.bytes <= 52_000_000, `${map.bytes} bytes`)
  for (let offset = 0; offset < count; offset += 997) assert.equal(map.get(keyOf(offset), 0)?.offset, offset)
  for (let shard = 0; shard < 256; shard++) map.sweep(shard, 1)
  assert.deepEqual([map.size, map.bytes], [0, 0])
})
