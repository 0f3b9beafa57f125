/** A leader is asked for everything, and has not everything: with more nodes than copies, segments lie here and there. */
import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import type { Offset } from '../base/ids.ts'
import { type Rope, sliceRope } from '../base/rope.ts'
import { EngineCluster } from '../broker/testing/engine-cluster.ts'
import { batchOf } from '../broker/testing/test-broker.ts'
import { apis } from '../wire/api-keys.ts'
import { kafkaErrors } from '../wire/kafka-errors.ts'
import { listOffsetsTimes } from '../wire/messages/list-offsets.ts'
import { batchHeaderBytes, readBatchHeaderOfRope } from '../wire/record-batch.ts'
import { readRecords } from '../wire/records.ts'
import type { PartitionApi } from './api/storage.ts'

/** Eleven segments: the first writer keeps a replica of all, and must not be the last leader. */
const count = 55

/** The values of one batch. */
function recordsIn(records: Rope): string[] {
  const header = readBatchHeaderOfRope(records)
  assert.ok(header !== null)
  const bare = sliceRope(records, batchHeaderBytes, records.length)
  return readRecords(header, bare).map(({ value }) => String(value))
}

describe('a segment that the leader does not have', () => {
  let cluster: EngineCluster
  before(async () => {
    cluster = await EngineCluster.start(4)
  })
  after(() => cluster[Symbol.asyncDispose]())

  const partitionAt = (nodeId: number) => cluster.node(nodeId).engine.topicByName('t')?.partitions[0] as PartitionApi

  it('is read from other nodes', async () => {
    const configs = [
      { name: 'tidelog.segment.records', value: '5' },
      { name: 'tidelog.segment.writer', value: 'rotate' },
    ]
    const topic = { name: 't', numPartitions: 1, replicationFactor: 2, assignments: [], configs }
    await cluster.node(2).ask(apis.createTopics, 5, { topics: [topic], timeoutMs: 60_000 })
    for (let i = 0; i < count; i++) {
      const topicData = [
        { name: 't', partitionData: [{ index: 0, records: batchOf([`${i}`], { baseTimestamp: 1000 + 10 * i }) }] },
      ]
      const request = { transactionalId: null, acks: -1, timeoutMs: 60_000, topicData }
      for (let isTaken = false; !isTaken; ) {
        const { leader } = partitionAt(1)
        const answer = leader < 0 ? null : await cluster.node(leader).ask(apis.produce, 9, request)
        isTaken = answer?.responses[0]?.partitionResponses[0]?.errorCode === kafkaErrors.NONE
        // Writers change with each segment.
        if (!isTaken) await new Promise(resolve => setTimeout(resolve, 5))
      }
    }
    const isLastSealed = (nodeId: number) => partitionAt(nodeId).segments().at(-1)?.base === count
    await cluster.until('the last full segment is sealed', () => [1, 2, 3, 4].every(isLastSealed))
    const { leader } = partitionAt(1)
    const log = partitionAt(leader)
    const here = new Set(log.segments().filter(({ writer }) => writer === leader))
    assert.ok(here.size < log.segments().length / 2, 'others have written most of it')
    for (let from = 0; from < count; from++) {
      const { error, records } = await log.read({ from: from as Offset, bytesMax: 1, minOne: true })
      assert.deepEqual([error, recordsIn(records)], ['NONE', [`${from}`]])
    }
    // As clients ask, with the times that the records have.
    for (const [timestamp, offset] of [
      [1000, 0],
      [1000 + 10 * 7, 7],
      [1000 + 10 * (count - 1), count - 1],
      [2_000_000, -1],
      [listOffsetsTimes.maxTimestamp, count - 1],
    ] as const) {
      const topics = [{ name: 't', partitions: [{ partitionIndex: 0, currentLeaderEpoch: -1, timestamp }] }]
      const answer = await cluster.node(leader).ask(apis.listOffsets, 7, { replicaId: -1, isolationLevel: 0, topics })
      const { errorCode, offset: found } = answer.topics[0]?.partitions[0] ?? {}
      assert.deepEqual([errorCode, found], [kafkaErrors.NONE, offset], `at ${timestamp}`)
    }
    const read = (nodeId: number, from: number, isOfReplica = false) =>
      partitionAt(nodeId).read({ from: from as Offset, bytesMax: 1, minOne: true, isOfReplica })
    const hasReplica = async (nodeId: number, from: number) => (await read(nodeId, from, true)).error === 'NONE'
    let missing = 0
    while (await hasReplica(leader, missing)) missing++
    const holders: number[] = []
    for (const nodeId of [1, 2, 3, 4]) if (await hasReplica(nodeId, missing)) holders.push(nodeId)
    assert.ok(holders.length === 2 && !holders.includes(leader), `${holders}`)
    // One that does not answer is passed over; without any, clients try again.
    cluster.silent.add(holders[0] as number)
    assert.equal((await read(leader, missing)).error, 'NONE')
    cluster.silent.add(holders[1] as number)
    assert.equal((await read(leader, missing)).error, 'KAFKA_STORAGE_ERROR')
    await assert.rejects(log.findByTime(1000 + 10 * missing), { code: 'OVERLOADED' })
    cluster.silent.clear()
  })
})
