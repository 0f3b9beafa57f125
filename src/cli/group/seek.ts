/**
 * `group seek`: shows each committed offset of a group and its new value, and applies the change with `--yes`. The new
 * offsets are computed once, so the offsets that are shown are the ones that are committed.
 */

import { exitCodes } from '../../base/errors.ts'
import type { Target } from '../../services/gateway/admin/types.ts'
import { apis } from '../../wire/api-keys.ts'
import { type ClusterConnection, type TopicFacts, withCluster } from '../client/connection.ts'
import { targetOffsets } from '../client/places.ts'
import { attempt, CliError } from '../terminal/failure.ts'
import type { BrokerFlags, OutputFlags } from '../terminal/options.ts'
import { counted, note, show, tableOf } from '../terminal/output.ts'
import { parsePartitions } from '../terminal/values.ts'
import { chosen } from '../topic/change.ts'
import {
  askCoordinator,
  asQueue,
  type Committed,
  committedOf,
  coordinatorOf,
  findGroup,
  membersSentence,
  requireGroup,
  requireQueue,
} from './describe.ts'
import { resetStartOffsets } from './share-offsets.ts'

interface SeekFlags extends BrokerFlags, OutputFlags {
  readonly topic?: readonly string[]
  readonly toEarliest?: boolean
  readonly toLatest?: boolean
  readonly toOffset?: number
  readonly toDatetime?: number
  readonly byDuration?: number
  readonly shiftBy?: number
  readonly yes?: boolean
}

interface Move {
  readonly topic: string
  readonly partition: number
  /** Null if the group has no committed offset for the partition yet. */
  readonly offset: number | null
  readonly newOffset: number
  readonly difference: number | null
}

const resetEffect =
  'records before the new offsets would never be delivered, and all others would be, even those that were accepted or are dead'

export async function seekGroup(id: string, flags: SeekFlags, noun: 'group' | 'queue' = 'group'): Promise<void> {
  const target = targetOf(flags)
  await withCluster(flags.brokers, async cluster => {
    // With `--topic`, offsets may be set for a group that does not exist yet.
    const find = flags.topic !== undefined ? findGroup : noun === 'queue' ? requireQueue : requireGroup
    const group = await find(cluster, id)
    if (group !== null && noun === 'queue') asQueue(group)
    const isShare = noun === 'queue' || group?.type === 'share'
    const inUse = group === null ? null : membersSentence(group)
    const why = isShare
      ? 'a share group is reset only while it is empty'
      : 'active members would overwrite the new offsets'
    if (inUse !== null) throw new CliError(exitCodes.runtime, `${inUse}; stop them first: ${why}`)
    const committed = group === null ? [] : await committedOf(cluster, group)
    const moves = await attempt(`seek group ${id}`, () => movesOf(cluster, committed, target, flags))
    if (moves.length === 0) {
      const offsets = isShare ? 'start offsets' : 'committed offsets'
      throw new CliError(exitCodes.runtime, `${noun} ${id} has no ${offsets}; name a topic with --topic`)
    }
    await show(flags.output, {
      data: moves.map(move => ({ ...move })),
      names: () => moves.map(({ topic, partition }) => `${topic}/${partition}`),
      table: () => moveTable(moves),
    })
    // For a share group, a reset to the same start offset is a change too: it forgets which records above that offset
    // were finished.
    const changes = moves.filter(({ offset, newOffset }) => isShare || offset !== newOffset)
    if (changes.length === 0) return note(`group ${id}: all offsets are already at the target`)
    const what = `${counted(changes.length, 'position')} of ${noun} ${id}`
    if (flags.yes !== true) {
      if (isShare) note(resetEffect)
      return note(`nothing was moved; add --yes to move ${what}`)
    }
    if (isShare) await resetStartOffsets(group?.coordinator ?? (await coordinatorOf(cluster, id)), id, changes)
    else await attempt(`seek group ${id}`, () => commit(cluster, id, changes))
    note(`moved ${what}`)
  })
}

