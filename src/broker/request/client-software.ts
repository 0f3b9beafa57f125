/** The software that a client names in ApiVersions, as far as the broker works around its faults. */
import { pause } from '../../io/waits.ts'
import { apis } from '../../wire/api-keys.ts'
import type { JoinGroupRequest } from '../../wire/messages/join-group.ts'
import type { ConnectionContext } from './context.ts'
import type { Handler } from './handler.ts'

const known = ['apache-kafka-java', 'kafka-python'] as const
type Software = (typeof known)[number] | 'other'

const software = new WeakMap<ConnectionContext, Software>()

export function noteSoftware(connection: ConnectionContext, name: string): void {
  software.set(connection, known.find(each => each === name) ?? 'other')
}

/** Undefined if the client has named none. */
export const softwareOf = (connection: ConnectionContext): Software | undefined => software.get(connection)

const firstJoinDelayMs = 500

/**
 * Delays the first JoinGroup of a kafka-python consumer, which asks for its topics' metadata about 100 ms after it
 * starts. A leader that gets the metadata after its assignment joins again. If a poll of version 3.0 times out during that
 * rebalance, it may never consume. Kafka hides this with its initial rebalance delay, which is 0 here.
 *
 * Only the node that the client is connected to knows the software, so this must wrap the relay.
 */
export function withFirstJoinDelay(plain: Handler): Handler {
  if (plain.api !== apis.joinGroup) return plain
  return {
    ...plain,
    handle(request, context) {
      const { connection, deps } = context
      const waits = softwareOf(connection) === 'kafka-python' && (request as JoinGroupRequest).memberId === ''
      if (!waits) return plain.handle(request, context)
      return pause(deps.clock, firstJoinDelayMs, connection.signal).then(() => plain.handle(request, context))
    },
  }
}
