/** A node and its object store for hours and days, by the settings that it has when nobody says anything. */
import assert from 'node:assert/strict'
import { it } from 'node:test'
import { Prng } from '../../src/base/prng.ts'
import { ropeOf } from '../../src/base/rope.ts'
import { tieringSettings } from '../../src/config/tiering-settings.ts'
import type { PartitionApi, Topic } from '../../src/engine/api/storage.ts'
import type { Engine } from '../../src/engine/engine.ts'
import type { ObjectStore } from '../../src/io/object-store.ts'
import { parsePartitionKey } from '../../src/objects/keys.ts'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { readBatchHeader } from '../../src/wire/record-batch.ts'
import { openEngine } from './node.ts'
import { drawTuning } from './tuning.ts'
import { World } from './world.ts'

const minuteMs = 60_000
const hourMs = 60 * minuteMs
const never = new Promise<never>(() => {})
const tuning = { ...drawTuning(new Prng(1)), retentionCheckMs: 5 * minuteMs, archive: tieringSettings }

class Archived {
  readonly world = new World(1, openEngine(tuning))
  readonly bucket = this.world.useObservable()
  /** Of all lives: `put`, `get`, `list` or `remove`, and of what. */
  readonly asked: (readonly [operation: string, key: string])[] = []
  /** After that put the process dies, before it hears of it. */
  diesAfter: (key: string) => boolean = () => false

  constructor() {
    const connect = this.bucket.connect.bind(this.bucket)
    this.bucket.connect = isAlive => this.#noted(connect(isAlive))
  }

  #noted(store: ObjectStore): ObjectStore {
    const note = (operation: string, key: string) => void this.asked.push([operation, key])
    return {
      put: async (key, ...rest) => {
        note('put', key)
        const outcome = await store.put(key, ...rest)
        if (!this.diesAfter(key)) return outcome
        this.world.kill()
        return never
      },
      get: (key, range) => {
        note('get', key)
        return store.get(key, range)
      },
      list: (folder, after) => {
        note('list', folder)
        return store.list(folder, after)
      },
      remove: keys => {
        note('remove', keys[0] ?? '')
        return store.remove(keys)
      },
      close: () => store.close(),
    }
  }

  get engine(): Engine {
    return this.world.process?.node.storage as Engine
  }

  async done<T>(promise: Promise<T>): Promise<T> {
    let isDone = false
    void promise.then(() => {
      isDone = true
    })
    await this.world.run(minuteMs, () => isDone)
    assert.ok(isDone)
    return promise
  }

  async makeTopic(): Promise<Topic> {
    const configs = new Map([['remote.storage.enable', 'true']])
    const made = await this.done(
      this.engine.createTopic({ name: 'clicks', partitions: 1, replicationFactor: 1, configs }),
    )
    assert.ok(made.error === 'NONE')
    return made.topic
  }

  /** A record, acknowledged; returns how long that took. */
  async write({ partitions }: Topic): Promise<number> {
    const { scheduler } = this.world
    const beganMs = scheduler.nowMs
    const batch = buildBatch([{ value: 'one', timestampMs: scheduler.wallMs }])
    const sent = (partitions[0] as PartitionApi).append({ header: readBatchHeader(batch), bytes: ropeOf(batch) }, -1)
    assert.equal((await this.done(sent)).error, 'NONE')
    return scheduler.nowMs - beganMs
  }

  /** Objects of records, in the order of their names. */
  get objects(): string[] {
    return [...this.bucket.objects.keys()].filter(key => parsePartitionKey(key) !== null).sort()
  }

  get named(): string[] {
    const chains = [...this.engine.node.metadata.topics.values()].flatMap(({ partitions }) => partitions)
    return chains.flatMap(({ chain }) => chain.flatMap(({ archive }) => archive.map(({ object }) => object)))
  }
}

it('an idle node sends only list requests to the object store, and deletes the orphan of a killed upload', async () => {
  const quiet = new Archived()
  const { world } = quiet
  assert.ok(await world.start())
  await quiet.write(await quiet.makeTopic())
  quiet.diesAfter = key => parsePartitionKey(key) !== null
  await world.run(2 * hourMs, () => world.process === null)
  assert.equal(quiet.objects.length, 1, 'it was put, and nobody knows')

  quiet.diesAfter = () => false
  quiet.asked.length = 0
  assert.ok(await world.start())
  await world.run(2 * hourMs)
  assert.equal(quiet.objects.length, 2)
  // A day, and a round of the sweep.
  await world.run(27 * hourMs)
  assert.deepEqual(
    quiet.objects.map(key => parsePartitionKey(key)?.object),
    quiet.named,
  )

  const before = quiet.asked.length
  await world.run(10 * minuteMs)
  const since = quiet.asked.slice(before)
  assert.ok(since.length >= 9 && since.length <= 10, `${since.length} requests in ten minutes`)
  for (const [operation, key] of since) assert.match(`${operation} ${key}`, /^list [0-9a-f]{2}\/[0-9a-f]{32}\/$/)

  const counted = [...(quiet.engine.tiering?.store.requests ?? [])].map(([operation, uses]) => [
    operation,
    [...uses.values()].reduce((sum, count) => sum + count, 0),
  ])
  const asked = ['put', 'get', 'list', 'remove'].map(one => [one, quiet.asked.filter(([kind]) => kind === one).length])
  assert.deepEqual(counted, asked)
  await world.close()
})

it('a ten-minute object store outage delays no producer, and all segments are uploaded soon after', async () => {
  const uploaded = new Archived()
  const { world, bucket } = uploaded
  assert.ok(await world.start())
  const topic = await uploaded.makeTopic()
  let segments = 0
  for (const trouble of ['STORE_BUSY', 'silent', 'STORE_DENIED', 'STORE_UNFIT'] as const) {
    bucket.trouble = trouble
    for (let i = 0; i < 15; i++) {
      assert.ok((await uploaded.write(topic)) < 1000)
      await uploaded.done(uploaded.engine.seal(topic.id, 0))
      segments++
      await world.run(10_000)
    }
  }
  assert.equal(uploaded.objects.length, 0)
  bucket.trouble = null
  await world.run(5 * minuteMs, () => uploaded.named.length === segments)
  assert.equal(uploaded.named.length, segments)
  await world.close()
})
