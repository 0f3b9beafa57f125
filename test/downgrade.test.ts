/**
 * The promise to those who have upgraded: as long as nothing was used that raises the feature level, the program before goes on from
 * the same data directory, after a stop in order.
 */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { buildBatch } from '../src/wire/build-batch.ts'
import { contentsOf } from './released/contents.ts'
import { KafkaClient } from './support/kafka-client.ts'
import { isHistoryMissing, programOf } from './support/released-program.ts'
import { tempDir } from './support/temp-dir.ts'
import { Tidelog, type TidelogOptions } from './support/tidelog.ts'

/** Release 0.1.0, one with clusters and the levels 2 to 4, and the releases with the levels up to 9, 12, 13, 14, 15, 16 and 17. */
const earlier = ['cc061a2', '8642ae6', 'c701309', '001570d', '198ae79', 'bfb291b', '1db316c', 'f258459', '715c0d3']
/** The last one that knew no users, which came with level 7. */
const withoutUsers = 'f1ea62d'

/** Starts, writes a record into a topic of its own and one into each that is there, and gives back all there is. */
async function live(options: TidelogOptions, topic: string) {
  await using tidelog = await Tidelog.start(options)
  await using client = await KafkaClient.connect(tidelog.port)
  const found = await contentsOf(client)
  await client.createTopic(topic)
  for (const name of [topic, ...Object.keys(found.topics)]) {
    const batch = buildBatch([{ key: 'k', value: `to ${topic}`, timestampMs: 1_700_000_000_000 }])
    assert.equal((await client.produce(name, 0, batch)).error, 'NONE')
  }
  const left = await contentsOf(client)
  await tidelog.stop()
  return { found, left }
}

for (const commit of earlier) {
  describe(`a downgrade to commit ${commit}`, { skip: isHistoryMissing(commit) }, () => {
    it('keeps all data, and so does a later upgrade', async () => {
      await using source = await tempDir()
      await using dir = await tempDir()
      const now = { dataDir: dir.path }
      const before = { ...now, under: [process.execPath], program: programOf(commit, source.path) }
      const first = await live(now, 'first')
      const second = await live(before, 'second')
      assert.deepEqual(second.found, first.left)
      const third = await live(now, 'third')
      assert.deepEqual(third.found, second.left)
    })
  })
}

describe(`a downgrade to commit ${withoutUsers}, which predates SASL users,`, {
  skip: isHistoryMissing(withoutUsers),
}, () => {
  it('is refused with a one-line error if a user exists, and leaves the data directory usable', async () => {
    await using source = await tempDir()
    await using dir = await tempDir()
    {
      await using tidelog = await Tidelog.start({ dataDir: dir.path, env: { TIDELOG_FIRST_USER: 'admin:low water' } })
      await tidelog.stop()
    }
    const before = { under: [process.execPath], program: programOf(withoutUsers, source.path) }
    await using refused = Tidelog.spawn({ dataDir: dir.path, ...before })
    assert.notEqual((await refused.ended()).code, 0)
    assert.match(refused.stderr, /^tidelog: the cluster is at feature level 7 now; this program is too old for it\n$/m)
    await using again = await Tidelog.start({ dataDir: dir.path })
    await using client = await KafkaClient.connect(again.port)
    await assert.rejects(client.createTopic('tides'), 'who has no login is not let in')
  })
})
