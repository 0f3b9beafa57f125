/** A share group: its queues, and members that consume them. It has no committed offsets, never expires and never changes its kind. */

import { offsetsTopicName } from '../../../config/topic-names.ts'
import { endOfFormerEpoch } from '../../../engine/api/epoch-end.ts'
import { groupConfigOf } from '../../../engine/api/group-configs.ts'
import type { Storage, Topic } from '../../../engine/api/storage.ts'
import type { KafkaErrorName } from '../../../wire/kafka-errors.ts'
import { partitionFor } from '../../state/topic-manager.ts'
import { HeartbeatGroup } from '../heartbeat/group.ts'
import type { KindRecord } from '../model/group-record.ts'
import type { GroupKind, KindDeps, Membership, Step, WatchedQueue } from '../model/membership.ts'
import type { GroupState } from '../model/requests.ts'
import { type ShareDetails, shareSchemas } from './member-records.ts'
import { ShareProtocol } from './members.ts'
import { type QueueRecord, queueOfKey, queueRecordType } from './queue-records.ts'
import type { QueueId } from './queue-storage.ts'
import { ShareQueueStates, type ShareQueueStatesDeps } from './stored-queues.ts'

export const shareKind: GroupKind<ShareGroup> = {
  type: 'share',
  recordTypes: [queueRecordType, ...Object.values(shareSchemas).map(({ type }) => type)],
  create: (groupId, parts) => new ShareGroup(groupId, parts),
  setBack(record, endOf): QueueRecord {
    const id = record.type === queueRecordType ? queueOfKey(record.key) : null
    const restoredEnd = id === null ? null : endOf(id.topicId, id.partition)
    return restoredEnd === null ? record : { ...record, restoredEnd }
  },
}

export class ShareGroup implements Membership {
  readonly type = 'share'
  readonly protocolType = 'share'
  readonly isConvertible = false
  readonly mayExpire = false
  readonly queues: ShareQueueStates
  readonly members: HeartbeatGroup<ShareDetails, ShareProtocol>

  constructor(groupId: string, deps: KindDeps) {
    for (const listener of deps.storage.groupConfigs.shareGroupListeners) listener()
    const settings = () => groupConfigOf(deps, groupId).share
    const protocol = new ShareProtocol(groupId, deps.storage, settings, topicId => this.queues.hasQueueOf(topicId))
    this.queues = new ShareQueueStates(groupId, {
      ...queueDeps(groupId, deps.storage),
      partitionsAtJoin: topicId => protocol.partitionsAtJoin(topicId),
    })
    this.members = new HeartbeatGroup(groupId, protocol)
  }

  get state(): GroupState {
    return this.hasMembers ? 'Stable' : 'Empty'
  }

  get hasMembers(): boolean {
    return this.members.hasMembers
  }

  get exists(): boolean {
    return this.queues.exists || this.members.exists
  }

  get isWriting(): boolean {
    return this.queues.isWriting || this.members.isWriting
  }

  get isPackable(): boolean {
    return this.queues.isPackable
  }

  watchedQueues(): WatchedQueue[] {
    return Array.from(this.queues.states(), ({ topicId, partition, state, start }) => ({
      topicId,
      partition,
      idleThrough: state.details.deadCount > 0 ? -1 : start,
    }))
  }

  get keptBytes(): number {
    return this.members.keptBytes
  }

  apply(record: KindRecord): void {
    if (record.type === queueRecordType) this.queues.apply(record)
    else this.members.apply(record)
  }

  loaded(step: Step): void {
    this.queues.loaded(step)
    this.members.loaded(step)
  }

  records(): readonly KindRecord[] {
    return [...this.members.records(), ...this.queues.records()]
  }

  tombstones(): readonly KindRecord[] {
    return [...this.queues.tombstones(), ...this.members.tombstones()]
  }

  nextDeadlineMs(): number | null {
    return this.members.nextDeadlineMs()
  }

  time(step: Step): void {
    this.members.time(step)
  }

  topicsDeleted(step: Step): void {
    this.queues.dropDeletedTopics(step)
  }

  close(step: Step, error: KafkaErrorName): void {
    this.queues.close(step, error)
    this.members.close(step, error)
  }

  commitError(): KafkaErrorName {
    return 'GROUP_ID_NOT_FOUND'
  }

  /** As in Kafka, OffsetFetch for a share group returns no offsets and no error. */
  fetchError(): KafkaErrorName {
    return 'NONE'
  }

  isSubscribed(): boolean {
    return false
  }

  retainedSinceMs(commitMs: number): number {
    return commitMs
  }

  view(): ReturnType<Membership['view']> {
    return this.members.view()
  }
}

const pieceBytesMax = 64 * 1024
/** The multiplier for owner epochs in `nextEpoch`. With a leader epoch below 2^31, the owner epoch stays below 2^53. */
const epochsPerLeaderEpoch = 2 ** 21

function queueDeps(groupId: string, storage: Storage): ShareQueueStatesDeps {
  const topic = () => storage.topicByName(offsetsTopicName) as Topic
  const partitionOf = ({ topicId, partition }: QueueId) => storage.topicById(topicId)?.partitions[partition]
  return {
    // Derives a queue owner epoch from the leader epoch and log end offset of the group's `__consumer_offsets`
    // partition. The end offset keeps rising even when groups are deleted. A restore lowers it, but also raises the
    // leader epoch, which adds far more to the sum.
    nextEpoch() {
      const { partitions } = topic()
      const { leaderEpoch, logEndOffset } = partitions[partitionFor(groupId, partitions.length)]!
      return leaderEpoch * epochsPerLeaderEpoch + logEndOffset + 1
    },
    pieceBytesMax: () => Math.min(pieceBytesMax, Math.ceil(topic().settings.maxMessageBytes / 2)),
    partitionCount: topicId => storage.topicById(topicId)?.partitions.length ?? 0,
    onEmptied: () => void storage.groupConfigs.deletedQueues?.note(groupId),
    leaderEpochOf: id => partitionOf(id)?.leaderEpoch ?? -1,
    endOfEpoch(id, leaderEpoch) {
      const partition = partitionOf(id)
      return partition === undefined ? null : endOfFormerEpoch(partition, leaderEpoch)
    },
  }
}
