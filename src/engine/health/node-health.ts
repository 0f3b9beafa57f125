/**
 * The request with which the health report asks every node for facts that only that node knows: its corrupt replicas,
 * whether it has stopped using the object store, and whether the metadata may count replicas that its backup lacks.
 */

import type { NodeId } from '../../base/ids.ts'
import { segmentId } from '../../cluster/state/record-schemas.ts'
import type { SharedConfig } from '../../config/shared-configs.ts'
import type { Node } from '../../node/node.ts'
import type { NodeProblem } from '../../wire/internal/cluster-findings.ts'
import { type AskNode, nodeApi } from '../../wire/internal/peer-api.ts'
import {
  array,
  bool,
  int16,
  int32,
  int64,
  nullableString,
  string,
  struct,
  tagged,
  uuid,
} from '../../wire/messages/schema.ts'
import type { CorruptReplica } from '../api/services.ts'

const responseMsMax = 3000
/** The timeout for a node that is down. It is short, as such a node often stays silent when the report matters most. */
const downResponseMsMax = 500

const place = struct({ topic: string, text: string })
const problem = struct({ code: string, message: string, places: array(place), total: int32 })

export const nodeHealthApi = nodeApi(
  20_028,
  'NodeHealth',
  {
    /**
     * Set by a sender that cannot reach the object store. Asks whether the receiver can reach the store and has
     * `volume` mounted. An empty `volume` is not checked.
     */
    probesStore: tagged(20, 0, bool, false),
    volume: tagged(21, 0, string, ''),
  },
  {
    errorCode: int16,
    corruptReplicas: array(struct({ topicId: uuid, index: int32, segment: segmentId, unreadable: int64 })),
    storeProblem: nullableString,
    isRestoring: bool,
    waitsForStore: tagged(0, 0, bool, false),
    problems: tagged(10, 0, array(problem), []),
    reachesStore: tagged(20, 0, bool, false),
    serviceFailures: tagged(30, 0, array(string), []),
    notes: tagged(40, 0, array(struct({ code: string, message: string })), []),
    sharedConfigs: tagged(50, 0, array(struct({ name: string, value: string })), []),
  },
)

export interface NodeHealth {
  readonly sharedConfigs: readonly SharedConfig[]
  readonly corruptReplicas: readonly CorruptReplica[]
  /** Why the node has stopped using the object store; null if it has not. */
  readonly storeProblem: string | null
  /** True if the node started from a backup and the metadata may still list replicas that the backup lacks. */
  readonly isRestoring: boolean
  /** Whether the node's producers of diskless topics have waited a long time for the object store. */
  readonly waitsForStore: boolean
  readonly problems: readonly (Omit<NodeProblem, 'code'> & { readonly code: string })[]
  readonly serviceFailures: readonly string[]
  readonly notes: readonly { readonly code: string; readonly message: string }[]
}

/** Null for a node that did not respond. */
export async function askNodeHealth(node: Node, ask: AskNode): Promise<ReadonlyMap<NodeId, NodeHealth | null>> {
  const responses = nodesToAsk(node).map(async nodeId => {
    const response = await ask(nodeId, nodeHealthApi, {}, responseMsMax)
    return [nodeId, response?.errorCode === 0 ? response : null] as const
  })
  return new Map(await Promise.all(responses))
}

/**
 * Queries the nodes that count as down. Such a node can still respond if its disk hangs or only the controller cannot
 * reach it. Only those two problems are reported, because its other findings are stale.
 */
export async function askDownNodes(node: Node, ask: AskNode): Promise<NodeProblem[]> {
  const responses = node.connectedPeers.map(async ({ nodeId, incarnation }): Promise<NodeProblem[]> => {
    const known = node.metadata.nodes.get(nodeId)
    if (known?.isUp !== false) return []
    const response = await ask(nodeId, nodeHealthApi, {}, downResponseMsMax)
    if (response?.errorCode !== 0) return []
    const hung = response.problems.filter(({ code }) => code === 'DISK_HUNG') as NodeProblem[]
    const startsOrStops = incarnation !== known.incarnation || node.isLeaving(nodeId)
    if (hung.length > 0 || startsOrStops || node.leader === null || node.leader === nodeId) return hung
    const message = `node ${nodeId} counts as down, but responds to node ${node.peer.nodeId}: check its disk, and its link to the controller, node ${node.leader}`
    return [{ code: 'NODE_UNREACHABLE', message, places: [], total: 0 }]
  })
  return (await Promise.all(responses)).flat()
}

/** Skips nodes that are down or not connected, which health reports anyway. */
function nodesToAsk(node: Node): NodeId[] {
  return [...node.connectedPeers].map(({ nodeId }) => nodeId).filter(nodeId => node.isLive(nodeId))
}
