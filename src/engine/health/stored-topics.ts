/**
 * Health findings about topics with `tidelog.flush=store`. These need no replicas, so replica counts do not reveal
 * their problems.
 */

import type { NodeId } from '../../base/ids.ts'
import { partitionKey } from '../../chain/segment.ts'
import { pendingSegments } from '../../cluster/holdings.ts'
import type { Metadata } from '../../cluster/metadata.ts'
import type { Node } from '../../node/node.ts'
import { type ClusterProblem, nodesText } from '../../wire/internal/cluster-findings.ts'

export function storeUnavailable(nodeId: NodeId): ClusterProblem {
  const message = `producers of diskless topics wait at node ${nodeId}: the object store does not confirm its writes`
  return { code: 'STORE_UNAVAILABLE', message }
}

export function storeUnreachable({ metadata, lacksStore }: Pick<Node, 'metadata' | 'lacksStore'>): ClusterProblem[] {
  return [...metadata.nodes]
    .filter(([nodeId, { isUp }]) => isUp && lacksStore(nodeId))
    .map(([nodeId]) => ({
      code: 'STORE_UNREACHABLE',
      message: `node ${nodeId} failed to write to the object store while other nodes could, and leads no diskless partition until its writes have worked for a while: check its network, credentials and --store`,
    }))
}

/**
 * Reports journals that wait for a takeover. A partition may already have a new leader while its sealed segment exists
 * only in a closed journal.
 */
export function takeoverFindings(metadata: Metadata) {
  const waiting = [...metadata.journals.records.values()].filter(
    ({ id, state }) => state === 'closed' && pendingSegments(metadata, id).length > 0,
  )
  const problems = [...Map.groupBy(waiting, ({ store }) => store)].flatMap(([volume, journals]) => {
    const nodeIds = [...new Set(journals.map(({ nodeId }) => nodeId))].sort((a, b) => a - b)
    return volume === '' ? nodeIds.map(notTakenOver) : [volumeNeeded(volume, nodeIds)]
  })
  const onVolumes = waiting.flatMap(({ id, store }) => (store === '' ? [] : pendingSegments(metadata, id)))
  const open = onVolumes.filter(({ segment }) => segment.end === null)
  return { problems, waitingForVolume: new Set(open.map(({ partition }) => partitionKey(partition))) }
}

function notTakenOver(nodeId: NodeId): ClusterProblem {
  const message = `the newest records that node ${nodeId} wrote to diskless topics cannot be read until its journal is taken over; if that lasts, the logs of the nodes say why`
  return { code: 'RECORDS_OFFLINE', message }
}

function volumeNeeded(volume: string, nodeIds: readonly NodeId[]): ClusterProblem {
  const message = `the newest records of ${nodesText(nodeIds)} are on the volume ${volume}, and their partitions wait; if no node has that volume, start one with it as --journal-store`
  return { code: 'VOLUME_NEEDED', message }
}
