/** Reads the offsets of groups, and the start offsets of share groups, from either cluster of a link. */
import { forEachConcurrently } from '../base/concurrently.ts'
import { apis } from '../wire/api-keys.ts'
import { slices } from './linked-topics.ts'
import { errorText, LinkError, messageOf, type RemoteCluster } from './remote-cluster.ts'

interface GroupOffset {
  readonly topic: string
  readonly partition: number
  readonly offset: number
  readonly metadata: string
}

/** A group with offsets for the wanted topics. */
export interface ClusterGroup {
  readonly groupId: string
  readonly isShare: boolean
  /** Whether the group has members. Null if that is unknown, which is reported as a problem. */
  readonly isActive: boolean | null
  readonly offsets: readonly GroupOffset[]
}

type Listed = Omit<ClusterGroup, 'offsets'>
/** A group's offsets, or why the cluster does not return them. */
type Found = readonly GroupOffset[] | string

export const groupsAtOnce = 100
const isActiveIn = (state: string) => (state === '' ? null : state !== 'Empty' && state !== 'Dead')

/** Asks the brokers of the cluster's latest metadata. With `problems`, groups may be missing. */
export async function readGroups(
  cluster: RemoteCluster,
  hasGroup: (id: string) => boolean,
  hasTopic: (name: string) => boolean,
): Promise<{ groups: ClusterGroup[]; problems: string[] }> {
  const groups: ClusterGroup[] = []
  // No broker lists the groups of a partition without a leader, and none reports an error.
  const problems = cluster.lacksCoordinator ? [`some groups of ${cluster.name} have no coordinator`] : []
  // A broker lists the groups that it coordinates.
  const readAt = async (nodeId: number) => {
    const response = await cluster.ask(nodeId, apis.listGroups, {})
    if (response.errorCode !== 0)
      throw new LinkError(`${cluster.name} does not list its groups: ${errorText(response)}`)
    const listed = response.groups.flatMap(({ groupId, groupType, groupState }): Listed[] => {
      const isShare = groupType.toLowerCase() === 'share'
      return hasGroup(groupId) ? [{ groupId, isShare, isActive: isActiveIn(groupState) }] : []
    })
    for (const [isShare, ofKind] of Map.groupBy(listed, one => one.isShare)) {
      for (const some of slices(ofKind, groupsAtOnce)) {
        const ids = some.map(({ groupId }) => groupId)
        const found = await (isShare ? startOffsets : committedOffsets)(cluster, nodeId, ids)
        const wanted: ClusterGroup[] = []
        for (const group of some) {
          const all = found.get(group.groupId) ?? 'it is missing in the response'
          if (typeof all === 'string')
            problems.push(`${cluster.name} does not return the offsets of group ${group.groupId}: ${all}`)
          else {
            const offsets = all.filter(one => one.offset >= 0 && hasTopic(one.topic))
            if (offsets.length > 0) wanted.push({ ...group, offsets })
          }
        }
        groups.push(...(await withStates(cluster, nodeId, wanted, problems)))
      }
    }
  }
  await Promise.all(cluster.nodeIds.map(nodeId => readAt(nodeId).catch(error => problems.push(messageOf(error)))))
  return { groups: groups.sort((a, b) => (a.groupId < b.groupId ? -1 : 1)), problems }
}

/** Before 2.6, Kafka lists its groups without their states. */
async function withStates(cluster: RemoteCluster, nodeId: number, all: readonly ClusterGroup[], problems: string[]) {
  const groups = all.flatMap(({ groupId, isActive }) => (isActive === null ? groupId : []))
  if (groups.length === 0) return all
  const response = await cluster.ask(nodeId, apis.describeGroups, { groups })
  return all.map(group => {
    const found = response.groups.find(({ groupId }) => groupId === group.groupId) ?? { errorCode: -1, groupState: '' }
    const isActive = group.isActive ?? (found.errorCode === 0 ? isActiveIn(found.groupState) : null)
    if (isActive === null)
      problems.push(`${cluster.name} does not say whether group ${group.groupId} has members: ${errorText(found)}`)
    return { ...group, isActive }
  })
}

async function committedOffsets(
  cluster: RemoteCluster,
  nodeId: number,
  ids: readonly string[],
): Promise<Map<string, Found>> {
  const found = new Map<string, Found>()
  const ask = async (groupId: string, all: readonly string[]) => {
    const groups = all.map(id => ({ groupId: id, topics: null }))
    // Before version 8, a request has one group.
    const request = (version: number) => (version >= 8 ? { groups } : { groupId, topics: null })
    const response = await cluster.ask(nodeId, apis.offsetFetch, request, 9)
    for (const group of response.groups.length > 0 ? response.groups : [{ ...response, groupId }]) {
      const parts = group.topics.flatMap(({ name: topic, partitions }) => partitions.map(one => ({ topic, ...one })))
      const offsets = parts.map(({ topic, partitionIndex: partition, committedOffset: offset, metadata }) => {
        return { topic, partition, offset, metadata: metadata ?? '' }
      })
      found.set(group.groupId, firstError([group, ...parts]) ?? offsets)
    }
  }
  await ask(ids[0] as string, ids)
  await forEachConcurrently(
    4,
    ids.filter(id => !found.has(id)),
    id => ask(id, [id]),
  )
  return found
}

async function startOffsets(
  cluster: RemoteCluster,
  nodeId: number,
  ids: readonly string[],
): Promise<Map<string, Found>> {
  const groups = ids.map(groupId => ({ groupId, topics: null }))
  const response = await cluster.ask(nodeId, apis.describeShareGroupOffsets, { groups }, 0)
  return new Map(
    response.groups.map(group => {
      const parts = group.topics.flatMap(({ topicName: topic, partitions }) =>
        partitions.map(one => ({ topic, ...one })),
      )
      const offsets = parts.map(({ topic, partitionIndex: partition, startOffset: offset }) => {
        return { topic, partition, offset, metadata: '' }
      })
      return [group.groupId, firstError([group, ...parts]) ?? offsets]
    }),
  )
}

export function firstError(parts: readonly { readonly errorCode: number; readonly errorMessage?: string | null }[]) {
  const failed = parts.find(({ errorCode }) => errorCode !== 0)
  return failed === undefined ? null : errorText(failed)
}
