/**
 * tidelog's internal APIs, for which Kafka has no equivalent: requests between nodes, and requests of the command line
 * (`sweepStore`, backups). They are dispatched like any other request, but are hidden from clients.
 */

import type { NodeId } from '../../base/ids.ts'
import type { Api } from '../api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../kafka-errors.ts'
import { type Body, type Draft, type Fields, type MessageOf, message } from '../messages/schema.ts'

/** Declares a request that only nodes may send. `test/internal-requests.json` lists the keys that are taken. */
export const nodeApi = declaring('nodes')
/** Declares a request that any client may send, so its handler must check the ACLs. */
export const toolApi = declaring('tools')

function declaring(senders: 'nodes' | 'tools') {
  return <const Request extends Fields, const Response extends Fields>(
    key: number,
    name: string,
    request: Request,
    response: Response,
  ): Api<MessageOf<Request>, MessageOf<Response>> & { readonly senders: typeof senders } => {
    const shared = { versions: [0, 0], flexibleSince: 0 } as const
    return {
      key,
      name,
      request: message({ name: `${name}Request`, apiKey: key, ...shared, body: request }),
      response: message({ name: `${name}Response`, apiKey: key, ...shared, body: response }),
      ...shared,
      advertised: shared.versions,
      senders,
    }
  }
}

export const isForTools = (api: Api): boolean => 'senders' in api && api.senders === 'tools'

/** A response with an error. Its other fields are null where they can be, and otherwise zero or empty. */
export function failureOf<A extends Api>(
  api: A,
  error: KafkaErrorName,
  text: string | null = null,
): Body<A['response']> {
  const given: Record<string, unknown> = { errorCode: kafkaErrors[error], message: text, errorMessage: text }
  const fields = api.response.body.fields.map(({ name, type, tag, default: zero }) => {
    const isNull = tag === null && 'nullableSince' in type && type.nullableSince === 0
    return [name, given[name] ?? (isNull ? null : zero)]
  })
  return Object.fromEntries(fields)
}

/** Sends a request to another node, without retries. Returns null if the node does not respond in time. */
export type AskNode = <A extends Api>(
  nodeId: NodeId,
  api: A,
  body: Draft<A['request']>,
  waitMs: number,
) => Promise<Body<A['response']> | null>
