/** Forwarded batches and shared listeners, on three real engines. */
import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import type { NodeId } from '../../base/ids.ts'
import { flattenRope, sliceRope } from '../../base/rope.ts'
import { sharedBrokerId } from '../../cluster/shared-address.ts'
import { RequestForwarder } from '../../engine/api/forward.ts'
import type { PartitionApi } from '../../engine/api/storage.ts'
import { sleep } from '../../io/clock.ts'
import { apis } from '../../wire/api-keys.ts'
import { encodeRequest } from '../../wire/exchange.ts'
import { frameLengthBytes } from '../../wire/frame.ts'
import { ProtocolError } from '../../wire/protocol-error.ts'
import { type BatchHeader, readBatchHeaderOfRope } from '../../wire/record-batch.ts'
import { handlers } from '../handlers/index.ts'
import { machineClock } from '../testing/engine-broker.ts'
import { EngineCluster, type EngineClusterOptions } from '../testing/engine-cluster.ts'
import { type Asker, batchOf, clientOf, errorIn, testConnection } from '../testing/test-broker.ts'
import { ForwardedCallTransport } from './calls.ts'
import { envelopeApi } from './messages.ts'
import { routes } from './routes.ts'

const small = { 'offsets.topic.num.partitions': '3', 'transaction.state.log.num.partitions': '3' }
const all = [0, 1, 2]

/** Node n + 1 leads partition n of `t`. */
async function withTopic(options: EngineClusterOptions): Promise<EngineCluster> {
  const cluster = await EngineCluster.start(3, { ...options, set: { ...small, ...options.set } })
  const assignments = all.map(index => all.map(step => (((index + step) % 3) + 1) as NodeId))
  const spec = { name: 't', partitions: 3, replicationFactor: 3, assignments, configs: new Map() }
  await cluster.node(1).engine.createTopic(spec)
  await cluster.until('all nodes know the leaders', () =>
    all.every(at =>
      cluster
        .node(at + 1)
        .engine.topicByName('t')
        ?.partitions.every(one => one.leader > 0),
    ),
  )
  return cluster
}

async function produce(cluster: EngineCluster, nodeId: number, value: string, from?: Asker) {
  const topicData = [{ name: 't', partitionData: all.map(index => ({ index, records: batchOf([value]) })) }]
  const response = await cluster.node(nodeId).ask(apis.produce, 12, { acks: -1, timeoutMs: 30_000, topicData }, from)
  return { ...response, errors: response.responses[0]?.partitionResponses.map(errorIn) }
}

it('every API has a routing rule for a cluster behind one shared address', () => {
  assert.deepEqual(new Set(routes.keys()), new Set(handlers.map(({ api }) => api)))
})

