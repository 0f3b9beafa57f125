/** Metrics of linked topics. Each node reports the partitions that it leads, by topic. */
import { type LinkSummary, linkSummaryOf } from '../../services/links/summary.ts'
import type { Metric } from './metric.ts'

function ofTopic(name: string, help: string, figureOf: (link: LinkSummary) => number | null): Metric {
  return {
    name,
    type: 'gauge',
    help,
    labels: ['topic'],
    *tell({ subject }) {
      for (const topic of subject.broker().links.led()) {
        const value = figureOf(linkSummaryOf(topic))
        if (value !== null) yield { labels: { topic: topic.name }, value }
      }
    },
  }
}

export const linkMetrics: readonly Metric[] = [
  ofTopic(
    'tidelog_link_lag_records',
    "Offsets that the source of a linked topic had beyond this node's partitions when a copier last reported. Missing until one has.",
    ({ lag }) => lag,
  ),
  ofTopic(
    'tidelog_link_last_copy_age_seconds',
    "The longest time since one of this node's partitions of a linked topic got records, or was found complete. It starts at 0 with a new leader.",
    ({ silentMs }) => (silentMs === null ? null : silentMs / 1000),
  ),
  ofTopic(
    'tidelog_link_stopped_partitions',
    "This node's partitions of a linked topic that a copier has stopped, for example because the source has lost records.",
    ({ stopped }) => stopped.length,
  ),
]
