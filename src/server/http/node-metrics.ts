/** This node's metrics under tidelog's own names: requests, storage, groups and the process. */

import type { Traffic } from '../../broker/access/tenant-traffic.ts'
import type { StateUsage } from '../../coordinator/state/state-memory.ts'
import type { Topic } from '../../engine/api/storage.ts'
import { listLimits, type TenantUsage } from '../../security/tenants.ts'
import { tableMetrics } from '../../services/tables/metrics.ts'
import { expiring } from '../tls/expiry.ts'
import { linkMetrics } from './link-metrics.ts'
import { labelText, type Metric, type Sample } from './metric.ts'
import { queueMetrics } from './queue-metrics.ts'
import { relayMetrics } from './relay-metrics.ts'
import { replicaMetrics } from './replica-metrics.ts'
import type { Snapshot } from './snapshot-types.ts'
import { storeMetrics } from './store-metrics.ts'

const byCoordinator =
  (figure: keyof StateUsage) =>
  ({ subject }: Snapshot) =>
    Object.entries(subject.broker().ownOverview().stateUsage).map(([coordinator, usage]) => ({
      labels: { coordinator },
      value: usage[figure],
    }))

export const nodeMetrics: readonly Metric[] = [
  {
    name: 'tidelog_build_info',
    type: 'gauge',
    help: 'Always 1; the version of tidelog and of Node.',
    labels: ['version', 'node'],
    tell: ({ subject }) => [{ labels: { version: subject.version, node: process.version }, value: 1 }],
  },

  // Requests.
  {
    name: 'tidelog_request_seconds',
    type: 'histogram',
    help: 'Time from the arrival of a Kafka request to its response, including requested waits (a fetch waits for records).',
    labels: ['api'],
    tell: ({ requests }) => requests.all().map(({ api, ms }) => ({ labels: { api }, ms })),
  },
  {
    name: 'tidelog_request_errors_total',
    type: 'counter',
    help: 'Errors in responses to Kafka requests; a response can have one for each partition.',
    labels: ['api', 'error'],
    tell: ({ requests }) =>
      requests
        .all()
        .flatMap(({ api, errors }) => [...errors].map(([error, value]) => ({ labels: { api, error }, value }))),
  },
  {
    name: 'tidelog_connections',
    type: 'gauge',
    help: 'Open connections.',
    labels: ['door'],
    tell: ({ subject }) =>
      Object.entries(subject.connections()).map(([listener, value]): Sample => ({ labels: { door: listener }, value })),
  },
  {
    name: 'tidelog_request_bytes',
    type: 'gauge',
    help: 'Bytes of Kafka requests that are arriving or in flight (limit: tidelog.request.budget.bytes).',
    tell: ({ subject }) => subject.requestBytes(),
  },

  // Certificates.
  {
    name: 'tidelog_certificate_expiry_timestamp_seconds',
    type: 'gauge',
    help: 'When a certificate expires that the node serves (its own and its chain) or trusts, in seconds since 1970.',
    labels: ['use', 'subject'],
    tell: ({ subject: node }) =>
      (node.certificates?.() ?? []).map(({ use, subject, untilMs }) => ({
        labels: { use, subject },
        value: untilMs / 1000,
      })),
  },
  {
    name: 'tidelog_certificates_expiring',
    type: 'gauge',
    help: 'Certificates that have expired, or have less than 30 days and less than a quarter of their time left.',
    tell: ({ subject }) => expiring(subject.certificates?.() ?? [], subject.clock.nowMs()).length,
  },

  // The memory of the coordinators.
  {
    name: 'tidelog_coordinator_entries',
    type: 'gauge',
    help: 'Groups or transactional ids that the node coordinates.',
    labels: ['coordinator'],
    tell: byCoordinator('entries'),
  },
  {
    name: 'tidelog_coordinator_bytes',
    type: 'gauge',
    help: 'Estimated memory of the groups or transactional ids that the node coordinates.',
    labels: ['coordinator'],
    tell: byCoordinator('bytes'),
  },
  {
    name: 'tidelog_coordinator_limit_bytes',
    type: 'gauge',
    help: 'The memory at which new groups or ids are refused: tidelog.groups.bytes or tidelog.transactional.ids.bytes.',
    labels: ['coordinator'],
    tell: byCoordinator('bytesMax'),
  },

  // Produce and fetch traffic.
  {
    name: 'tidelog_produced_records_total',
    type: 'counter',
    help: 'Records appended to all topics.',
    tell: ({ figures }) => figures.appended.records,
  },
  {
    name: 'tidelog_produced_bytes_total',
    type: 'counter',
    help: 'Bytes of record batches appended to all topics.',
    tell: ({ figures }) => figures.appended.bytes,
  },
  {
    name: 'tidelog_fetched_bytes_total',
    type: 'counter',
    help: 'Bytes of record batches read from all topics.',
    tell: ({ figures }) => figures.cache.hitBytes + figures.cache.missBytes,
  },
  {
    name: 'tidelog_topic_produced_records_total',
    type: 'counter',
    help: 'Records appended to a topic.',
    labels: ['topic'],
    tell: ({ topics }) => topics.map(({ name, traffic }) => ({ labels: { topic: name }, value: traffic.recordsIn })),
  },
  {
    name: 'tidelog_topic_produced_bytes_total',
    type: 'counter',
    help: 'Bytes of record batches appended to a topic.',
    labels: ['topic'],
    tell: ({ topics }) => topics.map(({ name, traffic }) => ({ labels: { topic: name }, value: traffic.bytesIn })),
  },
  {
    name: 'tidelog_topic_fetched_bytes_total',
    type: 'counter',
    help: 'Bytes of record batches read from a topic.',
    labels: ['topic'],
    tell: ({ topics }) => topics.map(({ name, traffic }) => ({ labels: { topic: name }, value: traffic.bytesOut })),
  },

  // Corruption.
  {
    name: 'tidelog_corrupt_replicas',
    type: 'gauge',
    help: 'Replicas of segments on this node that are corrupt or missing, and not repaired yet.',
    tell: ({ figures }) => figures.integrity.corrupt,
  },
  {
    name: 'tidelog_corrupt_replicas_found_total',
    type: 'counter',
    help: 'Replicas of segments that this node found corrupt or missing.',
    tell: ({ figures }) => figures.integrity.found,
  },
  {
    name: 'tidelog_corrupt_replicas_repaired_total',
    type: 'counter',
    help: 'Corrupt or missing replicas of segments that this node repaired.',
    tell: ({ figures }) => figures.integrity.repaired,
  },
  {
    name: 'tidelog_scrub_bytes_total',
    type: 'counter',
    help: 'Bytes of segment files that the scrubber has verified.',
    tell: ({ figures }) => figures.integrity.scrubbedBytes,
  },
  {
    name: 'tidelog_scrub_passes_total',
    type: 'counter',
    help: 'Passes of the scrubber over all replicas of this node.',
    tell: ({ figures }) => figures.integrity.scrubPasses,
  },

  // Log compaction.
  {
    name: 'tidelog_compaction_segments_total',
    type: 'counter',
    help: 'Segments that log compaction rewrote.',
    tell: ({ figures }) => figures.compacted.segments,
  },
  {
    name: 'tidelog_compaction_removed_records_total',
    type: 'counter',
    help: 'Superseded records that log compaction removed.',
    tell: ({ figures }) => figures.compacted.records,
  },
  {
    name: 'tidelog_compaction_removed_bytes_total',
    type: 'counter',
    help: 'Bytes that log compaction saved.',
    tell: ({ figures }) => figures.compacted.bytes,
  },
  {
    name: 'tidelog_compaction_backlog_bytes',
    type: 'gauge',
    help: 'Uncompacted bytes of the partitions that are due for compaction on this node, including their open segments.',
    tell: ({ figures }) => figures.compactionBacklogBytes,
  },

  // The journal.
  {
    name: 'tidelog_journal_sync_seconds',
    type: 'histogram',
    help: 'Time to write and fsync a group of journal entries. Acknowledgements wait for this.',
    tell: ({ figures }) => figures.journal.syncMs,
  },
  {
    name: 'tidelog_journal_entries_total',
    type: 'counter',
    help: 'Entries written to the journal. Divide by the number of syncs for the entries per fsync.',
    tell: ({ figures }) => figures.journal.entries,
  },
  {
    name: 'tidelog_journal_written_bytes_total',
    type: 'counter',
    help: 'Bytes written to the journal.',
    tell: ({ figures }) => figures.journal.writtenBytes,
  },
  {
    name: 'tidelog_journal_stalls_total',
    type: 'counter',
    help: 'How often the journal had to wait for free space.',
    tell: ({ figures }) => figures.journal.stalls,
  },
  {
    name: 'tidelog_journal_bytes',
    type: 'gauge',
    help: 'Bytes of the journal files, including spare files.',
    tell: ({ figures }) => figures.journal.bytes,
  },
  {
    name: 'tidelog_journal_live_bytes',
    type: 'gauge',
    help: 'Bytes of the journal files that cannot be reused yet. Above a quarter of tidelog_journal_bytes_max, flushing is catching up.',
    tell: ({ figures }) => figures.journal.liveBytes,
  },
  {
    name: 'tidelog_journal_bytes_max',
    type: 'gauge',
    help: 'The limit of tidelog_journal_bytes (tidelog.journal.bytes).',
    tell: ({ figures }) => figures.journal.bytesMax,
  },

  // Erasure.
  {
    name: 'tidelog_erased_through_timestamp_seconds',
    type: 'gauge',
    help: 'The node’s disk, or the store, has no record that was deleted before this time, in seconds since 1970. Absent after a start or after taking over a coordinator, until the node has checked that.',
    labels: ['place'],
    tell: ({ figures }) =>
      Object.entries(figures.erasedThrough).flatMap(([place, ms]) =>
        ms === null ? [] : { labels: { place }, value: Math.floor(ms) / 1000 },
      ),
  },

  // Memory and disk.
  {
    name: 'tidelog_cache_hits_total',
    type: 'counter',
    help: 'Reads served from the record cache.',
    tell: ({ figures }) => figures.cache.hits,
  },
  {
    name: 'tidelog_cache_misses_total',
    type: 'counter',
    help: 'Reads served from a segment file.',
    tell: ({ figures }) => figures.cache.misses,
  },
  {
    name: 'tidelog_cache_hit_bytes_total',
    type: 'counter',
    help: 'Bytes of records served from the record cache.',
    tell: ({ figures }) => figures.cache.hitBytes,
  },
  {
    name: 'tidelog_cache_miss_bytes_total',
    type: 'counter',
    help: 'Bytes of records served from segment files.',
    tell: ({ figures }) => figures.cache.missBytes,
  },
  {
    name: 'tidelog_cache_bytes',
    type: 'gauge',
    help: 'Bytes in use in the record cache.',
    tell: ({ figures }) => figures.cache.bytes,
  },
  {
    name: 'tidelog_cache_bytes_max',
    type: 'gauge',
    help: 'The limit of tidelog_cache_bytes (tidelog.log.cache.bytes).',
    tell: ({ figures }) => figures.cache.bytesMax,
  },
  {
    name: 'tidelog_cache_unflushed_bytes',
    type: 'gauge',
    help: 'Bytes of records in the cache that are synced in the journal and not in their segment files yet.',
    tell: ({ figures }) => figures.cache.unflushedBytes,
  },
  {
    name: 'tidelog_disk_total_bytes',
    type: 'gauge',
    help: 'Size of the file system that the data directory is on.',
    tell: ({ disk }) => disk?.totalBytes ?? [],
  },
  {
    name: 'tidelog_disk_free_bytes',
    type: 'gauge',
    help: 'Free space on the file system of the data directory.',
    tell: ({ disk }) => disk?.usableBytes ?? [],
  },
  {
    name: 'tidelog_disk_full',
    type: 'gauge',
    help: '1 while the disk is full or its quota is exhausted: writes wait or are rejected, and reads continue.',
    tell: ({ figures }) => Number(figures.isDiskFull),
  },
  {
    name: 'tidelog_disk_hung',
    type: 'gauge',
    help: '1 while a disk has not responded for 10 s or more. The disk is data, or journal for that of --journal-dir.',
    labels: ['disk'],
    tell: ({ subject }) =>
      (['data', 'journal'] as const).map(disk => ({
        labels: { disk },
        value: Number(subject.engine().health.hungDisks.includes(disk)),
      })),
  },
  {
    name: 'tidelog_stored_bytes',
    type: 'gauge',
    help: 'Bytes of the segments of all topics on this node’s disk.',
    tell: ({ storedBytes }) => storedBytes,
  },
  {
    name: 'tidelog_topic_stored_bytes',
    type: 'gauge',
    help: 'Bytes of the segments of a topic on this node’s disk.',
    labels: ['topic'],
    tell: snapshot => byTopic(snapshot, ({ storedBytes }) => storedBytes),
  },

  // Replication.
  ...replicaMetrics,
  ...relayMetrics,
  ...linkMetrics,
  ...tableMetrics,

  // The object store.
  ...storeMetrics,

  // Topics and groups.
  { name: 'tidelog_topics', type: 'gauge', help: 'Topics.', tell: ({ topicCount }) => topicCount },
  { name: 'tidelog_partitions', type: 'gauge', help: 'Partitions.', tell: ({ partitionCount }) => partitionCount },
  {
    name: 'tidelog_groups',
    type: 'gauge',
    help: 'Groups of all types.',
    labels: ['state'],
    tell: ({ listed }) => countBy(listed.map(({ state }) => labelText({ state }))),
  },
  {
    name: 'tidelog_groups_by_type',
    type: 'gauge',
    help: 'Groups by type: classic, consumer, share or streams.',
    labels: ['type', 'state'],
    tell: ({ listed }) => countBy(listed.map(({ type, state }) => labelText({ type, state }))),
  },
  {
    name: 'tidelog_group_lag_seconds',
    type: 'gauge',
    help: "The age of the oldest record that a group has not consumed, by its batch's timestamp; 0 if the group has no lag.",
    labels: ['consumergroup', 'topic', 'partition'],
    *tell({ offsets }) {
      for (const { labels, of } of offsets) if (of.lagSeconds !== null) yield { labels, value: of.lagSeconds }
    },
  },
  {
    name: 'tidelog_group_unknown_partitions',
    type: 'gauge',
    help: "Partitions in which a group's lag is unknown, because their leader is missing or does not respond; no series if there are none.",
    labels: ['consumergroup', 'topic'],
    tell: ({ groups }) =>
      groups.flatMap(({ described: { groupId: consumergroup }, offsets }) =>
        countBy(offsets.flatMap(({ topic, unknown }) => (unknown ? labelText({ consumergroup, topic }) : []))),
      ),
  },
  {
    name: 'tidelog_group_records_without_commit',
    type: 'gauge',
    help: "Records in the partitions of a group's topic in which it has no committed offset, and therefore no lag; no series if there are none.",
    labels: ['consumergroup', 'topic'],
    tell: ({ withoutCommit }) => withoutCommit.map(({ labels, of }) => ({ labels, value: of })),
  },
  {
    name: 'tidelog_metrics_series_max',
    type: 'gauge',
    help: 'The maximum number of per-group and per-partition series (tidelog.metrics.series.max).',
    tell: ({ seriesMax }) => seriesMax,
  },
  {
    name: 'tidelog_metrics_left_out',
    type: 'gauge',
    help: 'Partitions, groups, committed offsets and queues whose series are omitted because of that limit.',
    labels: ['what'],
    tell: ({ leftOut }) => Object.entries(leftOut).map(([what, value]): Sample => ({ labels: { what }, value })),
  },

  // Queues.
  ...queueMetrics,

  // Tenants.
  ofTenant(
    'tidelog_tenant_partitions',
    "Partitions of a tenant's topics, in the whole cluster.",
    ({ partitions }) => partitions,
  ),
  ofTenant(
    'tidelog_tenant_stored_bytes',
    "Bytes of a tenant's sealed segments before replication, in the whole cluster.",
    ({ bytes }) => bytes,
  ),
  ofTenant(
    'tidelog_tenant_connections',
    "Connections of a tenant's clients to this node.",
    (_, { connections }) => connections,
  ),
  ofTenant(
    'tidelog_tenant_refused_connections_total',
    "Connections that this node refused because of a tenant's limit.",
    (_, { refusedConnections }) => refusedConnections,
  ),
  ofTenant(
    'tidelog_tenant_produced_bytes_total',
    "Bytes that a tenant's clients produced through this node.",
    (_, { produceRate }) => produceRate.bytes,
  ),
  ofTenant(
    'tidelog_tenant_consumed_bytes_total',
    "Bytes that a tenant's clients consumed through this node.",
    (_, { consumeRate }) => consumeRate.bytes,
  ),
  {
    name: 'tidelog_tenant_limit',
    type: 'gauge',
    help: "A tenant's limits: partitions, bytes, produceRate, consumeRate and connections. One that is not set has no series.",
    labels: ['tenant', 'limit'],
    tell: ({ subject }) =>
      [...subject.engine().security.state.tenants.byName.values()].flatMap(({ name: tenant, limits }) =>
        listLimits(limits).map(({ name: limit, value }) => ({ labels: { tenant, limit }, value })),
      ),
  },

  // The clock.
  {
    name: 'tidelog_clock_skew_seconds',
    type: 'gauge',
    help: 'How far this node’s clock is ahead of the cluster’s time; negative if it is behind, 0 on a standalone node.',
    tell: ({ subject }) => Math.round(subject.engine().clusterClock?.skew.ownMs ?? 0) / 1000,
  },
  {
    name: 'tidelog_clock_trusted',
    type: 'gauge',
    help: '0 while this node deletes nothing by age, because no majority of the nodes confirms its clock.',
    tell: ({ subject }) => Number((subject.engine().clusterClock?.trust() ?? 'full') === 'full'),
  },

  // The process.
  {
    name: 'tidelog_event_loop_delay_seconds',
    type: 'histogram',
    help: 'Event loop delay, sampled twenty times per second, or twice per second on an idle node.',
    tell: ({ subject }) => subject.loopDelayMs,
  },
  {
    name: 'process_cpu_seconds_total',
    type: 'counter',
    help: 'CPU time of the process, user and system.',
    tell: () => (process.cpuUsage().user + process.cpuUsage().system) / 1e6,
  },
  {
    name: 'process_resident_memory_bytes',
    type: 'gauge',
    help: 'Resident memory of the process.',
    tell: () => process.memoryUsage.rss(),
  },
  {
    name: 'process_start_time_seconds',
    type: 'gauge',
    help: 'When the node was started, in seconds since 1970.',
    tell: ({ subject }) => subject.startedAtMs / 1000,
  },
  {
    name: 'nodejs_heap_used_bytes',
    type: 'gauge',
    help: "Bytes of JavaScript's heap in use.",
    tell: () => process.memoryUsage().heapUsed,
  },
]

type Partition = Topic['partitions'][number]

function ofTenant(name: string, help: string, figureOf: (usage: TenantUsage, traffic: Traffic) => number): Metric {
  const tell = ({ subject }: Snapshot) => {
    const { tenants } = subject.engine().security.state
    return [...tenants.byName.values()].map(tenant => ({
      labels: { tenant: tenant.name },
      value: figureOf(tenants.usageOf(tenant.name), subject.broker().tenantTraffic.of(tenant)),
    }))
  }
  return { name, type: name.endsWith('_total') ? 'counter' : 'gauge', help, labels: ['tenant'], tell }
}

function countBy(labelTexts: readonly string[]): Sample[] {
  return Array.from(
    Map.groupBy(labelTexts, labels => labels),
    ([labels, { length }]) => ({ labels, value: length }),
  )
}

function byTopic({ topics }: Snapshot, figureOf: (partition: Partition) => number): Sample[] {
  return topics.map(({ name, partitions }) => ({
    labels: { topic: name },
    value: partitions.reduce((sum, partition) => sum + figureOf(partition), 0),
  }))
}
