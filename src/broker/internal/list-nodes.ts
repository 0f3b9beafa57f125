/**
 * Gives the command line the details that Metadata hides: the storage nodes and, on a shared listener, all nodes, the
 * real leaders and the responding node's id.
 */
import { clientAddressesOf, hostSeen } from '../../cluster/metadata.ts'
import { failureOf } from '../../wire/internal/peer-api.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import { accessRules, clusterResource, permits } from '../access/api-permissions.ts'
import type { RequestContext } from '../request/context.ts'
import { internalHandler } from '../request/handler.ts'
import { endpointOf } from '../request/nodes.ts'
import { listNodesApi } from './messages.ts'

export const listNodesHandler = internalHandler(
  listNodesApi,
  ({ leadersOf }, context) => {
    const { storage, access } = context.deps
    const rule = accessRules.describeQuorum
    const own = { nodeId: storage.nodeId, leaders: leadersIn(leadersOf, context) }
    if (!access.check(context.principal, rule, clusterResource))
      return { ...failureOf(listNodesApi, rule.refusal), controllerId: -1, ...own }
    const all = storage.nodes()
    const nodes = all.flatMap(node => {
      const at = node.isUp ? endpointOf(node, context) : null
      if (at === null) return []
      const http = clientAddressesOf(node, all).find(({ name }) => name === 'http')
      const ofHttp = http && { httpHost: hostSeen(http, at.host), httpPort: http.port }
      return [{ nodeId: node.nodeId, role: node.role ?? 'both', host: at.host, port: at.port, ...ofHttp }]
    })
    return { errorCode: kafkaErrors.NONE, controllerId: storage.quorum().leaderId, nodes, ...own }
  },
  () => ({ controllerId: -1 }),
)

function leadersIn(name: string, { principal, deps: { storage, access } }: RequestContext): number[] {
  if (name === '' || !permits(access, principal, accessRules.describeTopicPartitions, name)) return []
  return storage.topicByName(name)?.partitions.map(({ leader }) => leader) ?? []
}
