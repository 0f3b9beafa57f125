/**
 * Large batches on a broker that is killed again and again: they go to their segment files first, and the journal says how far. Each that was
 * acknowledged lies where it was said to be.
 *
 *     KILLS_CYCLES=50 KILLS_SEED=7 npm run kills -- --test-name-pattern='large batches'
 */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { it } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { Prng } from '../../src/base/prng.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'
import { LargeBatches, partitions, topic } from './large-batches.ts'

const { KILLS_CYCLES = 6, KILLS_SEED = Date.now() % 1_000_000_000 } = process.env
const seed = Number(KILLS_SEED)
const progressMsMax = 20_000

it(`acknowledged large batches keep their offsets through kills of a standalone broker (KILLS_SEED=${seed})`, async test => {
  const prng = new Prng(seed)
  await using dir = await tempDir()
  const set = { 'tidelog.journal.bytes': 64 << 20, 'tidelog.log.cache.bytes': 64 << 20 }
  const start = () => Tidelog.start({ dataDir: join(dir.path, 'data'), set })
  let tidelog = await start()
  const load = new LargeBatches(async () => tidelog, prng.fork())
  try {
    {
      await using client = await KafkaClient.connect(tidelog.port)
      const configs = { 'segment.bytes': 32 << 20, 'retention.bytes': 256 << 20, 'file.delete.delay.ms': 100 }
      await client.createTopic(topic, partitions.length, configs)
    }
    const running = load.send(prng)
    for (let cycle = 0; cycle < Number(KILLS_CYCLES); cycle++) {
      const before = load.count
      await eventually(progressMsMax, 'batches in this life', () => load.count > before + 10)
      await sleep(prng.between(0, 500))
      await tidelog.kill()
      tidelog = await start()
    }
    load.stop()
    await running
    test.diagnostic(`${load.count} batches`)
    const wrong = await Promise.all(partitions.map(partition => load.findWrong(partition)))
    assert.deepEqual(wrong.flat().slice(0, 20), [])
    assert.deepEqual([...tidelog.logged('error'), ...tidelog.logged('fatal')], [])
  } finally {
    load.stop()
    await tidelog[Symbol.asyncDispose]()
  }
})
