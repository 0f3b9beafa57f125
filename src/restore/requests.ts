/**
 * The requests of `tidelog cluster recover`: the one that the command line sends, and the survey with which a node asks
 * the other surviving nodes for their replicas and the end of their metadata log. Also the request with which nodes
 * compare their backups after a restore.
 */
import {
  diskId,
  leaderEpoch,
  nodeId,
  offset,
  replica,
  sealedSegment,
  segmentId,
} from '../cluster/state/record-schemas.ts'
import { type AskNode, nodeApi, toolApi } from '../wire/internal/peer-api.ts'
import {
  array,
  type Body,
  bool,
  int16,
  int32,
  int64,
  nullableString,
  string,
  struct,
  uuid,
} from '../wire/messages/schema.ts'

export const recoverClusterApi = toolApi(
  20_017,
  'RecoverCluster',
  {
    /** Null for the whole cluster. */
    topic: nullableString,
    /** -1 for every partition of the topic that needs recovery. */
    partition: int32,
    /** Whether the operator has accepted the recovery plan. If false, the plan is only returned, not carried out. */
    isAccepted: bool,
    /**
     * The missing nodes in the recovery plan that the operator accepted. Recovery is refused if the set has changed
     * since.
     */
    missingNodes: array(nodeId),
  },
  {
    errorCode: int16,
    /** Why there is no recovery plan, or why the plan was not carried out. */
    refusal: nullableString,
    /** The node whose metadata the cluster continues with. */
    source: nodeId,
    survivors: array(nodeId),
    missingNodes: array(nodeId),
    /** Always empty. The output of `cluster recover --json` has this field. */
    outdatedNodes: array(nodeId),
    losses: array(struct({ topic: string, partition: int32, kind: string, from: int64, to: int64 })),
    /** The number of further lost offset ranges that `losses` does not list. */
    leftOut: int32,
  },
)
export type RecoverRequest = Body<typeof recoverClusterApi.request>
export type RecoverResponse = Body<typeof recoverClusterApi.response>

export const surveyApi = nodeApi(
  20_018,
  'SurveySurvivor',
  /**
   * The response lists the node's replicas of `segments`, and of all segments with an id of `unknownFrom` or higher.
   */
  { segments: array(segmentId), unknownFrom: int64 },
  {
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
)
export type SurveyRequest = Body<typeof surveyApi.request>
export type Survey = Body<typeof surveyApi.response>

export const inventoryApi = nodeApi(
  20_260,
  'RestoredReplicas',
  { partitions: array(struct({ topicId: uuid, index: int32 })) },
  {
    node: replica,
    /** In the order of the request. Empty while the node does not have the current metadata. */
    partitions: array(
      struct({
        /** Whether the metadata may still be wrong about this node's replicas. */
        isUnsettled: bool,
        /** The intact replicas, each as the sealed segment that it would make. */
        offers: array(struct({ ...sealedSegment, endsInTransaction: bool })),
        corrupt: array(segmentId),
        /** The partition in the node's backup. Empty if the node has none, or has settled all partitions. */
        backup: array(
          struct({
            nextSegmentId: segmentId,
            leaderEpoch,
            logStartOffset: offset,
            segments: array(segmentId),
            /** Where the open segment began, and how far the node has it; -1 without a replica. */
            openBase: offset,
            openEnd: offset,
            /** How many replicas of the open segment together have all that was acknowledged: 1 for its writer. */
            witnessesMin: int32,
          }),
        ),
      }),
    ),
  },
)
export type InventoryRequest = Body<typeof inventoryApi.request>
export type InventoryResponse = Body<typeof inventoryApi.response>

export function refusalOf(refusal: string, errorCode = 0): RecoverResponse {
  const nothing = { survivors: [], missingNodes: [], outdatedNodes: [], losses: [], leftOut: 0 }
  return { errorCode, refusal, source: -1 as RecoverResponse['source'], ...nothing }
}

export interface RecoveryService {
  /** `advice` tells the operator what to do if the quorum has been missing for too long. Otherwise it is null. */
  readonly watch: { readonly advice: string | null }
  survey(request: SurveyRequest): Survey
  /**
   * `isForwarded` means that another surviving node has authorized the request and found that this node has the newest
   * metadata log.
   */
  recover(request: RecoverRequest, others: Survivors, isForwarded: boolean): Promise<RecoverResponse>
}

export interface RestoreService {
  inventory(request: InventoryRequest): Promise<InventoryResponse>
}

/** How a recovery reaches the other nodes. */
export interface Survivors {
  readonly askNode: AskNode
}
