/**
 * Replication metrics. Each node reports its view of the whole cluster, regardless of the series limit. Aggregate
 * across nodes with the maximum, not the sum.
 */
import type { Metric } from './metric.ts'

export const replicaMetrics: readonly Metric[] = [
  {
    name: 'tidelog_cluster_problems',
    type: 'gauge',
    help: 'Problems that tidelog cluster health reports on this node, by code; no series while the cluster is healthy.',
    labels: ['code'],
    tell: ({ cluster }) =>
      Array.from(
        Map.groupBy(cluster.problems, ({ code }) => code),
        ([code, { length }]) => ({ labels: { code }, value: length }),
      ),
  },
  {
    name: 'tidelog_cluster_under_replicated_partitions',
    type: 'gauge',
    help: 'Partitions in the cluster with a retained segment that is under-replicated and not in the object store.',
    tell: ({ cluster }) => cluster.partitions.underReplicated,
  },
  {
    name: 'tidelog_cluster_missing_replica_bytes',
    type: 'gauge',
    help: 'Bytes of sealed segments that must still be copied to restore full replication.',
    tell: ({ cluster }) => cluster.missingBytes,
  },
  {
    name: 'tidelog_cluster_partitions_with_lost_records',
    type: 'gauge',
    help: 'Partitions in the cluster with records that have no replica left and have not been given up.',
    tell: ({ cluster }) => cluster.withLostRecords,
  },
  {
    name: 'tidelog_cluster_node_load_bytes_per_second',
    type: 'gauge',
    help: 'Bytes produced to (in) and fetched from (out) the partitions that a node leads, as the balancer sees them; no series for an idle node.',
    labels: ['node', 'direction'],
    tell: ({ subject }) =>
      (subject.engine().node.load.status?.loads ?? []).flatMap(({ nodeId, bytesIn, bytesOut }) => [
        { labels: { node: String(nodeId), direction: 'in' }, value: bytesIn },
        { labels: { node: String(nodeId), direction: 'out' }, value: bytesOut },
      ]),
  },
  {
    name: 'tidelog_cluster_partition_moves',
    type: 'gauge',
    help: 'Partitions whose leader or open replicas the balancer is moving.',
    tell: ({ subject }) => subject.engine().node.load.status?.moves.length ?? 0,
  },
]
