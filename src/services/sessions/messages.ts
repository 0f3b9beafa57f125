/** The internal request by which two nodes exchange the changes of their tables of console sessions. */

import { nodeApi } from '../../engine/api/peer-api.ts'
import { array, bool, float64, int16, int64, nullableString, string, struct } from '../../wire/messages/schema.ts'

const entries = array(
  struct({ id: string, principal: nullableString, keysHash: nullableString, expiresAtMs: float64, usedAtMs: float64 }),
)

/**
 * The sender has the changes of the receiver's table `tableId` up to the number `after`. A receiver that has restarted
 * has another table, and responds from its start.
 */
export const exchangeSessionsApi = nodeApi(
  20_126,
  'ExchangeSessions',
  { tableId: string, after: int64, entries },
  { errorCode: int16, tableId: string, through: int64, hasMore: bool, entries },
)
