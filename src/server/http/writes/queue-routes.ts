/** The routes that produce records and work on queues. docs/http.md guarantees their formats. */

import type { Acknowledgement, JobAddress, JobPlace, JobQuery, TakenRecord } from '../../../broker/queues/api.ts'
import type { IdRule, JobHandle } from '../../../broker/queues/found-job.ts'
import { jobHeaders } from '../../../broker/queues/job-headers.ts'
import { receiptActions } from '../../../broker/queues/messages.ts'
import type { Done } from '../../../engine/api/refusals.ts'
import { addHeader } from '../../../services/dedup/marks.ts'
import type { AddedRecord, Once } from '../../../services/gateway/add-records.ts'
import { bytesToJson } from '../../../services/gateway/json-bytes.ts'
import { queuesOf } from '../../../services/queues/service.ts'
import { problem, problemStatus } from '../problem.ts'
import type { Reply, WriteCall, WriteRoute } from '../route.ts'
import { booleanIn, bytesIn, headersIn, listIn, numberIn, objectIn, textIn, wrongField } from './fields.ts'
import { problemOf, refusedReply } from './refusals.ts'

export const queueHandlers = {
  'POST /api/v1/topics/:name/records': {
    action: 'produce',
    isRoutine: true,
    quotas: ['request_percentage', 'producer_byte_rate'],
    run: produce,
  },
  'POST /api/v1/groups/:name/take': { action: null, quotas: ['request_percentage', 'consumer_byte_rate'], run: take },
  'POST /api/v1/groups/:name/acknowledge': { action: null, quotas: ['request_percentage'], run: acknowledge },
  'POST /api/v1/groups/:name/setup': { action: 'set up queue', quotas: ['request_percentage'], run: setUp },
  'POST /api/v1/groups/:name/info': { action: null, quotas: ['request_percentage'], run: info },
  'POST /api/v1/groups/:name/retry': { action: 'retry dead letters', quotas: ['request_percentage'], run: retry },
  'POST /api/v1/groups/:name/cancel': {
    action: 'cancel job',
    isRoutine: true,
    quotas: ['request_percentage'],
    run: cancel,
  },
  'POST /api/v1/groups/:name/jobs': { action: null, quotas: ['request_percentage', 'consumer_byte_rate'], run: jobs },
  'POST /api/v1/groups/:name/clear': { action: 'clear queue', quotas: ['request_percentage'], run: clear },
  'POST /api/v1/groups/:name/job': { action: null, quotas: ['request_percentage', 'consumer_byte_rate'], run: findJob },
  'POST /api/v1/groups/:name/promote': {
    action: 'promote job',
    isRoutine: true,
    quotas: ['request_percentage'],
    run: promote,
  },
  'POST /api/v1/groups/:name/pause': {
    action: 'pause queue',
    quotas: ['request_percentage'],
    run: call => pause(call, 'pause'),
  },
  'POST /api/v1/groups/:name/resume': {
    action: 'resume queue',
    quotas: ['request_percentage'],
    run: call => pause(call, 'resume'),
  },
} satisfies Readonly<Record<string, WriteRoute>>

const recordsMax = 10_000
/**
 * The longest long poll for records. The cap makes the client send a new request, whose credentials and ACLs are
 * checked again.
 */
const waitMsMax = 30_000
const recordFields = [
  'key',
  'value',
  'headers',
  'partition',
  'timestampMs',
  'delayMs',
  'atMs',
  'id',
  'ifUnfinished',
  'index',
  'priority',
  'attempts',
  'backoffMs',
] as const
const acknowledgementFields = ['receipt', 'type', 'delayMs', 'error', 'result', 'progress'] as const
const confirmed = { code: 'OK' }

const ok = (body: object): Reply => ({ status: 200, body })

function replyOf(done: Done): Reply {
  const { error: _, ...body } = done
  return done.error === 'NONE' ? ok(body) : refusedReply(done)
}

