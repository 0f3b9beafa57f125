/**
 * The permission that each API requires. A test fails for an API without an entry. `acl-authorizer.ts` decides whether
 * a principal has the permission.
 */
import { clusterResource, operations } from '../../security/acl.ts'
import type { ApiName } from '../../wire/api-keys.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'

export type Operation = Exclude<
  keyof typeof operations,
  'ALL' | 'CREATE_TOKENS' | 'DESCRIBE_TOKENS' | 'TWO_PHASE_COMMIT'
>
export type Resource = 'topic' | 'group' | 'cluster' | 'transactionalId'

export { clusterResource }

export interface AccessRule {
  readonly resource: Resource
  readonly operation: Operation
  /** The error returned to a client that lacks the permission. */
  readonly refusal: Exclude<KafkaErrorName, 'NONE'>
}

export interface OpenRule {
  /** The reason why the API requires no permission. */
  readonly open: string
}

export const topicRule = (operation: Operation): AccessRule => ({
  resource: 'topic',
  operation,
  refusal: 'TOPIC_AUTHORIZATION_FAILED',
})
const groupRule = (operation: Operation): AccessRule => ({
  resource: 'group',
  operation,
  refusal: 'GROUP_AUTHORIZATION_FAILED',
})
const transactionRule = (operation: Operation): AccessRule => ({
  resource: 'transactionalId',
  operation,
  refusal: 'TRANSACTIONAL_ID_AUTHORIZATION_FAILED',
})
export const clusterRule = (operation: Operation): AccessRule => ({
  resource: 'cluster',
  operation,
  refusal: 'CLUSTER_AUTHORIZATION_FAILED',
})

const noSasl: OpenRule = { open: 'the client has no principal yet' }
const noTokens: OpenRule = { open: 'delegation tokens are always refused' }

export const accessRules = {
  produce: topicRule('WRITE'),
  fetch: topicRule('READ'),
  listOffsets: topicRule('DESCRIBE'),
  metadata: topicRule('DESCRIBE'),
  offsetCommit: groupRule('READ'),
  offsetFetch: groupRule('DESCRIBE'),
  findCoordinator: groupRule('DESCRIBE'),
  joinGroup: groupRule('READ'),
  heartbeat: groupRule('READ'),
  leaveGroup: groupRule('READ'),
  syncGroup: groupRule('READ'),
  describeGroups: groupRule('DESCRIBE'),
  listGroups: clusterRule('DESCRIBE'),
  apiVersions: { open: 'a client must learn what the broker speaks before it can say who it is' },
  createTopics: topicRule('CREATE'),
  deleteTopics: topicRule('DELETE'),
  deleteRecords: topicRule('DELETE'),
  initProducerId: clusterRule('IDEMPOTENT_WRITE'),
  offsetForLeaderEpoch: topicRule('DESCRIBE'),
  describeConfigs: topicRule('DESCRIBE_CONFIGS'),
  alterConfigs: topicRule('ALTER_CONFIGS'),
  describeLogDirs: clusterRule('DESCRIBE'),
  createPartitions: topicRule('ALTER'),
  deleteGroups: groupRule('DELETE'),
  electLeaders: clusterRule('ALTER'),
  incrementalAlterConfigs: topicRule('ALTER_CONFIGS'),
  listPartitionReassignments: clusterRule('DESCRIBE'),
  offsetDelete: groupRule('DELETE'),
  consumerGroupHeartbeat: groupRule('READ'),
  consumerGroupDescribe: groupRule('DESCRIBE'),
  streamsGroupHeartbeat: groupRule('READ'),
  streamsGroupDescribe: groupRule('DESCRIBE'),
  describeQuorum: clusterRule('DESCRIBE'),
  describeCluster: { open: 'Metadata tells every client the same' },
  describeProducers: topicRule('READ'),
  listConfigResources: clusterRule('DESCRIBE_CONFIGS'),
  describeTopicPartitions: topicRule('DESCRIBE'),
  saslHandshake: noSasl,
  saslAuthenticate: noSasl,
  describeAcls: clusterRule('DESCRIBE'),
  createAcls: clusterRule('ALTER'),
  deleteAcls: clusterRule('ALTER'),
  createDelegationToken: noTokens,
  renewDelegationToken: noTokens,
  expireDelegationToken: noTokens,
  describeDelegationToken: noTokens,
  alterPartitionReassignments: clusterRule('ALTER'),
  describeClientQuotas: clusterRule('DESCRIBE_CONFIGS'),
  alterClientQuotas: clusterRule('ALTER_CONFIGS'),
  describeUserScramCredentials: clusterRule('DESCRIBE'),
  alterUserScramCredentials: clusterRule('ALTER'),
  updateFeatures: clusterRule('ALTER'),
  unregisterBroker: clusterRule('ALTER'),
  listTransactions: { open: 'each is told to who may describe it' },
  addPartitionsToTxn: transactionRule('WRITE'),
  addOffsetsToTxn: transactionRule('WRITE'),
  endTxn: transactionRule('WRITE'),
  txnOffsetCommit: transactionRule('WRITE'),
  writeTxnMarkers: clusterRule('CLUSTER_ACTION'),
  describeTransactions: transactionRule('DESCRIBE'),
  shareGroupHeartbeat: groupRule('READ'),
  shareGroupDescribe: groupRule('DESCRIBE'),
  describeShareGroupOffsets: groupRule('DESCRIBE'),
  alterShareGroupOffsets: groupRule('READ'),
  deleteShareGroupOffsets: groupRule('DELETE'),
  shareFetch: groupRule('READ'),
  shareAcknowledge: groupRule('READ'),
} as const satisfies Record<ApiName, AccessRule | OpenRule>

