/** What the metadata records about topics. */
import type { TopicId } from '../../base/ids.ts'
import type { Partition, PartitionId, Replica, ReplicationConfig } from '../../chain/segment.ts'

export interface Topic {
  readonly id: TopicId
  readonly name: string
  /** Increases with every change of the topic's configs, partition count or replica assignments. */
  readonly version: number
  readonly configs: ReadonlyMap<string, string>
  readonly replication: ReplicationConfig
  readonly partitions: readonly Partition[]
  /** The topic was deleted. Its name is free again, and its files are being removed. */
  readonly isDeleting: boolean
}

/**
 * The topics, as commands see them. A command changes them only through these methods, which keep the checksum and the
 * other derived data up to date. `Metadata` explains each member.
 */
export interface TopicCatalog {
  readonly topics: ReadonlyMap<TopicId, Topic>
  readonly byName: ReadonlyMap<string, TopicId>
  partition(id: PartitionId): Partition | null
  putTopic(topic: Topic): void
  addPartitions(topic: Topic, added: readonly Partition[]): void
  setPartitions(topic: Topic, change: (partition: Partition, index: number) => Partition): void
  putPartitions(changed: Iterable<{ readonly id: PartitionId; readonly partition: Partition }>): void
  changeAllPartitions(change: (partition: Partition, id: PartitionId) => Partition): void
  resumeSegments(node: Replica): void
}
