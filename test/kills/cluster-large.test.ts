/**
 * Large batches, more at a time than the disks get done, while processes are killed, stopped, cut off and restarted. With
 * `tidelog.cluster.write.once` they go to their segment files first, and what a file holds may yet be cut off. At the end each acknowledged
 * batch lies where it was said to be, whoever leads.
 *
 *     KILLS_CYCLES=50 KILLS_SEED=7 KILLS_FAULT='all are killed' npm run kills -- --cluster --test-name-pattern='large batches'
 */
import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { it } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { Prng } from '../../src/base/prng.ts'
import { ask } from '../support/http.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { Machines } from '../support/machines.ts'
import { tempDir } from '../support/temp-dir.ts'
import { eventually, within } from '../support/waiting.ts'
import { drawFaults } from './cluster-faults.ts'
import { LargeBatches, partitions, topic } from './large-batches.ts'

const { KILLS_CYCLES = 4, KILLS_SEED = Date.now() % 1_000_000_000, KILLS_FAULT = '' } = process.env
const seed = Number(KILLS_SEED)
const endMsMax = 40_000
const batchesMin = 100

it(`acknowledged large batches keep their offsets through cluster faults (KILLS_SEED=${seed})`, async test => {
  const prng = new Prng(seed)
  const story: string[] = []
  const note = (what: string) => story.push(`${new Date().toISOString()} ${what}`)
  await using dir = await tempDir()
  await using cluster = await Machines.start({
    dir: dir.path,
    set: {
      'tidelog.cluster.write.once': 'true',
      'tidelog.journal.bytes': 64 << 20,
      'tidelog.log.cache.bytes': 64 << 20,
      'log.retention.check.interval.ms': 1000,
    },
  })
  {
    await using client = await KafkaClient.connect(cluster.node(1).port)
    const configs = { 'segment.bytes': 32 << 20, 'retention.bytes': 256 << 20, 'file.delete.delay.ms': 100 }
    await client.createTopic(topic, partitions.length, configs)
  }
  await cluster.whole()
  const load = new LargeBatches((...place) => cluster.leaderOf(...place), prng.fork())
  try {
    const running = load.send(prng)
    await eventually(endMsMax, 'the first answers', () => load.count > batchesMin)
    const { text } = await ask(cluster.node(1).httpPort, '/metrics')
    const journal = Number(/^tidelog_journal_written_bytes_total (.*)/m.exec(text)?.[1])
    test.diagnostic(`${load.count} batches, and ${journal >> 20} MiB in the journal of node 1`)
    const faults = drawFaults(prng, KILLS_FAULT)
    for (let cycle = 0; cycle < Number(KILLS_CYCLES); cycle++) {
      await sleep(prng.between(0, 1000))
      const fault = faults.next().value
      const before = load.count
      await fault.strike(cluster, prng, note)
      await cluster.whole()
      note('whole')
      test.diagnostic(`${fault.name}: meanwhile ${load.count - before} batches`)
    }
    load.stop()
    await within(endMsMax, 'the end of the load', running)
    const absent = prng.pick(cluster.nodes)
    const wrong: string[] = []
    for (const isAbsent of [false, true]) {
      if (isAbsent) await absent.kill()
      for (const partition of partitions) {
        const check = () =>
          load.findWrong(partition).catch(error => {
            why = String(error)
            return null
          })
        let why = ''
        wrong.push(
          ...(await eventually(endMsMax, 'reading a partition', check, 50).catch(error => [`${error}: ${why}`])),
        )
      }
    }
    assert.deepEqual(wrong.slice(0, 20), [])
    for (const { nodeId, process } of cluster.nodes)
      assert.deepEqual([...process.logged('error'), ...process.logged('fatal')], [], `node ${nodeId} has no trouble`)
  } catch (error) {
    const folder = join(tmpdir(), `tidelog-kills-${seed}`)
    await cluster.saveFacts(folder)
    await writeFile(join(folder, 'story.log'), `${story.join('\n')}\n`)
    test.diagnostic(`what happened, and what the nodes said of it: ${folder}`)
    throw error
  } finally {
    load.stop()
  }
})
