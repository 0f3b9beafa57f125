/** Describes a group's configs, as DescribeConfigs does for a Kafka client. */

import { accessRefusal, resourceTypes } from '../../../broker/admin/config-resources.ts'
import { describeGroupConfigs } from '../../../broker/admin/described-configs.ts'
import type { RequestContext } from '../../../broker/request/context.ts'
import type { Done } from '../../../engine/api/refusals.ts'
import { done } from '../requests.ts'
import type { GroupConfigs } from './types.ts'

export async function groupConfigs(context: RequestContext, groupId: string): Promise<Done<GroupConfigs>> {
  const { configs: broker, storage } = context.deps
  // If no majority is reachable, respond from this node's metadata, which may be stale.
  await storage.catchUp()
  const refusal = accessRefusal(context, resourceTypes.group, groupId, 'DESCRIBE_CONFIGS')
  if (refusal !== null)
    return { ...refusal, message: "Not authorised for the group's configs; that needs DESCRIBE_CONFIGS on the group." }
  const overrides = storage.groupConfigs.overrides(groupId)
  const described = describeGroupConfigs(broker, overrides)
  return {
    ...done,
    configs: described.map(({ name, value, doc }) => ({ name, value, isSet: overrides.has(name), help: doc })),
  }
}
