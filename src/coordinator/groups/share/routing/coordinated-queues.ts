/**
 * The queue operations that this node serves as the coordinator of their share groups. For other groups it responds
 * with NOT_COORDINATOR.
 */

import type { Storage } from '../../../../engine/api/storage.ts'
import type { GroupCoordinator } from '../../coordinator.ts'
import { isInternalGroup } from '../../model/internal-groups.ts'
import { isRefused, type Refused, refusal } from '../../model/membership.ts'
import type { LoadRequest, QueueId, QueueSummaries, QueueWrite } from '../queue-storage.ts'
import { type ShareGroup, shareKind } from '../share-group.ts'
import type { FencedQueues, QueueReset, QueueStateChunk, QueueWriteErrors } from '../stored-queues.ts'

export interface ShareQueueCoordinatorDeps {
  readonly storage: Storage
  readonly groups: GroupCoordinator
}

/** The longest group id that a record key can hold. */
const groupIdBytesMax = 32_767

export class ShareQueueCoordinator {
  readonly #storage: Storage
  readonly #groups: GroupCoordinator

  constructor({ storage, groups }: ShareQueueCoordinatorDeps) {
    this.#storage = storage
    this.#groups = groups
  }

  async claim(groupId: string, asked: LoadRequest): Promise<QueueStateChunk | Refused> {
    const storage = this.#storage
    const refused = invalidGroupId(groupId)
    if (refused !== null) return refused
    const leaderEpoch = () => storage.topicById(asked.topicId)?.partitions[asked.partition]?.leaderEpoch ?? -1
    // The partition leader may have learned of a new partition or leader epoch before this node did, so catch up on the
    // metadata. So may a client that has opened a deleted queue again.
    const mayBeBehind = leaderEpoch() < asked.leaderEpoch || storage.groupConfigs.isDeletedQueue(groupId)
    if (mayBeBehind && !(await storage.catchUp())) return refusal('COORDINATOR_NOT_AVAILABLE')
    return this.#groups.ask<ShareGroup, QueueStateChunk>(shareKind, {
      groupId,
      creates: true,
      run: ({ queues }, step, request) => {
        // A worker that outlives its queue would start it anew, and run all finished jobs again.
        const isGone = asked.starter === 'tidelog' && !queues.exists && storage.groupConfigs.isDeletedQueue(groupId)
        const why =
          (isGone ? refusal('GROUP_ID_NOT_FOUND', `The queue ${groupId} was deleted. Open it to start anew.`) : null) ??
          this.#partitionRefusal(asked) ??
          (asked.leaderEpoch < leaderEpoch() ? refusal('FENCED_LEADER_EPOCH') : null)
        this.#groups.deletedTopics.noteUse(asked.topicId)
        if (why === null) queues.claim(step, request, asked)
        else step.respond(request, why)
      },
    })
  }

  async portion(
    groupId: string,
    id: QueueId,
    ownerEpoch: number,
    fromPage: number,
  ): Promise<QueueStateChunk | Refused> {
    const found = await this.#groups.read(shareKind, groupId, ({ queues }) => queues.portion(id, ownerEpoch, fromPage))
    // The group was deleted while the partition leader was reading the queue's state. Return a retriable error: the
    // leader's next attempt recreates the group.
    return isRefused(found) && found.error === 'GROUP_ID_NOT_FOUND' ? refusal('COORDINATOR_LOAD_IN_PROGRESS') : found
  }

  async write(groupId: string, round: number, changes: readonly QueueWrite[]): Promise<QueueWriteErrors | Refused> {
    const outcome = await this.#groups.ask<ShareGroup, QueueWriteErrors>(shareKind, {
      groupId,
      creates: false,
      run: ({ queues }, step, request) => queues.change(step, request, round, changes),
    })
    return isRefused(outcome) && outcome.error === 'GROUP_ID_NOT_FOUND' ? refusal('FENCED_STATE_EPOCH') : outcome
  }

  async summaries(groupId: string): Promise<QueueSummaries> {
    const found = await this.#groups.read(shareKind, groupId, ({ queues }) => ({
      queues: Array.from(queues.states(), ({ state, ...summary }) => summary),
      isUnused: queues.isUnused,
      isKafka: queues.isKafka,
      hasFinishedRetried: queues.hasFinishedRetried,
    }))
    return isRefused(found) ? { error: found.error, queues: [] } : { error: 'NONE', ...found }
  }

  /**
   * Returns the queues, in the share groups that this node coordinates, that have dead records not yet written to the
   * dead-letter topic, or unfinished records that retention has deleted.
   */
  needingLeader(): (QueueId & { readonly groupId: string })[] {
    const pending = []
    for (const [groupId, queues] of this.#groups.watchedQueues()) {
      for (const { topicId, partition, idleThrough } of queues) {
        const logStart = this.#storage.topicById(topicId)?.partitions[partition]?.logStartOffset ?? -1
        if (idleThrough < logStart) pending.push({ groupId, topicId, partition })
      }
    }
    return pending
  }

  /** Returns all queues of the share groups that this node coordinates. */
  all(): (QueueId & { readonly groupId: string })[] {
    return [...this.#groups.watchedQueues()].flatMap(([groupId, queues]) =>
      queues.map(({ topicId, partition }) => ({ groupId, topicId, partition })),
    )
  }

  /** Resets queues. The group must have no members; `resetsOf` is called after that check. */
  async reset(
    groupId: string,
    creates: boolean,
    resetsOf: (group: ShareGroup) => readonly QueueReset[],
  ): Promise<FencedQueues | Refused> {
    const refused = invalidGroupId(groupId)
    if (refused !== null) return refused
    // Catch up on the metadata, because a reset is stored with the partition's current leader epoch.
    if (!(await this.#storage.catchUp())) return refusal('COORDINATOR_NOT_AVAILABLE')
    return this.#groups.ask<ShareGroup, FencedQueues>(shareKind, {
      groupId,
      creates,
      run: (group, step, request) => {
        if (group.hasMembers) step.respond(request, refusal('NON_EMPTY_GROUP', `Group ${groupId} has members.`))
        else group.queues.reset(step, request, resetsOf(group))
        for (const { topicId } of group.queues.ids()) this.#groups.deletedTopics.noteUse(topicId)
      },
    })
  }

  #partitionRefusal({ topicId, partition }: QueueId): Refused | null {
    const topic = this.#storage.topicById(topicId)
    if (topic === undefined) return refusal('UNKNOWN_TOPIC_ID')
    return topic.partitions[partition] === undefined ? refusal('UNKNOWN_TOPIC_OR_PARTITION') : null
  }
}

export function invalidGroupId(groupId: string): Refused | null {
  if (isInternalGroup(groupId)) return refusal('INVALID_GROUP_ID', `The group ${groupId} belongs to the broker.`)
  if (groupId !== '' && Buffer.byteLength(groupId) <= groupIdBytesMax) return null
  return refusal('INVALID_GROUP_ID', `A group id has 1 to ${groupIdBytesMax} bytes.`)
}
