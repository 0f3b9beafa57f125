/** The queue service's calls for workers: they take jobs from the partition leaders, and acknowledge them there. */

import { accessRules, topicRules } from '../../broker/access/api-permissions.ts'
import { errorText } from '../../broker/queues/job-errors.ts'
import { delayAdvice } from '../../broker/queues/retention.ts'
import { type Done, failure, failureIn, type Refused } from '../../engine/api/refusals.ts'
import { type KafkaErrorName, kafkaErrorName } from '../../wire/kafka-errors.ts'
import { receiptActions } from '../../wire/queue-operations.ts'
import type { Gateway } from '../gateway/gateway.ts'
import { needsReport } from './handles/node-handles.ts'
import { byLeader } from './leaders/leader-router.ts'
import { itemsMax, parseReceipt } from './leaders/messages.ts'
import type { Acknowledged, Acknowledgement, TakenRecord, TakenRecords, TakeRequest } from './model/api.ts'
import { refuseQueueGroup } from './model/group-ids.ts'

const bytesMaxDefault = 1 << 20
const bytesMaxLimit = 16 << 20
const waitMsMax = 2 ** 31 - 1

const lockLost = failure(
  'INVALID_RECORD_STATE',
  'The lock is lost: it has ended, or the record was acknowledged already.',
)
const invalidReceipt = failure('INVALID_REQUEST', 'This is not a receipt of the topic.')
export const done = { error: 'NONE', lockMs: 0 } as const

export async function takeJobs(gateway: Gateway, request: TakeRequest): Promise<Done<TakenRecords>> {
  const deps = gateway.queueDeps
  const { groupId, recordsMax = 1, bytesMax = bytesMaxDefault, waitMs = 0 } = request
  if (!(recordsMax >= 1 && bytesMax >= 1 && waitMs >= 0))
    return failure('INVALID_REQUEST', 'A take needs limits of at least 1, and a wait of at least 0.')
  const authorization = readable(gateway, groupId, request.topic)
  const found = authorization instanceof Promise ? await authorization : authorization
  if (found.error !== 'NONE') return found
  const { id, name } = found.topic
  const bytes = Math.min(Math.floor(bytesMax), bytesMaxLimit)
  let { signal } = request
  const cached = recordsMax === 1 && signal?.aborted !== true ? deps.tryTakeCached(groupId, id, bytes) : null
  let records: readonly TakenRecord[] = cached === null ? [] : await cached
  if (records.length === 0) {
    signal ??= request.beginWait?.()
    const take = {
      recordsMax: Math.min(Math.floor(recordsMax), itemsMax),
      bytesMax: bytes,
      waitMs: Math.min(waitMs, waitMsMax),
      signal,
    }
    const taken = signal?.aborted === true ? [] : await deps.take(groupId, id, take)
    if ('error' in taken) return taken
    records = taken
  }
  const releaseUndelivered = () => deps.releaseUndelivered(groupId, id, records)
  // An ACL may have been removed during the wait.
  const revoked = refuseQueueGroup(gateway, accessRules.offsetCommit, groupId) ?? gateway.refusal(topicRules.read, name)
  if (revoked !== null || signal?.aborted === true) {
    releaseUndelivered()
    return revoked ?? { error: 'NONE', records: [], releaseUndelivered: () => {} }
  }
  gateway.charge(
    'consumer_byte_rate',
    records.reduce((sum, record) => sum + bytesOf(record), 0),
  )
  const settings = deps.storage.topicById(id)?.settings
  if (settings?.keepResultsMs)
    return {
      error: 'NONE',
      records,
      releaseUndelivered,
      keepsResults: true,
      ...(settings.keepsHistory && { keepsHistory: true }),
    }
  return { error: 'NONE', records, releaseUndelivered }
}

