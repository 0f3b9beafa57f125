/**
 * Handles completed writes: applies durable records and responds to the requests that waited for them. Results are
 * processed in log order, whatever order they arrive in, so that an earlier commit's result never overwrites a later
 * commit of the same partition.
 */
import { invariant, unreachable } from '../../../base/invariant.ts'
import type { KafkaErrorName } from '../../../wire/kafka-errors.ts'
import { applyRecord } from './durable.ts'
import { staticMemberFailed, staticMemberStored } from './join.ts'
import { onGroupDeleted, onGroupDeletionFailed } from './offsets.ts'
import { stepOf } from './other-kinds.ts'
import type { AfterWrite, PendingWrite } from './state.ts'
import { reportNews, respond, type StepContext } from './step-context.ts'
import { assignmentFailed, assignmentStored } from './sync.ts'

export function settle(context: StepContext, number: number, outcome: KafkaErrorName): void {
  const { group } = context
  const settled = group.writes.get(number)
  invariant(settled !== undefined && settled.outcome === null, 'a write comes back once')
  settled.outcome = outcome
  for (const [each, pending] of group.writes) {
    if (pending.outcome === null) return
    group.writes.delete(each)
    if (pending.outcome === 'NONE') stored(context, pending)
    else failed(context, pending.then, forClient(pending.outcome))
  }
}

function stored(context: StepContext, { records, producer, then }: PendingWrite): void {
  for (const record of records) applyRecord(context.group, record, producer)
  switch (then.of) {
    case 'nothing':
      return
    case 'membership':
      for (const record of records) if (record.of === 'kind') then.membership.apply(record)
      then.done(stepOf(context, then.membership), 'NONE')
      return
    case 'commit':
      respond(context, then.request, { errors: then.errors })
      return
    case 'assignment':
      assignmentStored(context, then)
      return
    case 'staticMember':
      staticMemberStored(context, then)
      return
    case 'leave':
      respond(context, then.request, then.answer)
      return
    case 'fallBack': {
      const offsets = then.offsets.map(({ value, ...one }) => ({ ...one, to: value.offset }))
      reportNews(context, { of: 'fell back', offsets })
      return
    }
    case 'expiry':
      reportNews(context, { of: 'expired', offsets: offsetsIn(records), isEnd: false })
      return
    case 'delete':
      onGroupDeleted(context.group)
      if (then.request !== null) respond(context, then.request, { error: 'NONE', offsets: offsetsIn(records) })
      else reportNews(context, { of: 'expired', offsets: offsetsIn(records), isEnd: true })
      return
    case 'deleteOffsets':
      respond(context, then.request, { error: 'NONE', partitions: then.errors, offsets: offsetsIn(records) })
      return
    default:
      unreachable(then)
  }
}

function offsetsIn(records: PendingWrite['records']): number {
  return records.filter(record => record.of === 'offset').length
}

function failed(context: StepContext, then: AfterWrite, error: KafkaErrorName): void {
  switch (then.of) {
    case 'nothing':
    case 'expiry':
    case 'fallBack':
      return
    case 'membership':
      then.done(stepOf(context, then.membership), error)
      return
    case 'assignment':
      assignmentFailed(context, then, error)
      return
    case 'staticMember':
      staticMemberFailed(context, then, error)
      return
    case 'delete':
      onGroupDeletionFailed(context.group)
      refuse(context, then, error)
      return
    case 'commit':
    case 'leave':
    case 'deleteOffsets':
      refuse(context, then, error)
      return
    default:
      unreachable(then)
  }
}

/**
 * Fails the request that waits for a write which will not complete. JoinGroup and SyncGroup are not failed here,
 * because each `Member` tracks its own pending requests.
 */
export function refuse(context: StepContext, then: AfterWrite, error: KafkaErrorName): void {
  switch (then.of) {
    case 'nothing':
    case 'expiry':
    case 'fallBack':
    case 'assignment':
    case 'staticMember':
    case 'membership':
      return
    case 'commit': {
      const errors = then.errors.map(each => (each === 'NONE' ? error : each))
      respond(context, then.request, { errors })
      return
    }
    case 'leave':
      respond(context, then.request, { error, members: [] })
      return
    case 'delete':
      if (then.request !== null) respond(context, then.request, { error })
      return
    case 'deleteOffsets':
      respond(context, then.request, { error, partitions: [] })
      return
    default:
      unreachable(then)
  }
}

/** These errors are passed through, because a producer must learn that it has been fenced. */
const fencing: ReadonlySet<KafkaErrorName> = new Set(['INVALID_PRODUCER_EPOCH', 'PRODUCER_FENCED', 'INVALID_TXN_STATE'])

/**
 * Maps an error from writing to `__consumer_offsets` to the error for the client. COORDINATOR_NOT_AVAILABLE makes the
 * client retry, which also suits a full disk, since an operator will fix that. NOT_COORDINATOR makes it find the new
 * coordinator. UNKNOWN_SERVER_ERROR makes it give up on a write that is too large.
 */
function forClient(error: KafkaErrorName): KafkaErrorName {
  if (fencing.has(error)) return error
  if (error === 'MESSAGE_TOO_LARGE') return 'UNKNOWN_SERVER_ERROR'
  return error === 'NOT_LEADER_OR_FOLLOWER' ? 'NOT_COORDINATOR' : 'COORDINATOR_NOT_AVAILABLE'
}
