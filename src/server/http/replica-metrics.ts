/**
 * Replication metrics. Each node reports its view of the whole cluster, regardless of the series limit. Aggregate
 * across nodes with the maximum, not the sum.
 */
import type { ClusterView } from '../../engine/health/cluster-view.ts'
import type { Metric } from './metric.ts'
import type { Snapshot } from './snapshot-types.ts'

/** A node without a controller does not learn of failures, so its count would be that of an earlier time. */
const withController =
  (countOf: (cluster: ClusterView) => number) =>
  ({ cluster }: Snapshot) =>
    cluster.controller === null ? [] : countOf(cluster)

export const replicaMetrics: readonly Metric[] = [
  {
    name: 'tidelog_cluster_status',
    type: 'gauge',
    help: 'The health of the cluster as this node sees it: 0 is healthy, 1 degraded, and 2 failing.',
    tell: ({ cluster }) => ({ healthy: 0, degraded: 1, failing: 2 })[cluster.status],
  },
  {
    name: 'tidelog_cluster_feature_level',
    type: 'gauge',
    help: 'The feature level of the cluster. A release that does not support it cannot run in the cluster.',
    tell: ({ subject }) => subject.engine().node.metadata.featureLevel,
  },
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
    name: 'tidelog_cluster_slow',
    type: 'gauge',
    help: '1 while health has the note NODE_SLOW, for a slow machine, disk or link.',
    tell: ({ cluster }) => Number(cluster.notes.some(({ code }) => code === 'NODE_SLOW')),
  },
  {
    name: 'tidelog_cluster_offline_partitions',
    type: 'gauge',
    help: 'Partitions in the cluster without a leader.',
    tell: withController(({ partitions }) => partitions.withoutLeader),
  },
  {
    name: 'tidelog_cluster_under_min_isr_partitions',
    type: 'gauge',
    help: 'Partitions in the cluster that have a leader, but fewer in-sync replicas than min.insync.replicas.',
    tell: withController(({ partitions }) => partitions.tooFewInSync),
  },
  {
    name: 'tidelog_cluster_under_replicated_partitions',
    type: 'gauge',
    help: 'Partitions in the cluster with a retained segment that is under-replicated and not in the object store.',
    tell: withController(({ partitions }) => partitions.underReplicated),
  },
  {
    name: 'tidelog_cluster_missing_replica_bytes',
    type: 'gauge',
    help: 'Bytes of sealed segments that must still be copied to restore full replication.',
    tell: withController(({ missingBytes }) => missingBytes),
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
