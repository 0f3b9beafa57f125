/**
 * The real process, killed with SIGKILL at random moments under load from real clients, and started again on the same
 * directory and port, many times over. Then everything is read and held against what was acknowledged. Beside it runs a real S3 server,
 * where there is one, which has the old records of a topic, and is killed, too.
 *
 *     KILLS_CYCLES=100 KILLS_SEED=7 npm run kills
 *
 * A seed decides when it is killed and what is sent, not how the machine schedules it all: it makes runs alike, not the same.
 */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { after, describe, it } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { Prng } from '../../src/base/prng.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { listOffsetsTimes } from '../../src/wire/messages/list-offsets.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { withoutKcat } from '../support/kcat.ts'
import { S3Server, s3Environment, skipWithoutS3 } from '../support/s3-server.ts'
import type { StoredBatch } from '../support/stored-batches.ts'
import { tempDir } from '../support/temp-dir.ts'
import { steadyPort, Tidelog } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'
import { findAnomalies, ReadLog } from './checker.ts'
import { History, type Place } from './history.ts'
import { kafkajsLoad, kcatLoad, type Load, platformaticLoad } from './producers.ts'
import { compactedAway, TableLoad, table, tableConfigs, tableSet } from './table.ts'
import { Watermarks } from './watermarks.ts'

const cyclesDefault = 25
const { KILLS_CYCLES = cyclesDefault, KILLS_SEED = Date.now() % 1_000_000_000 } = process.env
const cycles = Number(KILLS_CYCLES)
const seed = Number(KILLS_SEED)

const runMsMax = 1_800
/** In some cycles it is killed while it starts. */
const startingMsMax = 500
const killedWhileStarting = 0.2
const killedWithStore = 0.3
const acknowledgedMin = 200
const tieredSegmentRecords = 500
const lastWordsMax = 3_000

const mib = 1 << 20
const topics: readonly { name: string; partitions: number; configs: Readonly<Record<string, number | string>> }[] = [
  { name: 'tides', partitions: 4, configs: {} },
  // Sealed and opened all the time.
  { name: 'tiny', partitions: 3, configs: { 'tidelog.segment.records': 50 } },
  // Its head is deleted all the time, also where a machine gets little done.
  {
    name: 'short',
    partitions: 2,
    configs: { 'tidelog.segment.records': 50, 'retention.bytes': 50_000, 'file.delete.delay.ms': 100 },
  },
  // Its old records are in the object store, and on no disk.
  ...(skipWithoutS3 === false
    ? [
        {
          name: 'tiered',
          partitions: 1,
          configs: {
            'remote.storage.enable': 'true',
            'tidelog.segment.records': tieredSegmentRecords,
            'local.retention.ms': 1,
            'file.delete.delay.ms': 100,
          },
        },
      ]
    : []),
]
/** Small enough that journal files are recycled and the flusher has to hurry. */
const set = {
  'tidelog.journal.bytes': 32 * mib,
  'tidelog.log.cache.bytes': 32 * mib,
  'log.retention.check.interval.ms': 500,
  // So short that the faults also hit the zeroing of journal files.
  'tidelog.erase.within.ms': 4000,
  'remote.log.manager.task.interval.ms': 50,
  'tidelog.store.metadata.ms': 200,
  // Who reads everything at the end does not ask twice.
  'remote.fetch.max.wait.ms': 10_000,
  ...tableSet,
}
const range = (count: number) => Array.from({ length: count }, (_, i) => i)
const place = (topic: string, partition: number): Place => ({ topic, partition })
const places = topics.flatMap(({ name, partitions }) => range(partitions).map(partition => place(name, partition)))

const loads: readonly Load[] = [
  kafkajsLoad('kafkajs', places, false),
  kafkajsLoad('kafkajs-idempotent', places, true),
  platformaticLoad('platformatic', places, false),
  platformaticLoad('platformatic-idempotent', places, true),
  ...(withoutKcat === false
    ? [
        kcatLoad('kcat', place('tides', 0), false),
        kcatLoad('kcat-tiny', place('tiny', 1), false),
        kcatLoad('kcat-idempotent', place('tides', 1), true),
        kcatLoad('kcat-tiny-idempotent', place('tiny', 2), true),
      ]
    : []),
]

