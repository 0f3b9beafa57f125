/**
 * `from: 'latest'`: gives a new group the current ends of its topics as committed offsets, before the member joins.
 *
 * A coordinator accepts such a commit only while the group has no member. So when several members start together, no
 * one moves an offset that another already uses. Every partition without an offset then begins at its earliest record.
 */
import { KafkaError } from '../api/errors.ts'
import { noLeader } from '../connections/broker-errors.ts'
import type { Cluster } from '../connections/cluster.ts'
import type { Coordinator } from '../connections/coordinator.ts'
import type { Reporter } from '../core/failures.ts'
import { Cursor } from '../reading/cursor.ts'
import { listOffsets } from '../reading/offset-lookups.ts'
import { commitOffsets, hasOffsets } from './offsets.ts'

const groupHasMembers = ['UNKNOWN_MEMBER_ID', 'ILLEGAL_GENERATION', 'REBALANCE_IN_PROGRESS', 'STALE_MEMBER_EPOCH']

/** Makes one attempt. */
export async function commitEndsIfNew(
  { cluster, coordinator, reporter }: { cluster: Cluster; coordinator: Coordinator; reporter: Reporter },
  topics: readonly string[],
  isolation: 'committed' | 'uncommitted',
): Promise<void> {
  if (await hasOffsets(coordinator)) return
  const asked = [...(await cluster.describe(topics))].flatMap(([topic, metadata]) => {
    // All records of a topic that is created later are new.
    if (metadata instanceof KafkaError && metadata.code === 'NOT_FOUND') return []
    if (metadata instanceof Error) throw metadata
    return metadata.leaders.map((leader, partition) => {
      if (leader === null) throw noLeader(topic, partition)
      return {
        topic,
        broker: leader.broker,
        leaderEpoch: leader.epoch,
        cursor: new Cursor(reporter, topic, partition, 'latest'),
      }
    })
  })
  const lookups = Map.groupBy(asked, ({ broker }) => broker).entries()
  await Promise.all(
    lookups.map(async ([broker, some]) => {
      const apply = await listOffsets(cluster.pool.to(broker), some, Number(isolation === 'committed'))
      for (const error of some.map(apply)) if (error !== null) throw error
    }),
  )
  // The lookups may have taken long enough for another member to come and go.
  if (asked.length === 0 || (await hasOffsets(coordinator))) return
  const commits = asked.map(({ topic, cursor }) => ({ topic, partition: cursor.partition, ...cursor.taken }))
  const errors = await commitOffsets(coordinator, { generationId: -1, memberId: '', groupInstanceId: null }, commits)
  for (const error of errors) if (error !== null && !groupHasMembers.includes(error.brokerError as string)) throw error
}
