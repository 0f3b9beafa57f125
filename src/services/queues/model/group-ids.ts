/** Checks the group that a client names as its queue. */

import type { AccessRule } from '../../../broker/access/api-permissions.ts'
import { retryGroupPrefix } from '../../../coordinator/groups/model/internal-groups.ts'
import { failure, type Refused } from '../../../engine/api/refusals.ts'

const groupIdCharsMax = 1_000

export function refuseQueueGroup(
  caller: { refusal(rule: AccessRule, name: string): Refused | null },
  rule: AccessRule,
  groupId: string,
): Refused | null {
  if (groupId === '' || groupId.length > groupIdCharsMax || groupId.startsWith(retryGroupPrefix)) {
    const message = `A group id has 1 to ${groupIdCharsMax} characters, and does not start with ${retryGroupPrefix}`
    return failure('INVALID_GROUP_ID', message)
  }
  return caller.refusal(rule, groupId)
}
