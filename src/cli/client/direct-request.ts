/** Sends requests that need no routing, such as tidelog's own, and turns their failures into CLI errors. */
import { exitCodes } from '../../base/errors.ts'
import { type Address, addressText } from '../../platform/sockets/address.ts'
import type { Api } from '../../wire/api-keys.ts'
import { kafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { Body, Draft } from '../../wire/messages/schema.ts'
import { askAny } from '../../wire/routing.ts'
import { CliError, reasonOf, refusalOf } from '../terminal/failure.ts'
import { withBroker } from './broker-connection.ts'
import { pollUntil } from './poll-until.ts'
import { certificateRefusal, loginRefusal } from './unreachable.ts'

/** How long to retry while a coordinator is unavailable, which happens briefly on a busy machine. */
export const unavailableMsMax = 5_000

interface Outcome {
  readonly errorCode: number
  readonly errorMessage?: string | null
  readonly message?: string
}

export interface DirectRequest<A extends Api> {
  /** The action, for error messages. Example: `describe group senders`. */
  readonly doing: string
  readonly api: A
  /** The newest by default. Name an older one for a request that Apache Kafka must serve too. */
  readonly version?: number
  readonly body: Draft<A['request']>
  readonly waitMs?: number
}

/** Tries the addresses in order until one responds. */
export function sendDirectRequest<A extends Api>(
  addresses: readonly Address[],
  { doing, api, version = api.versions[1], body, waitMs = 30_000 }: DirectRequest<A>,
): Promise<Body<A['response']>> {
  const ask = (address: Address) => withBroker(address, broker => broker.ask(api, version, body), waitMs)
  return askAny(addresses, ask, errors => {
    const refusal = errors.map(loginRefusal).find(text => text !== null)
    if (refusal !== undefined) return new CliError(exitCodes.denied, `${doing}: ${refusal}`)
    const where = addresses.map(addressText).join(',')
    const why = errors.map(error => certificateRefusal(error) ?? reasonOf(error)).at(-1) ?? ''
    return new CliError(
      exitCodes.unreachable,
      `${doing}: ${where} did not respond (${why}); it has stopped, or does not support ${api.name}`,
    )
  })
}

/** Like `sendUntilCoordinated`, but throws the first error among the parts of the last response. */
export async function sendDirectQuery<A extends Api>(
  addresses: readonly Address[],
  request: DirectRequest<A>,
  partsOf: (response: Body<A['response']>) => readonly Outcome[],
): Promise<Body<A['response']>> {
  const response = await sendUntilCoordinated(addresses, request, partsOf)
  requireSuccess(request.doing, partsOf(response))
  return response
}

/** Sends a request that changes nothing, and sends it again for a while if a coordinator is unavailable. */
export async function sendUntilCoordinated<A extends Api>(
  addresses: readonly Address[],
  request: DirectRequest<A>,
  partsOf: (response: Body<A['response']>) => readonly Outcome[],
): Promise<Body<A['response']>> {
  const send = () => sendDirectRequest(addresses, request)
  const isAvailable = (response: Body<A['response']>) =>
    partsOf(response).every(({ errorCode }) => errorCode !== kafkaErrors.COORDINATOR_NOT_AVAILABLE)
  // The first attempt is made outside `pollUntil`, which would also wait for a broker that lacks the API.
  const first = await send()
  return isAvailable(first) ? first : await pollUntil(unavailableMsMax, send, isAvailable)
}

/** Throws the first error among these parts of a response. */
export function requireSuccess(doing: string, parts: readonly Outcome[]): void {
  const failed = parts.find(({ errorCode }) => errorCode !== 0)
  if (failed === undefined) return
  throw refusalOf(doing, kafkaErrorName(failed.errorCode), failed.errorMessage || failed.message || 'refused')
}
