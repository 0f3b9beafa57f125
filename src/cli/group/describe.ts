/** Describes groups of all types: their state, members and committed offsets. */
import { exitCodes } from '../../base/errors.ts'
import { offsetsTopicName } from '../../config/topic-names.ts'
import type { Address } from '../../platform/sockets/address.ts'
import { type Api, apis } from '../../wire/api-keys.ts'
import { consumerAssignment } from '../../wire/groups/consumer-protocol.ts'
import type { Body, Draft } from '../../wire/messages/schema.ts'
import type { ClusterConnection, Node } from '../client/connection.ts'
import { unavailableMsMax } from '../client/direct-request.ts'
import { pollUntil } from '../client/poll-until.ts'
import { attempt, CliError, kafkaErrorName } from '../terminal/failure.ts'
import { type Membership, shareMembership, stoppedAt, streamsMembership } from './members.ts'
import { startOffsetsOf } from './share-offsets.ts'

export interface GroupFacts extends Membership {
  readonly id: string
  /** `classic`, `consumer`, `share` or `streams`. */
  readonly type: string
  readonly protocolType: string
  readonly coordinator: Address
}

export interface Committed {
  readonly topic: string
  readonly partition: number
  readonly offset: number
  readonly metadata: string
  /** Set only for a share group, whose coordinator reports the lag. */
  readonly lag?: number | null
}

export function coordinatorOf(cluster: ClusterConnection, id: string): Promise<Node> {
  return attempt(`find group ${id}`, () => cluster.withRetries(() => cluster.coordinatorOf(id)))
}

/** Sends a request to the group's coordinator, and follows the coordinator if it moves. */
export function askCoordinator<A extends Api>(
  cluster: ClusterConnection,
  id: string,
  api: A,
  body: Draft<A['request']>,
) {
  return cluster.callWithRetries(api, body, { kind: 'group', id })
}

/** Returns null if the group does not exist. */
export async function findGroup(cluster: ClusterConnection, id: string): Promise<GroupFacts | null> {
  let coordinator = await coordinatorOf(cluster, id)
  try {
    const { groups } = await cluster.withRetries(async isRetry => {
      if (isRetry) coordinator = await cluster.coordinatorOf(id)
      return cluster.call(apis.describeGroups, { groups: [id] }, coordinator)
    })
    const group = groups.find(({ groupId }) => groupId === id)
    if (group !== undefined && group.groupState !== 'Dead') return classicFacts(group, coordinator)
  } catch (error) {
    if (kafkaErrorName(error) !== 'GROUP_ID_NOT_FOUND')
      await attempt(`describe group ${id}`, () => Promise.reject(error))
  }
  return await groupOfAnotherKind(cluster, id, coordinator)
}

/** Lists the groups of every type, by id. Older brokers give no state or type. */
async function allGroups(cluster: ClusterConnection) {
  const ask = async () => Promise.all((await cluster.nodes()).map(node => cluster.call(apis.listGroups, {}, node)))
  const responses = await attempt('list groups', () => cluster.withRetries(ask))
  return new Map(
    responses
      .flatMap(({ groups }) => groups)
      .map(({ groupId: id, groupState, groupType, protocolType }) => [
        id,
        { id, state: groupState || 'Unknown', groupType: groupType || undefined, protocolType },
      ]),
  )
}

/**
 * Like `allGroups`, but detects an incomplete list. No node reports the groups of a leaderless `__consumer_offsets`
 * partition. If that lasts, `missing` is the error with which the command should end.
 */
export async function knownGroups(cluster: ClusterConnection) {
  const missing = () => missingGroups(cluster)
  const before = (await missing()) && (await pollUntil(unavailableMsMax, missing, error => error === null))
  const groups = [...(await allGroups(cluster)).values()]
  return { groups, missing: before ?? (await missing()) }
}

async function missingGroups(cluster: ClusterConnection): Promise<CliError | null> {
  // Few users may describe the offsets topic, and asking for it by name would be a denial in the audit trail.
  const [topics, up] = await attempt('list groups', () => Promise.all([cluster.topics(null), cluster.nodeIds()]))
  const topic = topics.find(({ name }) => name === offsetsTopicName)
  const leaderless = topic?.partitions.flatMap(({ partition, leader }) => (up.includes(leader) ? [] : partition)) ?? []
  if (leaderless.length === 0) return null
  const which = leaderless.length === topic?.partitions.length ? 'all' : leaderless.join(', ')
  return new CliError(
    exitCodes.runtime,
    `the list is incomplete: the groups in partitions of ${offsetsTopicName} without a leader (${which}) are missing; 'tidelog cluster health' says more`,
  )
}

/** Describes a group. If it does not exist, throws an error that suggests the most similar group id. */
export async function requireGroup(cluster: ClusterConnection, id: string): Promise<GroupFacts> {
  const group = await findGroup(cluster, id)
  if (group !== null) return group
  const { nearestName } = await import('../../config/nearest-name.ts')
  const near = nearestName(id, (await allGroups(cluster)).keys())
  const hint = near === null ? "'tidelog group ls' lists the groups" : `did you mean '${near}'?`
  throw new CliError(exitCodes.notFound, `there is no group '${id}' at ${cluster.name}; ${hint}`)
}