export async function acknowledgeJobs(
  gateway: Gateway,
  groupId: string,
  name: string,
  acknowledgements: readonly Acknowledgement[],
  mayWait: boolean,
) {
  const deps = gateway.queueDeps
  const authorization = readable(gateway, groupId, name)
  const found = authorization instanceof Promise ? await authorization : authorization
  if (found.error !== 'NONE') return found
  const { topic } = found
  const results: Done<Acknowledged>[] = []
  const validReceipts = []
  for (const [index, { receipt: text, type, delayMs, error: given }] of acknowledgements.entries()) {
    const receipt = parseReceipt(text)
    const action = receiptActions.indexOf(type)
    if (receipt === null || receipt.partition >= topic.partitions.length) results[index] = invalidReceipt
    else if (action < 0) results[index] = failure('INVALID_REQUEST', 'The type of the acknowledgement is unknown.')
    else if (delayMs !== undefined && !(delayMs >= 0 && delayMs <= Number.MAX_SAFE_INTEGER / 2))
      results[index] = failure('INVALID_REQUEST', 'The delay must be a number of at least 0.')
    else {
      const { partition, offset, ownerEpoch, lockId } = receipt
      const error = given && ['release', 'reject', 'postpone'].includes(type) ? errorText(given) : null
      validReceipts.push({
        partition,
        offset,
        ownerEpoch,
        lockId,
        action,
        delayMs: Math.ceil(delayMs ?? -1),
        error,
        index,
      })
    }
  }
  const sending = byLeader(topic, validReceipts, ({ partition }) => partition, itemsMax).map(async receipts => {
    const acknowledgementOf = ({ index }: { readonly index: number }) => acknowledgements[index] as Acknowledgement
    const reported = receipts.some(receipt => needsReport(topic, acknowledgementOf(receipt)))
      ? await gateway.handles.report(groupId, topic.id, receipts, receipts.map(acknowledgementOf))
      : null
    if (reported !== null && reported.error !== 'NONE') {
      for (const { index } of receipts) results[index] = reported
      return
    }
    const response = await deps.leaders.acknowledge({ groupId, topicId: topic.id, receipts, mayWait })
    const cancelled = response?.cancelled.length ? new Set(response.cancelled) : null
    for (const [i, { index, action }] of receipts.entries()) {
      const error = kafkaErrorName(response?.errorCodes[i] ?? -1)
      const lockMs = receiptActions[action] === 'renew' ? (response?.lockMs ?? 0) : 0
      const result = failureIn(response) ?? resultOf(error, lockMs, reported?.notStored[i] ?? null)
      results[index] = result.error === 'NONE' && cancelled?.has(i) ? { ...result, isCancelled: true } : result
    }
  })
  await (sending.length === 1 ? sending[0] : Promise.all(sending))
  return { error: 'NONE', results } as const
}

/** Looks up a topic, if the caller has READ on it and on the group. */
export function readable(
  gateway: Gateway,
  groupId: string,
  topic: string,
): Refused | ReturnType<Gateway['authorized']> {
  return refuseQueueGroup(gateway, accessRules.offsetCommit, groupId) ?? gateway.authorized(topicRules.read, topic)
}

function resultOf(error: KafkaErrorName, lockMs: number, notStored: string | null): Done<Acknowledged> {
  if (error === 'NONE' && notStored !== null) return { error, lockMs, notStored }
  if (error === 'NONE') return lockMs === 0 ? done : { error, lockMs }
  if (error === 'INVALID_RECORD_STATE') return lockLost
  if (error === 'INVALID_REQUEST')
    return failure(error, 'The group allows no renewals (share.renew.acknowledge.enable).')
  if (error === 'POLICY_VIOLATION')
    return failure(
      error,
      `Retention would delete the job before the delay ends. The job is still locked, unless its handler has ended. ${delayAdvice}`,
    )
  if (error === 'NOT_LEADER_OR_FOLLOWER') return failure(error, 'The partition has no leader at the moment; try again.')
  return failure(error, 'The acknowledgement was not stored in time; it may still be.')
}

export function bytesOf({ key, value, headers }: Pick<TakenRecord, 'key' | 'value' | 'headers'>): number {
  let bytes = (key?.length ?? 0) + (value?.length ?? 0)
  for (const header of headers) bytes += header.key.length + (header.value?.length ?? 0)
  return bytes
}
