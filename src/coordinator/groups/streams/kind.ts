/** The group kind for streams groups. */
import { groupConfigOf } from '../../../engine/api/group-configs.ts'
import type { GroupKind } from '../model/membership.ts'
import { newStreamsGroup, type StreamsGroup } from './protocol.ts'
import { streamsSchemas } from './records.ts'

export const streamsKind: GroupKind<StreamsGroup> = {
  type: 'streams',
  recordTypes: Object.values(streamsSchemas).map(({ type }) => type),
  create: (groupId, parts) =>
    newStreamsGroup(groupId, { topics: parts.storage, config: () => groupConfigOf(parts, groupId).streams }),
}
