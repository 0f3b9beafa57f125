/**
 * The promise to those who have upgraded: as long as nothing was used that raises the feature level, the program before goes on from
 * the same data directory, after a stop in order.
 */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { buildBatch } from '../src/wire/build-batch.ts'
import { contentsOf } from './released/contents.ts'
import { previousRelease } from './released/releases.ts'
import { KafkaClient } from './support/kafka-client.ts'
import { isHistoryMissing, programOf } from './support/released-program.ts'
import { tempDir } from './support/temp-dir.ts'
import { Tidelog, type TidelogOptions } from './support/tidelog.ts'

/** Starts, writes a record into a topic of its own and one into each that is there, and gives back all there is. */
async function live(options: TidelogOptions, topic: string) {
  await using tidelog = await Tidelog.start(options)
  await using client = await KafkaClient.connect(tidelog.port)
  const found = await contentsOf(client)
  // With one partition, a broker that stops before it has prepared its journal would look like an embedded log.
  await client.createTopic(topic, 2)
  for (const name of [topic, ...Object.keys(found.topics)]) {
    const batch = buildBatch([{ key: 'k', value: `to ${topic}`, timestampMs: 1_700_000_000_000 }])
    assert.equal((await client.produce(name, 0, batch)).error, 'NONE')
  }
  const left = await contentsOf(client)
  await tidelog.stop()
  return { found, left }
}

describe('a downgrade to the previous release', { skip: isHistoryMissing(previousRelease) }, () => {
  it('keeps all data, and so does a later upgrade', async () => {
    await using source = await tempDir()
    await using dir = await tempDir()
    const now = { dataDir: dir.path }
    const before = { ...now, under: [process.execPath], program: programOf(previousRelease, source.path) }
    const first = await live(before, 'first')
    const second = await live(now, 'second')
    assert.deepEqual(second.found, first.left)
    const third = await live(before, 'third')
    assert.deepEqual(third.found, second.left)
    assert.deepEqual((await live(now, 'fourth')).found, third.left)
  })

  it('is refused with a one-line error for a cluster that this release began, and leaves the data directory usable', async () => {
    await using source = await tempDir()
    await using dir = await tempDir()
    const now = { dataDir: dir.path }
    const first = await live(now, 'first')
    await using refused = Tidelog.spawn({
      ...now,
      under: [process.execPath],
      program: programOf(previousRelease, source.path),
    })
    assert.notEqual((await refused.ended()).code, 0)
    assert.match(refused.stderr, /^tidelog: .*feature level 19.*\n$/m)
    assert.deepEqual((await live(now, 'second')).found, first.left)
  })
})
