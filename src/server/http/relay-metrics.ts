/** Metrics of the traffic that a node forwards to other nodes. */
import type { Metric } from './metric.ts'

export const relayMetrics: readonly Metric[] = [
  {
    name: 'tidelog_forwarded_batches_total',
    type: 'counter',
    help: "Record batches of this node's clients that it forwarded to the partition's leader, and that the leader appended.",
    tell: ({ subject }) => subject.broker().relay?.forwardedBatches ?? 0,
  },
  {
    name: 'tidelog_zone_sent_bytes_total',
    type: 'counter',
    help: 'Bytes of relayed produce and fetch traffic that this node sent to another zone, through the object store (store) or directly (network).',
    labels: ['zone', 'via'],
    tell: ({ subject }) =>
      [...(subject.broker().relay?.sentBytes ?? [])].flatMap(([zone, sent]) =>
        Object.entries(sent).map(([via, value]) => ({ labels: { zone, via }, value })),
      ),
  },
]
