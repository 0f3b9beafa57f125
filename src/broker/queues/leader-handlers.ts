/** Turns a partition leader's operations on queues into handlers of requests between nodes. */

import type { Refused } from '../../engine/api/refusals.ts'
import type { Api } from '../../wire/api-keys.ts'
import { failureOf } from '../../wire/internal/peer-api.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import type { Body } from '../../wire/messages/schema.ts'
import { internalHandler } from '../request/handler.ts'

export const leaderFailed = (error: KafkaErrorName) => ({
  message: `The request failed at the partition's leader: ${error}.`,
})

/** Makes the handlers of a leader's operations, which return their response or a refusal. */
export function leaderHandlers(failed: (error: unknown) => Refused) {
  return <A extends Api>(api: A, work: (request: Body<A['request']>) => Promise<Body<A['response']> | Refused>) => {
    const handle = async (request: unknown) => {
      const outcome = (await work(request as Body<A['request']>).catch(failed)) as Refused
      return ('error' in outcome ? failureOf(api, outcome.error, outcome.message) : outcome) as never
    }
    return internalHandler<Api>(api, handle, leaderFailed)
  }
}
