/**
 * Resets the offsets of groups and deletes groups of every type, through the Kafka handlers. A reset has two steps. The
 * preview resolves a target, such as a time, to offsets. The reset then commits exactly those offsets, provided that
 * the group's positions have not changed since the preview.
 */

import { topicIdText } from '../../../base/ids.ts'
import { accessRules, topicRules } from '../../../broker/access/api-permissions.ts'
import { deleteGroups } from '../../../broker/handlers/delete-groups.ts'
import { alterShareGroupOffsets } from '../../../broker/handlers/reset-share-group-offsets.ts'
import { auditResult } from '../../../broker/request/audit.ts'
import type { RequestContext } from '../../../broker/request/context.ts'
import type { Done, Refused } from '../../../engine/api/refusals.ts'
import { apis } from '../../../wire/api-keys.ts'
import { commitOffsets, type TopicCommits } from '../offsets.ts'
import {
  askCoordinator,
  auditRouted,
  done,
  outcomeOf,
  outdated,
  refusalOf,
  refuseStale,
  topicFor,
} from '../requests.ts'
import { groupPositions, type LagDeps, positionsMax } from './group-lags.ts'
import { locate, partitionsAt, type TargetQuery } from './targets.ts'
import type { Move, ResetPreview } from './types.ts'

export interface ResetRequest extends Pick<TargetQuery, 'target' | 'indexes'> {
  /** If omitted, the reset covers all partitions of the group's topics. */
  readonly topic?: string | undefined
}

interface GroupSnapshot {
  readonly isQueue: boolean
  readonly members: number
  /** The group's positions, by topic and partition. */
  readonly positions: ReadonlyMap<string, ReadonlyMap<number, number>>
}

export async function previewReset(
  context: RequestContext,
  deps: LagDeps,
  groupId: string,
  { topic: named, indexes, target }: ResetRequest,
): Promise<Done<ResetPreview>> {
  const group = await groupSnapshotOf(deps, groupId)
  if (group.error !== 'NONE') return group
  const moves: ResetPreview['moves'][number][] = []
  for (const name of named === undefined ? group.positions.keys() : [named]) {
    const found = topicFor(context, accessRules.listOffsets, { name })
    if (found.error !== 'NONE') return found
    const positions = group.positions.get(name)
    const outcome = await locate(context, { topic: found.topic, indexes, target, positions })
    if (outcome.error !== 'NONE') return outcome
    const topicId = topicIdText(found.topic.id)
    for (const { partition, start, end, offset: to } of outcome.located)
      moves.push({ topic: name, topicId, partition, from: positions?.get(partition) ?? null, to, start, end })
  }
  return moves.length > positionsMax ? tooLarge : { ...done, moves, members: group.members }
}

export async function resetGroup(
  context: RequestContext,
  deps: LagDeps,
  groupId: string,
  moves: readonly Move[],
): Promise<Done> {
  const refusal = (await refuseStale(context)) ?? refusalOf(context, accessRules.offsetCommit, groupId)
  if (refusal !== null) return refusal
  const group = await groupSnapshotOf(deps, groupId)
  if (group.error !== 'NONE') return group
  if (group.members > 0) return hasMembers(groupId)
  const topics: TopicCommits[] = []
  for (const [name, ofTopic] of Map.groupBy(moves, ({ topic }) => topic)) {
    const checked = checkMoves(context, name, ofTopic, group)
    if (checked.error !== 'NONE') return checked
    topics.push({ topic: checked.topic, offsets: ofTopic.map(({ partition, to: offset }) => ({ partition, offset })) })
  }
  const results = await (group.isQueue ? resetQueues : commitOffsets)(context, groupId, topics)
  const failed = (results ?? [undefined]).map(outcomeOf).find(({ error }) => error !== 'NONE') ?? done
  const event = { event: 'offsets reset', group: groupId, offsets: moves.length } as const
  if (group.isQueue) auditRouted(context, event, failed)
  else auditResult(context, event, failed.error)
  // A member may have joined since the group was described.
  return failed.error === 'UNKNOWN_MEMBER_ID' || failed.error === 'NON_EMPTY_GROUP' ? hasMembers(groupId) : failed
}

export async function deleteGroup(context: RequestContext, groupId: string): Promise<Done> {
  const refusal = refusalOf(context, accessRules.deleteGroups, groupId)
  if (refusal !== null) return refusal
  const request = { api: apis.deleteGroups, handler: deleteGroups, body: { groupsNames: [groupId] } }
  const response = await askCoordinator(context, groupId, request, ({ results }) => results)
  const outcome = outcomeOf(response?.results[0])
  auditRouted(context, { event: 'group deleted', group: groupId, offsets: null }, outcome)
  return outcome.error === 'NON_EMPTY_GROUP' ? hasMembers(groupId) : outcome
}

async function groupSnapshotOf(deps: LagDeps, groupId: string): Promise<Done<GroupSnapshot>> {
  const group = await groupPositions(deps, groupId)
  if (group === null) return { error: 'GROUP_ID_NOT_FOUND', message: `There is no group ${groupId}.` }
  if (group === 'LOADING')
    return { error: 'COORDINATOR_NOT_AVAILABLE', message: `The coordinator of ${groupId} does not respond.` }
  if (group.leftOut > 0) return tooLarge
  const positions = new Map<string, ReadonlyMap<number, number>>()
  for (const { topic, positions: all } of group.topics) {
    const silent = all.find(({ jobs, offset }) => jobs !== null && offset === null)
    if (silent !== undefined)
      return { error: 'LEADER_NOT_AVAILABLE', message: `The leader of ${topic}-${silent.partition} does not respond.` }
    const known = all.flatMap(({ partition, offset }) => (offset === null ? [] : [[partition, offset] as const]))
    positions.set(topic, new Map(known))
  }
  return { ...done, isQueue: group.type === 'share', members: group.members.length, positions }
}

function checkMoves(context: RequestContext, name: string, moves: readonly Move[], { positions }: GroupSnapshot) {
  const ids = new Set(moves.map(({ topicId }) => topicId))
  const found = topicFor(context, topicRules.read, { name, id: ids.size === 1 ? moves[0]?.topicId : '' })
  if (found.error !== 'NONE') return found
  const indexes = moves.map(({ partition }) => partition)
  const named = partitionsAt(found.topic, indexes)
  if (named.error !== 'NONE') return named
  const overtaken = moves.find(({ partition, from }) => (positions.get(name)?.get(partition) ?? null) !== from)
  if (overtaken === undefined) return found
  return outdated(`The group has moved in ${name}-${overtaken.partition} since the preview. Nothing was changed.`)
}

async function resetQueues(context: RequestContext, groupId: string, all: readonly TopicCommits[]) {
  const topics = all.map(({ topic, offsets }) => ({
    topicName: topic.name,
    partitions: offsets.map(({ partition: partitionIndex, offset: startOffset }) => ({ partitionIndex, startOffset })),
  }))
  const request = { api: apis.alterShareGroupOffsets, handler: alterShareGroupOffsets, body: { groupId, topics } }
  const response = await askCoordinator(context, groupId, request, whole => [whole])
  return response && [response, ...response.responses.flatMap(({ partitions }) => partitions)]
}

const tooLarge: Refused = {
  error: 'POLICY_VIOLATION',
  message: `A group with more than ${positionsMax} positions is reset with 'tidelog group seek'.`,
}

function hasMembers(groupId: string): Refused {
  return {
    error: 'NON_EMPTY_GROUP',
    message: `The group ${groupId} has active members or workers. Nothing was changed.`,
  }
}
