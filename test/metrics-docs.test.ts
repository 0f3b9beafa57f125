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
While a partition of \`__consumer_offsets\` has no leader, its groups and queues have no series, and are not counted in \`tidelog_groups\`.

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

function page(): string {
  return [
    intro,
    '## Node metrics\n',
    table(nodeMetrics),
    '## Metrics compatible with kafka_exporter\n',
    'Dashboards and alerts made for [kafka_exporter](https://github.com/danielqsj/kafka_exporter) work unchanged.\n',
    table(exporterMetrics),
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
