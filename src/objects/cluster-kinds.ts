/** Describes the clusters that share one object store, so that they can be distinguished. */
import { TidelogError } from '../base/errors.ts'
import { type TopicId, topicIdText } from '../base/ids.ts'
import type { Metadata } from '../cluster/metadata.ts'
import { decodeMetadata } from '../cluster/snapshot.ts'
import { firstEntry, type ObjectStore } from '../io/object-store.ts'
import type { ClusterId } from './keys.ts'
import { isLost } from './lost.ts'
import { listMetadata } from './metadata-folder.ts'
import { listLogAfter, replayLog } from './metadata-log.ts'
import { decodeClusterSnapshot } from './metadata-snapshot.ts'

type Reader = Pick<ObjectStore, 'list' | 'get'>

export interface ClusterKind {
  readonly clusterId: ClusterId
  /** The cluster's newest valid metadata snapshot; null if it has none. */
  readonly snapshot: { readonly key: string; readonly isStateless: boolean } | null
}

export async function kindOf(store: Reader, clusterId: ClusterId): Promise<ClusterKind> {
  const newest = await newestSnapshot(store, clusterId)
  return { clusterId, snapshot: newest && { key: newest.key.key, isStateless: newest.state.isStateless } }
}

/** Returns the cluster's newest valid metadata snapshot, or null if it has none. */
export async function newestSnapshot(store: Reader, clusterId: ClusterId) {
  for (const key of (await listMetadata(store, clusterId)).snapshots.toReversed()) {
    try {
      const { bytes } = await store.get(key.key, { from: 0, length: key.size })
      return { key, state: decodeMetadata(decodeClusterSnapshot(bytes, key.key, clusterId).saved.state) }
    } catch (error) {
      if (!isLost(error)) throw error
    }
  }
  return null
}

/**
 * Returns the newest snapshot with the metadata log applied to it, or null without a snapshot. It stops silently at a
 * missing or corrupt object; a restore reports those.
 */
export async function newestMetadata(store: Reader, clusterId: ClusterId): Promise<Metadata | null> {
  const newest = await newestSnapshot(store, clusterId)
  if (newest === null) return null
  const { key, state } = newest
  await replayLog({ store, warn: () => {} }, clusterId, state, await listLogAfter(store, clusterId, key))
  return state
}

/** The error for a start that finds several clusters in the store and cannot choose among them. */
export async function severalClusters(store: Reader, kinds: readonly ClusterKind[]): Promise<TidelogError> {
  const described = await Promise.all(kinds.map(kind => kindText(store, kind)))
  const example = kinds.find(({ snapshot }) => snapshot !== null) ?? (kinds[0] as ClusterKind)
  return new TidelogError(
    'CONFIG',
    `the store has several clusters (${described.join('; ')}): name one, as in --restore ${nameOf(example.clusterId)}, and keep the other options`,
  )
}

async function kindText(store: Reader, { clusterId, snapshot }: ClusterKind): Promise<string> {
  if (snapshot === null) return `${nameOf(clusterId)}: no valid metadata snapshot`
  const entry = await firstEntry(store, snapshot.key, '')
  const saved = entry === null ? '' : `, last snapshot ${new Date(entry.changedMs).toISOString()}`
  return `${nameOf(clusterId)}: ${snapshot.isStateless ? 'stateless' : 'not stateless'}${saved}`
}

export const nameOf = (clusterId: ClusterId) => topicIdText(clusterId as TopicId)
