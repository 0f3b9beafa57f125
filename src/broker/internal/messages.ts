/** The command line's requests about nodes, replicas, the object store and backups. Their handlers describe them. */

import { toolApi } from '../../wire/internal/peer-api.ts'
import {
  array,
  bool,
  int16,
  int32,
  int64,
  nullableString,
  records,
  string,
  struct,
  tagged,
  uint32,
} from '../../wire/messages/schema.ts'

export const listNodesApi = toolApi(
  20_040,
  'ListNodes',
  { leadersOf: tagged(0, 0, string, '') },
  {
    errorCode: int16,
    controllerId: int32,
    /** The nodes that are up. `httpHost` is empty for a node without an HTTP listener. */
    nodes: array(
      struct({
        nodeId: int32,
        role: string,
        host: string,
        port: int32,
        httpHost: tagged(0, 0, string, ''),
        httpPort: tagged(1, 0, int32, 0),
      }),
    ),
    /** The node that responds, and the leaders of the topic `leadersOf` by partition. Neither needs an ACL on the cluster. */
    nodeId: tagged(0, 0, int32, -1),
    leaders: tagged(1, 0, array(int32), []),
  },
)

export const changeNodeApi = toolApi(
  20_036,
  'ChangeNode',
  /** `action` is one of `departureActions`. */
  { nodeId: int32, action: string, acceptsDataLoss: bool },
  {
    errorCode: int16,
    errorMessage: nullableString,
    state: string,
    leads: int32,
    openSegments: int32,
    segmentsToCopy: int32,
    bytesToCopy: int64,
    bytesInStore: int64,
    obstacles: array(struct({ code: string, message: string, topics: array(string) })),
    isRemovable: bool,
  },
)

export const giveUpApi = toolApi(
  20_025,
  'GiveUp',
  /** A null `topic` selects all topics, and a `partition` of -1 all partitions. */
  { topic: nullableString, partition: int32, acceptsLoss: bool },
  {
    errorCode: int16,
    errorMessage: nullableString,
    /**
     * An `end` of -1 marks the open segment, which cannot be given up. With `isCorrupt`, the range is a whole segment
     * in which some records are still valid. With `isCompacted`, only the records that compaction removed are lost.
     */
    ranges: array(
      struct({
        topic: string,
        partition: int32,
        start: int64,
        end: int64,
        bytes: int64,
        isCorrupt: bool,
        isGivenUp: bool,
        isCompacted: tagged(0, 0, bool, false),
      }),
    ),
  },
)

export const sweepStoreApi = toolApi(
  20_011,
  'SweepStore',
  { goOn: bool },
  {
    errorCode: int16,
    hasStore: bool,
    isLeader: bool,
    orphans: int32,
    removed: int32,
    /** Why the sweep has stopped deleting, or null. */
    stopped: nullableString,
    /** Examples of the objects that made the sweep stop. */
    examples: array(string),
  },
)

/** Value of `replicationFactor` that leaves it unchanged. */
export const keepsFactor = -1

export const replicateTopicApi = toolApi(
  20_060,
  'ReplicateTopic',
  { name: string, replicationFactor: int32, unassigns: bool },
  /**
   * `hasChanged` is true if the number of replicas changed, which also removes manual assignments. `assigned` is the
   * number of partitions that had an assignment before the request.
   */
  {
    errorCode: int16,
    errorMessage: nullableString,
    hasChanged: bool,
    assigned: int32,
    factorBefore: tagged(0, 0, int32, 0),
  },
)

/** Fields of every response about a backup. If `refusal` is set, it gives the reason and the other fields are empty. */
const outcome = { errorCode: int16, refusal: nullableString }

export const beginBackupApi = toolApi(
  20_012,
  'BeginBackup',
  { canCopyStore: tagged(0, 0, bool, false) },
  {
    ...outcome,
    backup: int64,
    takenAtMs: int64,
    clusterId: string,
    nodeId: int32,
    nodes: int32,
    files: int32,
    hasDisklessTopics: tagged(0, 0, bool, false),
    /**
     * Set by a stateless node, whose data is all in the object store: the URL of that store, which the client copies
     * instead. No backup has begun in that case.
     */
    statelessStore: tagged(1, 0, string, ''),
  },
)

export const listBackupApi = toolApi(
  20_013,
  'ListBackup',
  { backup: int64, from: int32 },
  {
    ...outcome,
    /**
     * `end` is -1 for an immutable file, which is read whole. Otherwise the data ends at `end`, and zeros follow up
     * to `bytes`.
     */
    files: array(struct({ path: string, end: int64, bytes: int64 })),
  },
)

export const readBackupApi = toolApi(
  20_014,
  'ReadBackup',
  {
    backup: int64,
    wanted: array(struct({ file: int32, position: int64, /** -1 for none. */ checksumBefore: int64 })),
  },
  {
    ...outcome,
    /**
     * Pieces for as many of the requested files as fit, in order. `end` is -1 for a deleted file that the backup does
     * not need.
     */
    pieces: array(struct({ file: int32, position: int64, end: int64, checksum: uint32, bytes: records })),
  },
)

export const endBackupApi = toolApi(20_015, 'EndBackup', { backup: int64 }, outcome)