async function produce({ gateway, name, body, bodyBytes }: WriteCall): Promise<Reply> {
  const fields = objectIn(body, 'the body', ['records', 'once', 'group'])
  const records = listIn(fields.records, 'records', recordsMax).map(recordIn)
  const once = fields.once == null ? undefined : onceIn(fields.once)
  gateway.charge('producer_byte_rate', bodyBytes)
  const group = fields.group == null ? undefined : textIn(fields.group, 'group')
  const { places, refusal, basis, stored } = await gateway.addRecords(name, records, once, group)
  if (refusal === null)
    return { status: 200, body: { records: places, stored, basis }, logged: { records: places.length } }
  if (refusal.error === 'STALE_MEMBER_EPOCH') {
    const stale = problem('STALE_BASIS', refusal.message, 'send the records as a new request, with this basis')
    return { status: problemStatus.STALE_BASIS, body: { ...stale, basis } }
  }
  if (places.length === 0) return refusedReply(refusal, { basis })
  return {
    ...refusedReply(refusal, { records: places, stored, basis }),
    logged: { records: places.filter(Boolean).length },
  }
}

function onceIn(given: unknown): Once {
  const fields = objectIn(given, 'once', ['client', 'sequence', 'sinceMs', 'partitions', 'isRetry'])
  const client = textIn(fields.client, 'once.client')
  if (!/^[\w-]{16,64}$/.test(client)) throw wrongField('once.client', 'must have 16 to 64 letters, digits, - or _')
  const count = (name: keyof typeof fields) => numberIn(fields[name] ?? -1, `once.${name}`, 0) as number
  const isRetry = booleanIn(fields.isRetry, 'once.isRetry')
  return { client, sequence: count('sequence'), sinceMs: count('sinceMs'), partitions: count('partitions'), isRetry }
}

function recordIn(given: unknown, position: number): AddedRecord {
  const at = `records[${position}]`
  const {
    key,
    value,
    headers,
    partition,
    timestampMs,
    delayMs,
    atMs,
    id,
    ifUnfinished,
    index,
    priority,
    attempts,
    backoffMs,
  } = objectIn(given, at, recordFields)
  if (value === undefined) throw wrongField(at, 'needs a value; null is a tombstone')
  const time = numberIn(timestampMs, `${at}.timestampMs`, 0)
  return {
    key: bytesIn(key, `${at}.key`),
    value: bytesIn(value, `${at}.value`),
    headers: headers == null ? [] : headersIn(headers, `${at}.headers`),
    partition: numberIn(partition, `${at}.partition`, 0),
    delayMs: numberIn(delayMs, `${at}.delayMs`, 0),
    atMs: numberIn(atMs, `${at}.atMs`, 0),
    id: id == null ? undefined : textIn(id, `${at}.id`),
    ifUnfinished: ifUnfinished == null ? undefined : (textIn(ifUnfinished, `${at}.ifUnfinished`) as IdRule),
    index: index == null ? undefined : numberIn(index, `${at}.index`, 0),
    priority: priority == null ? undefined : numberIn(priority, `${at}.priority`, jobHeaders.priority.min),
    attempts: attempts == null ? undefined : numberIn(attempts, `${at}.attempts`, 1),
    backoffMs: backoffMs == null ? undefined : numberIn(backoffMs, `${at}.backoffMs`, 0),
    ...(time !== undefined && { timestampMs: time }),
  }
}

async function take({ gateway, name, body, responseBytesMax, signal }: WriteCall): Promise<Reply> {
  const { topic, max, waitMs } = objectIn(body, 'the body', ['topic', 'max', 'waitMs'])
  const taken = await queuesOf(gateway).take({
    groupId: name,
    topic: textIn(topic, 'topic'),
    recordsMax: numberIn(max, 'max', 1) ?? 1,
    waitMs: Math.min(numberIn(waitMs, 'waitMs', 0) ?? 0, waitMsMax),
    bytesMax: responseBytesMax,
    beginWait: signal,
  })
  if (taken.error !== 'NONE') return refusedReply(taken)
  return {
    status: 200,
    body: { records: taken.records.map(takenToJson), keepsResults: taken.keepsResults },
    onUnsent: taken.giveBack,
  }
}

