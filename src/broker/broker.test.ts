import assert from 'node:assert/strict'
import { test } from 'node:test'
import { TidelogError } from '../base/errors.ts'
import { offset } from '../base/ids.ts'
import { InvariantViolation } from '../base/invariant.ts'
import { flattenRope, type Rope, ropeOf, sliceRope } from '../base/rope.ts'
import fc from '../base/testing/fast-check.ts'
import { type Api, type ApiName, apiList, apis } from '../wire/api-keys.ts'
import { decodeRequest, decodeResponse, encodeRequest, encodeResponse } from '../wire/exchange.ts'
import { type KafkaErrorName, kafkaErrorName } from '../wire/kafka-errors.ts'
import { type Draft, versionsOf } from '../wire/messages/schema.ts'
import { ProtocolError } from '../wire/protocol-error.ts'
import { describeLogDirs } from './handlers/describe-log-dirs.ts'
import { handlers } from './handlers/index.ts'
import { batchOf, errorIn, type TestBroker, testBroker, testConnection } from './testing/test-broker.ts'

const connection = testConnection

const acl = { resourceType: 2, resourceName: 't', principal: 'User:a', host: '*', operation: 3, permissionType: 3 }
const aclFilter = {
  resourceTypeFilter: 1,
  resourceNameFilter: null,
  principalFilter: null,
  hostFilter: null,
  operation: 1,
  permissionType: 1,
}

const producer = { producerId: 0, producerEpoch: 0 }

