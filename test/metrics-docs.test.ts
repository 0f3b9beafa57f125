/** docs/metrics.md is written by this test: with `REWRITE=1` from the tables of metrics as they are, else compared with them. */
import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { exporterMetrics } from '../src/server/http/exporter-metrics.ts'
import type { Metric } from '../src/server/http/metric.ts'
import { nodeMetrics } from '../src/server/http/node-metrics.ts'
import { countMsMax, queueLines } from '../src/server/http/queue-snapshot.ts'
import { linesOfOne, lookupsMax } from '../src/server/http/snapshot.ts'
import { root } from './support/source.ts'

const { REWRITE } = process.env
const path = join(root, 'docs', 'metrics.md')

const intro = `# Metrics

Start the broker with [\`--metrics-port 9404\`](http.md#a-port-for-metrics), and have Prometheus scrape that port:

\`\`\`yaml
scrape_configs:
  - job_name: tidelog
    static_configs:
      - targets: ["localhost:9404"]
\`\`\`

If the cluster has users, add \`basic_auth\` for a user with Describe on the cluster. [Operations](operations.md#monitoring-and-alerts) has alerts and a dashboard.
The HTTP port serves \`/metrics\` too, but it also serves records and changes, so do not publish it for monitoring.

The target must be an [allowed host name](http.md#safety) or an IP address. The broker caches the page for two seconds, and compresses it if the client asks.

## Limit the number of series

Every topic and consumer group has its own series, up to a total of \`tidelog.metrics.series.max\` (200,000; also exported as
\`tidelog_metrics_series_max\`). A partition needs about ${linesOfOne.partition} series, and each committed offset of a group needs ${linesOfOne.offset}.
A queue needs ${queueLines.partition} for each partition.
Groups come first, then queues, then topics, in order of name. A topic is included completely or not at all. \`tidelog_metrics_left_out\` counts what is
omitted: alert on it. Metrics without labels always cover all topics and groups.

To select groups and topics, set \`tidelog.metrics.groups\` and \`tidelog.metrics.topics\`: \`--set 'tidelog.metrics.groups=billing,checkout-*'\`.

For \`tidelog_group_lag_seconds\`, one scrape looks up at most ${lookupsMax} records and caches the results. Later scrapes look up the rest.

## Scrape a cluster

Scrape every node. Each node reports the partitions that it leads and the consumer groups that it coordinates, and the controller reports
partitions without a leader. So each series comes from one node at a time, and sums over all nodes are correct.
The exceptions are \`tidelog_cluster_*\` and a [tenant's](tenants.md) partitions, stored bytes and limits: every node reports these for the whole cluster, so take their maximum.

## Unknown values

An unknown value has no series, and neither has a sum with an unknown part. So an alert on such a value ends during an outage, and [another alert](operations.md#monitoring-and-alerts) fires in its place.

| while | these have no series |
| --- | --- |
| a partition's leader is missing or does not respond | its offsets, each group's lag in it, and that group's \`kafka_consumergroup_lag_sum\` for the topic. \`tidelog_group_unknown_partitions\` counts such partitions |
| a node has no controller | its counts of offline and under-replicated partitions, its missing bytes, and the leaders and replicas of its partitions |
| a partition of \`__consumer_offsets\` has no leader | its groups and queues. \`tidelog_groups\` does not count them |

A sum in PromQL skips missing series. To leave such a sum out, add \`unless on (consumergroup) tidelog_group_unknown_partitions\`.

## Queues

The group's coordinator reports the counts of a [queue](queues.md), also after a restart and while it has no workers. A queue appears once a worker has asked for a record.
The coordinator asks the partition leaders, for at most ${countMsMax / 1000} seconds in a scrape. A partition without a response has no series, and counts in \`tidelog_queue_unknown_partitions\`.
So does an idle partition whose leader uses over half of its memory for queues. The age of a delayed record includes its delay.

Each leader reports the deliveries and acknowledgements that it has served, so sum these counters over the nodes. They start anew when a group's queues return to a node.

## Useful queries

| what | PromQL |
| --- | --- |
| produce latency, 99th percentile | \`histogram_quantile(0.99, rate(tidelog_request_seconds_bucket{api="Produce"}[5m]))\` |
| fsync latency, 99th percentile | \`histogram_quantile(0.99, rate(tidelog_journal_sync_seconds_bucket[5m]))\` |
| consumer lag, in seconds and in records | \`max by (consumergroup) (tidelog_group_lag_seconds)\`, \`sum by (consumergroup) (kafka_consumergroup_lag)\` |
| a queue's backlog, and its age | \`sum by (group) (tidelog_queue_ready_records)\`, \`max by (group) (tidelog_queue_oldest_age_seconds)\` |
| jobs finished per second | \`sum by (group) (rate(tidelog_queue_acknowledgements_total{type="accept"}[5m]))\` |
| cache hit ratio | \`rate(tidelog_cache_hit_bytes_total[5m]) / rate(tidelog_fetched_bytes_total[5m])\` |
| the [backlogs](troubleshooting.md#a-backlog-keeps-growing) of flushing, compaction and repair | \`tidelog_journal_live_bytes\` and \`tidelog_cache_unflushed_bytes\`, \`tidelog_compaction_backlog_bytes\`, \`tidelog_cluster_missing_replica_bytes\` |
| free disk space, as a ratio | \`tidelog_disk_free_bytes / tidelog_disk_total_bytes\` |
`

