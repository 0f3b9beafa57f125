/** Metrics of the traffic that relays cause between zones. */
import type { Metric } from './metric.ts'

export const zoneMetrics: readonly Metric[] = [
  {
    name: 'tidelog_zone_sent_bytes_total',
    type: 'counter',
    help: 'Bytes of relayed produce and fetch traffic that this node sent to another zone, through the object store (store) or directly (network).',
    labels: ['zone', 'via'],
    tell: ({ subject }) =>
      [...(subject.broker().zones?.sentBytes ?? [])].flatMap(([zone, sent]) =>
        Object.entries(sent).map(([via, value]) => ({ labels: { zone, via }, value })),
      ),
  },
]
