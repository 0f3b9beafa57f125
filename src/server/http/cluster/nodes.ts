/** Routes for each node's own statistics (disk, memory and rates), and for draining a node. */

import type { NodeId } from '../../../base/ids.ts'
import { changeNode } from '../../../broker/admin/node-departures.ts'
import { whyNotState } from '../../../cluster/departures.ts'
import { nodeFactsApi } from '../../../services/activity/messages.ts'
import type { KafkaErrorName } from '../../../wire/kafka-errors.ts'
import { HttpProblem, type ProblemCode } from '../problem.ts'
import { integerIn, parametersIn } from '../query.ts'
import type { PathParams, ReadCall, Reply, WriteCall } from '../route.ts'
import type { CallerView } from '../subject.ts'
import { objectIn } from '../writes/fields.ts'
import { refusedReply } from '../writes/refusals.ts'
import { ratesOf } from './overview.ts'
import type { DrainChange, DrainPreview, Nodes } from './types.ts'

export async function describeNodes({ broker, engine }: CallerView, { query }: ReadCall): Promise<Nodes> {
  parametersIn(query, [])
  const replies = await broker().activity.askAll(nodeFactsApi, {})
  const nodes = Array.from(replies, ([id, reply]) => {
    if (reply === null) return { id, facts: null }
    const { version, uptimeMs, memoryBytes, current } = reply
    const { isFull: full, ...disk } = reply.disk
    const uptimeSeconds = Math.round(uptimeMs / 1000)
    return { id, facts: { version, uptimeSeconds, memoryBytes, disk: { ...disk, full }, rates: ratesOf(current) } }
  })
  return { stateless: engine().node.metadata.isStateless, nodes }
}

const nodeIdIn = (params: PathParams) => integerIn(params['id'], 'the node id', 0, 2 ** 31 - 1) as NodeId

export async function previewDrain({ engine }: CallerView, { params, query }: ReadCall): Promise<DrainPreview> {
  parametersIn(query, [])
  const change = { do: 'setNodeState', nodeId: nodeIdIn(params), state: 'draining' } as const
  return { refusal: whyNotState(engine().node.metadata, change)?.message ?? null }
}

const refusals: Partial<Readonly<Record<KafkaErrorName, readonly [ProblemCode, hint: string]>>> = {
  CLUSTER_AUTHORIZATION_FAILED: ['NOT_ALLOWED', 'it needs an ACL that allows ALTER on the cluster'],
  BROKER_ID_NOT_REGISTERED: ['UNKNOWN_NODE', '/api/v1/cluster lists the nodes'],
  INVALID_REQUEST: ['CONFLICT', 'see docs/cluster.md'],
}

export async function changeDrain(action: 'drain' | 'undrain', { gateway, params, body }: WriteCall): Promise<Reply> {
  objectIn(body ?? {}, 'the body', [])
  const nodeId = nodeIdIn(params)
  const result = await gateway.withContext(action, context => changeNode(context, { nodeId, action }))
  const { error } = result
  if (error === 'NONE') {
    const changed = 'isChanged' in result && result.isChanged
    const change: DrainChange = { node: nodeId, state: action === 'drain' ? 'draining' : 'active', changed }
    return { status: 200, body: change, logged: { changed } }
  }
  const message = result.message ?? error
  const refusal = refusals[error]
  if (refusal === undefined) return refusedReply({ error, message })
  throw new HttpProblem(refusal[0], message, refusal[1])
}
