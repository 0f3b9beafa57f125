import assert from 'node:assert/strict'
import { test } from 'node:test'
import { parseCommand, textRules } from '../../services/text/commands.ts'
import { TextService } from '../../services/text/text-service.ts'
import { type ApiName, apis } from '../../wire/api-keys.ts'
import { kafkaErrorName } from '../../wire/kafka-errors.ts'
import { batchOf, errorIn, testBroker } from '../testing/test-broker.ts'
import { type Access, type AccessRule, accessRules, authorizedOperations } from './api-permissions.ts'

const acl = { resourceType: 2, resourceName: 'a', principal: 'User:a', host: '*', operation: 3, permissionType: 3 }
const aclFilter = {
  resourceTypeFilter: 1,
  resourceNameFilter: null,
  principalFilter: null,
  hostFilter: null,
  operation: 1,
  permissionType: 1,
}

const transaction = { transactionalId: 'x', producerId: 0, producerEpoch: 0 }
const transactionV3 = { v3AndBelowTransactionalId: 'x', v3AndBelowProducerId: 0, v3AndBelowProducerEpoch: 0 }

test('every API that needs an ACL returns its authorization error to a client without permissions', async () => {
  const asked: AccessRule[] = []
  const denyAll: Access = { check: (_principal, rule) => asked.push(rule) < 0 }
  const { ask, storage } = await testBroker({}, denyAll)
  const { id: topicId } = await storage.add('secret')
  const partition = { partition: 0, fetchOffset: 0, partitionMaxBytes: 1 }
  const partitionData = [{ index: 0, records: batchOf(['x']) }]
  const topics = [{ name: 'secret', numPartitions: 1, replicationFactor: 1, assignments: [], configs: [] }]
  const member = { groupId: 'g', memberId: '' }
  const secretConfigs = { resourceType: 2, resourceName: 'secret', configs: [] }
  // All but one: ListGroups tells less instead of refusing, which its own test shows.
  const answers: Record<Exclude<ApiName, 'listGroups'>, () => Promise<string | null>> = {
    produce: async () => {
      const request = { acks: 1, timeoutMs: 1, topicData: [{ name: 'secret', partitionData }] }
      return errorIn((await ask(apis.produce, 9, request)).responses[0]?.partitionResponses[0])
    },
    fetch: async () => {
      const request = { maxWaitMs: 0, minBytes: 0, topics: [{ topic: 'secret', partitions: [partition] }] }
      return errorIn((await ask(apis.fetch, 11, request)).responses[0]?.partitions[0])
    },
    listOffsets: async () => {
      const partitions = [{ partitionIndex: 0, timestamp: -1 }]
      const request = { replicaId: -1, topics: [{ name: 'secret', partitions }] }
      return errorIn((await ask(apis.listOffsets, 7, request)).topics[0]?.partitions[0])
    },
    metadata: async () => errorIn((await ask(apis.metadata, 9, { topics: [{ name: 'secret' }] })).topics[0]),
    findCoordinator: async () => errorIn(await ask(apis.findCoordinator, 3, { key: 'g' })),
    apiVersions: async () => null,
    createTopics: async () => errorIn((await ask(apis.createTopics, 5, { topics })).topics[0]),
    deleteTopics: async () =>
      errorIn((await ask(apis.deleteTopics, 5, { topicNames: ['secret'], timeoutMs: 1 })).responses[0]),
    initProducerId: async () =>
      errorIn(await ask(apis.initProducerId, 4, { transactionalId: null, transactionTimeoutMs: 0 })),
    describeCluster: async () => null,
    offsetCommit: async () => {
      const partitions = [{ partitionIndex: 0, committedOffset: 0, committedMetadata: null }]
      const request = { groupId: 'g', memberId: '', topics: [{ name: 'secret', partitions }] }
      return errorIn((await ask(apis.offsetCommit, 9, request)).topics[0]?.partitions[0])
    },
    offsetFetch: async () =>
      errorIn((await ask(apis.offsetFetch, 9, { groups: [{ groupId: 'g', topics: null }] })).groups[0]),
    joinGroup: async () => {
      const request = { ...member, sessionTimeoutMs: 10_000, protocolType: 'consumer', protocols: [] }
      return errorIn(await ask(apis.joinGroup, 9, request))
    },
    heartbeat: async () => errorIn(await ask(apis.heartbeat, 4, { ...member, generationId: 1 })),
    leaveGroup: async () => errorIn(await ask(apis.leaveGroup, 5, { groupId: 'g', members: [{ memberId: '' }] })),
    syncGroup: async () => errorIn(await ask(apis.syncGroup, 4, { ...member, generationId: 1, assignments: [] })),
    describeGroups: async () => errorIn((await ask(apis.describeGroups, 6, { groups: ['g'] })).groups[0]),
    deleteGroups: async () => errorIn((await ask(apis.deleteGroups, 2, { groupsNames: ['g'] })).results[0]),
    offsetDelete: async () => errorIn(await ask(apis.offsetDelete, 0, { groupId: 'g', topics: [] })),
    consumerGroupHeartbeat: async () =>
      errorIn(await ask(apis.consumerGroupHeartbeat, 1, { ...member, memberEpoch: 1 })),
    consumerGroupDescribe: async () =>
      errorIn((await ask(apis.consumerGroupDescribe, 1, { groupIds: ['g'] })).groups[0]),
    streamsGroupHeartbeat: async () => errorIn(await ask(apis.streamsGroupHeartbeat, 0, { ...member, memberEpoch: 1 })),
    streamsGroupDescribe: async () => errorIn((await ask(apis.streamsGroupDescribe, 0, { groupIds: ['g'] })).groups[0]),
    describeConfigs: async () => {
      const resources = [{ resourceType: 2, resourceName: 'secret', configurationKeys: null }]
      return errorIn((await ask(apis.describeConfigs, 4, { resources })).results[0])
    },
    alterConfigs: async () =>
      errorIn((await ask(apis.alterConfigs, 2, { resources: [secretConfigs], validateOnly: false })).responses[0]),
    incrementalAlterConfigs: async () => {
      const request = { resources: [secretConfigs], validateOnly: false }
      return errorIn((await ask(apis.incrementalAlterConfigs, 1, request)).responses[0])
    },
    createPartitions: async () => {
      const request = { topics: [{ name: 'secret', count: 2, assignments: null }], timeoutMs: 1, validateOnly: false }
      return errorIn((await ask(apis.createPartitions, 3, request)).results[0])
    },
    deleteRecords: async () => {
      const partitions = [{ partitionIndex: 0, offset: -1 }]
      const request = { topics: [{ name: 'secret', partitions }], timeoutMs: 1 }
      return errorIn((await ask(apis.deleteRecords, 2, request)).topics[0]?.partitions[0])
    },
    offsetForLeaderEpoch: async () => {
      const request = { topics: [{ topic: 'secret', partitions: [{ partition: 0, leaderEpoch: 0 }] }] }
      return errorIn((await ask(apis.offsetForLeaderEpoch, 4, request)).topics[0]?.partitions[0])
    },
    describeTopicPartitions: async () =>
      errorIn((await ask(apis.describeTopicPartitions, 0, { topics: [{ name: 'secret' }] })).topics[0]),
    describeLogDirs: async () => errorIn(await ask(apis.describeLogDirs, 3, { topics: null })),
    electLeaders: async () => errorIn(await ask(apis.electLeaders, 2, { topicPartitions: null })),
    listPartitionReassignments: async () => errorIn(await ask(apis.listPartitionReassignments, 0, {})),
    describeQuorum: async () => errorIn(await ask(apis.describeQuorum, 2, { topics: [] })),
    describeProducers: async () => {
      const request = { topics: [{ name: 'secret', partitionIndexes: [0] }] }
      return errorIn((await ask(apis.describeProducers, 0, request)).topics[0]?.partitions[0])
    },
    listConfigResources: async () => errorIn(await ask(apis.listConfigResources, 1, {})),
    describeAcls: async () => errorIn(await ask(apis.describeAcls, 3, aclFilter)),
    createAcls: async () => errorIn((await ask(apis.createAcls, 3, { creations: [acl] })).results[0]),
    deleteAcls: async () => errorIn((await ask(apis.deleteAcls, 3, { filters: [aclFilter] })).filterResults[0]),
    // What everybody is refused.
    saslHandshake: async () => null,
    saslAuthenticate: async () => null,
    createDelegationToken: async () => null,
    renewDelegationToken: async () => null,
    expireDelegationToken: async () => null,
    describeDelegationToken: async () => null,
    alterPartitionReassignments: async () => errorIn(await ask(apis.alterPartitionReassignments, 1, { topics: [] })),
    describeClientQuotas: async () =>
      errorIn(await ask(apis.describeClientQuotas, 1, { components: [], strict: false })),
    alterClientQuotas: async () => {
      const request = { entries: [{ entity: [], ops: [] }], validateOnly: false }
      return errorIn((await ask(apis.alterClientQuotas, 1, request)).entries[0])
    },
    describeUserScramCredentials: async () => errorIn(await ask(apis.describeUserScramCredentials, 0, { users: null })),
    alterUserScramCredentials: async () => {
      const request = { deletions: [{ name: 'a', mechanism: 1 }], upsertions: [] }
      return errorIn((await ask(apis.alterUserScramCredentials, 0, request)).results[0])
    },
    updateFeatures: async () => errorIn(await ask(apis.updateFeatures, 2, { featureUpdates: [] })),
    unregisterBroker: async () => errorIn(await ask(apis.unregisterBroker, 0, { brokerId: 99 })),
    listTransactions: async () => null,
    addPartitionsToTxn: async () => {
      const v3AndBelowTopics = [{ name: 'secret', partitions: [0] }]
      const { resultsByTopicV3AndBelow } = await ask(apis.addPartitionsToTxn, 3, { ...transactionV3, v3AndBelowTopics })
      return kafkaErrorName(resultsByTopicV3AndBelow[0]!.resultsByPartition[0]!.partitionErrorCode)
    },
    addOffsetsToTxn: async () => errorIn(await ask(apis.addOffsetsToTxn, 3, { ...transaction, groupId: 'g' })),
    txnOffsetCommit: async () => {
      const partitions = [{ partitionIndex: 0, committedOffset: 0, committedMetadata: null }]
      const request = { ...transaction, groupId: 'g', topics: [{ name: 'secret', partitions }] }
      return errorIn((await ask(apis.txnOffsetCommit, 3, request)).topics[0]?.partitions[0])
    },
    endTxn: async () => errorIn(await ask(apis.endTxn, 3, { ...transaction, committed: true })),
    writeTxnMarkers: async () => {
      const { producerId, producerEpoch } = transaction
      const topics = [{ name: 'secret', partitionIndexes: [0] }]
      const marker = { producerId, producerEpoch, transactionResult: true, coordinatorEpoch: 0, topics }
      const { markers } = await ask(apis.writeTxnMarkers, 1, { markers: [marker] })
      return errorIn(markers[0]?.topics[0]?.partitions[0])
    },
    shareGroupHeartbeat: async () => errorIn(await ask(apis.shareGroupHeartbeat, 1, { ...member, memberEpoch: 1 })),
    shareGroupDescribe: async () => errorIn((await ask(apis.shareGroupDescribe, 1, { groupIds: ['g'] })).groups[0]),
    shareFetch: async () => {
      const limits = { maxWaitMs: 0, minBytes: 0, maxRecords: 1, batchSize: 1 }
      const session = { ...member, shareSessionEpoch: 0, topics: [], forgottenTopicsData: [] }
      return errorIn(await ask(apis.shareFetch, 2, { ...session, ...limits }))
    },
    shareAcknowledge: async () =>
      errorIn(await ask(apis.shareAcknowledge, 2, { ...member, shareSessionEpoch: 1, topics: [] })),
    describeShareGroupOffsets: async () =>
      errorIn((await ask(apis.describeShareGroupOffsets, 1, { groups: [{ groupId: 'g', topics: null }] })).groups[0]),
    alterShareGroupOffsets: async () =>
      errorIn(await ask(apis.alterShareGroupOffsets, 0, { groupId: 'g', topics: [] })),
    deleteShareGroupOffsets: async () =>
      errorIn(await ask(apis.deleteShareGroupOffsets, 0, { groupId: 'g', topics: [] })),
    describeTransactions: async () =>
      errorIn((await ask(apis.describeTransactions, 0, { transactionalIds: ['x'] })).transactionStates[0]),
  }
  for (const [name, answer] of Object.entries(answers)) {
    const rule: AccessRule | { open: string } = accessRules[name as ApiName]
    assert.equal(await answer(), 'open' in rule ? null : rule.refusal, name)
  }
  assert.ok(storage.topicByName('secret'), 'nothing was deleted')

  const byId = await ask(apis.metadata, 12, { topics: [{ topicId, name: null }] })
  assert.equal(errorIn(byId.topics[0]), 'TOPIC_AUTHORIZATION_FAILED')
  assert.equal(byId.topics[0]?.name, null, 'an id does not tell the name')
  const all = await ask(apis.metadata, 12, { topics: null })
  assert.deepEqual(all.topics, [], 'what one may not see is not listed')
})