describe('a broker that does not lead a partition', () => {
  const hostOf = (nodeId: number) => `node-${nodeId}`

  it('forwards acks=1 as acks=all, while acks=0 needs no more than the leader', async () => {
    await using cluster = await withTopic({ hostOf, set: { 'min.insync.replicas': '4' } })
    const request = (acks: number) => {
      const topicData = [{ name: 't', partitionData: all.map(index => ({ index, records: batchOf(['x']) })) }]
      return { acks, timeoutMs: 30_000, topicData }
    }
    const client = clientOf(cluster.node(1).broker)
    const errors = (await client.ask(apis.produce, 12, request(1))).responses[0]?.partitionResponses.map(errorIn)
    assert.deepEqual(errors, ['NOT_ENOUGH_REPLICAS', 'NOT_ENOUGH_REPLICAS', 'NOT_ENOUGH_REPLICAS'])
    await client.tell(apis.produce, 12, request(0))
    const endOf = (index: number) => cluster.node(index + 1).engine.topicByName('t')?.partitions[index]?.logEndOffset
    assert.deepEqual(all.map(endOf), [1, 1, 1])
  })

  it('forwards produced batches to the leader, but refuses a fetch', async () => {
    await using cluster = await withTopic({ hostOf })
    assert.deepEqual((await produce(cluster, 1, 'x')).errors, ['NONE', 'NONE', 'NONE'])
    assert.equal(cluster.node(1).broker.relay?.forwardedBatches, 2)
    assert.equal(cluster.node(3).engine.topicByName('t')?.partitions[2]?.highWatermark, 1)
    const topics = [{ topic: 't', partitions: [{ partition: 1, fetchOffset: 0, partitionMaxBytes: 1000 }] }]
    const fetched = await cluster.node(1).ask(apis.fetch, 12, { maxWaitMs: 0, minBytes: 1, topics })
    assert.equal(errorIn(fetched.responses[0]?.partitions[0]), 'NOT_LEADER_OR_FOLLOWER')
  })

  it('assumes that a client may lose records on errors only if its ApiVersions names no client software', async () => {
    await using cluster = await withTopic({ hostOf })
    const { broker } = cluster.node(1)
    const request = { clientSoftwareName: 'librdkafka', clientSoftwareVersion: '2.0.2' }
    const mayDrop = async (version: number) => {
      const connection = { ...testConnection }
      const frame = encodeRequest(apis.apiVersions, version, { correlationId: 1, clientId: null }, request)
      await broker.handle(sliceRope(frame, frameLengthBytes, frame.length), connection)
      return broker.mayDropRecords(connection)
    }
    assert.deepEqual([await mayDrop(2), await mayDrop(3)], [true, false])
  })

  it('refuses a batch if tidelog.produce.forward is false', async () => {
    const refused = ['NONE', 'NOT_LEADER_OR_FOLLOWER', 'NOT_LEADER_OR_FOLLOWER']
    await using off = await withTopic({ hostOf, set: { 'tidelog.produce.forward': 'false' } })
    const response = await produce(off, 1, 'x')
    assert.deepEqual(response.errors, refused)
    assert.equal(response.responses[0]?.partitionResponses[1]?.currentLeader.leaderId, 2)
  })

  it('may resend a batch after NOT_ENOUGH_REPLICAS if a replica is only slow, but not if it has stopped', async () => {
    await using cluster = await EngineCluster.start(3, { hostOf })
    const { engine } = cluster.node(1)
    const configs = new Map([['min.insync.replicas', '3']])
    const assignments = all.map(() => [1, 2, 3] as NodeId[])
    await engine.createTopic({ name: 't', partitions: 3, replicationFactor: 3, assignments, configs })
    const partition = engine.topicByName('t')?.partitions[0] as PartitionApi
    const append = async () => {
      const bytes = batchOf(['x'])
      return partition.append({ header: readBatchHeaderOfRope(bytes) as BatchHeader, bytes }, -1)
    }
    const isResent = async () => {
      let outcome = await append()
      while (outcome.error !== 'NOT_ENOUGH_REPLICAS') outcome = await sleep(machineClock, 20).then(append)
      return outcome.mayResend === true
    }
    const slow = [1, 2, 3].find(id => id !== 1 && id !== engine.quorum().leaderId) as number
    cluster.silent.add(slow)
    await cluster.until('the slow node counts as down', () => engine.nodes().some(node => !node.isUp))
    assert.equal(await isResent(), true)
    const producing = produce(cluster, 1, 'x')
    cluster.silent.clear()
    assert.deepEqual((await producing).errors, ['NONE', 'NONE', 'NONE'])
    await cluster.stop(slow)
    assert.equal(await isResent(), false)
  })

  it('forwards transaction requests to the coordinator, and retries while it has no connection to it', async t => {
    await using cluster = await withTopic({ hostOf })
    const transactionalId = 'tx'
    const find = () => cluster.node(1).ask(apis.findCoordinator, 3, { key: transactionalId, keyType: 1 })
    let found = await find()
    while (found.errorCode !== 0) found = await find()
    const init = () =>
      cluster.node(found.nodeId).ask(apis.initProducerId, 4, { transactionalId, transactionTimeoutMs: 60_000 })
    let self = await init()
    while (self.errorCode !== 0) self = await init()
    const { ask, engine } = cluster.node((found.nodeId % 3) + 1)
    await engine.catchUp()
    const asked = { transactionalId, producerId: self.producerId, producerEpoch: self.producerEpoch }
    assert.equal(errorIn(await ask(apis.addOffsetsToTxn, 3, { ...asked, groupId: 'g' })), 'NONE')
    const tell = t.mock.method(RequestForwarder.prototype, 'tellNode')
    tell.mock.mockImplementationOnce(async () => 'unsent')
    assert.equal(errorIn(await ask(apis.endTxn, 3, { ...asked, committed: false })), 'NONE')
    assert.ok(tell.mock.callCount() > 1)
  })

  it('holds a produced batch until it has a connection to the leader', async t => {
    await using cluster = await withTopic({ hostOf })
    const own = cluster.node(1).engine.topicByName('t')?.partitions[0]
    const watched = t.mock.method(cluster.node(1).engine.topicByName('t')?.partitions[1] as PartitionApi, 'onChange')
    cluster.refusesCalls = true
    const producing = produce(cluster, 1, 'x')
    await cluster.until('it has tried twice', () => own?.highWatermark === 1 && watched.mock.callCount() > 1)
    cluster.refusesCalls = false
    assert.deepEqual((await producing).errors, ['NONE', 'NONE', 'NONE'])
  })
})

