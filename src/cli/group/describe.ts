/** What a broker says of consumer groups: their state and members, and what they have committed. */
import {
  type consumerGroupDescribeV0,
  type describeGroupsV5,
  FindCoordinatorKeyTypes,
  type listGroupsV5,
} from '@platformatic/kafka'
import { exitCodes } from '../../base/errors.ts'
import type { Cluster } from '../client/connection.ts'
import { attempt, CliError, kafkaErrorName } from '../terminal/failure.ts'
import { type Assignment, decodeAssignment } from './assignment.ts'

export interface MemberFacts {
  readonly id: string
  readonly instanceId: string | null
  readonly clientId: string
  readonly clientHost: string
  /** Null where it is not of the consumers' protocol. */
  readonly assignment: Assignment
}

export interface GroupFacts {
  readonly id: string
  readonly state: string
  readonly protocolType: string
  readonly protocol: string
  readonly members: readonly MemberFacts[]
}

export interface Committed {
  readonly topic: string
  readonly partition: number
  readonly offset: number
  readonly metadata: string
}

/** Null for a group that there is not. */
export async function findGroup(cluster: Cluster, id: string): Promise<GroupFacts | null> {
  const [coordinator] = await attempt(`find group ${id}`, () =>
    cluster.admin.findCoordinator({ keyType: FindCoordinatorKeyTypes.GROUP, keys: [id] }),
  )
  if (coordinator === undefined) return null
  try {
    const answer = await cluster.call<describeGroupsV5.DescribeGroupsResponse>(
      'DescribeGroups',
      coordinator.nodeId,
      [id],
      false,
    )
    const group = answer.groups.find(({ groupId }) => groupId === id)
    if (group !== undefined && group.groupState !== 'Dead') return groupFacts(group)
  } catch (error) {
    if (kafkaErrorName(error) !== 'GROUP_ID_NOT_FOUND')
      await attempt(`describe group ${id}`, () => Promise.reject(error))
  }
  return await groupOfAnotherKind(cluster, id, coordinator.nodeId)
}

/** Of every type, by id. Without `types` the library lists only classic groups. */
export function allGroups(cluster: Cluster) {
  return attempt('list groups', () => cluster.admin.listGroups({ types: [] }))
}

/** One that must exist; where it does not, the error names the nearest that does. */
export async function requireGroup(cluster: Cluster, id: string): Promise<GroupFacts> {
  const group = await findGroup(cluster, id)
  if (group !== null) return group
  const { nearestName } = await import('../../config/nearest-name.ts')
  const near = nearestName(id, (await allGroups(cluster)).keys())
  const hint = near === null ? "'tidelog group ls' lists the groups" : `did you mean '${near}'?`
  throw new CliError(exitCodes.notFound, `there is no group '${id}' at ${cluster.name}; ${hint}`)
}

/** DescribeGroups knows only classic groups. Share and streams groups are described by requests that the library does not have. */
async function groupOfAnotherKind(cluster: Cluster, id: string, coordinator: number): Promise<GroupFacts | null> {
  const all = await attempt('list groups', () =>
    cluster.call<listGroupsV5.ListGroupsResponse>('ListGroups', coordinator, [], []),
  )
  const listed = all.groups.find(({ groupId }) => groupId === id)
  if (!listed?.groupType || listed.groupType === 'classic') return null
  if (listed.groupType === 'consumer') {
    const { groups } = await attempt(`describe group ${id}`, () =>
      cluster.call<consumerGroupDescribeV0.ConsumerGroupDescribeResponse>(
        'ConsumerGroupDescribe',
        coordinator,
        [id],
        false,
      ),
    )
    return groups[0] === undefined ? null : consumerGroupFacts(groups[0])
  }
  return { id, state: listed.groupState, protocolType: listed.protocolType, protocol: listed.groupType, members: [] }
}

/** What it has committed, in order. */
export async function committedOf(cluster: Cluster, id: string): Promise<Committed[]> {
  const groups = await attempt(`read the offsets of group ${id}`, () =>
    cluster.admin.listConsumerGroupOffsets({ groups: [id] }),
  )
  return groups
    .flatMap(({ topics }) => topics)
    .flatMap(({ name, partitions }) =>
      partitions.map(({ partitionIndex, committedOffset, metadata }) => ({
        topic: name,
        partition: partitionIndex,
        offset: Number(committedOffset),
        metadata: metadata ?? '',
      })),
    )
    .filter(({ offset }) => offset >= 0)
    .sort((a, b) => (a.topic === b.topic ? a.partition - b.partition : a.topic < b.topic ? -1 : 1))
}

/** A sentence for what is only done to groups without members; null where there are none. */
export function membersSentence({ id, members, state }: GroupFacts): string | null {
  if (members.length === 0) return state === 'Empty' || state === 'Dead' ? null : `group ${id} is in use (${state})`
  const shown = members.slice(0, 3).map(({ clientId, clientHost }) => `${clientId} at ${clientHost.replace(/^\//, '')}`)
  const more = members.length > shown.length ? ', …' : ''
  return `group ${id} has ${members.length === 1 ? 'a member' : `${members.length} members`} (${shown.join(', ')}${more})`
}

function consumerGroupFacts(group: consumerGroupDescribeV0.ConsumerGroupDescribeResponseGroup): GroupFacts {
  return {
    id: group.groupId,
    state: group.groupState,
    protocolType: 'consumer',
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
    })),
  }
}

function groupFacts(group: describeGroupsV5.DescribeGroupsResponseGroup): GroupFacts {
  return {
    id: group.groupId,
    state: group.groupState,
    protocolType: group.protocolType,
    protocol: group.protocolData,
    members: group.members.map(member => ({
      id: member.memberId,
      instanceId: member.groupInstanceId ?? null,
      clientId: member.clientId,
      clientHost: member.clientHost,
      assignment: group.protocolType === 'consumer' ? decodeAssignment(member.memberAssignment) : null,
    })),
  }
}
