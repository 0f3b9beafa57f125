/** A hook that inspects each request before its handler, and can inject a fault instead of the normal response. */

import { failure } from '../../engine/api/refusals.ts'
import type { Api } from '../../wire/api-keys.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import type { Body, Draft } from '../../wire/messages/schema.ts'
import { ProtocolError } from '../../wire/protocol-error.ts'
import type { ConnectionContext, RequestContext } from './context.ts'
import type { Handler, HandlerResponse } from './handler.ts'

export interface Call {
  readonly api: Api
  readonly version: number
  readonly clientId: string | null
  /** The decoded request. Read it only during the call, because the log may take ownership of its bytes afterwards. */
  readonly body: unknown
  readonly connection: ConnectionContext
  readonly handler: Handler
  readonly context: RequestContext
}

export type FaultVerdict =
  | { readonly do: 'answer'; readonly error: Exclude<KafkaErrorName, 'NONE'> }
  /** Closes the connection without a response. */
  | { readonly do: 'drop' }
  /** Handles the request, and then closes the connection without a response. */
  | { readonly do: 'lose' }

export type Verdict = FaultVerdict | { readonly do: 'wrap'; run(handle: () => Promise<unknown>): Promise<unknown> }

/** The verdict by which `run` calls the handler itself, and may act before it or change its response. */
export const wrap = <A extends Api>(
  _api: A,
  run: (handle: () => Promise<Draft<A['response']>>) => Promise<Draft<A['response']>>,
): Verdict => ({ do: 'wrap', run })

/** The request if it is one of `api`. */
export const bodyOf = <A extends Api>(call: Call, api: A) =>
  call.api === api ? (call.body as Body<A['request']>) : null

/**
 * Returning null lets the request through immediately and in order. Returning a promise delays it; later requests on
 * the connection proceed unless they are delayed too.
 */
export type Intercept = (call: Call) => Verdict | null | Promise<Verdict | null>

/** Handles a request as the verdict says. Without a delay, the handler starts before this returns. */
export async function handleWith(verdict: ReturnType<Intercept>, call: Call): Promise<HandlerResponse<Api>> {
  const { handler, context } = call
  const body = call.body as Body<Api['request']>
  const met = verdict instanceof Promise ? await verdict : verdict
  if (met === null) return handler.handle(body, context)
  if (met.do === 'wrap') return (await met.run(async () => handler.handle(body, context))) as HandlerResponse<Api>
  if (met.do === 'lose') await handler.handle(body, context)
  if (met.do !== 'answer') throw new ProtocolError(`${handler.api.name} is dropped by an injected fault`)
  const answer = handler.refused?.(body, met.error, context) ?? handler.failed(body, met.error, context)
  if (answer === null)
    throw new ProtocolError(`the response to ${handler.api.name} cannot carry the error ${met.error}`)
  return answer
}

/** Like `Intercept`, for a queue's call over HTTP. Returns null at once if no fault applies. */
export type InterceptQueueCall = (action: string, topicOf: () => unknown) => Promise<FaultVerdict | null> | null

/** An injected error for a client that does not use the Kafka protocol. */
export const injected = (error: KafkaErrorName) => failure(error, 'The test has injected a fault.')
