/**
 * The rules specific to streams groups (KIP-1071): the group has a topology and assigns tasks in two roles, active and
 * standby. A task is active on one member at a time. A process has a task in at most one role on one thread, because
 * the task locks its state directory.
 */
import { crc32c } from '../../../base/crc32c.ts'
import type { StreamsGroupConfig } from '../../../config/group-configs.ts'
import type { Moment } from '../../../engine/api/moment.ts'
import { encodeConsumerAssignment } from '../../../wire/groups/consumer-protocol.ts'
import { type Assignment, assignmentOf } from '../heartbeat/assignment.ts'
import { HeartbeatGroup } from '../heartbeat/group.ts'
import { type CoreRecord, type GroupView, type Member, type Protocol, staticLeaveEpoch } from '../heartbeat/protocol.ts'
import type { KindRecord } from '../model/group-record.ts'
import type { OffsetToCommit } from '../model/requests.ts'
import { type Endpoints, endpointsOf, noEndpoints, partitionsOf } from './endpoints.ts'
import {
  decodeStreamsRecord,
  encodeStreamsRecord,
  type StreamsDetails,
  type StreamsRecord,
  topologyBytes,
} from './records.ts'
import { assignTasks, type TaskAssignment } from './sticky-assignor.ts'
import { keyOf, type Role, roleOf, subtopologyOf } from './tasks.ts'
import { readersOf, type Subtopology, type Topology, topologyProblem } from './topology.ts'
import { type Layout, layOut } from './topology-layout.ts'

export type StreamsGroup = HeartbeatGroup<StreamsDetails, StreamsProtocol>
type View = GroupView<StreamsDetails>

export interface StreamsDeps {
  readonly topics: {
    /** Returns the same array until a topic is created, gains partitions or is deleted. */
    topics(): readonly unknown[]
    topicByName(name: string): { readonly partitions: { readonly length: number } } | undefined
  }
  readonly config: () => StreamsGroupConfig
}

export function newStreamsGroup(groupId: string, deps: StreamsDeps): StreamsGroup {
  return new HeartbeatGroup(groupId, new StreamsProtocol(groupId, deps))
}

const noLayout: Layout = { problem: null, tasks: new Map(), missing: [] }
export const assignor = 'sticky'
/**
 * Estimated bytes of memory per byte of the encoded topology. It is kept encoded, as objects, and as computed task and
 * partition counts.
 */
const bytesPerTopologyByte = 8

export class StreamsProtocol implements Protocol<StreamsDetails> {
  readonly type = 'streams'
  /** The member that asked all instances to shut down. As in Kafka, it is not stored. */
  shutdownBy: string | null = null
  /** The end of the initial rebalance delay, by the monotonic clock. */
  delayedUntilMs = Number.NEGATIVE_INFINITY
  keptBytes = 0
  readonly #groupId: string
  readonly #deps: StreamsDeps
  #topology: Topology | null = null
  #readers: ReadonlyMap<string, Subtopology> = new Map()
  #laidOut: { readonly topics: readonly unknown[]; readonly layout: Layout; readonly hash: number } | null = null
  #endpoints: Endpoints | null = null
  #membersWithEndpoint = 0

  constructor(groupId: string, deps: StreamsDeps) {
    this.#groupId = groupId
    this.#deps = deps
  }

  /** Null in a new group, and in a group whose topology record was lost. */
  get topology(): Topology | null {
    return this.#topology
  }

  setTopology(topology: Topology): void {
    this.#topology = topology
    this.keptBytes = topologyBytes(topology) * bytesPerTopologyByte
    this.#readers = readersOf(topology)
    this.#laidOut = null
  }

  get layout(): Layout {
    return this.#layOut().layout
  }