/** A request of each API about the topic `t`. */
function requestOf(name: ApiName, version: number, { storage }: TestBroker): unknown {
  const topicId = storage.topicByName('t')!.id
  const byId = { topic: '', name: '', topicId }
  const byName = { topic: 't', name: 't' }
  const requests: { [K in ApiName]: Draft<(typeof apis)[K]['request']> } = {
    produce: {
      acks: -1,
      timeoutMs: 1_000,
      topicData: [{ ...(version >= 13 ? byId : byName), partitionData: [{ index: 0, records: batchOf(['a']) }] }],
    },
    fetch: {
      maxWaitMs: 0,
      minBytes: 0,
      topics: [
        {
          ...(version >= 13 ? byId : byName),
          partitions: [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 1_000 }],
        },
      ],
    },
    listOffsets: { replicaId: -1, topics: [{ name: 't', partitions: [{ partitionIndex: 0, timestamp: 0 }] }] },
    metadata: { topics: [{ name: 't' }] },
    offsetCommit: {
      groupId: 'g',
      memberId: '',
      topics: [
        {
          ...(version >= 10 ? byId : byName),
          partitions: [{ partitionIndex: 0, committedOffset: 0, committedMetadata: null }],
        },
      ],
    },
    offsetFetch:
      version < 8
        ? { groupId: 'g', topics: [{ name: 't', partitionIndexes: [0] }] }
        : { groups: [{ groupId: 'g', topics: [{ ...(version >= 10 ? byId : byName), partitionIndexes: [0] }] }] },
    joinGroup: {
      groupId: 'g',
      sessionTimeoutMs: 10_000,
      rebalanceTimeoutMs: 10_000,
      memberId: '',
      protocolType: 'consumer',
      protocols: [{ name: 'range', metadata: Buffer.alloc(0) }],
    },
    heartbeat: { groupId: 'g', generationId: 1, memberId: 'nobody' },
    leaveGroup: { groupId: 'g', ...(version < 3 ? { memberId: 'nobody' } : { members: [{ memberId: 'nobody' }] }) },
    syncGroup: {
      groupId: 'g',
      generationId: 1,
      memberId: 'nobody',
      protocolType: 'consumer',
      protocolName: 'range',
      assignments: [],
    },
    describeGroups: { groups: ['g'] },
    listGroups: {},
    findCoordinator: version < 4 ? { key: 'g' } : { coordinatorKeys: ['g'] },
    apiVersions: { clientSoftwareName: 'a', clientSoftwareVersion: '1' },
    createTopics: {
      topics: [{ name: 'u', numPartitions: 1, replicationFactor: 1, assignments: [], configs: [] }],
    },
    deleteTopics: version < 6 ? { topicNames: ['t'], timeoutMs: 1 } : { topics: [{ name: 't' }], timeoutMs: 1 },
    initProducerId: { transactionalId: null, transactionTimeoutMs: 0 },
    describeCluster: { includeClusterAuthorizedOperations: false },
    deleteRecords: { topics: [{ name: 't', partitions: [{ partitionIndex: 0, offset: 0 }] }], timeoutMs: 1_000 },
    offsetForLeaderEpoch: { topics: [{ topic: 't', partitions: [{ partition: 0, leaderEpoch: 0 }] }] },
    describeConfigs: { resources: [{ resourceType: 2, resourceName: 't', configurationKeys: null }] },
    alterConfigs: { resources: [{ resourceType: 2, resourceName: 't', configs: [] }], validateOnly: false },
    describeLogDirs: { topics: null },
    createPartitions: { topics: [{ name: 't', count: 2, assignments: null }], timeoutMs: 1_000, validateOnly: false },
    deleteGroups: { groupsNames: ['g'] },
    electLeaders: { topicPartitions: [{ topic: 't', partitions: [0] }], timeoutMs: 1_000 },
    incrementalAlterConfigs: { resources: [{ resourceType: 2, resourceName: 't', configs: [] }], validateOnly: false },
    listPartitionReassignments: { topics: null },
    offsetDelete: { groupId: 'g', topics: [] },
    shareGroupHeartbeat: { groupId: 'g', memberId: 'm', memberEpoch: 0, subscribedTopicNames: ['t'] },
    shareGroupDescribe: { groupIds: ['g'] },
    shareFetch: {
      groupId: 'g',
      memberId: 'm',
      shareSessionEpoch: 0,
      forgottenTopicsData: [],
      maxWaitMs: 0,
      minBytes: 0,
      maxRecords: 1,
      batchSize: 1,
      topics: [{ topicId, partitions: [{ partitionIndex: 0, acknowledgementBatches: [] }] }],
    },
    shareAcknowledge: { groupId: 'g', memberId: 'm', shareSessionEpoch: 1, topics: [] },
    describeShareGroupOffsets: { groups: [{ groupId: 'g', topics: null }] },
    alterShareGroupOffsets: {
      groupId: 'g',
      topics: [{ topicName: 't', partitions: [{ partitionIndex: 0, startOffset: 0 }] }],
    },
    deleteShareGroupOffsets: { groupId: 'g', topics: [{ topicName: 't' }] },
    consumerGroupHeartbeat: {
      groupId: 'g',
      memberId: 'm',
      memberEpoch: 0,
      rebalanceTimeoutMs: 10_000,
      subscribedTopicNames: ['t'],
      topicPartitions: [],
    },
    consumerGroupDescribe: { groupIds: ['g'] },
    streamsGroupHeartbeat: {
      groupId: 'g',
      memberId: 'm',
      memberEpoch: 0,
      rebalanceTimeoutMs: 10_000,
      topology: { epoch: 0, subtopologies: [] },
      activeTasks: [],
      standbyTasks: [],
      warmupTasks: [],
    },
    streamsGroupDescribe: { groupIds: ['g'] },
    describeQuorum: { topics: [{ topicName: '__cluster_metadata', partitions: [{ partitionIndex: 0 }] }] },
    describeProducers: { topics: [{ name: 't', partitionIndexes: [0] }] },
    listConfigResources: {},
    describeTopicPartitions: { topics: [{ name: 't' }] },
    saslHandshake: { mechanism: 'PLAIN' },
    saslAuthenticate: { authBytes: Buffer.from('x') },
    describeAcls: aclFilter,
    createAcls: { creations: [acl] },
    deleteAcls: { filters: [aclFilter] },
    createDelegationToken: { ownerPrincipalType: '', ownerPrincipalName: '', renewers: [], maxLifetimeMs: -1 },
    renewDelegationToken: { hmac: Buffer.from('x'), renewPeriodMs: -1 },
    expireDelegationToken: { hmac: Buffer.from('x'), expiryTimePeriodMs: -1 },
    describeDelegationToken: { owners: null },
    alterPartitionReassignments: { topics: [{ name: 't', partitions: [{ partitionIndex: 0, replicas: [1] }] }] },
    describeClientQuotas: { components: [], strict: false },
    alterClientQuotas: {
      entries: [{ entity: [{ entityType: 'user', entityName: 'a' }], ops: [] }],
      validateOnly: false,
    },
    describeUserScramCredentials: { users: null },
    alterUserScramCredentials: { deletions: [{ name: 'a', mechanism: 1 }], upsertions: [] },
    updateFeatures: { featureUpdates: [] },
    unregisterBroker: { brokerId: 99 },
    listTransactions: { stateFilters: [], producerIdFilters: [] },
    addPartitionsToTxn:
      version < 4
        ? { v3AndBelowTransactionalId: 'x', v3AndBelowTopics: [{ name: 't', partitions: [0] }] }
        : { transactions: [{ transactionalId: 'x', ...producer, topics: [{ name: 't', partitions: [0] }] }] },
    addOffsetsToTxn: { transactionalId: 'x', ...producer, groupId: 'g' },
    endTxn: { transactionalId: 'x', ...producer, committed: true },
    txnOffsetCommit: {
      transactionalId: 'x',
      groupId: 'g',
      ...producer,
      topics: [
        { name: 't', topicId, partitions: [{ partitionIndex: 0, committedOffset: 0, committedMetadata: null }] },
      ],
    },
    writeTxnMarkers: {
      markers: [
        {
          ...producer,
          transactionResult: true,
          coordinatorEpoch: 0,
          topics: [{ name: 't', partitionIndexes: [0] }],
        },
      ],
    },
    describeTransactions: { transactionalIds: ['x'] },
  }
  return requests[name]
}

