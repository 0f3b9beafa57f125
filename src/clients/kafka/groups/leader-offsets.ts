/** Asks the leaders of partitions for their ends, or for the offsets of a date, without fetching. */
import { noLeader } from '../connections/broker-errors.ts'
import type { Cluster } from '../connections/cluster.ts'
import type { Reporter } from '../core/failures.ts'
import { Cursor } from '../reading/cursor.ts'
import { listOffsets, needsLookup } from '../reading/offset-lookups.ts'
import type { Commit, SourcedPartition } from './offsets.ts'

export interface LookupDeps {
  readonly cluster: Cluster
  readonly reporter: Reporter
  readonly isolation: 'committed' | 'uncommitted'
}

/** Makes one attempt. Returns the offset of `position` and the end, for each partition. */
export async function leaderOffsets(
  { cluster, reporter, isolation }: LookupDeps,
  places: readonly SourcedPartition[],
  position: 'latest' | Date,
): Promise<(Commit & { readonly end: number })[]> {
  const asked = places.map(place => {
    const { topic, partition, source } = place
    const leader = source?.leaders[partition]
    if (leader == null) throw noLeader(topic, partition)
    const cursor = new Cursor(reporter, topic, partition, position)
    return { place, topic, cursor, broker: leader.broker, leaderEpoch: leader.epoch }
  })
  const lookups = Map.groupBy(asked, ({ broker }) => broker.key).values()
  await Promise.all(
    lookups.map(async some => {
      const { broker, cursor } = some[0]!
      // A date takes two rounds.
      while (needsLookup(cursor)) {
        const apply = await listOffsets(cluster.pool.to(broker), some, Number(isolation === 'committed'))
        for (const error of some.map(apply)) if (error !== null) throw error
      }
    }),
  )
  return asked.map(({ place, cursor }) => ({ ...place, ...cursor.taken, end: cursor.endOffset as number }))
}
