/** A streams group as StreamsGroupDescribe reports it. */
import type { StreamsGroupDescribeResponse } from '../../../wire/messages/streams-group-describe.ts'
import { assignor, type StreamsGroup } from './protocol.ts'
import { taskLists } from './tasks.ts'
import { compareIds, type InternalTopic } from './topology.ts'

export type DescribedStreamsGroup = StreamsGroupDescribeResponse['groups'][number]

export function describe(group: StreamsGroup): DescribedStreamsGroup {
  return {
    errorCode: 0,
    groupId: group.groupId,
    groupState: group.state,
    groupEpoch: group.epoch,
    assignmentEpoch: group.targetEpoch,
    assignorName: assignor,
    topology: describeTopology(group),
    members: Array.from(group.members.values(), ({ memberId, instanceId, details, current, target }) => ({
      memberId,
      instanceId,
      memberEpoch: current.epoch,
      ...details,
      assignment: taskLists(current.assigned),
      targetAssignment: taskLists(target),
    })),
  }
}

/**
 * Once the topology is ready, its internal topics show their actual partition counts. Never returns null, because the
 * Java client fails without a topology.
 */
function describeTopology({ protocol: { topology, layout } }: StreamsGroup) {
  const subtopologies = (topology?.subtopologies ?? [])
    .toSorted((a, b) => compareIds(a.subtopologyId, b.subtopologyId))
    .map(({ subtopologyId, sourceTopics, repartitionSinkTopics, repartitionSourceTopics, stateChangelogTopics }) => {
      const tasks = layout.tasks.get(subtopologyId)
      const counted = (topic: InternalTopic) => ({
        ...topic,
        partitions: tasks?.inputs.get(topic.name) ?? tasks?.count ?? topic.partitions,
      })
      return {
        subtopologyId,
        sourceTopics,
        repartitionSinkTopics,
        repartitionSourceTopics: repartitionSourceTopics.map(counted),
        stateChangelogTopics: stateChangelogTopics.map(counted),
      }
    })
  return { epoch: topology?.epoch ?? 0, subtopologies }
}