const fromKafka = `## Alerts and dashboards made for Kafka

One kafka_exporter reports a whole cluster, whereas each node reports its share. So a query works unless it depends on the label \`instance\`:

| query | with tidelog |
| --- | --- |
| a threshold, such as \`kafka_consumergroup_lag > 1000\` or \`kafka_topic_partition_under_replicated_partition > 0\` | works. Its \`for\` starts anew when the series moves to another node; \`max without (instance) (…)\` avoids that |
| \`sum\`, \`min\` or \`max\` by topic or group, also of a \`rate\` or \`delta\` | works. A rate is inexact for one window after a series has moved |
| \`kafka_brokers < 3\` | works. A node that is cut off reports 1, so \`sum(kafka_brokers)\` still counts it. Nodes with only the storage role do not count |
| \`count(kafka_broker_info)\` | counts the nodes that Prometheus reaches |
| arithmetic between a group's series and a partition's | needs \`on (topic, partition)\`, because different nodes report them |
| \`kafka_consumergroup_lag == -1\`, for a partition in which a group has committed nothing | finds nothing, because such a partition has no series |
| \`kafka_topic_partition_in_sync_replica < kafka_topic_partition_replicas\` | works. It also holds for a [diskless topic](diskless.md#diskless-topics-in-an-ordinary-cluster) while a listed node is down, whereas \`…_under_replicated_partition\` stays 0 |
| a filter on one \`instance\`, as in every panel of the dashboard Kafka Exporter Overview (7589) | shows only that node's share. Remove the filter from the panels and from the variable \`topic\` |
| \`kafka_consumergroupzookeeper_lag_zookeeper\` | does not exist |

There are no JMX metrics. These replace the usual alerts on them:

| Kafka's metric | tidelog's metric | alert |
| --- | --- | --- |
| ActiveControllerCount | \`tidelog_cluster_problems{code="NO_QUORUM"}\` | \`TidelogNoController\` |
| ActiveBrokerCount, FencedBrokerCount | \`kafka_brokers\`, \`tidelog_cluster_problems{code="NODE_DOWN"}\` | \`TidelogNodeDown\`, \`TidelogClusterDegraded\` |
| OfflinePartitionsCount | \`tidelog_cluster_offline_partitions\` | \`TidelogPartitionsOffline\` |
| UnderMinIsrPartitionCount | \`tidelog_cluster_under_min_isr_partitions\` | \`TidelogTooFewInSync\` |
| UnderReplicatedPartitions | \`tidelog_cluster_under_replicated_partitions\` | \`TidelogCopiesMissing\` |
| IsrShrinksPerSec | \`tidelog_cluster_slow\` | \`TidelogClusterSlow\` |
| OfflineLogDirectoryCount | \`tidelog_disk_hung\`, \`tidelog_disk_full\`; a node whose disk fails exits | \`TidelogDiskHung\`, \`TidelogDiskFull\`, \`TidelogNodeDown\` |
| UncleanLeaderElectionsPerSec | \`tidelog_cluster_partitions_with_lost_records\` | \`TidelogRecordsLost\` |
| RequestHandlerAvgIdlePercent, NetworkProcessorAvgIdlePercent | \`tidelog_event_loop_delay_seconds\` | \`TidelogOverloaded\` |
| LogFlushRateAndTimeMs | \`tidelog_journal_sync_seconds\` | \`TidelogSyncsSlow\` |
| TotalTimeMs, ErrorsPerSec | \`tidelog_request_seconds\`, \`tidelog_request_errors_total\` | |
| a consumer's records-lag-max | \`kafka_consumergroup_lag\`, \`tidelog_group_lag_seconds\` | \`TidelogConsumersBehind\` |
`

function page(): string {
  return [
    intro,
    '## Node metrics\n',
    table(nodeMetrics),
    '## Metrics compatible with kafka_exporter\n',
    'These have the names and labels of [kafka_exporter](https://github.com/danielqsj/kafka_exporter).\n',
    table(exporterMetrics),
    fromKafka,
  ].join('\n')
}

function table(metrics: readonly Metric[]): string {
  const rows = metrics.map(({ name, type, labels = [], help }) => [
    `\`${name}\``,
    type,
    labels.map(label => `\`${label}\``).join(', '),
    help,
  ])
  const head = ['metric', 'type', 'labels', 'description']
  return `${[head, head.map(() => '---'), ...rows].map(cells => `| ${cells.join(' | ')} |`).join('\n')}\n`
}

describe('docs/metrics.md', () => {
  it('matches the metric tables in the code', () => {
    const expected = page()
    if (REWRITE === '1') writeFileSync(path, expected)
    assert.equal(readFileSync(path, 'utf8'), expected, 'REWRITE=1 writes it anew')
  })

  it('has well-formed metric names, with _total only for counters, and a sentence of help for each', () => {
    for (const { name, type, help } of [...nodeMetrics, ...exporterMetrics]) {
      assert.equal(name.endsWith('_total'), type === 'counter', name)
      assert.match(name, /^[a-z][a-z_]+$/)
      assert.match(help, /^[0-9A-Z'].*\.$/, name)
    }
  })
})
