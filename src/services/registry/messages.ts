/**
 * The command line's request to the schema registry: an operation of `services/registry/operations.ts`, in JSON. It
 * travels over the Kafka port, so the commands need no HTTP port and log in like all others.
 */

import { toolApi } from '../../wire/internal/peer-api.ts'
import { bytes, int16, string } from '../../wire/messages/schema.ts'

export const registryApi = toolApi(
  20_240,
  'SchemaRegistry',
  { operation: string, parameters: bytes, body: bytes },
  { errorCode: int16, response: bytes },
)
