import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { TopicId } from '../../base/ids.ts'
import { ropeOf } from '../../base/rope.ts'
import { pricesOf } from '../../config/store-prices.ts'
import { ObjectStoreRequestMeter } from '../../engine/tiering/store-meter.ts'
import { ServiceLifetime } from '../../io/lifetime.ts'
import type { ObjectStore } from '../../io/object-store.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import { partitionFolder } from '../../objects/keys.ts'
import { linesOf } from './metric.ts'
import type { Snapshot } from './snapshot-types.ts'
import { storeMetrics } from './store-metrics.ts'

const dayMs = 86_400_000
const store: ObjectStore = {
  put: async () => 'stored',
  get: async () => ({ bytes: ropeOf(Buffer.alloc(1)), size: 1 }),
  list: async () => ({ entries: [], isAll: true, storeTimeMs: 0 }),
  remove: async () => [],
  close: async () => {},
}

it('the object store cost metric prices requests by purpose, and storage by size and duration', async () => {
  const clock = new ManualClock()
  const meter = new ObjectStoreRequestMeter(store, clock, new ServiceLifetime(clock), () => [])
  const uploads = meter.storeFor('upload')
  await uploads.put('a', ropeOf(Buffer.alloc(1)), 0, false)
  await uploads.get('a', { last: 1 })
  await meter.storeFor('read').get('a', { last: 1 })
  await meter.storeFor('delete').list('', '')
  await meter.storeFor('delete').remove(['a'])
  const told = () => {
    const snapshot = { tiering: { store: meter.figures }, storePrices: pricesOf('5000,400,30') } as unknown as Snapshot
    const metric = storeMetrics.find(({ name }) => name === 'tidelog_store_dollars_total')
    const lines = metric === undefined ? [] : [...linesOf(metric, snapshot)]
    return Object.fromEntries(
      lines.flatMap(line => [...line.matchAll(/what="(\w+)"\} (.+)/g)].map(([, what, value]) => [what, Number(value)])),
    )
  }
  assert.deepEqual(told(), { room: 0, upload: 5.4, read: 0.4, delete: 5 })
  clock.advance(2 * dayMs)
  meter.noteRoom(1e9)
  assert.equal(told()['room'], 2, 'two days of what there is at the first look')
  clock.advance(dayMs)
  meter.noteRoom(3e9)
  assert.equal(told()['room'], 4, 'it grew meanwhile')
  clock.advance(dayMs)
  meter.noteRoom(0)
  assert.equal(told()['room'], 5.5, 'it never falls')
})

it("the object store's request counters are dropped for deleted topics, and kept for existing ones", async () => {
  const clock = new ManualClock()
  const ids = Array.from({ length: 2000 }, (_, number) => String(number).padStart(32, '0') as TopicId)
  const existing = ids.filter((_, at) => at % 20 === 0).map(id => ({ id }))
  const meter = new ObjectStoreRequestMeter(store, clock, new ServiceLifetime(clock), () => existing)
  for (const topicId of ids)
    await meter.storeFor('read').list(partitionFolder('c'.repeat(32), { topicId, index: 0 }), '')
  const counts = meter.figures.topicRequests.get('list')!
  assert.ok(existing.every(({ id }) => counts.get(id) === 1))
  assert.ok(counts.size < 3 * existing.length, `${counts.size} topics`)
})
