/** Registers KIP-848 consumer groups as a group type with the coordinator. */
import { groupConfigOf } from '../../../engine/api/group-configs.ts'
import type { GroupKind } from '../model/membership.ts'
import { type ConsumerGroup, newConsumerGroup } from './protocol.ts'
import { consumerSchemas } from './records.ts'

export const consumerKind: GroupKind<ConsumerGroup> = {
  type: 'consumer',
  recordTypes: Object.values(consumerSchemas).map(({ type }) => type),
  create: (groupId, parts) =>
    newConsumerGroup(groupId, { topics: parts.storage, config: () => groupConfigOf(parts, groupId).consumer }),
}