function frameOf(name: ApiName, version: number, broker: TestBroker): Buffer {
  const from = { correlationId: 77, clientId: 'ä client' }
  const whole = encodeRequest(apis[name] as Api, version, from, requestOf(name, version, broker))
  return flattenRope(sliceRope(whole, 4, whole.length))
}

function answerOf(api: Api, version: number, answer: Rope | null) {
  assert.ok(answer)
  const bytes = flattenRope(answer)
  assert.equal(bytes.readInt32BE(0), bytes.length - 4, 'the answer begins with its length')
  return decodeResponse(api, version, ropeOf(bytes.subarray(4)))
}

/** The error codes anywhere in an answer. */
function errorsIn(value: unknown): number[] {
  if (Array.isArray(value)) return value.flatMap(errorsIn)
  if (typeof value !== 'object' || value === null || Buffer.isBuffer(value)) return []
  return Object.entries(value).flatMap(([name, inner]) =>
    /^(partitionE|e)rrorCode$/.test(name) ? [inner as number] : errorsIn(inner),
  )
}

const names = Object.keys(apis) as ApiName[]

/** What is answered truthfully where there is nothing wrong with the request. */
const expectedRefusals: { readonly [K in ApiName]?: KafkaErrorName } = {
  joinGroup: 'MEMBER_ID_REQUIRED',
  heartbeat: 'UNKNOWN_MEMBER_ID',
  leaveGroup: 'UNKNOWN_MEMBER_ID',
  syncGroup: 'UNKNOWN_MEMBER_ID',
  describeGroups: 'GROUP_ID_NOT_FOUND',
  deleteGroups: 'GROUP_ID_NOT_FOUND',
  addPartitionsToTxn: 'INVALID_PRODUCER_ID_MAPPING',
  addOffsetsToTxn: 'INVALID_PRODUCER_ID_MAPPING',
  endTxn: 'INVALID_PRODUCER_ID_MAPPING',
  txnOffsetCommit: 'INVALID_PRODUCER_ID_MAPPING',
  describeTransactions: 'TRANSACTIONAL_ID_NOT_FOUND',
  offsetDelete: 'GROUP_ID_NOT_FOUND',
  consumerGroupDescribe: 'GROUP_ID_NOT_FOUND',
  shareGroupDescribe: 'GROUP_ID_NOT_FOUND',
  shareAcknowledge: 'SHARE_SESSION_NOT_FOUND',
  deleteShareGroupOffsets: 'GROUP_ID_NOT_FOUND',
  streamsGroupDescribe: 'GROUP_ID_NOT_FOUND',
  electLeaders: 'ELECTION_NOT_NEEDED',
  saslHandshake: 'ILLEGAL_SASL_STATE',
  saslAuthenticate: 'ILLEGAL_SASL_STATE',
  describeAcls: 'SECURITY_DISABLED',
  alterUserScramCredentials: 'RESOURCE_NOT_FOUND',
  createAcls: 'SECURITY_DISABLED',
  deleteAcls: 'SECURITY_DISABLED',
  createDelegationToken: 'DELEGATION_TOKEN_REQUEST_NOT_ALLOWED',
  renewDelegationToken: 'DELEGATION_TOKEN_REQUEST_NOT_ALLOWED',
  expireDelegationToken: 'DELEGATION_TOKEN_REQUEST_NOT_ALLOWED',
  describeDelegationToken: 'DELEGATION_TOKEN_REQUEST_NOT_ALLOWED',
  unregisterBroker: 'BROKER_ID_NOT_REGISTERED',
}

test('every API in the API table has exactly one handler', () => {
  const answered = handlers.map(({ api }) => api.key).sort((a, b) => a - b)
  assert.deepEqual(
    answered,
    apiList.map(({ key }) => key),
  )
})

