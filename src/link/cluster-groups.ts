/** Reads the offsets of groups, and the start offsets of share groups, from either cluster of a link. */
import { forEachConcurrently } from '../base/concurrently.ts'
import { apis } from '../wire/api-keys.ts'
import { withoutIds } from '../wire/groups/offset-metadata.ts'
import { listOffsetsTimes } from '../wire/messages/list-offsets.ts'
import { slices } from './linked-topics.ts'
import { nameOf, offsetsOf, topicsIn } from './partition-offsets.ts'
import { errorText, LinkError, messageOf, type RemoteCluster } from './remote-cluster.ts'

interface GroupOffset {
  readonly topic: string
  readonly partition: number
  readonly offset: number
  readonly metadata: string
  /** For a share group, about how many offsets from `offset` on it has finished. Absent if that is unknown. */
  readonly finished?: number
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
        const found = isShare
          ? await startOffsets(cluster, nodeId, ids, hasTopic, problems)
          : await committedOffsets(cluster, nodeId, ids)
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
        return { topic, partition, offset, metadata: withoutIds(metadata ?? '') }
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

/**
 * Kafka's start offset can trail the finished jobs for good. A lag of 0 shows that all jobs are finished up to an end
 * offset that was read before it, so the group starts there. The last stable offset serves both isolation levels.
 */
async function startOffsets(
  cluster: RemoteCluster,
  nodeId: number,
  ids: readonly string[],
  hasTopic: (name: string) => boolean,
  problems: string[],
): Promise<Map<string, Found>> {
  const describe = async () => {
    const groups = ids.map(groupId => ({ groupId, topics: null }))
    const response = await cluster.ask(nodeId, apis.describeShareGroupOffsets, { groups }, 1)
    return response.groups.map(group => {
      const parts = group.topics.flatMap(({ topicName: topic, partitions }) =>
        partitions.map(one => ({ topic, partition: one.partitionIndex, ...one })),
      )
      return { group, parts: parts.filter(({ topic }) => hasTopic(topic)) }
    })
  }
  const first = await describe()
  const withLag = first.flatMap(({ parts }) => parts.filter(({ lag }) => lag >= 0))
  const places = [...new Map(withLag.map(one => [nameOf(one), one])).values()]
  const names = [...new Set(places.map(({ topic }) => topic))]
  const topics = names.length === 0 ? new Map() : topicsIn(await cluster.metadata(names))
  const ends = await offsetsOf(cluster, topics, places, listOffsetsTimes.latest, 1)
  for (const [name, end] of ends)
    if (typeof end === 'string') problems.push(`${cluster.name} does not return the end offset of ${name}: ${end}`)
  return new Map(
    (places.length === 0 ? first : await describe()).map(({ group, parts }) => {
      const offsets = parts.map(({ topic, partition, startOffset, lag }): GroupOffset => {
        const start = { topic, partition, offset: startOffset, metadata: '' }
        const end = ends.get(nameOf(start))
        if (typeof end !== 'number' || lag < 0) return start
        if (lag === 0) return { ...start, offset: Math.max(startOffset, end), finished: 0 }
        return { ...start, finished: Math.max(end - startOffset - lag, 0) }
      })
      return [group.groupId, firstError([group, ...parts]) ?? offsets]
    }),
  )
}

export function firstError(parts: readonly { readonly errorCode: number; readonly errorMessage?: string | null }[]) {
  const failed = parts.find(({ errorCode }) => errorCode !== 0)
  return failed === undefined ? null : errorText(failed)
}
