/**
 * AlterPartitionReassignments (45): starts or cancels partition reassignments. All versions are flexible.
 *
 * - v1: a flag for whether the replication factor may change.
 */
import {
  array,
  type Body,
  bool,
  type Draft,
  essential,
  int16,
  int32,
  message,
  nullableArray,
  nullableString,
  since,
  string,
  struct,
  withDefault,
} from './schema.ts'

export const alterPartitionReassignmentsRequest = message({
  name: 'AlterPartitionReassignmentsRequest',
  apiKey: 45,
  versions: [0, 1],
  flexibleSince: 0,
  body: {
    timeoutMs: withDefault(int32, 60_000),
    allowReplicationFactorChange: essential(since(1, bool, true)),
    topics: array(
      struct({
        name: string,
        partitions: array(struct({ partitionIndex: int32, replicas: withDefault(nullableArray(int32), null) })),
      }),
    ),
  },
})

export const alterPartitionReassignmentsResponse = message({
  name: 'AlterPartitionReassignmentsResponse',
  apiKey: 45,
  versions: [0, 1],
  flexibleSince: 0,
  body: {
    throttleTimeMs: withDefault(int32, 0),
    allowReplicationFactorChange: since(1, bool, true),
    errorCode: int16,
    errorMessage: nullableString,
    responses: array(
      struct({
        name: string,
        partitions: array(struct({ partitionIndex: int32, errorCode: int16, errorMessage: nullableString })),
      }),
    ),
  },
})

export type AlterPartitionReassignmentsRequest = Body<typeof alterPartitionReassignmentsRequest>
export type AlterPartitionReassignmentsResponse = Draft<typeof alterPartitionReassignmentsResponse>