for (const name of names) {
  for (const version of versionsOf(apis[name].request)) {
    test(`${name} ${version} is served as the first request of a connection`, async () => {
      const broker = await testBroker()
      await broker.storage.add('t')
      const answer = broker.broker.handle(ropeOf(frameOf(name, version, broker)), connection)
      await broker.clock.run(10)
      const { correlationId, body } = answerOf(apis[name], version, await answer)
      assert.equal(correlationId, 77)
      for (const code of errorsIn(body)) {
        const error = kafkaErrorName(code)
        assert.ok(error === 'NONE' || error === expectedRefusals[name], error)
      }
      assert.deepEqual(broker.faults, [])
    })
  }

  test(`${name} in an unsupported version closes the connection, unless it is ApiVersions`, async () => {
    const { versions, key } = apis[name]
    for (const version of [versions[0] - 1, versions[1] + 1, 32767, -32768]) {
      const broker = await testBroker()
      await broker.storage.add('t')
      const frame = frameOf(name, versions[1], broker)
      frame.writeInt16BE(version, 2)
      const answer = broker.broker.handle(ropeOf(frame), connection)
      if (key === apis.apiVersions.key)
        assert.equal(errorIn(answerOf(apis[name], 0, await answer).body as never), 'UNSUPPORTED_VERSION')
      else await assert.rejects(answer, ProtocolError, `version ${version}`)
    }
  })
}

test('Produce versions 0 to 2 close the connection, although they are advertised', async () => {
  const broker = await testBroker()
  await broker.storage.add('t')
  for (const version of [0, 1, 2]) {
    const frame = frameOf('produce', 3, broker)
    frame.writeInt16BE(version, 2)
    await assert.rejects(broker.broker.handle(ropeOf(frame), connection), ProtocolError)
  }
})

test('an unknown API key closes the connection', async () => {
  const { broker } = await testBroker()
  for (const key of [4, 52, 1000, -1]) {
    const frame = Buffer.alloc(20)
    frame.writeInt16BE(key, 0)
    await assert.rejects(broker.handle(ropeOf(frame), connection), ProtocolError)
  }
})

test('a truncated or empty request closes the connection', async () => {
  const broker = await testBroker()
  await broker.storage.add('t')
  const whole = frameOf('metadata', 12, broker)
  for (const frame of [whole.subarray(0, -1), whole.subarray(0, 5), Buffer.alloc(0)]) {
    await assert.rejects(broker.broker.handle(ropeOf(frame), connection), ProtocolError)
  }
})

test('the broker ignores trailing bytes after a request, which librdkafka 2.0 sends with ListGroups', async () => {
  const broker = await testBroker()
  await broker.storage.add('t')
  const whole = frameOf('metadata', 12, broker)
  assert.ok(await broker.broker.handle(ropeOf(Buffer.concat([whole, Buffer.alloc(1)])), connection))
})

test('the report of an internal error names the client id, for both versions of the request header', async () => {
  const broker = await testBroker()
  const [partition] = (await broker.storage.add('t')).partitions
  partition!.highWatermark = offset(1)
  partition!.fault = new Error('a surprise')
  for (const version of [11, 12]) await broker.broker.handle(ropeOf(frameOf('fetch', version, broker)), connection)
  assert.deepEqual(
    broker.faults.map(({ request }) => [request.api, request.version, request.clientId]),
    [
      ['Fetch', 11, 'ä client'],
      ['Fetch', 12, 'ä client'],
    ],
  )
})

test('a randomly mutated request gets a response or closes the connection, and causes no internal error', async () => {
  const start = async () => {
    const broker = await testBroker()
    return { broker, topic: await broker.storage.add('t'), runsLeft: 25 }
  }
  let shared = await start()
  const cases = names.flatMap(name =>
    versionsOf(apis[name].request).map(version => frameOf(name, version, shared.broker)),
  )
  await fc.assert(
    fc.asyncProperty(
      fc.nat(cases.length - 1),
      fc.array(fc.tuple(fc.nat(200), fc.nat(255)), { minLength: 1, maxLength: 4 }),
      async (which, changes) => {
        // An engine for each run would be slow. Runs share one while the topic that the frames name is unchanged.
        if (shared.runsLeft-- === 0 || shared.broker.storage.topicByName('t') !== shared.topic) shared = await start()
        const { broker } = shared
        const frame = Buffer.from(cases[which]!)
        for (const [at, byte] of changes) if (at >= 4 && at < frame.length) frame[at] = byte
        const closing = new AbortController()
        const answer = broker.broker.handle(ropeOf(frame), { ...connection, signal: closing.signal }).catch(error => {
          if (!(error instanceof ProtocolError)) throw error
        })
        closing.abort()
        await broker.clock.run(300_000)
        await answer
        assert.deepEqual(broker.faults, [])
      },
    ),
    { numRuns: 1_500 },
  )
})

