/** Reconstructs the metadata from the local disk alone, before any other node is contacted. */

import { Metadata } from '../cluster/metadata.ts'
import { decodeMetadata } from '../cluster/snapshot.ts'
import type { Node } from '../node/node.ts'
import type { RaftOptions } from '../raft/events.ts'
import type { Membership } from '../raft/membership.ts'
import { entryTypes } from '../raft/storage.ts'

/** Writing this many segments to a snapshot at shutdown costs less than replaying one entry at the next start. */
const segmentsPerEntry = 100

/**
 * Whether a graceful stop saves a snapshot. It speeds up the next start, and keeps the topics if the journal is lost
 * meanwhile, as one on a machine's own disk is when that machine stops. Only large metadata waits for a longer log.
 */
export function needsSnapshotAtStop(
  { raft, metadata }: Pick<Node, 'raft' | 'metadata'>,
  hasJournalApart: boolean,
): boolean {
  const entries = raft.applied - (raft.snapshot?.index ?? 0)
  if (hasJournalApart) return entries > 0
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
