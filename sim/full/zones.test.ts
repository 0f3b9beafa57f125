import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { emptyRope, ropeOf } from '../../src/base/rope.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { kafkaErrors } from '../../src/wire/kafka-errors.ts'
import { DisklessFixture } from './diskless/fixture.ts'
import { ZoneClient } from './relay/zone-client.ts'
import { relayObjectsOf, zoneScenarios } from './scenarios/zones.ts'
import { runUntil } from './testing/seeds.ts'

const large = Buffer.alloc(300_000, 1)

/** Three nodes in three zones; `t` has one diskless partition, and the client is in another zone than its writer. */
async function site() {
  const ground = await DisklessFixture.start({ taskIntervalMs: 5000 }, 4 << 20, { hasZones: true })
  const { run } = ground
  await ground.createStored('t', 1)
  const writer = run.engines.find(engine => engine.topicByName('t')?.partitions[0]?.isReady)?.nodeId as number
  const relay = run.nodeIds.findLast(nodeId => nodeId !== writer) as number
  const zone = run.machine(relay).rack
  const client = new ZoneClient(run, zone, `app,tidelog_zone=${zone}`)
  const produce = (acks: number, value: Buffer | string, ...names: string[]) => {
    const topicData = names.map(name => ({
      name,
      partitionData: [{ index: 0, records: ropeOf(buildBatch([{ value }])) }],
    }))
    return client.send(relay, apis.produce, 11, { acks, timeoutMs: 3000, topicData })
  }
  const fetch = async (fetchOffset: number, maxWaitMs: number, ...names: string[]) => {
    const topics = names.map(topic => ({
      topic,
      partitions: [{ partition: 0, fetchOffset, partitionMaxBytes: 1 << 20 }],
    }))
    const response = await client.send(relay, apis.fetch, 12, { maxWaitMs, minBytes: 1, topics }, false)
    return response?.responses.map(({ partitions: [one] }) => [one?.errorCode, (one?.records ?? emptyRope).length > 0])
  }
  const leaderFor = async (clientId: string) => {
    const asking = new ZoneClient(run, zone, clientId)
    while (asking.partition('t', 0) === undefined) await ground.finish(asking.refresh(['t']))
    return asking.partition('t', 0)?.leaderId
  }
  return { ground, run, writer, relay, zone, client, produce, fetch, leaderFor, [Symbol.dispose]: () => run.end() }
}

describe('zone-aware brokers', () => {
  it('keep the order of batches under faults', async () => {
    const wanted = ['hints', 'lookups', 'referrals', 'relay objects'].map(what => `zones: ${what}`)
    await runUntil(zoneScenarios[0]!, wanted, 7)
  })

  it('report the real leader to clients with no zone, an unknown zone, or a zone without a live node', async () => {
    using at = await site()
    const { run, writer, relay, zone, leaderFor } = at
    assert.equal(await leaderFor(`tidelog_zone=${zone};x=y`), relay)
    for (const clientId of ['app', 'tidelog_zone=', 'tidelog_zone=mars', `mytidelog_zone=${zone}`])
      assert.equal(await leaderFor(clientId), writer, clientId)
    await run.stop(relay)
    await run.pass(3000)
    assert.equal(await leaderFor(`tidelog_zone=${zone}`), writer)
  })

  it('report the real leader to a client after its first ShareFetch, and still forward its produce requests', async () => {
    using at = await site()
    const { ground, run, writer, relay, zone, client, produce, leaderFor } = at
    const topicId = run.engines[0]!.topicByName('t')!.id
    const fetching = client.send(relay, apis.shareFetch, 2, {
      groupId: 'g',
      memberId: 'm',
      shareSessionEpoch: 0,
      forgottenTopicsData: [],
      maxWaitMs: 0,
      minBytes: 1,
      maxRecords: 1,
      batchSize: 1,
      topics: [{ topicId, partitions: [{ partitionIndex: 0, acknowledgementBatches: [] }] }],
    })
    const refused = (await ground.finish(fetching))?.responses[0]?.partitions[0]
    assert.deepEqual(
      [refused?.errorCode, refused?.currentLeader.leaderId],
      [kafkaErrors.NOT_LEADER_OR_FOLLOWER, writer],
    )
    await run.pass(100)
    assert.equal(await leaderFor(`app,tidelog_zone=${zone}`), writer)
    assert.equal(await leaderFor(`other,tidelog_zone=${zone}`), relay)
    const produced = await ground.finish(produce(-1, 'small', 't'))
    assert.equal(produced?.responses[0]?.partitionResponses[0]?.errorCode, 0)
  })

  it('serve produce, fetch and DeleteRecords requests for a partition whose leader is in another zone', async () => {
    using at = await site()
    const { ground, relay, client, produce, fetch } = at
    const spec = { name: 'r', partitions: 1, replicationFactor: 1, configs: new Map(), assignments: [[relay as never]] }
    await ground.finish(at.run.engines[0]!.createTopic(spec))
    await at.run.pass(500)
    const both = await ground.finish(produce(-1, large, 't', 'r'))
    assert.deepEqual(
      both?.responses.map(({ partitionResponses: [one] }) => [one?.errorCode, one?.baseOffset]),
      [
        [0, 0],
        [0, 0],
      ],
    )
    for (const [name, expected] of [
      [
        'r',
        [
          [0, false],
          [0, true],
        ],
      ],
      ['t', [[0, true]]],
    ] as const) {
      const sinceMs = ground.nowMs
      const polling = fetch(1, 10_000, 't', ...(name === 'r' ? ['r'] : []))
      await at.run.pass(1000)
      void produce(0, 'small', name)
      assert.deepEqual(await ground.finish(polling), expected)
      assert.ok(ground.nowMs - sinceMs < 3000)
    }
    assert.deepEqual(await ground.finish(fetch(9, 0, 't')), [[kafkaErrors.OFFSET_OUT_OF_RANGE, false]])
    const topics = [{ name: 't', partitions: [{ partitionIndex: 0, offset: 1 }] }]
    const deleted = await ground.finish(client.send(relay, apis.deleteRecords, 2, { topics, timeoutMs: 5000 }))
    assert.deepEqual(deleted?.topics[0]?.partitions, [{ partitionIndex: 0, lowWatermark: 1, errorCode: 0 }])
    const asked = { topics: [{ name: 't', partitionIndexes: [0] }] }
    const described = await ground.finish(client.send(relay, apis.describeProducers, 0, asked))
    assert.equal(described?.topics[0]?.partitions[0]?.errorCode, 0)
  })

  it('keep serving fetches across zones during an object store outage', async () => {
    using at = await site()
    const { ground, run, produce, fetch } = at
    await ground.finish(produce(-1, large, 't'))
    assert.deepEqual(await ground.finish(fetch(0, 500, 't')), [[0, true]])
    assert.equal(relayObjectsOf(run).length, 2, 'the request and the response')
    ground.bucket.trouble = 'STORE_BUSY'
    assert.deepEqual(await ground.finish(fetch(0, 500, 't')), [[0, true]])
    ground.bucket.heal()
    run.kill(at.relay)
    await run.pass(50_000)
    assert.equal(relayObjectsOf(run).length, 2)
    await run.pass(35_000)
    assert.deepEqual([relayObjectsOf(run), run.anomalies], [[], []])
  })
})