function targetOf(flags: SeekFlags): Target {
  const given: Target[] = []
  if (flags.toEarliest === true) given.push({ to: 'earliest' })
  if (flags.toLatest === true) given.push({ to: 'latest' })
  if (flags.toOffset !== undefined) given.push({ to: 'offset', value: flags.toOffset })
  if (flags.toDatetime !== undefined) given.push({ to: 'time', value: flags.toDatetime })
  if (flags.byDuration !== undefined) given.push({ to: 'time', value: Date.now() - flags.byDuration })
  if (flags.shiftBy !== undefined) given.push({ to: 'shift', value: flags.shiftBy })
  const [target, second] = given
  if (target !== undefined && second === undefined) return target
  const choices = '--to-earliest, --to-latest, --to-offset, --to-datetime, --by-duration or --shift-by'
  throw new CliError(
    exitCodes.usage,
    `${target === undefined ? 'say where to' : 'only one target is allowed'}: ${choices}`,
  )
}

async function movesOf(
  cluster: ClusterConnection,
  committed: readonly Committed[],
  target: Target,
  { topic: asked }: SeekFlags,
): Promise<Move[]> {
  // All partitions of the group's topics move, including those in which no consumer has committed yet.
  const used = [...new Set(committed.map(({ topic }) => topic))]
  const topics = await (asked === undefined ? cluster.topics(used) : askedTopics(cluster, asked))
  const positions = new Map(committed.map(({ topic, partition, offset }) => [`${topic}/${partition}`, offset]))
  const moves = await Promise.all(topics.map(topic => movesIn(cluster, topic, target, positions)))
  return moves.flat()
}

/** Resolves the `--topic` values, each `TOPIC` or `TOPIC:PARTITIONS`. */
async function askedTopics(cluster: ClusterConnection, asked: readonly string[]): Promise<TopicFacts[]> {
  return await Promise.all(
    asked.map(async text => {
      const [name = '', list] = text.split(':')
      return chosen(await cluster.topic(name), list === undefined ? undefined : partitionsOf(text, list))
    }),
  )
}

function partitionsOf(text: string, list: string): readonly number[] {
  try {
    return parsePartitions(list)
  } catch {
    throw new CliError(exitCodes.usage, `--topic ${text}: write tides, tides:0 or tides:0,2-4`)
  }
}

async function movesIn(
  cluster: ClusterConnection,
  topic: TopicFacts,
  target: Target,
  positions: ReadonlyMap<string, number>,
): Promise<Move[]> {
  const ranges = await cluster.ranges(topic)
  const positionOf = (partition: number) => positions.get(`${topic.name}/${partition}`)
  const offsets = await targetOffsets(cluster, topic, ranges, target, positionOf)
  return topic.partitions.flatMap(({ partition }) => {
    const offset = positionOf(partition) ?? null
    const newOffset = offsets.get(partition)
    // A partition without a committed offset cannot be shifted.
    if (newOffset === undefined) return []
    return [
      { topic: topic.name, partition, offset, newOffset, difference: offset === null ? null : newOffset - offset },
    ]
  })
}

async function commit(cluster: ClusterConnection, id: string, moves: readonly Move[]): Promise<void> {
  const topics = [...Map.groupBy(moves, ({ topic }) => topic)].map(([name, some]) => ({
    name,
    partitions: some.map(one => ({
      partitionIndex: one.partition,
      committedOffset: one.newOffset,
      committedMetadata: null,
    })),
  }))
  await askCoordinator(cluster, id, apis.offsetCommit, { groupId: id, memberId: '', topics })
}

function moveTable(moves: readonly Move[]): string {
  return tableOf<Move>(
    [
      { title: 'topic', of: move => move.topic },
      { title: 'partition', of: move => move.partition, right: true },
      { title: 'now', of: move => move.offset, right: true },
      { title: 'then', of: move => move.newOffset, right: true },
      { title: 'difference', of: ({ difference }) => signed(difference), right: true },
    ],
    moves,
  )
}

function signed(difference: number | null): string | null {
  return difference === null ? null : difference > 0 ? `+${difference}` : String(difference)
}
