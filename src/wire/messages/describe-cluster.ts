/**
 * DescribeCluster (60): returns the brokers, the controller and the cluster id. All versions are flexible.
 *
 * - v1: the endpoint type (1 for brokers, 2 for controllers), and errors for a wrong type.
 * - v2: the client may request fenced brokers, which the response marks.
 */

import { operationsNotAsked } from './metadata.ts'
import {
  array,
  type Body,
  bool,
  type Draft,
  essential,
  int8,
  int16,
  int32,
  message,
  nullableString,
  since,
  string,
  struct,
  withDefault,
} from './schema.ts'

export const describeClusterRequest = message({
  name: 'DescribeClusterRequest',
  apiKey: 60,
  versions: [0, 2],
  flexibleSince: 0,
  body: {
    includeClusterAuthorizedOperations: bool,
    endpointType: essential(since(1, int8, 1)),
    includeFencedBrokers: essential(since(2, bool, false)),
  },
})

export const describeClusterResponse = message({
  name: 'DescribeClusterResponse',
  apiKey: 60,
  versions: [0, 2],
  flexibleSince: 0,
  body: {
    throttleTimeMs: int32,
    errorCode: int16,
    errorMessage: withDefault(nullableString, null),
    endpointType: essential(since(1, int8, 1)),
    clusterId: string,
    controllerId: withDefault(int32, -1),
    brokers: array(
      struct({
        brokerId: int32,
        host: string,
        port: int32,
        rack: withDefault(nullableString, null),
        isFenced: essential(since(2, bool, false)),
      }),
    ),
    clusterAuthorizedOperations: withDefault(int32, operationsNotAsked),
  },
})

export type DescribeClusterRequest = Body<typeof describeClusterRequest>
export type DescribeClusterResponse = Draft<typeof describeClusterResponse>