test('every text protocol command that needs an ACL refuses a client without permissions', async () => {
  const denyAll: Access = { check: () => false }
  const { broker, storage, clock } = await testBroker({}, denyAll)
  await storage.add('secret')
  const raft = () => ({}) as never
  const deps = { clock, nodeId: storage.nodeId, clusterId: storage.clusterId, raft, address: () => '' }
  const gateway = new TextService({ gateway: broker.ownGateway('User:cursors'), ...deps })
  const commands: Record<keyof typeof textRules, string> = {
    register: 'REGISTER new',
    put: 'PUT secret x',
    get: 'GET secret',
    skip: 'SKIP secret',
    fetch: 'FETCH secret 1 0',
    later: 'LATER secret 5 x',
    take: 'TAKE secret g',
    acknowledge: 'ACCEPT secret g 0-0-0-0',
    state: 'STATE secret',
    metrics: 'METRICS',
    help: 'HELP',
    refuse: 'NONSENSE',
  }
  for (const [name, line] of Object.entries(commands)) {
    const command = parseCommand(line)
    assert.equal(command.do, name)
    const { text } = await gateway.run(command, broker.gateway('User:a'))
    const isRefused = /^ERR Not authorised /.test(text)
    assert.equal(isRefused, !('open' in textRules[command.do]), `${line}: ${text}`)
  }
  await gateway.close()
})

test('the bit field of authorized operations has the same values as in Kafka', () => {
  const all: Access = { check: () => true }
  assert.equal(authorizedOperations(all, 'User:a', 'topic', 't'), 0b1101_1111_1000)
  assert.equal(authorizedOperations(all, 'User:a', 'cluster', 'kafka-cluster'), 0b1_1111_1010_0000)
  assert.equal(authorizedOperations(all, 'User:a', 'group', 'g'), 0b1101_0100_1000)
  const readers: Access = { check: (_principal, rule) => rule.operation === 'READ' }
  assert.equal(authorizedOperations(readers, 'User:a', 'topic', 't'), 0b1000)
})