/** Topic permissions that some APIs require in addition to their entry in `accessRules`. */
export const topicRules = {
  /** OffsetCommit, OffsetDelete, ShareFetch and ShareAcknowledge. */
  read: topicRule('READ'),
  /** OffsetFetch, and the topics that a group's members subscribe to. */
  describe: topicRule('DESCRIBE'),
  /** AddPartitionsToTxn. */
  write: topicRule('WRITE'),
} as const

export interface Access {
  /** Whether the principal may perform the operation of `rule` on the named resource. */
  check(principal: string, rule: AccessRule, resourceName: string): boolean
  /**
   * Whether the principal may perform the operation on at least one resource of that type. Omitted by implementations
   * that allow everything.
   */
  checkAny?(principal: string, rule: AccessRule): boolean
  /** Returns null for a principal that is in no tenant. */
  tenantOf?(principal: string): Membership | null
  /** The same authorizer without the audit trail. Omitted if `check` records nothing. */
  readonly unaudited?: Access
}

/** Like `access.check`, but not audited. For checks that refuse no request, such as those that filter a list. */
export function permits(access: Access, principal: string, rule: AccessRule, resourceName: string): boolean {
  return (access.unaudited ?? access).check(principal, rule, resourceName)
}

/** Create on the cluster allows every topic name. */
export function mayCreateTopic(access: Access, principal: string, name: string): boolean {
  const onCluster = permits(access, principal, clusterRule('CREATE'), clusterResource)
  return onCluster || access.check(principal, accessRules.createTopics, name)
}

/** A subject of the schema registry has the ACLs and the tenant of this topic. */
export const topicOfSubject = (subject: string): string => subject.replace(/-(?:key|value)$/, '')

export interface Membership {
  readonly name: string
  /** Whether the principal is the tenant's super user. */
  readonly isSuper: boolean
}

export const allowAll: Access = { check: () => true }

const supportedOperations: Record<Resource, readonly Operation[]> = {
  topic: ['READ', 'WRITE', 'CREATE', 'DELETE', 'ALTER', 'DESCRIBE', 'DESCRIBE_CONFIGS', 'ALTER_CONFIGS'],
  group: ['READ', 'DESCRIBE', 'DELETE', 'DESCRIBE_CONFIGS', 'ALTER_CONFIGS'],
  transactionalId: ['DESCRIBE', 'WRITE'],
  cluster: ['CREATE', 'ALTER', 'DESCRIBE', 'CLUSTER_ACTION', 'DESCRIBE_CONFIGS', 'ALTER_CONFIGS', 'IDEMPOTENT_WRITE'],
}

/**
 * Returns the authorized operations on the cluster. As in Apache Kafka, there are none for a principal that may not
 * describe the cluster.
 */
export function clusterOperations(access: Access, principal: string): number {
  const mayDescribe = permits(access, principal, accessRules.describeLogDirs, clusterResource)
  return mayDescribe ? authorizedOperations(access, principal, 'cluster', clusterResource) : 0
}

/** Returns the operations that the principal may perform on a resource, as Kafka's authorized-operations bit field. */
export function authorizedOperations(
  access: Access,
  principal: string,
  resource: Resource,
  resourceName: string,
): number {
  let bits = 0
  for (const operation of supportedOperations[resource]) {
    const rule = { resource, operation, refusal: 'UNKNOWN_SERVER_ERROR' } as const
    if (permits(access, principal, rule, resourceName)) bits |= 1 << operations[operation]
  }
  return bits
}