it("a forwarded fetch reuses an unresponsive leader's last high watermark only while it is recent", async t => {
  await using cluster = await withTopic({ hostOf: () => 'balancer' })
  await produce(cluster, 1, 'first')
  const endsOf = async (...wanted: [partition: number, fetchOffset: number][]) => {
    const partitions = wanted.map(([partition, fetchOffset]) => ({ partition, fetchOffset, partitionMaxBytes: 999 }))
    const request = { maxWaitMs: 0, minBytes: 1, topics: [{ topic: 't', partitions }] }
    const { responses } = await cluster.node(1).ask(apis.fetch, 12, request)
    return responses[0]?.partitions.map(one => one.highWatermark)
  }
  assert.deepEqual(await endsOf([1, 1]), [1])
  t.mock.method(ForwardedCallTransport.prototype, 'call', () => new Promise(() => {}))
  assert.deepEqual(await endsOf([0, 0], [1, 1]), [1, 1])
  assert.deepEqual(await endsOf([1, 1]), [-1])
  const monotonicMs = machineClock.monotonicMs.bind(machineClock)
  t.mock.method(machineClock, 'monotonicMs', () => monotonicMs() + 10_000)
  assert.deepEqual(await endsOf([0, 0], [1, 1]), [1, -1])
})

describe('a cluster behind one shared address', () => {
  const admin = { principal: 'User:admin' }
  const groups = ['a', 'b', 'c', 'd', 'e', 'f']
  let cluster: EngineCluster
  const ask: ReturnType<EngineCluster['node']>['ask'] = (api, version, body, from = admin) =>
    cluster.node(1).ask(api, version, body, from)
  const commit = async (groupId: string, from?: Asker) => {
    const topics = [{ name: 't', partitions: [{ partitionIndex: 0, committedOffset: 1, committedMetadata: null }] }]
    const response = await ask(
      apis.offsetCommit,
      8,
      { groupId, memberId: '', generationIdOrMemberEpoch: -1, topics },
      from,
    )
    return errorIn(response.topics[0]?.partitions[0])
  }

  before(async () => {
    const set = {
      'super.users': admin.principal,
      'authorizer.class.name': 'org.apache.kafka.metadata.authorizer.StandardAuthorizer',
    }
    cluster = await withTopic({ hostOf: () => 'balancer', set })
    await produce(cluster, 1, 'first', admin)
    await ask(apis.findCoordinator, 4, { keyType: 0, coordinatorKeys: groups })
    const { groups: coordinator } = cluster.node(1).broker
    await cluster.until(
      'groups are on all nodes',
      () => new Set(groups.map(id => coordinator.coordinatorOf(id))).size === 3,
    )
    for (const groupId of groups) while ((await commit(groupId)) !== 'NONE');
  })
  after(() => cluster[Symbol.asyncDispose]())

  it('appears to clients as one broker that is the controller, every leader and every coordinator', async () => {
    const one = { nodeId: sharedBrokerId, host: 'balancer', port: 9092 }
    const { brokers, controllerId, topics } = await ask(apis.metadata, 12, { topics: [{ name: 't' }] })
    assert.deepEqual([brokers, controllerId], [[{ ...one, rack: null }], sharedBrokerId])
    const { leaderId, replicaNodes } = topics[0]?.partitions[1] ?? {}
    assert.deepEqual([leaderId, replicaNodes], [sharedBrokerId, [2, 3, 1]])
    const { coordinators } = await ask(apis.findCoordinator, 4, { keyType: 0, coordinatorKeys: groups })
    for (const { nodeId, host, port } of coordinators) assert.deepEqual({ nodeId, host, port }, one)
    const described = await ask(apis.describeCluster, 2, { includeClusterAuthorizedOperations: false })
    assert.deepEqual(
      described.brokers.map(({ brokerId }) => brokerId),
      [sharedBrokerId],
    )
  })

  it('serves Fetch and ListOffsets for all partitions from one node, and never redirects by rack', async () => {
    const seen = new Set<number>()
    while (seen.size < 3) {
      const partitions = all.flatMap(at =>
        seen.has(at) ? [] : [{ partition: at, fetchOffset: 0, partitionMaxBytes: 999 }],
      )
      const request = { maxWaitMs: 1000, minBytes: 1, rackId: 'r', topics: [{ topic: 't', partitions }] }
      for (const one of (await ask(apis.fetch, 12, request)).responses[0]?.partitions ?? []) {
        assert.deepEqual([errorIn(one), one.preferredReadReplica], ['NONE', -1])
        if (one.records !== null && flattenRope(one.records).includes('first')) seen.add(one.partitionIndex)
      }
    }
    const partitions = all.map(partitionIndex => ({ partitionIndex, timestamp: -1 }))
    const listed = await ask(apis.listOffsets, 7, { replicaId: -1, topics: [{ name: 't', partitions }] })
    assert.deepEqual(
      listed.topics[0]?.partitions.map(({ offset }) => offset),
      [1, 1, 1],
    )
  })

  it('merges the responses of all coordinators for a request about several groups', async () => {
    const listed = await ask(apis.listGroups, 5, {})
    assert.deepEqual([errorIn(listed), listed.groups.map(one => one.groupId).sort()], ['NONE', groups])
    const fetched = await ask(apis.offsetFetch, 9, { groups: groups.map(groupId => ({ groupId, topics: null })) })
    const offsets = fetched.groups.map(one => `${one.groupId} ${one.topics[0]?.partitions[0]?.committedOffset}`)
    assert.deepEqual(
      offsets.sort(),
      groups.map(groupId => `${groupId} 1`),
    )
    for (const groupId of groups) {
      const old = await ask(apis.offsetFetch, 5, { groupId, topics: null })
      assert.equal(old.topics[0]?.partitions[0]?.committedOffset, 1)
    }
  })

  it('lists the log directories of all nodes', async () => {
    const { results } = await ask(apis.describeLogDirs, 4, { topics: null })
    assert.deepEqual(
      results.map(({ logDir }) => logDir.split(':')[0]),
      ['1', '2', '3'],
    )
  })

  it("applies the ACLs of the client's principal and host to forwarded requests", async () => {
    const allow = { principal: 'User:ann', host: '192.0.2.1', operation: 3, permissionType: 3, resourcePatternType: 3 }
    const creations = [2, 3].map(resourceType => ({ ...allow, resourceType, resourceName: '*' }))
    await ask(apis.createAcls, 3, { creations })
    for (const nodeId of [2, 3]) await cluster.node(nodeId).engine.catchUp()
    const ann = { principal: 'User:ann' }
    for (const groupId of groups) {
      assert.equal(await commit(groupId, ann), 'NONE')
      assert.equal(await commit(groupId, { ...ann, clientHost: '/192.0.2.2' }), 'GROUP_AUTHORIZATION_FAILED')
      assert.equal(await commit(groupId, { principal: 'User:bob' }), 'GROUP_AUTHORIZATION_FAILED')
    }
    assert.deepEqual(new Set((await produce(cluster, 1, 'x', ann)).errors), new Set(['TOPIC_AUTHORIZATION_FAILED']))
  })

  it('returns an error instead of an incomplete list when a node is unreachable', async t => {
    cluster.refusesCalls = true
    t.after(() => (cluster.refusesCalls = false))
    assert.equal(errorIn(await ask(apis.listGroups, 5, {})), 'COORDINATOR_NOT_AVAILABLE')
    const described = await ask(apis.describeGroups, 5, { groups })
    assert.deepEqual(new Set(described.groups.map(errorIn)), new Set(['NONE', 'NOT_COORDINATOR']))
    const { results } = await ask(apis.describeLogDirs, 4, { topics: null })
    assert.deepEqual(results.map(errorIn), ['NONE', 'KAFKA_STORAGE_ERROR', 'KAFKA_STORAGE_ERROR'])
  })

  it('refuses config changes and replica assignments that name the broker id shared by all nodes', async () => {
    const resource = { resourceType: 4, resourceName: `${sharedBrokerId}` }
    const described = await ask(apis.describeConfigs, 4, {
      resources: [{ ...resource, configurationKeys: ['node.id'] }],
    })
    assert.equal(described.results[0]?.configs[0]?.value, '1')
    const configs = [{ name: 'max.connections', configOperation: 0, value: '9' }]
    const altered = await ask(apis.incrementalAlterConfigs, 1, {
      resources: [{ ...resource, configs }],
      validateOnly: false,
    })
    assert.match(altered.responses[0]?.errorMessage ?? '', /stands for all brokers.*default of all brokers/)
    const topics = [{ name: 't', partitions: [{ partitionIndex: 0, replicas: [sharedBrokerId] }] }]
    const moved = await ask(apis.alterPartitionReassignments, 0, { timeoutMs: 1000, topics })
    assert.match(moved.responses[0]?.partitions[0]?.errorMessage ?? '', /use the ids of the nodes: 1, 2, 3/)
  })

  it('refuses share consumers, and clients that send the internal forwarding request', async () => {
    const { apiKeys } = await ask(apis.apiVersions, 2, {})
    const missing = handlers.filter(({ api }) => !apiKeys.some(({ apiKey }) => apiKey === api.key))
    assert.deepEqual(
      missing.map(({ api }) => api.name),
      ['ShareFetch', 'ShareAcknowledge'],
    )
    const beat = await ask(apis.shareGroupHeartbeat, 1, { groupId: 'q', memberId: 'm', memberEpoch: 0 })
    assert.equal(errorIn(beat), 'UNSUPPORTED_VERSION')
    const envelope = { connection: 1, principal: 'User:admin', alias: null, clientHost: '', request: null }
    await assert.rejects(ask(envelopeApi, 0, envelope, { principal: 'User:bob' }), ProtocolError)
  })

  it("closes a producer's connection at a node that is isolated from the others", async () => {
    cluster.silent.add(1)
    cluster.node(1).engine.node.losePeer(2 as NodeId)
    await cluster.until('its lease is long over', () => cluster.node(1).engine.isCutOff)
    await assert.rejects(produce(cluster, 1, 'x', admin), /cut off/)
    assert.equal((await ask(apis.metadata, 12, { topics: [] })).brokers.length, 1)
  })
})

