/**
 * The metrics that kafka_exporter reports for a Kafka cluster, with its names and labels. An unknown value has no
 * series, and neither has a sum with an unknown part.
 */

import { replicaLister } from '../../broker/request/listed-replicas.ts'
import { lacksReplicas } from '../../cluster/redundancy.ts'
import type { Topic } from '../../engine/api/storage.ts'
import { sumOf } from '../../services/gateway/admin/extents.ts'
import type { GroupOffset } from '../../services/gateway/group-view.ts'
import { isCurrentLeader } from '../../services/gateway/leader-offsets.ts'
import type { Metric, Sample } from './metric.ts'
import type { Snapshot } from './snapshot-types.ts'

const ofPartition = ['topic', 'partition'] as const
const ofGroupPartition = ['consumergroup', 'topic', 'partition'] as const
const ofGroupTopic = ['consumergroup', 'topic'] as const

export const exporterMetrics: readonly Metric[] = [
  {
    name: 'kafka_brokers',
    type: 'gauge',
    help: 'Brokers that are up. The controller reports it; of nodes that have none and reach each other, the first counts just those.',
    tell: ({ brokers }) => brokers ?? [],
  },
  {
    name: 'kafka_broker_info',
    type: 'gauge',
    help: 'Always 1; the id and the address of each broker.',
    labels: ['id', 'address'],
    tell: ({ subject, nodeId }) => [{ labels: { id: nodeId, address: subject.doors().kafka }, value: 1 }],
  },
  {
    name: 'kafka_topic_partitions',
    type: 'gauge',
    help: 'Partitions of a topic.',
    labels: ['topic'],
    tell: ({ topics }) =>
      topics.flatMap(({ name, count }) => (count === null ? [] : [{ labels: { topic: name }, value: count }])),
  },
  {
    name: 'kafka_topic_partition_current_offset',
    type: 'gauge',
    help: 'The log end offset of a partition.',
    labels: ofPartition,
    tell: snapshot => byLedPartition(snapshot, ({ highWatermark }) => highWatermark),
  },
  {
    name: 'kafka_topic_partition_oldest_offset',
    type: 'gauge',
    help: 'The log start offset of a partition.',
    labels: ofPartition,
    tell: snapshot => byLedPartition(snapshot, ({ logStartOffset }) => logStartOffset),
  },
  {
    name: 'kafka_topic_partition_leader',
    type: 'gauge',
    help: 'The id of the broker that leads a partition, or -1 if it has no leader.',
    labels: ofPartition,
    tell: snapshot => byPartition(snapshot, ({ leader }) => leader),
  },
  {
    name: 'kafka_topic_partition_leader_is_preferred',
    type: 'gauge',
    help: '1 if the preferred replica leads the partition.',
    labels: ofPartition,
    tell: snapshot => byPartition(snapshot, ({ leader, replicas }) => Number(leader === replicas[0])),
  },
  {
    name: 'kafka_topic_partition_replicas',
    type: 'gauge',
    help: "Replicas of a partition, as Kafka's clients see them.",
    labels: ofPartition,
    tell: snapshot => lengthsOf(snapshot, 'replicas'),
  },
  {
    name: 'kafka_topic_partition_in_sync_replica',
    type: 'gauge',
    help: "In-sync replicas of a partition, as Kafka's clients see them.",
    labels: ofPartition,
    tell: snapshot => lengthsOf(snapshot, 'inSyncReplicas'),
  },
  {
    name: 'kafka_topic_partition_under_replicated_partition',
    type: 'gauge',
    help: '1 if a retained segment of the partition is under-replicated and not in the object store.',
    labels: ofPartition,
    tell: snapshot => byPartition(snapshot, ({ redundancy }) => Number(lacksReplicas(redundancy))),
  },
  {
    name: 'kafka_consumergroup_members',
    type: 'gauge',
    help: 'Members of a consumer group.',
    labels: ['consumergroup'],
    tell: ({ groups }) =>
      groups.map(({ described }) => ({
        labels: { consumergroup: described.groupId },
        value: described.members.length,
      })),
  },
  {
    name: 'kafka_consumergroup_current_offset',
    type: 'gauge',
    help: 'The offset that a consumer group has committed.',
    labels: ofGroupPartition,
    tell: snapshot => byOffset(snapshot, ({ offset }) => offset),
  },
  {
    name: 'kafka_consumergroup_current_offset_sum',
    type: 'gauge',
    help: "The sum of a consumer group's committed offsets for a topic.",
    labels: ofGroupTopic,
    tell: snapshot => sums(snapshot, ({ offset }) => offset),
  },
  {
    name: 'kafka_consumergroup_lag',
    type: 'gauge',
    help: 'The lag of a consumer group on a partition, in records.',
    labels: ofGroupPartition,
    tell: snapshot => byOffset(snapshot, lagOf),
  },
  {
    name: 'kafka_consumergroup_lag_sum',
    type: 'gauge',
    help: 'The lag of a consumer group on a topic, in records.',
    labels: ofGroupTopic,
    tell: snapshot => sums(snapshot, lagOf),
  },
]

type Partition = Topic['partitions'][number]

/** A node without a controller does not learn of new leaders or lost replicas. */
function* byPartition({ partitions, cluster }: Snapshot, figureOf: (partition: Partition) => number): Iterable<Sample> {
  if (cluster.controller !== null) for (const { labels, of } of partitions) yield { labels, value: figureOf(of) }
}

/** kafka_exporter counts the lists of a Metadata response, and alerts compare those counts with the replication factor. */
function lengthsOf(snapshot: Snapshot, list: 'replicas' | 'inSyncReplicas'): Iterable<Sample> {
  const listsOf = replicaLister(snapshot.subject.engine())
  return byPartition(snapshot, partition => listsOf(partition)[list].length)
}

function* byLedPartition({ partitions, subject }: Snapshot, figureOf: (partition: Partition) => number) {
  const engine = subject.engine()
  for (const { labels, of } of partitions) if (isCurrentLeader(engine, of)) yield { labels, value: figureOf(of) }
}

type OffsetFigure = (offset: GroupOffset) => number | null

const lagOf: OffsetFigure = ({ lag, unknown }) => (unknown ? null : lag)

function* byOffset({ offsets }: Snapshot, figureOf: OffsetFigure): Iterable<Sample> {
  for (const { labels, of } of offsets) {
    const value = figureOf(of)
    if (value !== null) yield { labels, value }
  }
}

function* sums({ groups }: Snapshot, figureOf: OffsetFigure): Iterable<Sample> {
  for (const { described, offsets, leftOut } of groups) {
    // The offsets are in order, so the series limit may have cut off a part of the last topic.
    const partial = leftOut > 0 ? offsets.at(-1)?.topic : undefined
    for (const [topic, ofTopic] of Map.groupBy(offsets, ({ topic }) => topic)) {
      const value = topic === partial ? null : sumOf(ofTopic.map(figureOf))
      if (value !== null) yield { labels: { consumergroup: described.groupId, topic }, value }
    }
  }
}
