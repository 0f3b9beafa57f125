/** Metrics of queues. A partition whose counts are not known has no series. */

import type { QueueCounters } from '../../broker/queues/queue-driver.ts'
import type { QueueCounts } from '../../services/queues/model/api.ts'
import type { Metric } from './metric.ts'

function ofPartition(name: string, help: string, figureOf: (counts: QueueCounts) => number | null): Metric {
  return {
    name,
    type: 'gauge',
    help,
    labels: ['group', 'topic', 'partition'],
    *tell({ queues }) {
      for (const { labels, of } of queues.partitions) {
        const value = figureOf(of)
        if (value !== null) yield { labels, value }
      }
    },
  }
}

function ofGroup(name: string, help: string, figureOf: (activity: QueueCounters) => number): Metric {
  return {
    name,
    type: 'counter',
    help,
    labels: ['group'],
    tell: ({ queues }) => queues.activity.map(([group, of]) => ({ labels: { group }, value: figureOf(of) })),
  }
}

export const queueMetrics: readonly Metric[] = [
  ofPartition(
    'tidelog_queue_ready_records',
    'Records of a queue that a worker can take, including those that the queue has not read yet.',
    ({ ready }) => ready,
  ),
  ofPartition('tidelog_queue_locked_records', 'Records that a worker has taken.', ({ locked }) => locked),
  ofPartition('tidelog_queue_delayed_records', 'Records that wait for a delay or backoff.', ({ delayed }) => delayed),
  ofPartition(
    'tidelog_queue_blocked_records',
    'Records that wait for another record with the same key.',
    ({ blocked }) => blocked,
  ),
  ofPartition(
    'tidelog_queue_dead_records',
    'Records that were rejected or ran out of attempts, and were not retried since.',
    ({ dead }) => dead,
  ),
  ofPartition(
    'tidelog_queue_expired_records',
    'Records that retention deleted before they were finished.',
    ({ expired }) => expired,
  ),
  ofPartition(
    'tidelog_queue_oldest_age_seconds',
    'The age of the first record that is ready or locked, by its timestamp; 0 if there is none.',
    ({ oldestAgeMs }) => (oldestAgeMs === null ? null : oldestAgeMs / 1000),
  ),
  ofPartition(
    'tidelog_queue_stuck_dead_letters',
    'Dead letters that wait because the last attempt to write them failed.',
    ({ deadLetterProblem, deadLettersWaiting }) => (deadLetterProblem === null ? 0 : deadLettersWaiting),
  ),
  {
    name: 'tidelog_queue_unknown_partitions',
    type: 'gauge',
    help: 'Partitions of a queue whose counts are missing from this scrape.',
    labels: ['group'],
    tell: ({ queues }) => Array.from(queues.unknown, ([group, value]) => ({ labels: { group }, value })),
  },
  ofGroup(
    'tidelog_queue_deliveries_total',
    'Records that this node gave to workers, including repeated deliveries.',
    ({ deliveries }) => deliveries,
  ),
  {
    name: 'tidelog_queue_acknowledgements_total',
    type: 'counter',
    help: 'Records that workers acknowledged at this node, by type: accept, release, reject or renew.',
    labels: ['group', 'type'],
    tell: ({ queues }) =>
      queues.activity.flatMap(([group, { acknowledgements }]) =>
        Object.entries(acknowledgements).map(([type, value]) => ({ labels: { group, type }, value })),
      ),
  },
  ofGroup(
    'tidelog_queue_bad_delay_headers_total',
    'Records whose tidelog-deliver-after header was not a number. They are delivered at once.',
    ({ badDelayHeaders }) => badDelayHeaders,
  ),
  {
    name: 'tidelog_queue_loaded_partitions',
    type: 'gauge',
    help: 'Partitions whose queue state this node has in memory as their leader, counted once for each group.',
    tell: ({ subject }) => subject.broker().queues.loaded.size,
  },
  {
    name: 'tidelog_queue_memory_bytes',
    type: 'gauge',
    help: 'Memory of that state.',
    tell: ({ subject }) => subject.broker().queues.loaded.memoryBytes,
  },
  {
    name: 'tidelog_queue_memory_bytes_max',
    type: 'gauge',
    help: 'The limit of tidelog_queue_memory_bytes. Beyond it, queues deliver no new records.',
    tell: ({ subject }) => subject.broker().queues.loaded.memoryBytesMax,
  },
  {
    name: 'tidelog_share_sessions',
    type: 'gauge',
    help: 'Open sessions of Kafka share consumers.',
    tell: ({ subject }) => subject.broker().queues.shareSessions.size,
  },
]
