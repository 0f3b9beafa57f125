/**
 * FindCoordinator: returns the coordinator of a group or transactional id, which is the leader of its partition of
 * `__consumer_offsets` or `__transaction_state`. If that is this node, the response waits until the coordinator is
 * ready.
 *
 * Version 1+ has key types and an error message. Version 4+ takes several keys.
 */
import { apis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import {
  coordinatorKeyTypes,
  type FindCoordinatorRequest,
  type FindCoordinatorResponse,
} from '../../wire/messages/find-coordinator.ts'
import { type AccessRule, accessRules } from '../access/api-permissions.ts'
import type { BrokerDeps, RequestContext } from '../request/context.ts'
import { handler } from '../request/handler.ts'
import { closeIfStale, nodeSeenBy } from '../request/nodes.ts'
import { mapPaced } from '../request/paced.ts'

interface Found {
  readonly nodeId: number
  readonly host: string
  readonly port: number
  readonly errorCode: number
  readonly errorMessage: string | null
}

export const findCoordinator = handler({
  api: apis.findCoordinator,

  async handle(request: FindCoordinatorRequest, context): Promise<FindCoordinatorResponse> {
    closeIfStale(context)
    if (context.version < 4) return find(request.key, request.keyType, context)
    const keys = request.coordinatorKeys
    const found = await mapPaced(context, keys, key => find(key, request.keyType, context))
    return { coordinators: found.map((response, i) => ({ key: keys[i] as string, ...response })) }
  },

  failed(request: FindCoordinatorRequest, error, { version }): FindCoordinatorResponse {
    const response = nowhere(error, '')
    return version < 4 ? response : { coordinators: request.coordinatorKeys.map(key => ({ key, ...response })) }
  },
})

async function find(key: string, keyType: number, context: RequestContext): Promise<Found> {
  const { principal, deps } = context
  const kind = kinds.get(keyType)
  if (kind === undefined) return nowhere('INVALID_REQUEST', `There is no coordinator for keys of type ${keyType}.`)
  const { rule, what, coordinatorIn } = kind
  if (!deps.access.check(principal, rule, key)) return nowhere(rule.refusal, `Not authorised for the ${what}.`)
  const coordinator = coordinatorIn(deps)
  const error = await coordinator.find(key)
  if (error !== 'NONE' && error !== 'NOT_COORDINATOR') return nowhere(error, `The ${what} cannot be used yet.`)
  const node = nodeSeenBy(context, coordinator.coordinatorOf(key))
  if (node === null)
    return nowhere('COORDINATOR_NOT_AVAILABLE', `No coordinator is available for the ${what} at the moment.`)
  const { nodeId, host, port } = node
  return { nodeId, host, port, errorCode: kafkaErrors.NONE, errorMessage: null }
}

interface Kind {
  readonly what: 'group' | 'transaction'
  readonly rule: AccessRule
  readonly coordinatorIn: (deps: BrokerDeps) => Pick<BrokerDeps['groups'], 'find' | 'coordinatorOf'>
}

/**
 * The supported key types. Share groups use the group type. tidelog has no share coordinator, which only Kafka's
 * brokers look up.
 */
const kinds: ReadonlyMap<number, Kind> = new Map([
  [
    coordinatorKeyTypes.group,
    { what: 'group', rule: accessRules.findCoordinator, coordinatorIn: ({ groups }) => groups },
  ],
  [
    coordinatorKeyTypes.transaction,
    { what: 'transaction', rule: accessRules.describeTransactions, coordinatorIn: ({ transactions }) => transactions },
  ],
])

function nowhere(error: KafkaErrorName, message: string): Found {
  return { nodeId: -1, host: '', port: -1, errorCode: kafkaErrors[error], errorMessage: message }
}
