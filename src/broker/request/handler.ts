/**
 * The interface of request handlers, one per API. A handler works on decoded requests; `broker/broker.ts` does the
 * decoding and encoding. Errors are returned as data in the response. A handler throws only a `ProtocolError`, which
 * closes the connection, or an unexpected fault.
 */

import type { Service } from '../../io/lifetime.ts'
import type { Api } from '../../wire/api-keys.ts'
import { failureOf } from '../../wire/internal/peer-api.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import type { Body, Draft } from '../../wire/messages/schema.ts'
import type { NamedTopic } from './catch-up.ts'
import type { RequestContext } from './context.ts'

export interface Handler<A extends Api = Api> {
  readonly api: A
  /**
   * Handles a request; null means no response. The connection's later requests wait for it, unless
   * `request-order.ts` lets them overlap.
   */
  handle(request: Body<A['request']>, context: RequestContext): HandlerResponse<A> | Promise<HandlerResponse<A>>
  /**
   * The topics that the request refers to. If one is unknown on this node, the broker catches up with the metadata
   * before it calls `handle`.
   */
  topicsOf?(request: Body<A['request']>): Iterable<NamedTopic>
  /**
   * Builds the response for a request that failed as a whole. Returns null if the response format cannot carry the
   * error.
   */
  failed(request: Body<A['request']>, error: KafkaErrorName, context: RequestContext): HandlerResponse<A>
  /**
   * Builds a response in which every item has the error, for a request that was not handled. If omitted, `failed` is
   * used.
   */
  refused?(request: Body<A['request']>, error: KafkaErrorName, context: RequestContext): HandlerResponse<A>
}

export type HandlerResponse<A extends Api> = Draft<A['response']> | null

/**
 * Erases a handler's request and response types, so that handlers fit in one list. This is safe because
 * `broker/broker.ts` decodes each request with its handler's own schema.
 */
export function handler<A extends Api>(definition: Handler<A>): Handler {
  return definition as unknown as Handler
}

/** The handler of an internal request. Its failure response follows from the schema, except for `overrides`. */
export function internalHandler<A extends Api>(
  api: A,
  handle: Handler<A>['handle'],
  overrides?: (error: KafkaErrorName, request: Body<A['request']>) => Partial<Draft<A['response']>>,
): Handler {
  const failed = (request: Body<A['request']>, error: KafkaErrorName) =>
    ({ ...(failureOf(api, error) as object), ...overrides?.(error, request) }) as Draft<A['response']>
  return handler({ api, handle, failed })
}

/** A feature that plugs into the broker. `assembly/broker.ts` lists them all. */
export interface Subsystem extends Service {
  /** The handlers of its internal requests. */
  readonly handlers?: readonly Handler[]
}
