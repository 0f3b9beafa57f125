/** The internal request by which two nodes exchange the changes of their maps of console sessions. */

import type { SessionEntry } from '../../security/sessions.ts'
import { nodeApi } from '../../wire/internal/peer-api.ts'
import {
  array,
  bool,
  float64,
  int16,
  int64,
  nullableString,
  string,
  struct,
  tagged,
} from '../../wire/messages/schema.ts'

const entry = {
  id: string,
  principal: nullableString,
  keysHash: nullableString,
  expiresAtMs: float64,
  usedAtMs: float64,
}

const displayName = tagged(0, 0, string, '')

const changes = {
  entries: array(struct({ ...entry, displayName })),
  /** The sessions that have groups. They are not among `entries`. */
  withGroups: tagged(0, 0, array(struct({ ...entry, groups: array(string), displayName })), []),
}

export function packed(given: readonly SessionEntry[]) {
  const entries = given.map(entry => ({ ...entry, displayName: entry.displayName ?? '' }))
  return {
    entries: entries.filter(({ groups }) => groups === undefined),
    withGroups: entries.flatMap(({ groups, ...rest }) => (groups === undefined ? [] : [{ ...rest, groups }])),
  }
}

/**
 * The sender has the changes of the receiver's map `tableId` up to the number `after`. A receiver that has restarted
 * has another map, and responds from its start.
 */
export const exchangeSessionsApi = nodeApi(
  20_126,
  'ExchangeSessions',
  { tableId: string, after: int64, ...changes },
  { errorCode: int16, tableId: string, through: int64, hasMore: bool, ...changes },
)
