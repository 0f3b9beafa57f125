/**
 * The audit events of every request that a client can send, or the reason why it has none. Denials and audited reads are
 * left out, because every request can have them. Tests send the requests, and hold their events against these tables.
 */
import type { TestContext } from 'node:test'
import type { AuditEvent } from '../../../broker/audit/events.ts'
import { AuditTrail } from '../../../broker/audit/trail.ts'
import type { TextCommand } from '../../text/commands.ts'

export type Declared = readonly AuditEvent['event'][] | string

const reads = 'it changes nothing'
const records = 'it appends or delivers records, which is the work of every application'
const members = "it is a member's own work in its group, which the log has"
const transactions = "it is a producer's work in its own transaction"
const each = (declared: Declared, names: string) => Object.fromEntries(names.split(/\s+/).map(name => [name, declared]))
const configured = ['topic configured', 'group configured', 'broker configured'] as const
const ofSchemas = ['schema registered', 'schemas deleted', 'subject configured', 'schema ids reserved'] as const

/** By the API's name. */
export const eventsOfApis: Readonly<Record<string, Declared>> = {
  ...each(
    reads,
    `ApiVersions ListOffsets OffsetFetch OffsetForLeaderEpoch FindCoordinator DescribeGroups ListGroups DescribeConfigs
    DescribeLogDirs ListPartitionReassignments ConsumerGroupDescribe StreamsGroupDescribe ShareGroupDescribe DescribeQuorum
    DescribeCluster DescribeProducers ListConfigResources DescribeTopicPartitions DescribeAcls DescribeClientQuotas
    DescribeUserScramCredentials ListTransactions DescribeTransactions DescribeShareGroupOffsets UpdateFeatures CountQueues
    ListQueueJobs ShowJob ListSchedules DescribeTenants DescribePrincipals DescribeLinks ListNodes DescribeTables`,
  ),
  ...each(records, 'Produce Fetch ShareFetch ShareAcknowledge CopyBatches'),
  ...each(members, 'JoinGroup SyncGroup Heartbeat ConsumerGroupHeartbeat ShareGroupHeartbeat'),
  ...each(transactions, 'InitProducerId AddPartitionsToTxn AddOffsetsToTxn EndTxn'),
  ...each('the authenticator records the login', 'SaslHandshake SaslAuthenticate'),
  ...each(
    'it is always refused',
    'CreateDelegationToken RenewDelegationToken ExpireDelegationToken DescribeDelegationToken',
  ),
  ...each('it continues a backup, whose beginning is recorded', 'ListBackup ReadBackup EndBackup'),
  ...each(['topic created'], 'Metadata CreateTopics'),
  ...each(configured, 'AlterConfigs IncrementalAlterConfigs'),
  ...each(['offsets committed'], 'OffsetCommit TxnOffsetCommit'),
  ...each(['offsets deleted'], 'OffsetDelete DeleteShareGroupOffsets'),
  ...each(['node draining', 'node undrained', 'node lost', 'node removed'], 'ChangeNode UnregisterBroker'),
  StreamsGroupHeartbeat: ['topic created'],
  CreatePartitions: ['topic grown'],
  DeleteTopics: ['topic deleted'],
  DeleteRecords: ['records deleted'],
  LeaveGroup: ['member removed'],
  DeleteGroups: ['group deleted'],
  AlterShareGroupOffsets: ['offsets reset'],
  ElectLeaders: ['leader elected'],
  AlterPartitionReassignments: ['partition reassigned'],
  WriteTxnMarkers: ['transaction ended'],
  CreateAcls: ['acl created'],
  DeleteAcls: ['acl deleted'],
  AlterClientQuotas: ['quota changed'],
  AlterUserScramCredentials: ['user created', 'user changed', 'user deleted', 'user promoted'],
  AddSuperUser: ['user created', 'user promoted'],
  DemoteUser: ['user demoted'],
  RetryDeadLetters: ['dead jobs retried'],
  RetryDeadJob: ['job retried'],
  DiscardDeadJobs: ['dead jobs discarded', 'job discarded'],
  CancelJob: ['job cancelled'],
  ChangeJob: ['job cancelled', 'job promoted', 'job retried'],
  PauseQueue: ['group configured'],
  RemoveSchedule: ['schedule removed'],
  SchemaRegistry: ofSchemas,
  ChangeTenant: ['tenant added', 'tenant changed', 'tenant removed'],
  RemoveTable: ['table removed'],
  LinkTopics: ['topic created', 'topic configured', 'topic grown'],
  CopyOffsets: ['offsets copied'],
  PromoteTopic: ['promotion requested'],
  RecoverCluster: ['recovery accepted'],
  GiveUp: ['lost records given up'],
  SweepStore: ['sweep resumed'],
  ReplicateTopic: ['replication changed'],
  BeginBackup: ['backup begun'],
}

