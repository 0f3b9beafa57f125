/** A share group: its queues, and members that consume them. It has no committed offsets, never expires and never changes its kind. */
import type { TopicId } from '../../../base/ids.ts'
import { offsetsTopicName } from '../../../config/topic-names.ts'
import type { Storage, Topic } from '../../../engine/api/storage.ts'
import type { KafkaErrorName } from '../../../wire/kafka-errors.ts'
import { partitionFor } from '../../state/topic-manager.ts'
import type { KindRecord } from '../model/group-record.ts'
import type { GroupKind, KindParts, Membership, Step } from '../model/membership.ts'
import { type QueueRecord, queueOfKey, queueRecordType } from './queue-records.ts'
import { StoredQueues, type StoredQueuesParts } from './stored-queues.ts'

export const shareKind: GroupKind<ShareGroup> = {
  type: 'share',
  recordTypes: [queueRecordType],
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
  readonly queues: StoredQueues
  readonly hasMembers = false
  readonly state = 'Empty'
  readonly keptBytes = 0

  constructor(groupId: string, { storage }: KindParts) {
    this.queues = new StoredQueues(groupId, queueParts(groupId, storage))
  }

  get exists(): boolean {
    return this.queues.exists
  }

  get isWriting(): boolean {
    return this.queues.isWriting
  }

  apply(record: KindRecord): void {
    this.queues.apply(record)
  }

  loaded(step: Step): void {
    this.queues.loaded(step)
  }

  records(): readonly KindRecord[] {
    return this.queues.records()
  }

  tombstones(): readonly KindRecord[] {
    return this.queues.tombstones()
  }

  nextDeadlineMs(): number | null {
    return null
  }

  time(): void {}

  topicDeleted(step: Step, _topic: string, _topicId: TopicId): void {
    this.queues.dropDeletedTopics(step)
  }

  close(step: Step, error: KafkaErrorName): void {
    this.queues.close(step, error)
  }

  subscribedTopics(): Iterable<string> {
    return []
  }

  commitError(): KafkaErrorName {
    return 'GROUP_ID_NOT_FOUND'
  }

  fetchError(): KafkaErrorName {
    return 'GROUP_ID_NOT_FOUND'
  }

  isSubscribed(): boolean {
    return false
  }

  retainedSinceMs(commitMs: number): number {
    return commitMs
  }

  view(): ReturnType<Membership['view']> {
    return { protocol: '', members: [] }
  }
}

const pieceBytesMax = 64 * 1024
/** With a leader epoch below 2^31, the sum stays below 2^53. */
const epochsPerLeaderEpoch = 2 ** 21

function queueParts(groupId: string, storage: Storage): StoredQueuesParts {
  const topic = () => storage.topicByName(offsetsTopicName) as Topic
  return {
    // The log's end outlasts deleted groups. A restore moves it back, but raises the leader epoch by far more.
    nextEpoch() {
      const { partitions } = topic()
      const { leaderEpoch, logEndOffset } = partitions[partitionFor(groupId, partitions.length)]!
      return leaderEpoch * epochsPerLeaderEpoch + logEndOffset + 1
    },
    pieceBytesMax: () => Math.min(pieceBytesMax, Math.ceil(topic().settings.maxMessageBytes / 2)),
    hasTopic: topicId => storage.topicById(topicId) !== undefined,
  }
}