describe(`a broker that is killed ${cycles} times under load`, () => {
  // When something went wrong, clients are left that would try again for ever.
  after(() => setTimeout(() => process.exit(), 3_000).unref())

  it('is also tested with kcat, if available', { skip: withoutKcat }, () => undefined)
  it('is also tested with an S3 server, if available', { skip: skipWithoutS3 }, () => undefined)

  it(`loses, moves, changes and duplicates no record (KILLS_SEED=${seed})`, async test => {
    const prng = new Prng(seed)
    const history = new History(loads.filter(({ isIdempotent }) => isIdempotent).map(({ name }) => name))
    const logs = places.map(each => new ReadLog(each))
    await using dir = await tempDir()
    await using store = skipWithoutS3 === false ? await S3Server.start(join(dir.path, 's3')) : null
    const flags = store === null ? [] : ['--store', store.storeUrl()]
    const options = { dataDir: join(dir.path, 'data'), port: await steadyPort(), set, flags, env: s3Environment }
    let tidelog = await Tidelog.start(options)
    await makeTopics(tidelog.port)

    let tieredRecords = 0
    let compacted = 0
    const tableAnomalies: string[] = []
    const watermarks = new Watermarks(places, history)
    const watching = watermarks.watch(tidelog.port)
    const tableLoad = new TableLoad(tidelog.address, prng.fork())
    const running = [tableLoad, ...loads.map(load => load.run(tidelog.address, history, prng.fork()))]
    const ended = Promise.all(running.map(run => run.ended))
    const failed = Promise.race([ended, watching]).then(() => new Promise<never>(() => {}))
    try {
      for (let cycle = 0; cycle < cycles; cycle++) {
        await Promise.race([sleep(prng.between(50, runMsMax)), failed])
        const isStoreKilled = store !== null && prng.chance(killedWithStore)
        if (isStoreKilled) await store.kill()
        await tidelog.kill()
        assertNoTrouble(tidelog)
        if (prng.chance(killedWhileStarting)) {
          const starting = Tidelog.spawn(options)
          await sleep(prng.between(0, startingMsMax))
          await starting.kill()
        }
        tidelog = Tidelog.spawn(options)
        if (isStoreKilled) {
          await sleep(prng.between(0, startingMsMax))
          // Before it is ready, as the first start with a store is refused without one.
          await store.restart()
        }
        await tidelog.ready()
        // A look at what is new, while the load goes on.
        if (cycle % 5 === 4) await Promise.race([readNews(tidelog.port, logs), failed])
      }
      // Fewer would prove nothing, and on a slow machine some have hardly begun between two kills.
      const hasSealedTiered = () =>
        history.acknowledged.some(({ topic, offset }) => topic === 'tiered' && (offset ?? 0) > 2 * tieredSegmentRecords)
      const haveEnough = () =>
        loads.every(({ name }) => history.answersTo(name) >= acknowledgedMin) && (store === null || hasSealedTiered())
      if (cycles >= cyclesDefault) await Promise.race([eventually(60_000, 'enough records of all', haveEnough), failed])
      for (const run of running) run.stop()
      await ended
      watermarks.stop()
      await watching
      if (store !== null && cycles >= cyclesDefault) {
        const { port } = tidelog
        tieredRecords = await eventually(60_000, 'old records in the store only', () => recordsInStoreOnly(port))
      }
      await readWhole(tidelog.port, logs)
      tableAnomalies.push(...tableLoad.judge(await readTable(tidelog.port)))
      // What is in memory and what is on disk are the same.
      await tidelog.kill()
      tidelog = await Tidelog.start(options)
      await readWhole(tidelog.port, logs)
      const batches = await readTable(tidelog.port)
      tableAnomalies.push(...tableLoad.judge(batches))
      compacted = compactedAway(batches)
      assertNoTrouble(tidelog)
    } catch (error) {
      test.diagnostic(`the broker's last words: ${tidelog.stderr.slice(-lastWordsMax)}`)
      throw error
    } finally {
      for (const run of running) run.stop()
      watermarks.stop()
      await tidelog.kill()
    }

    const records = logs.reduce((sum, log) => sum + log.records.length, 0)
    test.diagnostic(`${history.acknowledged.length} records acknowledged, ${records} read, ${watermarks.looks} looks`)
    if (history.givenUp > 0) test.diagnostic(`${history.givenUp} records given up by their client`)
    test.diagnostic(`${tableLoad.acknowledged} writes of a table acknowledged, ${compacted} records compacted away`)
    const anomalies = [...watermarks.anomalies, ...tableAnomalies, ...findAnomalies(history, logs)]
    assert.equal(anomalies.length, 0, `${anomalies.length} anomalies:\n${anomalies.slice(0, 20).join('\n')}`)
    // A short run of one's own may end before there is much.
    if (cycles < cyclesDefault) return
    for (const { name } of loads) {
      const count = history.acknowledgedBy(name)
      assert.ok(count >= acknowledgedMin, `${name} had only ${count} records acknowledged`)
    }
    const trimmed = logs.filter(log => log.place.topic === 'short' && log.earliest > 0)
    assert.ok(trimmed.length > 0, 'retention was at work')
    assert.ok(compacted > acknowledgedMin, 'compaction was at work')
    if (store !== null) assert.ok(tieredRecords > 0, 'old records came out of the store')
  })
})

