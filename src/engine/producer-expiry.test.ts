/** An expired producer leaves memory and checkpoints although its segment stays open. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { machineClock } from '../broker/testing/engine-broker.ts'
import { EngineCluster } from '../broker/testing/engine-cluster.ts'
import { batchOf } from '../broker/testing/test-broker.ts'
import { Producers } from '../broker/testing/transactional-producers.ts'
import { MemoryDisk } from '../io/testing/disk.ts'
import { CheckpointJournalEntry, checkpointRows, replicaRows } from '../log/flushing/checkpoint-entry.ts'
import { readBatchHeaderOfRope } from '../wire/record-batch.ts'
import type { Engine } from './engine.ts'
import type { Partition } from './partition/partition.ts'
import { startTiered } from './tiering/testing/tiering.ts'

const expirationMs = 1000
const partitionOf = (engine: Engine) => engine.topicByName('t')?.partitions[0] as Partition

async function send(engine: Engine, producerId: number, baseSequence = 0): Promise<void> {
  const bytes = batchOf(['x'], { producerId, producerEpoch: 0, baseSequence, baseTimestamp: Date.now() })
  assert.equal((await partitionOf(engine).append({ header: readBatchHeaderOfRope(bytes)!, bytes }, -1)).error, 'NONE')
}

/** The flusher leaves so few bytes in the journal, except those of a sealed segment. */
async function flush(engine: Engine): Promise<void> {
  const { flush } = partitionOf(engine).log
  while (flush.awaitsSeal) await new Promise(setImmediate)
  while (await flush.flushNext(1 << 20));
}

/** The producers in the replication core, and those that the next checkpoint table would list. */
function remembered(engine: Engine): number[] {
  const { log } = partitionOf(engine)
  const states = [
    ...checkpointRows(new Set([log])).flatMap(row => row.producers),
    ...replicaRows(log).flatMap(row => row.producersAtBase),
    ...[...engine.node.chain!.segments.values()].flatMap(local => [
      ...(local.producers?.values() ?? []),
      ...(local.producersAtBase ?? []),
      ...(local.atStart?.producers ?? []),
    ]),
  ]
  return [...new Set(states.map(({ producerId }) => producerId))].sort()
}

test('the leader and its followers forget idle producers, but none with an open transaction', async () => {
  let nowMs = Date.now()
  const clockOf = () => ({ ...machineClock, nowMs: () => nowMs })
  await using all = await EngineCluster.start(2, {
    retentionCheckMs: 20,
    clockOf,
    set: { 'producer.id.expiration.ms': `${expirationMs}` },
  })
  const engines = [all.node(1).engine, all.node(2).engine]
  const { engine } = all.node(1)
  const assignments = [engines.map(({ nodeId }) => nodeId)]
  await engine.createTopic({ name: 't', partitions: 1, replicationFactor: 2, configs: new Map(), assignments })
  await new Producers().write(() => partitionOf(engine), 1)
  await send(engine, 2)
  await engine.seal(partitionOf(engine).topicId, 0)
  await send(engine, 3)
  await all.until('all is committed', () => engines.every(one => partitionOf(one)?.log.highWatermark === 3))
  await Promise.all(engines.map(flush))
  for (const one of engines) assert.deepEqual(remembered(one), [1, 2, 3])
  nowMs += 2 * expirationMs
  await all.until('two have expired', () => engines.every(one => remembered(one).join() === '1'), 20_000)
})

test('a standalone broker does not revive outdated state of an expired producer at a restart', async () => {
  const disk = new MemoryDisk()
  {
    await using node = await startTiered(null, disk)
    const transactional = new Producers()
    await transactional.write(() => node.partition, 1)
    await send(node.engine, 2)
    await node.engine.seal(node.partition.topicId, 0)
    await transactional.end(() => node.partition, 1, true)
    await send(node.engine, 2, 1)
    await flush(node.engine)
    const { log } = partitionOf(node.engine)
    partitionOf(node.engine).expireProducers(Number.POSITIVE_INFINITY)
    const open = log.replicas.at(-1)!
    await new Promise<void>(durable =>
      log.logManager.journal.append(
        new CheckpointJournalEntry(open, log.producersOf(open)!, { allProducers: true, durable }),
      ),
    )
  }
  await using node = await startTiered(null, disk.kill())
  assert.deepEqual(remembered(node.engine), [])
  await send(node.engine, 2, 2)
  assert.equal(node.partition.lastStableOffset, 5)
})
