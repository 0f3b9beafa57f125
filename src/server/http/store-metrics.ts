/**
 * Metrics of the object store: requests, stored bytes and the upload backlog. They have no series if there is no store.
 */

import { storageDollars } from '../../config/store-prices.ts'
import type { StoreUse } from '../../engine/tiering/request-limiter.ts'
import { placesOf } from '../../engine/tiering/tiered-bytes.ts'
import type { Tiering } from '../../engine/tiering/tiering.ts'
import type { Metric, Sample } from './metric.ts'
import type { Snapshot } from './snapshot-types.ts'

export const storeMetrics: readonly Metric[] = [
  {
    name: 'tidelog_store_up',
    type: 'gauge',
    help: '0 if the object store has not responded for a minute.',
    tell: of(({ store }) => Number(store.isUp)),
  },
  {
    name: 'tidelog_store_requests_total',
    type: 'counter',
    help: 'Requests to the object store, by purpose.',
    labels: ['op', 'why'],
    tell: ({ tiering }) => counted(tiering?.store.requests, (op, why) => ({ op, why })),
  },
  {
    name: 'tidelog_topic_store_requests_total',
    type: 'counter',
    help: 'Requests to the object store for a topic’s records.',
    labels: ['op', 'topic'],
    tell: ({ tiering, topics }) => {
      const names = new Map(topics.map(({ partitions, name }) => [partitions[0]?.topicId, name]))
      return [...(tiering?.store.topicRequests ?? [])].flatMap(([op, byTopic]) =>
        [...byTopic].flatMap(([id, value]) => {
          const topic = names.get(id)
          return topic === undefined ? [] : [{ labels: { op, topic }, value }]
        }),
      )
    },
  },
  {
    name: 'tidelog_store_recent_seconds',
    type: 'gauge',
    help: 'The time that the recent figures cover, at most 15 minutes. tidelog store cost extrapolates them.',
    tell: ({ storeUse }) => (storeUse === null ? [] : storeUse.measuredMs / 1000),
  },
  {
    name: 'tidelog_store_recent_produced_bytes',
    type: 'gauge',
    help: 'Bytes of record batches recently appended to all topics.',
    tell: ({ storeUse }) => storeUse?.producedBytes ?? [],
  },
  {
    name: 'tidelog_store_recent_requests',
    type: 'gauge',
    help: 'Recent requests to the object store, by purpose.',
    labels: ['op', 'why'],
    tell: ({ storeUse }) =>
      storeUse?.requests.map(({ operation: op, purpose: why, count }) => ({ labels: { op, why }, value: count })) ?? [],
  },
  {
    name: 'tidelog_topic_store_recent_requests',
    type: 'gauge',
    help: 'Recent requests to the object store for a topic’s records.',
    labels: ['op', 'topic'],
    tell: ({ storeUse, topics }) => {
      const names = new Map(topics.map(({ partitions, name }) => [partitions[0]?.topicId, name]))
      return (storeUse?.topicRequests ?? []).flatMap(({ operation: op, topicId, count }) => {
        const topic = names.get(topicId)
        return topic === undefined ? [] : [{ labels: { op, topic }, value: count }]
      })
    },
  },
  {
    name: 'tidelog_store_errors_total',
    type: 'counter',
    help: 'Failed requests to the object store.',
    labels: ['op', 'error'],
    tell: ({ tiering }) => counted(tiering?.store.errors, (op, error) => ({ op, error })),
  },
  {
    name: 'tidelog_store_failed_deletes_total',
    type: 'counter',
    help: 'Objects that the object store refused to delete, counted at each attempt.',
    tell: of(({ store }) => store.failedDeletes),
  },
  {
    name: 'tidelog_store_credentials_expiring',
    type: 'gauge',
    help: '1 when the renewal of the credentials for the object store fails, or a token that only a restart replaces is near its end.',
    tell: of(({ storeNotes }) => Number(storeNotes.areCredentialsExpiring)),
  },
  {
    name: 'tidelog_store_versioned',
    type: 'gauge',
    help: '1 when the bucket keeps deleted objects as noncurrent versions.',
    tell: of(({ store }) => Number(store.keepsVersions)),
  },
  {
    name: 'tidelog_store_request_seconds',
    type: 'histogram',
    help: 'Latency of successful requests to the object store.',
    labels: ['op'],
    tell: ({ tiering }) => Array.from(tiering?.store.requestMs ?? [], ([op, ms]) => ({ labels: { op }, ms })),
  },
  {
    name: 'tidelog_store_sent_bytes_total',
    type: 'counter',
    help: 'Bytes uploaded to the object store.',
    tell: of(({ store }) => store.sentBytes),
  },
  {
    name: 'tidelog_store_received_bytes_total',
    type: 'counter',
    help: 'Bytes read from the object store.',
    tell: of(({ store }) => store.receivedBytes),
  },
  {
    name: 'tidelog_store_dollars_total',
    type: 'counter',
    help: 'The cost of the object store at tidelog.store.prices: requests by purpose, and storage. Network traffic is not included.',
    labels: ['what'],
    tell: ({ tiering, storePrices }) => {
      if (tiering === null) return []
      const { requests, byteDays } = tiering.store
      const dollars = new Map<StoreUse | 'room', number>([['room', storageDollars(storePrices, byteDays)]])
      for (const [operation, byUse] of requests) {
        const price = storePrices.request[operation]
        for (const [use, count] of byUse) dollars.set(use, (dollars.get(use) ?? 0) + count * price)
      }
      return Array.from(dollars, ([what, value]) => ({ labels: { what }, value }))
    },
  },
  {
    name: 'tidelog_store_unacknowledged_bytes',
    type: 'gauge',
    help: 'Bytes of topics with tidelog.flush=store that wait for the object store.',
    tell: ({ diskless }) => diskless?.waitingBytes ?? [],
  },
  {
    name: 'tidelog_store_journal_bytes',
    type: 'gauge',
    help: 'Bytes of this node’s journal in the object store that a takeover would read.',
    tell: ({ diskless }) => diskless?.journalBytes ?? [],
  },
  {
    name: 'tidelog_store_cache_bytes',
    type: 'gauge',
    help: 'Bytes of topics with tidelog.flush=store on this node’s disk.',
    tell: ({ diskless }) => diskless?.cacheBytes ?? [],
  },
  {
    name: 'tidelog_store_closed_journals',
    type: 'gauge',
    help: 'Journals in the object store that wait for a takeover. Their partitions have no leader.',
    tell: ({ diskless }) => diskless?.closedJournals ?? [],
  },
  {
    name: 'tidelog_store_takeovers_total',
    type: 'counter',
    help: 'Journals that this node has taken over.',
    tell: ({ diskless }) => diskless?.takeovers ?? [],
  },
  {
    name: 'tidelog_archive_lag_bytes',
    type: 'gauge',
    help: 'Bytes of topics with remote.storage.enable that are not uploaded yet, including open segments.',
    tell: ({ tieringTotals }) => (tieringTotals === null ? [] : tieringTotals.waitingBytes),
  },
  {
    name: 'tidelog_archive_lag_seconds',
    type: 'gauge',
    help: 'The age of the oldest segment with bytes that are not uploaded yet; 0 if there is none.',
    tell: ({ tieringTotals }) => (tieringTotals === null ? [] : tieringTotals.waitingSeconds),
  },
  {
    name: 'tidelog_archived_bytes',
    type: 'gauge',
    help: 'Bytes of records in the object store.',
    tell: ({ tieringTotals }) => (tieringTotals === null ? [] : tieringTotals.bytes),
  },
  {
    name: 'tidelog_topic_archived_bytes',
    type: 'gauge',
    help: 'Bytes of a topic in the object store.',
    labels: ['topic'],
    tell: ({ tiering, topics }) =>
      tiering === null
        ? []
        : topics.map(({ name, partitions }) => ({
            labels: { topic: name },
            value: partitions.reduce((sum, partition) => sum + tiering.shareOf(partition).uploadedBytes, 0),
          })),
  },
  {
    name: 'tidelog_topic_segments',
    type: 'gauge',
    help: 'Segments of a topic by location: only on disk (disk), only in the object store (store), or both.',
    labels: ['topic', 'place'],
    tell: ({ tiering, topics }) =>
      tiering === null
        ? []
        : topics.flatMap(({ name: topic, partitions }) => {
            const { metadata } = tiering.deps.node()
            const all = partitions.flatMap(partition => metadata.partition(partition) ?? []).map(placesOf)
            return (['disk', 'both', 'store'] as const).map(place => ({
              labels: { topic, place },
              value: all.reduce((sum, places) => sum + places[place], 0),
            }))
          }),
  },
  {
    name: 'tidelog_store_condemned',
    type: 'gauge',
    help: 'Objects and whole prefixes that await deletion from the object store. In a cluster, the controller reports them.',
    tell: of(({ deps }) => (deps.node().isLeader ? deps.node().metadata.condemned.size : 0)),
  },
  {
    name: 'tidelog_store_orphans',
    type: 'gauge',
    help: 'Orphaned objects in the object store, as of the last sweep. They are deleted once they are old enough.',
    tell: of(({ sweeper }) => sweeper.figures.orphans),
  },
  {
    name: 'tidelog_block_cache_hits_total',
    type: 'counter',
    help: 'Blocks of the object store that were served from the cache.',
    tell: of(({ reader }) => reader.counts.hits),
  },
  {
    name: 'tidelog_block_cache_misses_total',
    type: 'counter',
    help: 'Blocks that were read from the object store while a reader waited.',
    tell: of(({ reader }) => reader.counts.misses),
  },
  {
    name: 'tidelog_block_cache_bytes',
    type: 'gauge',
    help: 'Bytes in the cache for data read from the object store (limit: tidelog.block.cache.bytes).',
    tell: of(({ reader }) => reader.bytes),
  },
]

function of(figure: (tiering: Tiering) => number): (snapshot: Snapshot) => Iterable<Sample> | number {
  return ({ tiering }) => (tiering === null ? [] : figure(tiering))
}

function counted<Op, Key>(
  counts: ReadonlyMap<Op, ReadonlyMap<Key, number>> | undefined,
  labelsOf: (op: Op, key: Key) => Readonly<Record<string, string | number>>,
): Sample[] {
  return [...(counts ?? [])].flatMap(([op, byKey]) =>
    Array.from(byKey, ([key, value]) => ({ labels: labelsOf(op, key), value })),
  )
}
