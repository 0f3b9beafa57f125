/** A request of every API that a client can send, about given names. The last ones remove what the others use. */

import type { TopicId } from '../../base/ids.ts'
import { wordCount } from '../../coordinator/groups/streams/testing/topologies.ts'
import {
  copyBatchesApi,
  copyOffsetsApi,
  describeLinksApi,
  linkTopicsApi,
  promoteTopicApi,
} from '../../services/links/messages.ts'
import { addSuperUserApi, demoteUserApi, describePrincipalsApi } from '../../services/principals/messages.ts'
import {
  cancelJobApi,
  changeJobApi,
  countQueuesApi,
  discardDeadJobsApi,
  listQueueJobsApi,
  pauseQueueApi,
  retryDeadJobApi,
  retryDeadLettersApi,
  showJobApi,
} from '../../services/queues/messages.ts'
import { listSchedulesApi, removeScheduleApi } from '../../services/queues/schedules/messages.ts'
import { registryApi } from '../../services/registry/messages.ts'
import { describeTablesApi, removeTableApi } from '../../services/tables/messages.ts'
import { changeTenantApi, describeTenantsApi } from '../../services/tenants/messages.ts'
import { type Api, apis } from '../../wire/api-keys.ts'
import type { Draft } from '../../wire/messages/schema.ts'
import { changeNodeApi, listNodesApi } from '../internal/messages.ts'
import { batchOf } from './test-broker.ts'

export interface Case {
  readonly api: Api
  readonly version: number
  readonly body: object
}

const one = <A extends Api>(api: A, body: Draft<A['request']>, version = api.versions[1]): Case => ({
  api,
  version,
  body: body as object,
})

