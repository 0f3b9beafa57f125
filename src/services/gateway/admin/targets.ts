/**
 * Resolves a target, such as "latest" or a time, to an offset in each partition. Used to preview a deletion of records
 * (a trim) or a reset of a group's offsets.
 */

import type { RequestContext } from '../../../broker/request/context.ts'
import type { Done } from '../../../engine/api/refusals.ts'
import type { PartitionApi, Topic } from '../../../engine/api/storage.ts'
import { type ExactQuery, listedOffsets } from '../offsets.ts'
import { errorOf } from '../requests.ts'
import { clamped, targetOffset } from './target-offset.ts'
import type { Target } from './types.ts'

export interface Located {
  readonly partition: number
  readonly start: number
  readonly end: number
  /** The resolved offset, clamped to the range from `start` to `end`. */
  readonly offset: number
}

export interface TargetQuery {
  readonly topic: Topic
  /** The partitions to resolve; all if omitted. */
  readonly indexes?: readonly number[] | undefined
  readonly target: Target
  /** For a target that shifts offsets: the group's current offset by partition. Partitions without one are skipped. */
  readonly positions?: ReadonlyMap<number, number> | undefined
}

export async function locate(
  context: RequestContext,
  { topic, indexes, target, positions }: TargetQuery,
): Promise<Done<{ readonly located: readonly Located[] }>> {
  const found = partitionsAt(topic, indexes)
  if (found.error !== 'NONE') return found
  const offsetsAt = (at: ExactQuery) => knownOffsets(context, topic, found.partitions, at)
  const [starts, ends, atTime] = await Promise.all([
    offsetsAt('earliest'),
    offsetsAt('latest'),
    target.to === 'time' ? offsetsAt(target.value) : null,
  ])
  const located: Located[] = []
  for (const { index: partition } of found.partitions) {
    const start = starts.get(partition)
    const end = ends.get(partition)
    const timed = atTime?.get(partition)
    if (start === undefined || end === undefined || (atTime !== null && timed === undefined)) {
      return { error: 'LEADER_NOT_AVAILABLE', message: `The leader of ${topic.name}-${partition} does not respond.` }
    }
    const offset = targetOffset(target, { start, end, timed, position: positions?.get(partition) })
    if (offset !== null) located.push({ partition, start, end, offset: clamped(offset, { start, end }) })
  }
  return { error: 'NONE', located }
}

export function partitionsAt(
  { name, partitions }: Topic,
  indexes: readonly number[] | undefined,
): Done<{ readonly partitions: readonly PartitionApi[] }> {
  if (indexes === undefined) return { error: 'NONE', partitions }
  const missing = indexes.find(index => partitions[index] === undefined)
  if (missing !== undefined)
    return { error: 'INVALID_REQUEST', message: `The topic ${name} has no partition ${missing}.` }
  if (new Set(indexes).size < indexes.length)
    return { error: 'INVALID_REQUEST', message: `A partition of ${name} is named twice.` }
  return { error: 'NONE', partitions: indexes.flatMap(index => partitions[index] ?? []) }
}

/** Runs ListOffsets and returns the offsets by partition. Omits partitions whose leader failed or did not respond. */
async function knownOffsets(
  context: RequestContext,
  topic: Topic,
  partitions: readonly PartitionApi[],
  at: ExactQuery,
): Promise<ReadonlyMap<number, number>> {
  const results = await listedOffsets(context, topic, partitions, at)
  const told = [...results.values()].filter(result => errorOf(result) === 'NONE')
  return new Map(told.map(({ partitionIndex, offset = -1 }) => [partitionIndex, offset]))
}
