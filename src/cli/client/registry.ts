/** Requests to the schema registry of a tidelog cluster, over the Kafka port. */
import { exitCodes } from '../../base/errors.ts'
import type { Address } from '../../platform/sockets/address.ts'
import { registryApi } from '../../services/registry/messages.ts'
import type { OperationKey, RegistryResponse } from '../../services/registry/operations.ts'
import { CliError } from '../terminal/failure.ts'
import { sendDirectRequest } from './direct-request.ts'

const exitCodesByStatus: Readonly<Record<string, number>> = {
  403: exitCodes.denied,
  404: exitCodes.notFound,
  503: exitCodes.unhealthy,
}

export async function askRegistry<Result>(
  addresses: readonly Address[],
  operation: OperationKey,
  parameters: object,
  fields: object = {},
): Promise<Result> {
  const json = (value: object) => Buffer.from(JSON.stringify(value))
  const body = { operation, parameters: json(parameters), body: json(fields) }
  const sent = await sendDirectRequest(addresses, { doing: 'ask the schema registry', api: registryApi, body })
  const response: RegistryResponse = JSON.parse(sent.response.toString())
  if ('result' in response) return response.result as Result
  throw new CliError(exitCodesByStatus[String(response.code).slice(0, 3)] ?? exitCodes.runtime, response.message)
}
