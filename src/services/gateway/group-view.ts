/**
 * A group's state for display. The coordinator builds the view; other nodes request it from the coordinator and pass it
 * on.
 */
import type { Offset } from '../../base/ids.ts'
import type { LookupBudget } from '../../broker/records/record-timestamp-cache.ts'
import type { RequestContext } from '../../broker/request/context.ts'
import type { DescribedGroup, GroupState, GroupType } from '../../coordinator/groups/model/requests.ts'
import type { RequestForwarder } from '../../engine/api/forward.ts'
import { hasErrorAmong } from '../../engine/api/forward.ts'
import { nodeApi } from '../../wire/internal/peer-api.ts'
import { coordinatorMoved, type KafkaErrorName, kafkaErrorName } from '../../wire/kafka-errors.ts'
import {
  array,
  type Body,
  bool,
  bytes,
  type Draft,
  float64,
  int16,
  int32,
  int64,
  nullableString,
  string,
  struct,
  tagged,
} from '../../wire/messages/schema.ts'
import { unknownUnless } from './leader-offsets.ts'
import { errorOf, timeoutMs } from './requests.ts'

export interface GroupView {
  readonly described: DescribedGroup
  /** Committed offsets for existing topics, ordered by topic and partition. */
  readonly offsets: readonly GroupOffset[]
  /** Number of offsets omitted because of `offsetsMax`. */
  readonly leftOut: number
}

export interface GroupOffset {
  readonly topic: string
  readonly partition: number
  readonly offset: number
  readonly metadata: string
  readonly end: Offset
  /** Records between the offset and the end. */
  readonly lag: number
  /** Age of the first unconsumed record: 0 if there is none, null if it is unknown. */
  readonly lagSeconds: number | null
  /** Set if the partition's leader did not respond. `end` and `lag` may then be far too low. */
  readonly unknown?: true
}

export interface GroupSummary {
  readonly error: KafkaErrorName
  /** The group type; classic if omitted. */
  readonly type?: string
  readonly members: DescribedGroup['members']
  readonly state: string
}

export interface GroupBounds {
  readonly offsetsMax: number
  readonly lookups: LookupBudget
}

export const viewGroupApi = nodeApi(
  20_004,
  'ViewGroup',
  { groupId: string, offsetsMax: int32, lookupsMax: int32 },
  /** A `lagSeconds` of -1 means unknown. */
  {
    errorCode: int16,
    state: string,
    protocolType: string,
    protocol: string,
    members: array(
      struct({
        memberId: string,
        instanceId: nullableString,
        clientId: string,
        clientHost: string,
        metadata: bytes,
        assignment: bytes,
        isStopped: tagged(0, 0, bool, false),
      }),
    ),
    offsets: array(
      struct({
        topic: string,
        partition: int32,
        offset: int64,
        metadata: string,
        end: int64,
        lag: int64,
        lagSeconds: float64,
        unknown: tagged(0, 0, bool, false),
      }),
    ),
    leftOut: int32,
    type: tagged(0, 0, string, 'classic'),
  },
)

/** Requests a group's view from its coordinator. Returns null if the coordinator does not respond. */
export function viewGroup(
  forwarder: RequestForwarder,
  body: Body<typeof viewGroupApi.request>,
): Promise<Body<typeof viewGroupApi.response> | null> {
  return forwarder.askCoordinator(body.groupId, viewGroupApi, body, {
    direct: 'when standalone',
    waitMs: timeoutMs,
    hasMoved: hasErrorAmong(coordinatorMoved),
  })
}

/** Returns a group's type, members and state. */
export async function describeGroup({ deps }: RequestContext, groupId: string): Promise<GroupSummary> {
  if (deps.forwarder.isStandalone) return deps.groups.view(groupId)
  const group = await viewGroup(deps.forwarder, { groupId, offsetsMax: 0, lookupsMax: 0 })
  if (group === null) return { error: 'COORDINATOR_NOT_AVAILABLE', members: [], state: 'Dead' }
  return { error: errorOf(group), type: group.type, members: group.members, state: group.state }
}

export function encodeView({ described, offsets, leftOut }: GroupView): Draft<typeof viewGroupApi.response> {
  const { type = 'classic', state, protocolType, protocol, members } = described
  const told = offsets.map(one => ({ ...one, lagSeconds: one.lagSeconds ?? -1 }))
  return { errorCode: 0, type, state, protocolType, protocol, members, offsets: told, leftOut }
}

export function decodeView(groupId: string, response: Body<typeof viewGroupApi.response>): GroupView {
  const { errorCode, offsets, leftOut, state, type, ...rest } = response
  const kind = type === 'classic' ? {} : { type: type as GroupType }
  const error = kafkaErrorName(errorCode)
  return {
    described: { error, message: null, groupId, state: state as GroupState, ...kind, ...rest },
    offsets: offsets.map(({ unknown, ...one }) => ({
      ...one,
      end: one.end as Offset,
      lagSeconds: one.lagSeconds < 0 ? null : one.lagSeconds,
      ...unknownUnless(!unknown),
    })),
    leftOut,
  }
}
