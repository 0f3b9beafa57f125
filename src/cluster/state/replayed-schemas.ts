/**
 * The commands that nothing proposes any more. Killed data directories, backups and object stores still hold them, so
 * they must decode and apply exactly as they did, for ever.
 */
import { longestReplicas, repairs } from '../../base/feature-levels.ts'
import { array, int64 } from '../../wire/messages/schema.ts'
import { partition, row, versioned } from './command-row.ts'
import { nodeId, offset, replica, segmentId } from './record-schemas.ts'

export const replayedSchemas = {
  /**
   * The command with which a standalone broker rolled a segment before tidelog had clusters.
   */
  rollOneCopy: row(5, 'RollOneCopy', {
    ...versioned,
    end: offset,
    bytes: int64,
    maxTimestamp: int64,
    writer: nodeId,
    nowMs: int64,
  }),
  /**
   * Removes the oldest segments, all marked for deletion, from the segment chain once their files have been deleted.
   */
  dropSegments: row(7, 'DropSegments', { ...versioned, through: segmentId }),
  /** Removes a node permanently. */
  removeNode: row(20, 'RemoveNode', { nodeId, incarnation: int64 }),
  /**
   * Reports that a replica which the metadata lists as complete was restored from a backup, and has records only up to
   * `end`.
   */
  shortenReplica: row(
    38,
    'ShortenReplica',
    { ...partition, segment: segmentId, replica, end: offset, bytes: int64 },
    0,
    repairs,
  ),
  /**
   * Like `shortenReplica`, for all replicas of a segment that ends at `sealedEnd`. No node in `short` has more of the
   * segment than `replica` has.
   */
  keepLongestReplica: row(
    125,
    'KeepLongestReplica',
    { ...partition, segment: segmentId, sealedEnd: offset, short: array(nodeId), replica, end: offset, bytes: int64 },
    0,
    longestReplicas,
  ),
} as const