async function makeTopics(port: number): Promise<void> {
  await using client = await KafkaClient.connect(port)
  for (const { name, partitions, configs } of topics) await client.createTopic(name, partitions, configs)
  await client.createTopic(table, 1, tableConfigs)
}

async function readTable(port: number): Promise<StoredBatch[]> {
  await using client = await KafkaClient.connect(port)
  return await client.readAll(table, 0, await client.earliest(table, 0))
}

/** Null while there are none. */
async function recordsInStoreOnly(port: number): Promise<number | null> {
  await using client = await KafkaClient.connect(port)
  const partitions = [{ partitionIndex: 0, timestamp: listOffsetsTimes.earliestLocal }]
  const answer = await client.call(apis.listOffsets, 8, { replicaId: -1, topics: [{ name: 'tiered', partitions }] })
  const offset = answer.topics[0]?.partitions[0]?.offset ?? 0
  return offset > 0 ? offset : null
}

/** From where the last reading ended; the clients' load makes more meanwhile. */
async function readNews(port: number, logs: readonly ReadLog[]): Promise<void> {
  await using client = await KafkaClient.connect(port)
  for (const log of logs) {
    const { topic, partition } = log.place
    const from = Math.max(log.end ?? 0, await client.earliest(topic, partition))
    log.add((await readAll(client, log.place, from)).batches)
  }
}

async function readWhole(port: number, logs: readonly ReadLog[]): Promise<void> {
  await using client = await KafkaClient.connect(port)
  for (const log of logs) {
    const { topic, partition } = log.place
    const { from, batches } = await readAll(client, log.place, await client.earliest(topic, partition))
    log.addWhole(from, batches)
  }
}

/** What retention takes between two requests is not missed; `from` is where the log began then. */
async function readAll(client: KafkaClient, { topic, partition }: Place, from: number): Promise<Reading> {
  try {
    return { from, batches: await client.readAll(topic, partition, from) }
  } catch (error) {
    const earliest = await client.earliest(topic, partition)
    if (earliest <= from) throw error
    return readAll(client, { topic, partition }, earliest)
  }
}

interface Reading {
  readonly from: number
  readonly batches: readonly StoredBatch[]
}

/** That the store was killed is told, and is none of its own. */
const isStoreAway = /the store cannot be reached|the store did not respond, /

function assertNoTrouble(tidelog: Tidelog): void {
  const lines = [...tidelog.logged('error'), ...tidelog.logged('fatal')].filter(line => !isStoreAway.test(line))
  assert.deepEqual(lines, [], 'the log has no line of trouble')
}