describe('late requests behind one address', () => {
  let cluster: EngineCluster
  before(async () => {
    cluster = await withTopic({ hostOf: () => 'balancer' })
  })
  after(() => cluster[Symbol.asyncDispose]())

  /** A producer whose coordinator is another node than `relay`. */
  async function producerOf(transactionalId: string) {
    const init = () =>
      cluster.node(1).ask(apis.initProducerId, 4, { transactionalId, transactionTimeoutMs: 60_000 }, {})
    let response = await init()
    while (response.errorCode !== 0) response = await init()
    const of = { transactionalId, producerId: response.producerId, producerEpoch: response.producerEpoch }
    const relay = cluster.node((cluster.node(1).broker.transactions.coordinatorOf(transactionalId) % 3) + 1)
    const connect = (ageMs = 0) => {
      const { ask } = clientOf(relay.broker, { openedMs: machineClock.monotonicMs() - ageMs })
      const begin = async () => errorIn(await ask(apis.addOffsetsToTxn, 3, { ...of, groupId: 'g' }))
      return { begin, end: async () => errorIn(await ask(apis.endTxn, 3, { ...of, committed: true })) }
    }
    return { relay, connect }
  }

  it("a producer ends its transaction although the relay's clock is behind the coordinator's", async t => {
    const { relay, connect } = await producerOf('behind')
    t.mock.method(relay.engine.clusterClock!, 'nowMs', () => Date.now() - 5000)
    const first = connect()
    assert.deepEqual([await first.begin(), await first.end(), await first.begin()], ['NONE', 'NONE', 'NONE'])
    const second = connect()
    assert.deepEqual([await second.end(), await second.end()], ['CONCURRENT_TRANSACTIONS', 'NONE'])
  })

  it('an envelope of release 0.8.0, which does not tell the age of its request, is served', async t => {
    const { connect } = await producerOf('old')
    assert.equal(await connect().begin(), 'NONE')
    assert.equal(await connect(60_000).end(), 'CONCURRENT_TRANSACTIONS')
    const { call } = ForwardedCallTransport.prototype
    function withoutAge(this: ForwardedCallTransport, ...[to, api, body, how]: Parameters<typeof call>) {
      return call.call(this, to, api, { ...(body as object), sentAfterMs: undefined, isInTransaction: undefined }, how)
    }
    t.mock.method(ForwardedCallTransport.prototype, 'call', withoutAge)
    assert.equal(await connect(60_000).end(), 'NONE')
  })

  it('after an outage of its node, an older connection still has its batches written, but deletes no records', async () => {
    const { engine, ask } = cluster.node(1)
    const old = { openedMs: machineClock.monotonicMs() }
    cluster.silent.add(1)
    await cluster.until('another leader', () => cluster.node(2).engine.topicByName('t')!.partitions[0]!.leader > 1)
    await cluster.until('a long outage', () => engine.leaselessMs > 2000)
    cluster.silent.delete(1)
    await cluster.until('a lease', () => engine.isLeased)
    const closed = { ...old, signal: AbortSignal.abort() }
    assert.deepEqual((await produce(cluster, 1, 'x', closed)).errors, ['NONE', 'NONE', 'NONE'])
    const request = { topics: [{ name: 't', partitions: [{ partitionIndex: 1, offset: -1 }] }], timeoutMs: 30_000 }
    await assert.rejects(ask(apis.deleteRecords, 2, request, old), /was cut off/)
    assert.equal(cluster.node(2).engine.topicByName('t')?.partitions[1]?.logStartOffset, 0)
    assert.equal((await ask(apis.deleteRecords, 2, request, {})).topics[0]?.partitions[0]?.lowWatermark, 1)
  })
})
