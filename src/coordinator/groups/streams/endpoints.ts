/** For interactive queries: which partitions each instance of the application has, by the address that it set in `application.server`. */
import { crc32c } from '../../../base/crc32c.ts'
import type { StreamsGroupHeartbeatResponse } from '../../../wire/messages/streams-group-heartbeat.ts'
import type { HeldAssignment } from '../heartbeat/assignment.ts'
import type { Member } from '../heartbeat/protocol.ts'
import type { StreamsDetails } from './records.ts'
import { type Role, tasksIn } from './tasks.ts'
import type { Layout } from './topology-layout.ts'

export interface Endpoints {
  /**
   * The version of the endpoint list. A member sends the last epoch that it received, and gets the list if the current
   * epoch differs. The epoch is a hash of the list, because a counter would repeat its values under a new coordinator.
   * 0 is the empty list, with which a member starts.
   */
  readonly epoch: number
  readonly list: NonNullable<StreamsGroupHeartbeatResponse['partitionsByUserEndpoint']>
}

export const noEndpoints: Endpoints = { epoch: 0, list: [] }

/** The threads of an instance share one entry: Kafka Streams keeps only the last entry of each address. */
export function endpointsOf(members: Iterable<Member<StreamsDetails>>, layout: Layout): Endpoints {
  const byAddress = Map.groupBy(members, ({ details: { userEndpoint } }) => JSON.stringify(userEndpoint))
  const list = [...byAddress.keys()].sort().flatMap(address => {
    const threads = byAddress.get(address) ?? []
    const userEndpoint = threads[0]?.details.userEndpoint
    if (!userEndpoint) return []
    const held = threads.map(({ current }) => current.assigned)
    const activePartitions = partitionsOf(held, 'active', layout)
    const standbyPartitions = partitionsOf(held, 'standby', layout)
    return { userEndpoint, activePartitions, standbyPartitions }
  })
  if (list.length === 0) return noEndpoints
  const hash = crc32c(Buffer.from(JSON.stringify(list)))
  return { epoch: hash >>> 1 || 1, list }
}

/** The partitions that the tasks of one role consume. A subtopology has as many tasks as its largest topic has partitions. */
export function partitionsOf(assignments: readonly HeldAssignment[], role: Role, layout: Layout) {
  const bySubtopology = Map.groupBy(
    assignments.flatMap(assignment => tasksIn(assignment, role)),
    ({ subtopologyId }) => subtopologyId,
  )
  return [...bySubtopology.keys()].sort().flatMap(id => {
    const tasks = (bySubtopology.get(id) ?? []).flatMap(({ partitions }) => partitions).sort((a, b) => a - b)
    return [...(layout.tasks.get(id)?.inputs ?? [])]
      .map(([topic, count]) => ({ topic, partitions: tasks.filter(partition => partition < count) }))
      .filter(({ partitions }) => partitions.length > 0)
  })
}
