/** Handles the command line's request to the schema registry. */
import type { ConnectionContext } from '../../broker/request/context.ts'
import { type Handler, handler } from '../../broker/request/handler.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import { ProtocolError } from '../../wire/protocol-error.ts'
import type { Gateway } from '../gateway/gateway.ts'
import { registryApi } from './messages.ts'
import type { RegistryResponse } from './operations.ts'

/** Enough for the largest schema with its escapes. */
const jsonBytesMax = 2 << 20

export function registryHandler(gatewayOf: (connection: ConnectionContext) => Gateway): Handler {
  return handler({
    api: registryApi,
    async handle({ operation, parameters, body }, { connection }) {
      const [given, fields] = [parameters, body].map(parsed)
      const { serveRegistry } = await import('./operations.ts')
      return encoded(await serveRegistry(gatewayOf(connection), operation, given, fields))
    },
    failed: (_, error) => encoded({ code: 500, message: `The request failed: ${error}.` }),
  })
}

/** The error code is for the metrics of requests. The JSON has the registry's own. */
function encoded(response: RegistryResponse) {
  const error =
    'result' in response ? 'NONE' : response.code === 40301 ? 'TOPIC_AUTHORIZATION_FAILED' : 'INVALID_REQUEST'
  return { errorCode: kafkaErrors[error], response: Buffer.from(JSON.stringify(response)) }
}

function parsed(json: Buffer): unknown {
  if (json.length > jsonBytesMax) throw new ProtocolError('a request to the schema registry is too large')
  try {
    return JSON.parse(json.toString())
  } catch {
    throw new ProtocolError('a request to the schema registry is not JSON')
  }
}
