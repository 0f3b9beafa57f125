/** A slow topic's table in a simulated year. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { dayMs, hourMs, TableWorld } from './testing/world.ts'

test("the file count and metadata size of a low-traffic topic's table level off within a simulated year", async () => {
  const world = new TableWorld(1)
  world.settings = { ...world.settings, commitMs: 12 * hourMs }
  world.start()
  const peaks = []
  for (let half = 0; half < 2; half++) {
    const peak = { objects: 0, metadataBytes: 0 }
    for (let ms = 0; ms < 183 * dayMs; ms += 12 * hourMs) {
      world.partitions[0]?.append(1)
      await world.scheduler.run(12 * hourMs)
      const objects = [...world.bucket.objects].filter(([key]) => !key.includes('/data/'))
      const bytes = objects.reduce((sum, [, object]) => sum + object.bytes.length, 0)
      peak.objects = Math.max(peak.objects, world.bucket.objects.size)
      peak.metadataBytes = Math.max(peak.metadataBytes, bytes)
    }
    peaks.push(peak)
  }
  await world.scheduler.run(dayMs)
  assert.equal(new Set(world.rows().map(({ value }) => value)).size, 2 * 183 * 2)
  const [first, second] = peaks as [(typeof peaks)[0], (typeof peaks)[0]]
  assert.ok(second.objects <= 1.1 * first.objects && second.objects < 100, JSON.stringify(peaks))
  assert.ok(second.metadataBytes <= 1.1 * first.metadataBytes, JSON.stringify(peaks))
})