// What goes wrong inside

/** A broker whose storage fails wherever a request may touch it. */
async function failing(error: Error): Promise<TestBroker> {
  const broker = await testBroker()
  const [partition] = (await broker.storage.add('t')).partitions
  const fail = () => {
    throw error
  }
  partition!.highWatermark = offset(1)
  partition!.fault = error
  partition!.findByTime = fail
  broker.storage.createTopic = fail
  broker.storage.deleteTopic = fail
  broker.storage.allocateProducerIds = fail
  return broker
}

const touchStorage: readonly ApiName[] = ['fetch', 'listOffsets', 'createTopics', 'deleteTopics', 'initProducerId']

for (const name of touchStorage) {
  for (const version of versionsOf(apis[name].request)) {
    test(`${name} ${version} returns UNKNOWN_SERVER_ERROR after an unexpected exception`, async () => {
      const broker = await failing(new Error('a surprise'))
      const answer = await broker.broker.handle(ropeOf(frameOf(name, version, broker)), connection)
      assert.ok(errorsIn(answerOf(apis[name], version, answer).body).includes(-1))
      assert.equal(broker.faults.length, 1)
    })
  }

  test(`${name}: an invariant violation or a disk failure is rethrown to stop the process`, async () => {
    for (const error of [new InvariantViolation('it holds'), new TidelogError('DISK_FAILED', 'no sync')]) {
      const broker = await failing(error)
      const { versions } = apis[name]
      await assert.rejects(broker.broker.handle(ropeOf(frameOf(name, versions[1], broker)), connection), error)
    }
  })

  test(`${name}: a request closes the connection while storage is shutting down`, async () => {
    const broker = await failing(new TidelogError('CLOSED', 'stopping'))
    const { versions } = apis[name]
    await assert.rejects(broker.broker.handle(ropeOf(frameOf(name, versions[1], broker)), connection), ProtocolError)
  })
}

for (const name of names) {
  for (const version of versionsOf(apis[name].request)) {
    test(`${name} ${version} has an error response for a request that failed as a whole`, async () => {
      const broker = await testBroker()
      await broker.storage.add('t')
      const api: Api = apis[name]
      const handler = handlers.find(candidate => candidate.api === api)!
      const { body } = decodeRequest(api, version, ropeOf(frameOf(name, version, broker)))
      const answer = handler.failed(body as never, 'UNKNOWN_SERVER_ERROR', { version } as never)
      assert.ok(errorsIn(answerOf(api, version, encodeResponse(api, version, 77, answer as never)).body).includes(-1))
    })
  }
}

test('a failed Metadata request for all topics has no error response before version 13', () => {
  const handler = handlers.find(({ api }) => api.key === apis.metadata.key)!
  assert.equal(handler.failed({ topics: null } as never, 'UNKNOWN_SERVER_ERROR', { version: 12 } as never), null)
  assert.notEqual(handler.failed({ topics: null } as never, 'UNKNOWN_SERVER_ERROR', { version: 13 } as never), null)
})

test('a failed Produce with acks=0 has no error response, which closes the connection', () => {
  const handler = handlers.find(({ api }) => api.key === apis.produce.key)!
  const request = { acks: 0, topicData: [] } as never
  assert.equal(handler.failed(request, 'UNKNOWN_SERVER_ERROR', { version: 9 } as never), null)
})

test('a response that cannot be encoded is replaced by UNKNOWN_SERVER_ERROR', async () => {
  const { storage, ask, faults } = await testBroker()
  storage.logDirs = async () => [{ path: '/data', totalBytes: 2 ** 63, usableBytes: 0 }]
  assert.equal(errorIn(await ask(apis.describeLogDirs, 4, { topics: null })), 'UNKNOWN_SERVER_ERROR')
  assert.match(String(faults[0]?.error), /cannot be encoded.*int64/)
})

test('the broker closes the connection if even the error response cannot be encoded', async t => {
  const { storage, ask } = await testBroker()
  storage.logDirs = () => Promise.reject(new Error('a bug'))
  t.mock.method(describeLogDirs, 'failed', () => ({ errorCode: 2 ** 20, results: [] }))
  await assert.rejects(ask(apis.describeLogDirs, 4, { topics: null }), ProtocolError)
})