  endpoints({ members }: View): Endpoints {
    if (this.#membersWithEndpoint === 0) return noEndpoints
    const { layout } = this
    this.#endpoints ??= endpointsOf(members.values(), layout)
    return this.#endpoints
  }

  /** Call when a member's tasks may have changed. Invalidates the cached endpoints. */
  onTasks({ userEndpoint }: StreamsDetails): void {
    if (userEndpoint !== null) this.#endpoints = null
  }

  onMember(former: StreamsDetails | null, next: StreamsDetails | null): void {
    this.#membersWithEndpoint += Number(Boolean(next?.userEndpoint)) - Number(Boolean(former?.userEndpoint))
    this.#endpoints = null
  }

  settings(): StreamsGroupConfig {
    return this.#deps.config()
  }

  needsAssignment(former: StreamsDetails, next: StreamsDetails): boolean {
    return former.processId !== next.processId
  }

  /** Another process may already have one of the tasks on another thread. */
  mayInherit(former: StreamsDetails, next: StreamsDetails): boolean {
    return former.processId === next.processId
  }

  inputHash(): number {
    return this.#layOut().hash + this.settings().standbyReplicas
  }

  isReady(): boolean {
    return this.#topology !== null && this.layout.problem === null
  }

  mayAssign(_group: View, { monotonicMs }: Moment): boolean {
    return monotonicMs >= this.delayedUntilMs
  }

  assign(group: View) {
    const members = Array.from(group.members.values(), ({ memberId, details, target }) => ({
      memberId,
      processId: details.processId,
      previous: byRole(target),
    }))
    const assigned = assignTasks(this.layout.tasks, members, this.settings().standbyReplicas)
    return { assignor, targets: new Map(Array.from(assigned, ([memberId, tasks]) => [memberId, keyed(tasks)])) }
  }

  readonly isFree = (
    { details }: Member<StreamsDetails>,
    key: string,
    partition: number,
    holders: (key: string, partition: number) => Member<StreamsDetails>[],
  ): boolean => {
    const holdersAs = (role: Role) => holders(keyOf(role, subtopologyOf(key)), partition)
    if (roleOf(key) === 'active' && holdersAs('active').length > 0) return false
    return [...holdersAs('active'), ...holdersAs('standby')].every(
      other => other.details.processId !== details.processId,
    )
  }

  encode(record: StreamsRecord): KindRecord {
    return encodeStreamsRecord(this.#groupId, record, () => ({
      validatedTopologyEpoch: this.isReady() ? (this.#topology?.epoch ?? -1) : -1,
      standbyReplicas: this.settings().standbyReplicas,
    }))
  }

  decode(stored: KindRecord & { readonly value: Buffer }): CoreRecord<StreamsDetails> | null {
    const record = decodeStreamsRecord(stored)
    if (record.of !== 'topology') return record
    if (topologyProblem(record.value) === null) this.setTopology(record.value)
    return null
  }

  keyOfOffset({ topic }: OffsetToCommit): string | null {
    const reader = this.#readers.get(topic)
    return reader === undefined ? null : keyOf('active', reader.subtopologyId)
  }

  isSubscribed(topic: string): boolean {
    return this.#readers.has(topic)
  }

  view(group: View) {
    const members = Array.from(group.members.values(), ({ memberId, instanceId, details, current }) => {
      const { clientId, clientHost } = details
      const assignment = encodeConsumerAssignment(partitionsOf([current.assigned], 'active', this.layout))
      const isStopped = current.epoch === staticLeaveEpoch
      return { memberId, instanceId, clientId, clientHost, metadata: Buffer.alloc(0), assignment, isStopped }
    })
    return { protocol: assignor, members }
  }

  #layOut() {
    const { topics } = this.#deps
    if (this.#laidOut?.topics !== topics.topics()) {
      const partitionsOf = (name: string) => topics.topicByName(name)?.partitions.length
      const layout = this.#topology === null ? noLayout : layOut(this.#topology, partitionsOf)
      const counts = JSON.stringify(Array.from(layout.tasks, ([id, { count }]) => [id, count]))
      const hash = crc32c(Buffer.from(counts))
      this.#laidOut = { topics: topics.topics(), layout, hash }
      this.#endpoints = null
    }
    return this.#laidOut
  }
}

function byRole(target: Assignment): TaskAssignment {
  const tasks = { active: new Map<string, ReadonlySet<number>>(), standby: new Map<string, ReadonlySet<number>>() }
  for (const [key, partitions] of target) tasks[roleOf(key)].set(subtopologyOf(key), partitions)
  return tasks
}

function keyed(tasks: TaskAssignment): Assignment {
  const of = (role: Role) => Array.from(tasks[role], ([id, partitions]) => [keyOf(role, id), partitions] as const)
  return assignmentOf([...of('active'), ...of('standby')])
}
