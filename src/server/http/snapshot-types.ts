/** The snapshot from which all metrics are written. */

import type { Activity } from '../../broker/activity/activity.ts'
import type { GroupOffset, GroupView } from '../../broker/gateway/group-view.ts'
import type { QueueCounts } from '../../broker/queues/api.ts'
import type { QueueActivity } from '../../broker/queues/led-queue.ts'
import type { StorePrices } from '../../config/store-prices.ts'
import type { ListedGroup } from '../../coordinator/groups/model/requests.ts'
import type { Topic, Traffic } from '../../engine/api/storage.ts'
import type { DisklessFigures } from '../../engine/diskless/diskless.ts'
import type { ClusterView } from '../../engine/health/cluster-view.ts'
import type { Archive } from '../../engine/tiering/tiering.ts'
import type { Subject } from './subject.ts'

export interface QueueSnapshot {
  readonly partitions: readonly { readonly labels: string; readonly of: QueueCounts }[]
  /** By group: its partitions without counts. */
  readonly unknown: ReadonlyMap<string, number>
  readonly activity: readonly (readonly [groupId: string, QueueActivity])[]
  /** Groups whose series did not fit. */
  readonly leftOut: number
  readonly lines: number
}

/** What one of thousands is called, written once for all metrics that have it. */
export interface Series<T> {
  readonly labels: string
  readonly of: T
}

export interface Snapshot {
  readonly subject: Subject
  readonly requests: ReturnType<Subject['broker']>['requests']
  readonly figures: ReturnType<ReturnType<Subject['engine']>['figures']>
  readonly nodeId: number
  readonly cluster: ClusterView
  readonly disk: { readonly totalBytes: number; readonly usableBytes: number }
  /** All topics; those in `topics` have series of their own. */
  readonly topicCount: number
  readonly partitionCount: number
  readonly storedBytes: number
  /** Null without an object store. */
  readonly archive: Archive | null
  readonly storeUse: Activity['storeUse']
  readonly diskless: DisklessFigures | null
  /** Over all partitions that this node tells of. */
  readonly archived: Archived | null
  readonly storePrices: StorePrices
  readonly topics: readonly ToldTopic[]
  readonly partitions: readonly Series<Topic['partitions'][number]>[]
  readonly offsets: readonly Series<GroupOffset>[]
  /** All that this node coordinates; those in `groups` have series of their own. */
  readonly listed: readonly ListedGroup[]
  readonly queues: QueueSnapshot
  readonly groups: readonly GroupView[]
  readonly seriesMax: number
  readonly leftOut: {
    readonly partitions: number
    readonly groups: number
    readonly offsets: number
    readonly queues: number
  }
}

export interface Archived {
  readonly bytes: number
  readonly waitingBytes: number
  readonly waitingSeconds: number
}

/** A topic with those of its partitions that this node tells of; `count` is how many it has, null where another node says so. */
export interface ToldTopic extends Pick<Topic, 'name' | 'internal' | 'partitions'> {
  readonly count: number | null
  /** What went through this node, whoever leads now: a counter that fell and rose with the lead would show traffic that never was. */
  readonly traffic: Traffic
}