/** Describes a share group. Throws if it does not exist or has another type. */
export async function requireQueue(cluster: ClusterConnection, id: string): Promise<GroupFacts> {
  const group = await findGroup(cluster, id)
  if (group !== null) return asQueue(group)
  const { nearestName } = await import('../../config/nearest-name.ts')
  const queues = [...(await allGroups(cluster)).values()].filter(({ groupType }) => groupType === 'share')
  const near = nearestName(
    id,
    queues.map(queue => queue.id),
  )
  const hint =
    near === null
      ? "a queue has the name of its group, and exists once a worker has asked for a record; 'tidelog queue ls' lists them"
      : `did you mean '${near}'?`
  throw new CliError(exitCodes.notFound, `there is no queue '${id}' at ${cluster.name}; ${hint}`)
}

export function asQueue(group: GroupFacts): GroupFacts {
  if (group.type === 'share') return group
  throw new CliError(exitCodes.runtime, `${group.id} is a ${group.type} group, not a queue; use 'tidelog group' for it`)
}

/**
 * Describes a group that is not classic. DescribeGroups covers only classic groups, and each other type has its own
 * request.
 */
async function groupOfAnotherKind(cluster: ClusterConnection, id: string, node: Node): Promise<GroupFacts | null> {
  const all = await attempt('list groups', () => askCoordinator(cluster, id, apis.listGroups, {}))
  const listed = all.groups.find(({ groupId }) => groupId === id)
  if (!listed?.groupType || listed.groupType === 'classic') return null
  const { groupType: type, protocolType, groupState: state } = listed
  const head = { id, type, protocolType, coordinator: node }
  if (type === 'share') return { ...head, ...(await shareMembership(node, id)) }
  if (type === 'streams') return { ...head, ...(await streamsMembership(node, id)) }
  if (type !== 'consumer') return { ...head, state, protocol: '', members: [] }
  const { groups } = await attempt(`describe group ${id}`, () =>
    askCoordinator(cluster, id, apis.consumerGroupDescribe, { groupIds: [id] }),
  )
  return groups[0] === undefined ? null : { ...head, ...consumerMembership(groups[0]) }
}

/**
 * Returns the group's committed offsets, sorted by topic and partition. For a share group, returns its start offsets.
 */
export async function committedOf(
  cluster: ClusterConnection,
  { id, type, coordinator }: GroupFacts,
): Promise<Committed[]> {
  if (type === 'share')
    return (await startOffsetsOf(coordinator, id)).map(one => ({ ...one, metadata: '' })).sort(inOrder)
  const { topics } = await attempt(`read the offsets of group ${id}`, () =>
    askCoordinator(cluster, id, apis.offsetFetch, { groupId: id, topics: null }),
  )
  return topics
    .flatMap(({ name, partitions }) =>
      partitions.map(({ partitionIndex, committedOffset, metadata }) => ({
        topic: name,
        partition: partitionIndex,
        offset: committedOffset,
        metadata: metadata ?? '',
      })),
    )
    .filter(({ offset }) => offset >= 0)
    .sort(inOrder)
}

const inOrder = (a: Committed, b: Committed) =>
  a.topic === b.topic ? a.partition - b.partition : a.topic < b.topic ? -1 : 1

/**
 * For operations that need an empty group: returns a message saying that the group is in use, or null if it is empty.
 */
export function membersSentence({ id, members, state }: GroupFacts): string | null {
  if (members.length === 0) return state === 'Empty' || state === 'Dead' ? null : `group ${id} is in use (${state})`
  const shown = members
    .slice(0, 3)
    .map(
      ({ clientId, clientHost, stopped }) =>
        `${clientId} at ${clientHost.replace(/^\//, '')}${stopped ? ' until its session ends' : ''}`,
    )
  const more = members.length > shown.length ? ', …' : ''
  return `group ${id} has ${members.length === 1 ? 'a member' : `${members.length} members`} (${shown.join(', ')}${more})`
}

function consumerMembership(group: Body<typeof apis.consumerGroupDescribe.response>['groups'][number]): Membership {
  return {
    state: group.groupState,
    protocol: group.assignorName,
    members: group.members.map(member => ({
      id: member.memberId,
      instanceId: member.instanceId ?? null,
      clientId: member.clientId,
      clientHost: member.clientHost,
      assignment: member.assignment.topicPartitions.map(({ topicName, partitions }) => ({
        topic: topicName,
        partitions,
      })),
      ...stoppedAt(member.memberEpoch),
    })),
  }
}

function classicFacts(
  group: Body<typeof apis.describeGroups.response>['groups'][number],
  coordinator: Address,
): GroupFacts {
  return {
    id: group.groupId,
    type: 'classic',
    coordinator,
    state: group.groupState,
    protocolType: group.protocolType,
    protocol: group.protocolData,
    members: group.members.map(member => ({
      id: member.memberId,
      instanceId: member.groupInstanceId ?? null,
      clientId: member.clientId,
      clientHost: member.clientHost,
      assignment: group.protocolType === 'consumer' ? consumerAssignment(member.memberAssignment) : null,
    })),
  }
}
