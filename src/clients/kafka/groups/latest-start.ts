/**
 * `from: 'latest'`: commits where the partitions without an offset begin. Those that stay without one begin at their
 * earliest record.
 *
 * - A new group begins at the ends. A coordinator accepts that commit only while the group has no member. So when
 *   several members start together, no one moves an offset that another already uses.
 * - This client commits all its partitions. In its groups, one without an offset was added, and all its records are new.
 * - kafkajs commits only where it has handled a record, and without a leader epoch. Its quiet partitions begin after the
 *   time of a record that it has handled. A tool's offsets look the same, but a partition that was added since has
 *   only later records.
 */
import { KafkaError } from '../api/errors.ts'
import type { Coordinator } from '../connections/coordinator.ts'
import { TopicFormat } from '../core/topic-format.ts'
import { readTopic } from '../reading/reader.ts'
import { kafkajsProtocol } from './assignors.ts'
import type { Generation } from './generation.ts'
import { type LookupDeps, leaderOffsets } from './leader-offsets.ts'
import { allOffsets, commitOffsets, type SourcedPartition, type StoredOffset } from './offsets.ts'

export interface StartDeps extends LookupDeps {
  readonly coordinator: Coordinator
  readonly topics: readonly string[]
}

const groupHasMembers = ['UNKNOWN_MEMBER_ID', 'ILLEGAL_GENERATION', 'REBALANCE_IN_PROGRESS', 'STALE_MEMBER_EPOCH']
const outsider = { generationId: -1, memberId: '', groupInstanceId: null }
/** How many partitions are tried for a handled record, and how many a report names. */
const partitionsMax = 5

/**
 * Makes one attempt, before the member joins. If that returns false, the group has members, and the call must be
 * repeated with the generation. The commit then also covers the partitions of other members, which may run kafkajs.
 */
export async function commitStarts(deps: StartDeps, signal: AbortSignal, generation?: Generation): Promise<boolean> {
  const { coordinator, reporter } = deps
  const stored = await allOffsets(coordinator)
  if (stored.some(({ isOwn }) => isOwn)) return true
  const missing = await partitionsBeside(deps, stored)
  if (missing.length === 0) return true
  const isNew = stored.length === 0 && (generation === undefined || generation.protocol === kafkajsProtocol)
  const position = isNew ? 'latest' : await afterHandledRecord(deps, stored, signal)
  const starts = await leaderOffsets(deps, missing, position ?? new Date(0))
  if (position !== null) {
    // The lookups may have taken long enough for another member to commit.
    if ((await allOffsets(coordinator)).length !== stored.length) return commitStarts(deps, signal, generation)
    if (generation !== undefined) await generation.commit(starts, () => {})
    else {
      const errors = (await commitOffsets(coordinator, outsider, starts)).filter(error => error !== null)
      for (const error of errors) if (!groupHasMembers.includes(error.brokerError as string)) throw error
      if (errors.length > 0) return false
    }
  }
  const behind = starts.filter(({ offset, end }) => offset < end)
  if (behind.length > 0) reporter.report(doubt(coordinator.key, behind, position))
  return true
}

/**
 * Call after a member has left. A group whose topics were all missing has no offset, so its next member would take it for
 * new, and skip what has been produced since. If other members remain, they find those topics, and this commit is refused.
 */
export async function commitLateStarts(deps: StartDeps): Promise<void> {
  if ((await allOffsets(deps.coordinator)).length > 0) return
  const starts = await leaderOffsets(deps, await partitionsBeside(deps, []), new Date(0))
  if (starts.length > 0) await commitOffsets(deps.coordinator, outsider, starts)
}

async function partitionsBeside({ cluster, topics }: StartDeps, stored: readonly StoredOffset[]) {
  const names = new Set(stored.map(nameOf))
  return [...(await cluster.describe(topics))].flatMap(([topic, source]): SourcedPartition[] => {
    // All records of a topic that is created later are new.
    if (source instanceof KafkaError && source.code === 'NOT_FOUND') return []
    if (source instanceof Error) throw source
    return source.leaders.map((_, partition) => ({ topic, partition, source })).filter(one => !names.has(nameOf(one)))
  })
}

/** A time at which kafkajs was in the group. Null if the offsets may be another client's, or their records are gone. */
async function afterHandledRecord(
  { cluster, reporter, topics }: StartDeps,
  stored: readonly StoredOffset[],
  closed: AbortSignal,
): Promise<Date | null> {
  if (stored.some(({ offset, epoch }) => offset < 0 || epoch >= 0)) return null
  const used = stored.filter(({ topic, offset }) => offset > 0 && topics.includes(topic))
  for (const { topic, partition, offset } of used.toSorted((a, b) => b.offset - a.offset).slice(0, partitionsMax)) {
    const format = new TopicFormat(topic, { codec: 'bytes', keyCodec: 'bytes' })
    // The last offset may be the marker of a transaction.
    const options = { partition, from: Math.max(offset - 2, 0), isolation: 'uncommitted' } as const
    let handledMs = -1
    try {
      for await (const record of readTopic({ cluster, reporter, closed }, format, options)) {
        if (record.offset < offset) handledMs = record.timestampMs
        if (record.offset >= offset - 1) break
      }
    } catch (error) {
      if (!['OUT_OF_RANGE', 'CORRUPT', 'NOT_FOUND'].includes((error as KafkaError).code)) throw error
    }
    if (handledMs >= 0) return new Date(handledMs + 1)
  }
  return null
}

function doubt(group: string, places: readonly SourcedPartition[], position: unknown): KafkaError {
  const names = places.slice(0, partitionsMax).map(nameOf).join(', ')
  const more = places.length > partitionsMax ? ` and ${places.length - partitionsMax} more` : ''
  const records = position instanceof Date ? `only their records since ${position.toISOString()}` : 'all their records'
  const problem = `The group ${group} had no offset for ${names}${more}, so the consumer handles ${records}.`
  const advice =
    "To begin earlier or later, stop the group's consumers, and set its offsets, as with `tidelog group seek`."
  return new KafkaError('OUT_OF_RANGE', `${problem} ${advice}`)
}

const nameOf = ({ topic, partition }: SourcedPartition) => `${topic}-${partition}`
