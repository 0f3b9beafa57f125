/** The snapshot from which all metrics are written. */

import type { QueueCounters } from '../../broker/queues/queue-driver.ts'
import type { StorePrices } from '../../config/store-prices.ts'
import type { ListedGroup } from '../../coordinator/groups/model/requests.ts'
import type { Topic, Traffic } from '../../engine/api/storage.ts'
import type { DisklessFigures } from '../../engine/diskless/diskless.ts'
import type { ClusterView } from '../../engine/health/cluster-view.ts'
import type { Tiering } from '../../engine/tiering/tiering.ts'
import type { ClusterMetricsCollector } from '../../services/activity/activity.ts'
import type { GroupOffset, GroupView } from '../../services/gateway/group-view.ts'
import type { QueueCounts } from '../../services/queues/model/api.ts'
import type { NodeAccess } from './subject.ts'

export interface QueueSnapshot {
  readonly partitions: readonly { readonly labels: string; readonly of: QueueCounts }[]
  /** For each group, the number of partitions whose counts are unknown. */
  readonly unknown: ReadonlyMap<string, number>
  readonly activity: readonly (readonly [groupId: string, QueueCounters])[]
  /** The number of groups omitted because of the series limit. */
  readonly leftOut: number
  readonly lines: number
}

/**
 * A partition or a committed offset with its Prometheus labels, which are formatted once and shared by all its metrics.
 */
export interface Series<T> {
  readonly labels: string
  readonly of: T
}

export interface Snapshot {
  readonly subject: NodeAccess
  readonly requests: ReturnType<NodeAccess['broker']>['requests']
  readonly figures: ReturnType<ReturnType<NodeAccess['engine']>['figures']>
  readonly nodeId: number
  readonly cluster: ClusterView
  /** The number of brokers that are up. Null if another node reports it. */
  readonly brokers: number | null
  readonly disk: { readonly totalBytes: number; readonly usableBytes: number } | null
  /** The number of all topics. Only the topics in `topics` have their own metric series. */
  readonly topicCount: number
  readonly partitionCount: number
  readonly storedBytes: number
  /** Null without an object store. */
  readonly tiering: Tiering | null
  readonly storeUse: ClusterMetricsCollector['storeUse']
  readonly diskless: DisklessFigures | null
  /** Tiered storage totals over all partitions that this node reports. */
  readonly tieringTotals: TieringTotals | null
  readonly storePrices: StorePrices
  readonly topics: readonly ReportedTopic[]
  readonly partitions: readonly Series<Topic['partitions'][number]>[]
  readonly offsets: readonly Series<GroupOffset>[]
  /** All groups that this node coordinates. Only those in `groups` have their own series. */
  readonly listed: readonly ListedGroup[]
  readonly queues: QueueSnapshot
  readonly groups: readonly GroupView[]
  /** For each group and topic, the records in partitions without a committed offset, if there are any. */
  readonly withoutCommit: readonly Series<number>[]
  readonly seriesMax: number
  readonly leftOut: {
    readonly partitions: number
    readonly groups: number
    readonly offsets: number
    readonly queues: number
  }
}

export interface TieringTotals {
  readonly bytes: number
  readonly waitingBytes: number
  readonly waitingSeconds: number
}

/**
 * A topic with the partitions that this node reports. `count` is the topic's total number of partitions, or null if
 * another node reports that.
 */
export interface ReportedTopic extends Pick<Topic, 'name' | 'internal' | 'partitions'> {
  readonly count: number | null
  /**
   * The topic's traffic through this node, including partitions that the node no longer leads. Otherwise the counter
   * would fall and rise with leadership, and show traffic that never happened.
   */
  readonly traffic: Traffic
}
