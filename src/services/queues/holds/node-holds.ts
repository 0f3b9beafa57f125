/** Makes retention by time wait for unfinished and dead jobs, and tells health of the queues that keep much. */
import type { HeldBytes } from '../../../broker/queues/retention.ts'
import { type Handler, internalHandler, type Subsystem } from '../../../broker/request/handler.ts'
import type { Hold } from '../../../engine/api/holds.ts'
import type { Gateway } from '../../gateway/gateway.ts'
import { holdersOf, type JobHoldDeps } from './job-hold.ts'
import { lettersHeld } from './letter-hold.ts'
import { findReadersApi, queueHolds, readersHere } from './readers.ts'

export interface QueueHoldsDeps extends JobHoldDeps {
  readonly held: HeldBytes
  /** Is free of ACLs. */
  gateway(): Gateway
}

export function holdForQueues(deps: QueueHoldsDeps): Subsystem {
  const { storage } = deps
  const hold: Hold = async topic => {
    const holders = await holdersOf(deps, topic)
    return async (partition, due) => {
      const end = due.at(-1)?.end ?? 0
      const all = [
        ...holders.map(({ groupId, starts }) => ({ groupId, from: starts.get(partition.index) ?? 0 })),
        ...(await lettersHeld(deps.gateway(), topic, partition, end)),
      ]
      const { groupId, from } = all.reduce((a, b) => (b.from < a.from ? b : a), { groupId: '', from: end })
      const bytes = due.reduce((sum, segment) => sum + (segment.end > from ? (segment.bytes ?? 0) : 0), 0)
      await deps.held.note(topic, partition, groupId, bytes)
      // After a downgrade, release 0.9.0 would delete these records at once.
      if (from < end && !topic.settings.keptFor.includes(groupId)) await storage.features.requireLevel(queueHolds)
      return from
    }
  }
  storage.holds.retention.set('queues', hold)
  const handlers: Handler[] = [internalHandler(findReadersApi, request => readersHere(deps, request))]
  return { handlers }
}
