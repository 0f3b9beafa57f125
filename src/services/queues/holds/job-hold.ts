/** Finds the queues whose unfinished jobs keep a topic's retention by time waiting (decision 81). */
import { markTopic } from '../../../broker/queues/retention.ts'
import { listedAs } from '../../../config/queue-defaults.ts'
import type { QueueStorage, QueueSummaries } from '../../../coordinator/groups/share/queue-storage.ts'
import type { HeldTopic } from '../../../engine/api/holds.ts'
import { findReaders, queueHolds, type ReadersDeps } from './readers.ts'

export interface JobHoldDeps extends ReadersDeps {
  readonly queueStorage: QueueStorage
}

export interface Holder {
  /** Empty if the topic waits for its first queue, or a coordinator is silent. */
  readonly groupId: string
  /** The first offset that must stay, by partition. A partition that is left out stays whole. */
  readonly starts: ReadonlyMap<number, number>
}

type Group = QueueSummaries & { readonly groupId: string }

const everything: Holder = { groupId: '', starts: new Map() }

/**
 * Asks the groups' coordinators, so that no queue has to be loaded. A group without state has finished nothing, and one
 * whose coordinator is silent may have finished nothing.
 */
export async function holdersOf(deps: JobHoldDeps, topic: HeldTopic): Promise<Holder[]> {
  const listed = await summariesOf(deps, topic.settings.keptFor)
  const byDefault = await defaultHolders(deps, topic)
  const holders = [...listed, ...(byDefault ?? [])].map(({ groupId, queues }) => {
    const own = queues.filter(({ topicId }) => topicId === topic.id)
    return { groupId, starts: new Map(own.map(({ partition, start }) => [partition, start])) }
  })
  return byDefault === null ? [...holders, everything] : holders
}

/** Returns null if all records must stay. */
async function defaultHolders(deps: JobHoldDeps, { id, settings }: HeldTopic): Promise<Group[] | null> {
  const { storage } = deps
  const { jobs, expiringFor } = settings.queueHolds
  if (jobs === 'never') return []
  const readers = await findReaders(deps, id, jobs === 'undecided')
  if (readers === null) return null
  const groups = await summariesOf(deps, readers.shareGroups)
  if (groups.some(({ error }) => error !== 'NONE')) return null
  const isQueue = ({ groupId, isKafka }: Group) => isKafka !== true || storage.groupConfigs.isQueue(groupId)
  if (jobs === 'undecided') {
    if (readers.hasConsumers || !groups.some(isQueue)) return []
    // Store the verdict, so that a later consumer group does not end the hold.
    if ((await storage.features.requireLevel(queueHolds)) === null) await markTopic(storage, id, undefined, 'true')
  }
  if (groups.length === 0) return jobs === 'always' && expiringFor.length === 0 ? null : []
  // A producer that names no group can leave a queue that nobody will ever work on.
  const worked = groups.filter(({ isUnused }) => isUnused !== true)
  const counted = worked.length > 0 ? worked : groups
  return counted.filter(group => isQueue(group) && !expiringFor.includes(listedAs(group.groupId)))
}

const summariesOf = ({ queueStorage }: JobHoldDeps, groupIds: readonly string[]): Promise<Group[]> =>
  Promise.all(groupIds.map(async groupId => ({ groupId, ...(await queueStorage.summaries(groupId)) })))
