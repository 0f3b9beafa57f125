/**
 * The requests of `tidelog cluster recover`: the one that the command line sends, and the one with which a node surveys
 * the other surviving nodes.
 */
import { diskId, nodeId, offset, segmentId } from '../../cluster/record-tables.ts'
import {
  array,
  type Body,
  bool,
  int16,
  int32,
  int64,
  message,
  nullableString,
  string,
  struct,
  uuid,
} from '../../wire/messages/schema.ts'
import { peerApi, peerTable } from './peer-api.ts'

const request = message({
  name: 'RecoverClusterRequest',
  ...peerTable('recoverCluster'),
  body: {
    /** Null for the whole cluster. */
    topic: nullableString,
    /** -1 for every partition of the topic that needs recovery. */
    partition: int32,
    /** If false, only the plan is returned. */
    isAccepted: bool,
    /** The missing nodes in the plan that the operator accepted. Nothing is done if the set has changed since. */
    missingNodes: array(nodeId),
  },
})

const response = message({
  name: 'RecoverClusterResponse',
  ...peerTable('recoverCluster'),
  body: {
    errorCode: int16,
    /** Why there is no plan, or why it was not carried out. */
    refusal: nullableString,
    /** The node whose metadata the cluster continues with. */
    source: nodeId,
    survivors: array(nodeId),
    missingNodes: array(nodeId),
    /** Missing nodes of an earlier release, which must be upgraded before they return. */
    outdatedNodes: array(nodeId),
    losses: array(struct({ topic: string, partition: int32, kind: string, from: int64, to: int64 })),
    /** The number of further losses that are not listed. */
    leftOut: int32,
  },
})

export const recoverClusterApi = peerApi('RecoverCluster', request, response)
export type RecoverRequest = Body<typeof request>
export type RecoverResponse = Body<typeof response>

const surveyRequest = message({
  name: 'SurveySurvivorRequest',
  ...peerTable('surveySurvivor'),
  /** The response lists the replicas of these segments, and of all from `unknownFrom` on. */
  body: { segments: array(segmentId), unknownFrom: int64 },
})

const surveyResponse = message({
  name: 'SurveySurvivorResponse',
  ...peerTable('surveySurvivor'),
  body: {
    nodeId,
    diskId,
    /** The node's latest registered incarnation. */
    incarnation: int64,
    /** -1 if the node knows of no controller. */
    controller: nodeId,
    /** The term and index of the last entry in the node's metadata log. */
    lastTerm: int64,
    lastIndex: int64,
    /** The node's replicas, except those known to be corrupt. */
    replicas: array(
      struct({ topicId: uuid, partition: int32, segment: segmentId, base: offset, end: offset, bytes: int64 }),
    ),
    corrupt: array(segmentId),
  },
})

export const surveyApi = peerApi('SurveySurvivor', surveyRequest, surveyResponse)
export type SurveyRequest = Body<typeof surveyRequest>
export type Survey = Body<typeof surveyResponse>

export function refusalOf(refusal: string, errorCode = 0): RecoverResponse {
  const nothing = { survivors: [], missingNodes: [], outdatedNodes: [], losses: [], leftOut: 0 }
  return { errorCode, refusal, source: -1 as RecoverResponse['source'], ...nothing }
}
