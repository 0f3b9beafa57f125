/**
 * Gives the command line the details that Metadata hides: the storage nodes and, on a shared listener, all nodes, the
 * real leaders and the responding node's id.
 */
import { clientAddressesOf, hostSeen } from '../../cluster/metadata.ts'
import { peerApi, peerTable } from '../../engine/api/peer-api.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import { array, int16, int32, message, string, struct, tagged } from '../../wire/messages/schema.ts'
import { accessRules, clusterResource } from '../access/api-permissions.ts'
import type { RequestContext } from '../request/context.ts'
import { handler } from '../request/handler.ts'
import { endpointOf } from '../request/nodes.ts'

export const listNodesApi = peerApi(
  'ListNodes',
  message({ name: 'ListNodesRequest', ...peerTable('listNodes'), body: { leadersOf: tagged(0, 0, string, '') } }),
  message({
    name: 'ListNodesResponse',
    ...peerTable('listNodes'),
    body: {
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
  }),
)

const failure = (errorCode: number) => ({ errorCode, controllerId: -1, nodes: [] })

export const listNodesHandler = handler({
  api: listNodesApi,
  handle({ leadersOf }, context) {
    const { storage, access } = context.deps
    const rule = accessRules.describeQuorum
    const own = { nodeId: storage.nodeId, leaders: leadersIn(leadersOf, context) }
    if (!access.check(context.principal, rule, clusterResource))
      return { ...failure(kafkaErrors[rule.refusal]), ...own }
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
  failed: (_request, error) => failure(kafkaErrors[error]),
})

function leadersIn(name: string, { principal, deps: { storage, access } }: RequestContext): number[] {
  if (name === '' || !access.check(principal, accessRules.describeTopicPartitions, name)) return []
  return storage.topicByName(name)?.partitions.map(({ leader }) => leader) ?? []
}
