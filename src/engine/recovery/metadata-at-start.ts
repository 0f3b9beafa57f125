/** Reconstructs the metadata from the local disk alone, before any other node is contacted. */

import { Metadata } from '../../cluster/metadata.ts'
import { decodeMetadata } from '../../cluster/snapshot.ts'
import type { Node } from '../../node/node.ts'
import type { RaftOptions } from '../../raft/events.ts'
import type { Membership } from '../../raft/membership.ts'
import { entryTypes } from '../../raft/storage.ts'

/**
 * With up to this many Raft log entries after the snapshot, no new snapshot is saved at shutdown. A start replays the
 * entries twice, and each start adds one that changes every partition.
 */
const entriesMax = 32
/** Writing this many segments to a snapshot at shutdown costs less than replaying one entry at the next start. */
const segmentsPerEntry = 100

/**
 * Whether a standalone broker should save a snapshot for its next start, because the log after its current snapshot has
 * grown long.
 */
export function startsSlowly({ isAlone, raft, metadata }: Pick<Node, 'isAlone' | 'raft' | 'metadata'>): boolean {
  const entries = raft.applied - (raft.snapshot?.index ?? 0)
  if (!isAlone || entries <= entriesMax) return false
  const partitions = [...metadata.topics.values()].flatMap(topic => topic.partitions)
  return entries > partitions.reduce((sum, { chain }) => sum + chain.length, 0) / segmentsPerEntry
}

/** The metadata against which the replicas on disk are checked at startup. */
export function knownAtStart(restored: RaftOptions['restored'], membership: Membership) {
  const metadata = metadataAtStart(restored, membership)
  let newest = membership.length > 1 ? null : metadata
  return { metadata, newest: () => (newest ??= metadataAtStart(restored, [])) }
}

/**
 * The metadata that is known without contacting other nodes. All Raft log entries of a standalone broker are committed,
 * so they are applied. A cluster node does not know yet which entries are committed, so it uses only its snapshot; its
 * journal lists its replicas anyway.
 */
export function metadataAtStart({ snapshot, entries }: Node['log'], membership: Membership): Metadata {
  const metadata = snapshot === null ? new Metadata() : decodeMetadata(snapshot.data)
  if (membership.length > 1) return metadata
  for (const { index, type, data } of entries) {
    if (index > (snapshot?.index ?? 0) && type === entryTypes.command) metadata.applyEncoded(data)
  }
  return metadata
}
