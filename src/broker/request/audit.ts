/** Logs what a client has changed, with its client id and address. */

import type { RequestedEvent } from '../../engine/api/events.ts'
import type { TopicSpec } from '../../engine/api/storage.ts'
import type { RequestContext } from './context.ts'

/** Returns a callback that logs a topic's creation on behalf of the request's client. */
export function logTopicCreation(context: RequestContext): (spec: TopicSpec) => void {
  return ({ name: topic, partitions, configs }) =>
    logChange(context, { event: 'topic created', topic, partitions, configs: Object.fromEntries(configs) })
}

/** Logs a change that the request's client made. */
export function logChange({ deps, clientId, connection }: RequestContext, event: RequestedEvent): void {
  deps.onEvent?.({ ...event, by: { clientId, address: connection.clientHost.replace(/^\//, '') } })
}
