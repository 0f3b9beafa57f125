/** One connection that stands for many clients, in tests and simulations. */

import type { Api } from '../../wire/api-keys.ts'
import type { ConnectionContext } from '../request/context.ts'
import { overlapOf } from '../request/request-order.ts'

/** A request that would wait for those of the other clients gets a connection of its own. */
export function connectionFor(shared: ConnectionContext, api: Api): ConnectionContext {
  const overlap = overlapOf(api, shared)
  return overlap === 'pipelined' || overlap === 'polls' ? shared : { ...shared }
}
