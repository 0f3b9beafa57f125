/**
 * Validates that a heartbeat, offset commit or offset fetch comes from a current member. No function here changes
 * state.
 */
import type { KafkaErrorName } from '../../../wire/kafka-errors.ts'
import { type Refused, refusal } from '../model/membership.ts'
import type { CommitRequest, FetchOffsetsRequest } from '../model/requests.ts'
import { eachPartition, has } from './assignment.ts'
import { type Heartbeat, type MemberDetails, type Progress, type Protocol, staticLeaveEpoch } from './protocol.ts'
import type { LiveMember, MemberRoster } from './roster.ts'

type Sender = Pick<Heartbeat<unknown, unknown>, 'memberId' | 'instanceId' | 'epoch' | 'owned' | 'isClassic'>

/** Finds the member that a heartbeat names. Not used for joins. */
export function findMember<D extends MemberDetails>(roster: MemberRoster<D>, sender: Sender): LiveMember<D> | Refused {
  const { memberId, instanceId } = sender
  if (instanceId === null) {
    return roster.members.get(memberId) ?? refusal('UNKNOWN_MEMBER_ID', `Member ${memberId} is not in the group.`)
  }
  const member = roster.statics.get(instanceId)
  if (member === undefined) return refusal('UNKNOWN_MEMBER_ID', `Instance id ${instanceId} is not in the group.`)
  if (member.memberId === memberId) return member
  return refusal('FENCED_INSTANCE_ID', `Instance id ${instanceId} belongs to member ${member.memberId} now.`)
}

/**
 * Checks the member epoch. A member whose response was lost sends its previous epoch, which is accepted unless the
 * member claims a partition that it does not hold.
 */
export function epochRefusal(current: Progress, { epoch, owned }: Sender, revokes: boolean): Refused | null {
  if (epoch === current.epoch) return null
  const isOwn = ([key, index]: readonly [string, number]) =>
    has(current.assigned, key, index) || has(current.revoking, key, index)
  const isPrevious = epoch < current.epoch && epoch === current.previousEpoch
  if (isPrevious && (!revokes || (owned !== null && [...eachPartition(owned)].every(isOwn)))) return null
  const message = `The member has epoch ${epoch}, and the coordinator has ${current.epoch} for it. It must give up its partitions and join again.`
  return refusal('FENCED_MEMBER_EPOCH', message)
}

export function joinRefusal<D extends MemberDetails>(roster: MemberRoster<D>, sender: Sender, sizeMax: number) {
  const { memberId, instanceId } = sender
  const holder = instanceId === null ? undefined : roster.statics.get(instanceId)
  // In the classic protocol a static member does not announce that it stops, so the newest member with an instance id
  // wins.
  const isReleased = holder?.current.epoch === staticLeaveEpoch || holder?.details.classic || sender.isClassic
  if (holder !== undefined && holder.memberId !== memberId && !isReleased) {
    const message = `Instance id ${instanceId} is still in use by member ${holder.memberId}, which must leave the group first.`
    return refusal('UNRELEASED_INSTANCE_ID', message)
  }
  if (holder !== undefined || roster.members.has(memberId) || roster.members.size < sizeMax) return null
  return refusal('GROUP_MAX_SIZE_REACHED', `The group has reached its maximum of ${sizeMax} members.`)
}

/**
 * A commit with an older epoch is accepted for partitions that the member has held since that epoch (KIP-1251), so a
 * rebalance fails no commit.
 */
export function commitError<D extends MemberDetails>(
  { members, statics }: MemberRoster<D>,
  protocol: Protocol<D>,
  asked: CommitRequest,
): KafkaErrorName {
  const { generation: epoch, memberId, instanceId } = asked
  const isTransactional = asked.producer !== undefined
  if (epoch < 0 && (members.size === 0 || (isTransactional && memberId === '' && instanceId === null))) return 'NONE'
  const member = members.get(memberId)
  if (member === undefined) {
    return instanceId !== null && statics.get(instanceId)?.details.classic ? 'FENCED_INSTANCE_ID' : 'UNKNOWN_MEMBER_ID'
  }
  const { current, details } = member
  if (asked.predatesMemberEpochs && !details.classic) return 'UNSUPPORTED_VERSION'
  if (epoch === current.epoch) return 'NONE'
  const isHeldSince = asked.offsets.every(offset => {
    const key = protocol.keyOfOffset(offset)
    if (key === null) return false
    const since = current.assigned.get(key)?.get(offset.partition) ?? current.revoking.get(key)?.get(offset.partition)
    return since !== undefined && since <= epoch
  })
  if (epoch < current.epoch && isHeldSince) return 'NONE'
  // Classic members do not know STALE_MEMBER_EPOCH.
  return details.classic ? 'ILLEGAL_GENERATION' : 'STALE_MEMBER_EPOCH'
}

/**
 * Unlike Kafka, this accepts a member's older epochs. A read is harmless, and some clients treat the error as "no
 * offset" and skip records.
 */
export function fetchError<D extends MemberDetails>(
  { members }: MemberRoster<D>,
  { memberId, memberEpoch }: Pick<FetchOffsetsRequest, 'memberId' | 'memberEpoch'>,
): KafkaErrorName {
  if (!memberId && memberEpoch < 0) return 'NONE'
  const current = members.get(memberId ?? '')?.current
  if (current === undefined) return 'UNKNOWN_MEMBER_ID'
  return memberEpoch <= current.epoch ? 'NONE' : 'STALE_MEMBER_EPOCH'
}