function takenToJson(record: TakenRecord) {
  const { receipt, partition, offset, deliveryCount, lockMs, timestampMs } = record
  const [attempts, headers] = [record.attempts || undefined, headersToJson(record)]
  const [key, value] = [bytesToJson(record.key), bytesToJson(record.value)]
  const json = { receipt, partition, offset, deliveryCount, attempts, lockMs, timestampMs, key, value, headers }
  return record.isSuspect === true ? { ...json, isSuspect: true } : json
}

function headersToJson({ headers }: Pick<TakenRecord, 'headers'>) {
  return headers.filter(({ key }) => key !== addHeader).map(({ key, value }) => [key, bytesToJson(value)])
}

async function jobs({ gateway, name, body }: WriteCall): Promise<Reply> {
  const { topic, state, limit, after } = objectIn(body, 'the body', ['topic', 'state', 'limit', 'after'])
  const listed = await queuesOf(gateway).jobs(name, {
    topic: textIn(topic, 'topic'),
    state: textIn(state, 'state') as JobQuery['state'],
    limit: numberIn(limit, 'limit', 1),
    after: after == null ? undefined : textIn(after, 'after'),
  })
  if (listed.error !== 'NONE') return refusedReply(listed)
  const all = listed.jobs.map(job => ({
    ...job,
    key: bytesToJson(job.key),
    value: bytesToJson(job.value),
    headers: headersToJson(job),
  }))
  return ok({ jobs: all, next: listed.next })
}

async function clear({ gateway, name, body }: WriteCall): Promise<Reply> {
  const { topic, keepDelayed = false } = objectIn(body, 'the body', ['topic', 'keepDelayed'])
  const asked = { keepDelayed: booleanIn(keepDelayed, 'keepDelayed'), topic: textIn(topic, 'topic') }
  return replyOf(await queuesOf(gateway).clear(name, asked))
}

async function acknowledge({ gateway, name, body }: WriteCall): Promise<Reply> {
  const {
    topic,
    acknowledgements,
    mayWait = false,
  } = objectIn(body, 'the body', ['topic', 'acknowledgements', 'mayWait'])
  const asked = listIn(acknowledgements, 'acknowledgements', recordsMax).map(acknowledgementIn)
  const done = await queuesOf(gateway).acknowledge(name, textIn(topic, 'topic'), asked, booleanIn(mayWait, 'mayWait'))
  if (done.error !== 'NONE') return refusedReply(done)
  const results = done.results.map(result => {
    if (result.error !== 'NONE') return problemOf(result)
    const entry = result.lockMs > 0 ? { ...confirmed, lockMs: result.lockMs } : confirmed
    return result.notStored === undefined ? entry : { ...entry, notStored: result.notStored }
  })
  const failed = done.results.find(result => result.error !== 'NONE')
  return failed === undefined ? ok({ results }) : refusedReply(failed, { results })
}

function acknowledgementIn(given: unknown, index: number): Acknowledgement {
  const at = `acknowledgements[${index}]`
  const fields = objectIn(given, at, acknowledgementFields)
  const type = receiptActions.find(known => known === fields.type)
  if (type === undefined) throw wrongField(`${at}.type`, `must be one of ${receiptActions.join(', ')}`)
  const receipt = textIn(fields.receipt, `${at}.receipt`)
  const delayMs = numberIn(fields.delayMs, `${at}.delayMs`, 0)
  const { error = null, result = null, progress = null } = fields
  if (result !== null && type !== 'accept') throw wrongField(`${at}.result`, 'is only for the type accept')
  if (progress !== null && type !== 'renew') throw wrongField(`${at}.progress`, 'is only for the type renew')
  if (delayMs === undefined && error === null) {
    if (result !== null) return { receipt, type, result: textIn(result, `${at}.result`) }
    return progress === null ? { receipt, type } : { receipt, type, progress: textIn(progress, `${at}.progress`) }
  }
  if (delayMs !== undefined && type !== 'release') throw wrongField(`${at}.delayMs`, 'is only for the type release')
  // Not `textIn`: a client may have cut the error within a character, which must not fail the acknowledgement.
  if (error !== null && (typeof error !== 'string' || (type !== 'release' && type !== 'reject')))
    throw wrongField(`${at}.error`, 'must be a string, and is only for the types release and reject')
  return { receipt, type, ...(delayMs !== undefined && { delayMs }), ...(error !== null && { error }) }
}

