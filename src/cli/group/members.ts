/** The members of share groups and streams groups. */
import { staticLeaveEpoch } from '../../coordinator/groups/heartbeat/protocol.ts'
import type { Address } from '../../platform/sockets/address.ts'
import { apis } from '../../wire/api-keys.ts'
import type { AssignedTopic } from '../../wire/groups/consumer-protocol.ts'
import { sendDirectQuery } from '../client/direct-request.ts'

export interface MemberFacts {
  readonly id: string
  readonly instanceId: string | null
  readonly clientId: string
  readonly clientHost: string
  /** Null for a classic group that does not use the consumer protocol. */
  /** Null if it is not in the consumer protocol's format. */
  readonly assignment: readonly AssignedTopic[] | null
  /** Set only in a streams group. Tasks are named as in Kafka Streams, by subtopology and partition: `0_3`. */
  readonly tasks?: { readonly active: readonly string[]; readonly standby: readonly string[] }
  /** Set only for a static member that has left. It keeps its assignment until its session ends. */
  readonly stopped?: boolean
}

export const stoppedAt = (memberEpoch: number) => (memberEpoch === staticLeaveEpoch ? { stopped: true } : {})

export interface Membership {
  readonly state: string
  readonly protocol: string
  readonly members: readonly MemberFacts[]
}

export async function shareMembership(coordinator: Address, id: string): Promise<Membership> {
  const request = { doing: `describe group ${id}`, api: apis.shareGroupDescribe, body: { groupIds: [id] } }
  const { groups } = await sendDirectQuery([coordinator], request, response => response.groups)
  const { groupState, assignorName, members } = groups[0]!
  return {
    state: groupState,
    protocol: assignorName,
    members: members.map(({ memberId, clientId, clientHost, assignment }) => ({
      id: memberId,
      instanceId: null,
      clientId,
      clientHost,
      assignment: assignment.topicPartitions.map(({ topicName, partitions }) => ({ topic: topicName, partitions })),
    })),
  }
}

/** A member's assignment is the input partitions of its active tasks. */
export async function streamsMembership(coordinator: Address, id: string): Promise<Membership> {
  const request = {
    doing: `describe group ${id}`,
    api: apis.streamsGroupDescribe,
    version: 0,
    body: { groupIds: [id] },
  }
  const { groups } = await sendDirectQuery([coordinator], request, response => response.groups)
  const { groupState, topology, members } = groups[0]!
  const inputs = new Map(
    topology?.subtopologies?.map(({ subtopologyId, sourceTopics, repartitionSourceTopics }) => [
      subtopologyId,
      [...sourceTopics, ...repartitionSourceTopics.map(({ name }) => name)],
    ]),
  )
  return {
    state: groupState,
    protocol: '',
    members: members.map(
      ({ memberId, memberEpoch, instanceId, clientId, clientHost, assignment: { activeTasks, standbyTasks } }) => ({
        id: memberId,
        instanceId,
        clientId,
        clientHost,
        assignment: activeTasks.flatMap(({ subtopologyId, partitions }) =>
          (inputs.get(subtopologyId) ?? []).map(topic => ({ topic, partitions })),
        ),
        tasks: { active: taskNames(activeTasks), standby: taskNames(standbyTasks) },
        ...stoppedAt(memberEpoch),
      }),
    ),
  }
}

function taskNames(tasks: readonly { readonly subtopologyId: string; readonly partitions: readonly number[] }[]) {
  return tasks.flatMap(({ subtopologyId, partitions }) => partitions.map(partition => `${subtopologyId}_${partition}`))
}
