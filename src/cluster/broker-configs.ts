/**
 * Dynamic broker configs in the metadata: the cluster-wide defaults and per-node overrides. The metadata state machine
 * only stores the values as text. The node that proposed a value has validated it, and `config/dynamic-configs.ts`
 * interprets it.
 */
import type { NodeId } from '../base/ids.ts'
import type { PartitionId } from '../chain/segment.ts'
import type { CommandOf } from './commands.ts'
import { done, type Outcome, refused } from './outcome.ts'
import type { TopicCatalog } from './state/topics.ts'

type Configs = ReadonlyMap<string, string>

/** The scope of the cluster-wide defaults. Any other scope is a node's id. */
export const clusterWide = -1

/** Never changed in place, so a reader detects a change by comparing object identity. */
export interface StoredBrokerConfigs {
  /**
   * One version covers the cluster-wide defaults and all nodes' overrides, because a change to one is validated against
   * the others.
   */
  readonly version: number
  /** The configs by node id, or `clusterWide` for the defaults. A key without configs is left out. */
  readonly scopes: ReadonlyMap<number, Configs>
}

export interface HasBrokerConfigs {
  brokerConfigs: StoredBrokerConfigs
}

export const noBrokerConfigs: StoredBrokerConfigs = { version: 0, scopes: new Map() }

export function configureBrokers(
  metadata: HasBrokerConfigs,
  { scope, version, configs }: CommandOf<'configureBrokers'>,
): Outcome {
  const before = metadata.brokerConfigs
  if (version !== before.version) return refused('STALE', `the broker configs are at version ${before.version}`)
  if (scope < clusterWide) return refused('INVALID', `there is no node ${scope}`)
  metadata.brokerConfigs = withScope(before, scope, new Map(configs.map(({ name, value }) => [name, value])))
  return done()
}

/**
 * Returns the next version of the broker configs, in which the configs of `scope` (a node id, or `clusterWide`) are
 * replaced.
 */
export function withScope(before: StoredBrokerConfigs, scope: number, configs: Configs): StoredBrokerConfigs {
  const scopes = new Map(before.scopes)
  if (configs.size === 0) scopes.delete(scope)
  else scopes.set(scope, configs)
  return { version: before.version + 1, scopes }
}

// ── replication throttles

/**
 * Kafka's two sides of a replication throttle: the `leader` sends a segment's bytes, and the `follower` receives them.
 */
export type ThrottleSide = 'leader' | 'follower'

const rateConfigs = {
  leader: 'leader.replication.throttled.rate',
  follower: 'follower.replication.throttled.rate',
} as const

/** The limit in bytes per second for all throttled replicas of a node together. Infinite if no rate is set. */
export function throttleRate({ scopes }: StoredBrokerConfigs, side: ThrottleSide, nodeId: NodeId): number {
  const name = rateConfigs[side]
  return Number(scopes.get(nodeId)?.get(name) ?? scopes.get(clusterWide)?.get(name) ?? Number.POSITIVE_INFINITY)
}

/**
 * The node's throttle rate if the topic config lists the node's replica of this partition as throttled; otherwise
 * infinite.
 */
export function replicaThrottle(
  { brokerConfigs, topics }: HasBrokerConfigs & Pick<TopicCatalog, 'topics'>,
  side: ThrottleSide,
  nodeId: NodeId,
  { topicId, index }: PartitionId,
): number {
  const rate = throttleRate(brokerConfigs, side, nodeId)
  const configs = topics.get(topicId)?.configs
  if (rate === Number.POSITIVE_INFINITY || configs === undefined) return Number.POSITIVE_INFINITY
  const listed = throttledReplicas(configs)[side]
  return listed.has('*') || listed.has(`${index}:${nodeId}`) ? rate : Number.POSITIVE_INFINITY
}

type ThrottledReplicas = Readonly<Record<ThrottleSide, ReadonlySet<string>>>
/**
 * Caches each topic's parsed lists of throttled replicas, which can have thousands of items and are consulted for every
 * chunk that is copied.
 */
const parsedLists = new WeakMap<Configs, ThrottledReplicas>()

function throttledReplicas(configs: Configs): ThrottledReplicas {
  const listOf = (side: ThrottleSide) => {
    const items = configs.get(`${side}.replication.throttled.replicas`)?.split(',') ?? []
    return new Set(items.map(item => item.trim().replace(/\d+/g, digits => String(Number(digits)))))
  }
  const lists = parsedLists.get(configs) ?? { leader: listOf('leader'), follower: listOf('follower') }
  parsedLists.set(configs, lists)
  return lists
}

// ── the pause of retention after a restore (decision 22)

export const pausedUntilConfig = 'tidelog.retention.paused.until.ms'
/** Stays when the pause ends, so that `tidelog backup` can tell which backups are from before a restore. */
const restoredAtConfig = 'tidelog.restored.at.ms'
const pauseMs = 24 * 3_600_000

const clusterConfigs = ({ brokerConfigs }: HasBrokerConfigs) => brokerConfigs.scopes.get(clusterWide)

/** 0 if no restore is recorded. */
export const lastRestoreMs = (metadata: HasBrokerConfigs): number =>
  Number(clusterConfigs(metadata)?.get(restoredAtConfig) ?? 0)

export const pausedUntilMs = (metadata: HasBrokerConfigs): number =>
  Number(clusterConfigs(metadata)?.get(pausedUntilConfig) ?? 0)

/** The cluster-wide configs of a cluster that is restored now. A longer pause that an operator has set stays. */
export const configsAfterRestore = (metadata: HasBrokerConfigs, nowMs: number): Map<string, string> =>
  new Map(clusterConfigs(metadata))
    .set(restoredAtConfig, `${Math.floor(nowMs)}`)
    .set(pausedUntilConfig, `${Math.max(Math.floor(nowMs) + pauseMs, pausedUntilMs(metadata))}`)

export function configsWithoutPause(metadata: HasBrokerConfigs): Map<string, string> {
  const configs = new Map(clusterConfigs(metadata))
  configs.delete(pausedUntilConfig)
  return configs
}
