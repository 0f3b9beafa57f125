/** Checks the group that a client names as its queue. */

import { type AccessRule, accessRules, topicRules } from '../../../broker/access/api-permissions.ts'
import { retryGroupPrefix } from '../../../coordinator/groups/model/internal-groups.ts'
import { failure, type Refused } from '../../../engine/api/refusals.ts'
import { type IdRule, replaces } from './found-job.ts'

interface Caller {
  refusal(rule: AccessRule, name: string): Refused | null
}

const groupIdCharsMax = 1_000

export function refuseQueueGroup(caller: Caller, rule: AccessRule, groupId: string): Refused | null {
  if (groupId === '' || groupId.length > groupIdCharsMax || groupId.startsWith(retryGroupPrefix)) {
    const message = `A group id has 1 to ${groupIdCharsMax} characters, and does not start with ${retryGroupPrefix}`
    return failure('INVALID_GROUP_ID', message)
  }
  return caller.refusal(rule, groupId)
}

/** For an add with `ifUnfinished`. A skipped job reveals the state of the queue, and a replacement cancels jobs. */
export function refuseIdRules(
  caller: Caller,
  groupId: string,
  topic: string,
  jobs: readonly { readonly ifUnfinished?: IdRule | undefined }[],
): Refused | null {
  if (jobs.every(({ ifUnfinished }) => !replaces(ifUnfinished)))
    return refuseQueueGroup(caller, accessRules.describeGroups, groupId)
  return refuseQueueGroup(caller, accessRules.offsetCommit, groupId) ?? caller.refusal(topicRules.read, topic)
}