async function setUp({ gateway, name, body }: WriteCall): Promise<Reply> {
  const known = [
    'topic',
    'partitions',
    'attempts',
    'backoffMs',
    'backoffMsMax',
    'lockMs',
    'order',
    'isolation',
    'deadLetters',
    'idWindowMs',
    'keepResultsMs',
    'rateMax',
    'ratePerMs',
    'retentionMs',
    'keepUnfinished',
  ]
  const { topic, ...settings } = objectIn(body, 'the body', known)
  return replyOf(await queuesOf(gateway).setup(name, { topic: textIn(topic, 'topic'), ...settings }))
}

async function info({ gateway, name, body }: WriteCall): Promise<Reply> {
  const { topic } = objectIn(body, 'the body', ['topic'])
  return replyOf(await queuesOf(gateway).info(name, { topic: textIn(topic, 'topic') }))
}

async function retry({ gateway, name, body }: WriteCall): Promise<Reply> {
  const { job, letter } = objectIn(body, 'the body', ['job', 'letter'])
  // A null `job` is refused too: a client's mistake must not retry every job.
  const place = letter == null ? undefined : placeIn(objectIn(letter, 'letter', ['partition', 'offset']), 'letter.')
  const which = job === undefined && letter === undefined ? {} : { job: addressIn(job, 'job', 'job.'), letter: place }
  return replyOf(await queuesOf(gateway).retry(name, which))
}

async function cancel({ gateway, name, body }: WriteCall): Promise<Reply> {
  return replyOf(await queuesOf(gateway).cancel(name, addressIn(body, 'the body', '')))
}

async function promote({ gateway, name, body }: WriteCall): Promise<Reply> {
  return replyOf(await queuesOf(gateway).promote(name, addressIn(body, 'the body', '')))
}

async function findJob({ gateway, name, body, signal }: WriteCall): Promise<Reply> {
  const { topic, id, waitMs } = objectIn(body, 'the body', ['topic', 'id', 'waitMs'])
  const asked = { topic: textIn(topic, 'topic'), id: textIn(id, 'id'), waitMs: numberIn(waitMs, 'waitMs', 0) }
  return replyOf(await queuesOf(gateway).job(name, asked, signal()))
}

async function pause({ gateway, name, body }: WriteCall, change: 'pause' | 'resume'): Promise<Reply> {
  objectIn(body, 'the body', [])
  return replyOf(await queuesOf(gateway)[change](name))
}

function addressIn(given: unknown, field: string, prefix: string): JobAddress | JobHandle {
  const fields = objectIn(given, field, ['topic', 'partition', 'offset', 'id'])
  const topic = textIn(fields.topic, `${prefix}topic`)
  if (fields.id == null) return { topic, ...placeIn(fields, prefix) }
  if ((fields.partition ?? fields.offset) != null)
    throw wrongField(field, 'needs either an id, or a partition and an offset')
  return { topic, id: textIn(fields.id, `${prefix}id`) }
}

function placeIn(fields: Partial<Record<keyof JobPlace, unknown>>, prefix: string): JobPlace {
  const whole = (name: keyof JobPlace) => numberIn(fields[name] ?? -1, prefix + name, 0) as number
  return { partition: whole('partition'), offset: whole('offset') }
}
