/** Lists all nodes that are up, with their roles. Metadata hides storage nodes from clients, and the command line needs them. */
import { peerApi, peerTable } from '../../engine/api/peer-api.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import { array, int16, int32, message, string, struct } from '../../wire/messages/schema.ts'
import { accessRules, clusterResource } from '../access/api-permissions.ts'
import { handler } from '../request/handler.ts'
import { endpointOf } from '../request/nodes.ts'

export const listNodesApi = peerApi(
  'ListNodes',
  message({ name: 'ListNodesRequest', ...peerTable('listNodes'), body: {} }),
  message({
    name: 'ListNodesResponse',
    ...peerTable('listNodes'),
    body: {
      errorCode: int16,
      controllerId: int32,
      nodes: array(struct({ nodeId: int32, role: string, host: string, port: int32 })),
    },
  }),
)

const failure = (errorCode: number) => ({ errorCode, controllerId: -1, nodes: [] })

export const listNodesHandler = handler({
  api: listNodesApi,
  handle(_request, context) {
    const { storage, access } = context.parts
    const rule = accessRules.describeQuorum
    if (!access.check(context.principal, rule, clusterResource)) return failure(kafkaErrors[rule.refusal])
    const nodes = storage.nodes().flatMap(node => {
      const at = node.isUp ? endpointOf(node, context) : null
      return at === null ? [] : [{ nodeId: node.nodeId, role: node.role ?? 'both', host: at.host, port: at.port }]
    })
    return { errorCode: kafkaErrors.NONE, controllerId: storage.quorum().leaderId, nodes }
  },
  failed: (_request, error) => failure(kafkaErrors[error]),
})