export const eventsOfCommands: Readonly<Record<TextCommand['do'], Declared>> = {
  register: ['topic created'],
  put: records,
  later: records,
  get: records,
  skip: records,
  take: records,
  acknowledge: records,
  fetch: reads,
  state: reads,
  metrics: reads,
  help: reads,
  refuse: reads,
}

/** By the route in the OpenAPI file. Any other GET must have no event. */
export const eventsOfRoutes: Readonly<Record<string, Declared>> = {
  'GET /api/v1/topics/{name}/export': ['records exported'],
  'GET /api/v1/topics/{name}/partitions/{partition}/records/{offset}/key': ['records exported'],
  'GET /api/v1/topics/{name}/partitions/{partition}/records/{offset}/value': ['records exported'],
  'POST /api/v1/session': ['logged in'],
  'DELETE /api/v1/session': ['logged out'],
  'POST /api/v1/topics': ['topic created'],
  'DELETE /api/v1/topics/{name}': ['topic deleted'],
  'POST /api/v1/topics/{name}/records': records,
  'POST /api/v1/topics/{name}/records/check': reads,
  'POST /api/v1/topics/{name}/partitions': ['topic grown'],
  'PATCH /api/v1/topics/{name}/configs': ['topic configured'],
  'POST /api/v1/topics/{name}/trim': ['records deleted'],
  'POST /api/v1/topics/{name}/schedule': ['schedule set'],
  'POST /api/v1/topics/{name}/schedules': reads,
  'POST /api/v1/topics/{name}/unschedule': ['schedule removed'],
  'DELETE /api/v1/groups/{name}': ['group deleted'],
  'POST /api/v1/groups/{name}/reset': ['offsets reset'],
  'POST /api/v1/groups/{name}/setup': ['topic created', 'queue created', ...configured],
  'POST /api/v1/groups/{name}/take': records,
  'POST /api/v1/groups/{name}/acknowledge': records,
  'POST /api/v1/groups/{name}/info': reads,
  'POST /api/v1/groups/{name}/history': reads,
  'POST /api/v1/groups/{name}/job': reads,
  'POST /api/v1/groups/{name}/jobs': reads,
  'POST /api/v1/groups/{name}/retry': ['dead jobs retried', 'job retried'],
  'POST /api/v1/groups/{name}/discard': ['dead jobs discarded', 'job discarded'],
  'POST /api/v1/groups/{name}/promote': ['job promoted'],
  'POST /api/v1/groups/{name}/cancel': ['job cancelled'],
  'POST /api/v1/groups/{name}/clear': ['queue cleared'],
  'POST /api/v1/groups/{name}/pause': ['group configured'],
  'POST /api/v1/groups/{name}/resume': ['group configured'],
  'POST /api/v1/users': ['user created', 'user promoted'],
  'PUT /api/v1/users/{name}/password': ['user changed'],
  'DELETE /api/v1/users/{name}/sessions': ['sessions ended'],
  'DELETE /api/v1/users/{name}': ['user deleted'],
  'POST /api/v1/acls/preview': reads,
  'POST /api/v1/acls': ['acl created'],
  'POST /api/v1/acls/delete': ['acl deleted'],
  'PUT /api/v1/cluster/nodes/{id}/drain': ['node draining'],
  'DELETE /api/v1/cluster/nodes/{id}/drain': ['node undrained'],
}

/** The routes of the schema registry that are not a GET, in an order in which each has an effect. */
export const eventsOfRegistry: Readonly<Record<string, Declared>> = {
  'POST /subjects/:subject/versions': ['schema registered'],
  'POST /subjects/:subject': reads,
  'POST /compatibility/subjects/:subject/versions': reads,
  'POST /compatibility/subjects/:subject/versions/:version': reads,
  'PUT /config': ['subject configured'],
  'DELETE /config': ['subject configured'],
  'PUT /config/:subject': ['subject configured'],
  'DELETE /config/:subject': ['subject configured'],
  'PUT /mode': ['subject configured'],
  'PUT /mode/:subject': ['subject configured'],
  'DELETE /mode/:subject': ['subject configured'],
  'DELETE /subjects/:subject/versions/:version': ['schemas deleted'],
  'DELETE /subjects/:subject': ['schemas deleted'],
}

/** Returns a function that gives the events of all nodes in this process since its previous call, before counting. */
export function spyOnTrail(t: TestContext) {
  const { mock } = t.mock.method(AuditTrail.prototype, 'record')
  return () => {
    const calls = mock.calls.map(({ arguments: [details, actor, outcome = 'success'] }) => {
      const { event, ...rest } = details
      return { event, ...actor, outcome, details: rest }
    })
    mock.resetCalls()
    return calls
  }
}
