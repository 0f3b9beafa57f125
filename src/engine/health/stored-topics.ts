/** What health says of topics with `tidelog.flush=store`. They need no replicas, so counting those shows none of it. */
import type { NodeId } from '../../base/ids.ts'
import type { Metadata } from '../../cluster/metadata.ts'
import { pendingSegments } from '../../objects/journal/takeover.ts'
import type { ClusterProblem } from '../api/cluster-findings.ts'

export function storeUnavailable(nodeId: NodeId): ClusterProblem {
  const message = `producers of diskless topics wait at node ${nodeId}: the object store does not confirm its writes`
  return { code: 'STORE_UNAVAILABLE', message }
}

/** A partition that has moved on has a leader, and yet its sealed segment may be nowhere but in a closed journal. */
export function takeoverProblems(metadata: Metadata): ClusterProblem[] {
  const waiting = [...metadata.journals.records.values()].filter(
    ({ id, state }) => state === 'closed' && pendingSegments(metadata, id).length > 0,
  )
  return [...new Set(waiting.map(({ nodeId }) => nodeId))].map(nodeId => ({
    code: 'RECORDS_OFFLINE',
    message: `the newest records that node ${nodeId} wrote to diskless topics cannot be read until its journal is taken over; if that lasts, the logs of the nodes say why`,
  }))
}