/** Topics have the prefix `ofTopic`. Groups, transactions and users have the prefix `ofRest`. */
export function requestsAbout(ofTopic: string, topicId: TopicId, ofRest: string): Case[] {
  const name = `${ofTopic}.topic`
  const groupId = `${ofRest}.group`
  const queue = `${ofRest}.queue`
  const user = `${ofRest}/bob`
  const topic = name
  const topicName = name
  const partitions = [0]
  const timeoutMs = 1000
  const member = { groupId, memberId: 'm' }
  const worker = { groupId: queue, memberId: 'm' }
  const transactionalId = `${ofRest}.transaction`
  const transaction = { transactionalId, producerId: 0, producerEpoch: 0 }
  const partitionData = [{ index: 0, records: batchOf(['x']) }]
  const wanted = [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 10_000 }]
  const commits = [{ name, topicId, partitions: [{ partitionIndex: 0, committedOffset: 1, committedMetadata: null }] }]
  const indexes = [{ name, topicId, partitionIndexes: [0] }]
  const resources = [
    { resourceType: 2, resourceName: name, configs: [], configurationKeys: null },
    { resourceType: 32, resourceName: groupId, configs: [], configurationKeys: null },
  ]
  const acl = { resourceType: 2, resourceName: name, principal: `User:${user}`, host: '*', operation: 4 }
  const anyAcl = { resourceTypeFilter: 1, patternTypeFilter: 1, hostFilter: null, operation: 1, permissionType: 1 }
  const allAcls = { ...anyAcl, resourceNameFilter: null, principalFilter: null }
  const shared = [{ topicId, partitions: [{ partitionIndex: 0, acknowledgementBatches: [] }] }]
  const limits = { maxWaitMs: 0, minBytes: 0, maxRecords: 1, batchSize: 1, forgottenTopicsData: [] }
  const joining = { memberId: 'm', memberEpoch: 0, rebalanceTimeoutMs: 10_000 }
  const subscribing = { ...joining, groupId: `${ofRest}.consumers`, topicPartitions: [] }
  const credential = { mechanism: 1, iterations: 4096, salt: Buffer.from('s'), saltedPassword: Buffer.alloc(32) }
  const tasks = { activeTasks: [], standbyTasks: [], warmupTasks: [] }
  return [
    one(apis.metadata, { topics: null }),
    one(apis.metadata, { topics: [{ name }] }),
    one(apis.metadata, { topics: [{ topicId, name: null }] }),
    one(apis.metadata, { topics: [{ name: `${name}-made` }], allowAutoTopicCreation: true }),
    one(apis.describeTopicPartitions, { topics: [] }),
    one(apis.describeTopicPartitions, { topics: [{ name }] }),
    ...[9, 13].map(v => one(apis.produce, { acks: 1, timeoutMs, topicData: [{ name, topicId, partitionData }] }, v)),
    ...[11, 16].map(v =>
      one(apis.fetch, { maxWaitMs: 0, minBytes: 0, topics: [{ topic, topicId, partitions: wanted }] }, v),
    ),
    one(apis.listOffsets, { replicaId: -1, topics: [{ name, partitions: [{ partitionIndex: 0, timestamp: -1 }] }] }),
    one(apis.offsetForLeaderEpoch, { topics: [{ topic, partitions: [{ partition: 0, leaderEpoch: 0 }] }] }),
    one(apis.describeProducers, { topics: indexes }),
    one(apis.createTopics, {
      topics: [`${name}-new`, `dlq.${name}`].map(name => ({
        name,
        numPartitions: 1,
        replicationFactor: 1,
        assignments: [],
        configs: [],
      })),
    }),
    one(apis.createPartitions, { topics: [{ name, count: 2, assignments: null }], timeoutMs, validateOnly: false }),
    one(apis.describeConfigs, { resources }),
    one(apis.alterConfigs, { resources, validateOnly: false }),
    one(apis.incrementalAlterConfigs, { resources, validateOnly: false }),
    one(apis.findCoordinator, { coordinatorKeys: [groupId] }),
    one(apis.findCoordinator, { keyType: 1, coordinatorKeys: [transactionalId] }),
    one(apis.listGroups, {}),
    one(apis.offsetCommit, { groupId, memberId: '', topics: commits }, 9),
    one(apis.offsetFetch, { groups: [{ groupId, topics: null }] }, 9),
    one(apis.offsetFetch, { groups: [{ groupId, topics: indexes }] }, 9),
    one(apis.describeGroups, { groups: [groupId] }),
    one(apis.joinGroup, { ...member, sessionTimeoutMs: 10_000, protocolType: 'consumer', protocols: [] }),
    one(apis.syncGroup, { ...member, generationId: 1, assignments: [] }, 4),
    one(apis.heartbeat, { ...member, generationId: 1 }),
    one(apis.leaveGroup, { groupId, members: [{ memberId: 'm' }] }),
    one(apis.consumerGroupHeartbeat, { ...subscribing, subscribedTopicNames: [name] }),
    one(apis.consumerGroupHeartbeat, { ...subscribing, memberId: 'n', subscribedTopicRegex: '.*' }),
    one(apis.consumerGroupDescribe, { groupIds: [subscribing.groupId] }),
    one(apis.streamsGroupHeartbeat, {
      ...joining,
      ...tasks,
      groupId: `${ofRest}.streams`,
      topology: wordCount(`${ofRest}.streams`, name),
    }),
    one(apis.streamsGroupDescribe, { groupIds: [`${ofRest}.streams`] }),
    one(apis.describeShareGroupOffsets, { groups: [{ groupId: queue, topics: null }] }),
    one(apis.describeShareGroupOffsets, { groups: [{ groupId: queue, topics: [{ topicName, partitions }] }] }),
    one(apis.alterShareGroupOffsets, {
      groupId: queue,
      topics: [{ topicName, partitions: [{ partitionIndex: 0, startOffset: 1 }] }],
    }),
    one(apis.deleteShareGroupOffsets, { groupId: queue, topics: [{ topicName }] }),
    one(apis.shareGroupHeartbeat, { ...worker, memberEpoch: 0, subscribedTopicNames: [name] }),
    one(apis.shareGroupDescribe, { groupIds: [queue] }),
    one(apis.shareFetch, { ...worker, ...limits, shareSessionEpoch: 0, topics: shared }),
    one(apis.shareAcknowledge, { ...worker, shareSessionEpoch: 1, topics: shared }),
    one(countQueuesApi, { groupIds: [queue] }),
    one(retryDeadLettersApi, { groupId: queue }),
    ...[retryDeadJobApi, cancelJobApi].map(api => one(api, { groupId: queue, topic, partition: 0, offset: 0 })),
    one(listQueueJobsApi, { groupId: queue, topic, state: 'locked', limit: 10, after: null }),
    // For dead jobs, the topic only filters the queue's own dead letters.
    one(listQueueJobsApi, { groupId: queue, topic: `${ofRest}.topic`, state: 'dead', limit: 10, after: null }),
    one(showJobApi, { groupId: queue, topic, id: 'one' }),
    ...['cancel', 'promote', 'retry'].map(change =>
      one(changeJobApi, { groupId: queue, topic, partition: -1, offset: -1, id: 'one', change }),
    ),
    one(discardDeadJobsApi, { groupId: queue, topic, partition: -1, offset: -1, id: 'one', olderThanMs: 0 }),
    one(pauseQueueApi, { groupId: queue, isPaused: true }),
    one(listSchedulesApi, { topic: null }),
    one(listSchedulesApi, { topic }),
    one(registryApi, {
      operation: 'detail',
      parameters: Buffer.from(`{"subject":"${name}-value"}`),
      body: Buffer.from('{}'),
    }),
    one(removeScheduleApi, { topic, name: 'tick' }),
    one(linkTopicsApi, {
      sourceClusterId: 'source',
      creates: true,
      replicationFactor: -1,
      ownConfigs: [],
      topics: [{ name: `${name}-copy`, sourceTopicId: topicId, partitions: 1, configs: [] }],
    }),
    one(copyBatchesApi, { partitions: [{ topicId, partition: 0 }] }),
    one(copyOffsetsApi, {
      groups: [{ groupId, isShare: false, offsets: [{ topicId, partition: 0, offset: 1, metadata: '' }] }],
    }),
    one(describeLinksApi, { names: null }),
    one(promoteTopicApi, { name }),
    one(apis.initProducerId, { transactionalId: null, transactionTimeoutMs: 0 }),
    one(apis.initProducerId, { transactionalId, transactionTimeoutMs: 10_000 }),
    one(
      apis.addPartitionsToTxn,
      {
        v3AndBelowTransactionalId: transactionalId,
        v3AndBelowProducerId: 0,
        v3AndBelowProducerEpoch: 0,
        v3AndBelowTopics: [{ name, partitions }],
      },
      3,
    ),
    one(apis.addOffsetsToTxn, { ...transaction, groupId }),
    one(apis.txnOffsetCommit, { ...transaction, groupId, topics: commits }, 3),
    one(apis.endTxn, { ...transaction, committed: true }),
    one(apis.listTransactions, { stateFilters: [], producerIdFilters: [] }),
    one(apis.describeTransactions, { transactionalIds: [transactionalId] }),
    one(apis.describeAcls, allAcls),
    one(apis.createAcls, { creations: [{ ...acl, resourcePatternType: 3, permissionType: 3 }] }),
    one(apis.describeUserScramCredentials, { users: null }),
    one(apis.alterUserScramCredentials, { deletions: [], upsertions: [{ name: user, ...credential }] }),
    one(describePrincipalsApi, {}),
    one(addSuperUserApi, { name: `${user}-super`, upsertions: [credential] }),
    one(demoteUserApi, { user }),
    one(describeTablesApi, { name: null }),
    one(describeTablesApi, { name }),
    one(removeTableApi, { name, topicId }),
    one(describeTenantsApi, { name: null }),
    one(describeTenantsApi, { name: ofRest }),
    one(apis.describeCluster, { includeClusterAuthorizedOperations: true }),
    one(apis.apiVersions, { clientSoftwareName: 'a', clientSoftwareVersion: '1' }),
    one(listNodesApi, { leadersOf: name }),
    one(changeNodeApi, { nodeId: 1, action: 'drain', acceptsDataLoss: false }),
    one(changeTenantApi, { name: ofRest, action: 'set', limits: [{ name: 'connections', value: 1 }], adopts: false }),
    one(apis.deleteAcls, { filters: [allAcls] }),
    one(apis.offsetDelete, { groupId, topics: [{ name, partitions: [{ partitionIndex: 0 }] }] }),
    one(apis.deleteGroups, { groupsNames: [groupId] }),
    one(apis.deleteRecords, { topics: [{ name, partitions: [{ partitionIndex: 0, offset: -1 }] }], timeoutMs }),
    one(apis.deleteTopics, { topics: [{ name: null, topicId }], timeoutMs }),
    one(apis.deleteTopics, { topics: [{ name }], timeoutMs }),
  ]
}
