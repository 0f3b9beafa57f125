/** The routes that produce records and work on queues and schedules. docs/http.md guarantees their formats. */

import type { Schema } from '../../../base/json-schema.ts'
import type { Done } from '../../../engine/api/refusals.ts'
import { setImmediate } from '../../../platform/real-time.ts'
import { userOf } from '../../../security/principal.ts'
import type { SharedQuota } from '../../../services/gateway/gateway.ts'
import { contentToJson } from '../../../services/queues/dedup/marks.ts'
import type { Acknowledgement, TakenRecord } from '../../../services/queues/model/api.ts'
import { queuesOf, runControl } from '../../../services/queues/service.ts'
import {
  type BodyOf,
  type Control,
  controls,
  deliveryOperations,
  scheduleOperations,
} from '../../../wire/queue-operations.ts'
import { problem, problemStatus } from '../problem.ts'
import type { Operation, Reply, WriteCall, WriteRoute } from '../route.ts'
import { bodyCheck } from './body-check.ts'
import { wrongField } from './fields.ts'
import { problemOf, refusedReply } from './refusals.ts'

interface Declared<Body> extends Operation, Partial<Pick<WriteRoute, 'action' | 'isRoutine'>> {
  readonly body: Schema<Body>
  readonly quota?: SharedQuota
}

export const queueRoutes: Readonly<Record<`POST ${string}`, Operation & WriteRoute>> = {
  'POST /api/v1/topics/:name/records': routeOf(deliveryOperations.records, produce),
  'POST /api/v1/groups/:name/take': routeOf(deliveryOperations.take, take),
  'POST /api/v1/groups/:name/acknowledge': routeOf(deliveryOperations.acknowledge, acknowledge),
  ...Object.fromEntries(
    Object.keys(controls).map(name => [`POST /api/v1/groups/:name/${name}`, controlRoute(name as Control)]),
  ),
  'POST /api/v1/topics/:name/schedule': routeOf(scheduleOperations.schedule, schedule),
  'POST /api/v1/topics/:name/unschedule': routeOf(scheduleOperations.unschedule, async (body, { gateway, name }) =>
    replyTo(await gateway.schedules.remove(name, body.name), { schedule: body.name }),
  ),
  'POST /api/v1/topics/:name/schedules': routeOf(scheduleOperations.schedules, async (_, { gateway, name }) =>
    replyTo(await gateway.schedules.list(name)),
  ),
}

/**
 * The longest long poll for records. The cap makes the client send a new request, whose credentials and ACLs are
 * checked again.
 */
const waitMsMax = 30_000
const confirmed = { code: 'OK' }

function replyTo(done: Done, logged?: Reply['logged']): Reply {
  const { error: _, ...body } = done
  return done.error === 'NONE' ? { status: 200, body, ...(logged && { logged }) } : refusedReply(done)
}

function routeOf<Body>(
  declared: Declared<Body>,
  run: (body: Body, call: WriteCall) => Promise<Reply>,
): Operation & WriteRoute {
  const check = bodyCheck(declared.body)
  const quotas = ['request_percentage' as const, ...(declared.quota ? [declared.quota] : [])]
  return { action: null, ...declared, quotas, run: call => run(check(call.body), call) }
}

function controlRoute(control: Control) {
  return routeOf<BodyOf<Control>>(controls[control], async (body, { gateway, name, signal }) => {
    return replyTo(await runControl(gateway, name, control, body, 'waits' in controls[control] ? signal() : undefined))
  })
}

/** Resolves when the event loop has read all sockets that are ready, so that their records share batches. */
let arrivals: Promise<void> | undefined

async function produce(
  { records, once, group }: BodyOf<'records'>,
  { gateway, name, bodyBytes }: WriteCall,
): Promise<Reply> {
  if (once !== undefined && !/^[\w-]{16,64}$/.test(once.client))
    throw wrongField('once.client', 'must have 16 to 64 letters, digits, - or _')
  gateway.charge('producer_byte_rate', bodyBytes)
  // Records with `once` share no batch, and wait only to keep their order.
  if (once === undefined) {
    arrivals ??= new Promise<void>(setImmediate).then(() => {
      arrivals = undefined
    })
  }
  const add = () => gateway.addRecords(name, records, once, group)
  const { places, refusal, basis, stored } = await (arrivals?.then(() => gateway.timed(add)) ?? add())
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

async function take(
  { topic, max = 1, waitMs = 0 }: BodyOf<'take'>,
  { gateway, name, responseBytesMax, signal }: WriteCall,
): Promise<Reply> {
  const taken = await queuesOf(gateway).take({
    groupId: name,
    topic,
    recordsMax: max,
    waitMs: Math.min(waitMs, waitMsMax),
    bytesMax: responseBytesMax,
    beginWait: signal,
  })
  if (taken.error !== 'NONE') return refusedReply(taken)
  return {
    status: 200,
    body: {
      records: taken.records.map(takenToJson),
      keepsResults: taken.keepsResults,
      keepsHistory: taken.keepsHistory,
    },
    onUnsent: taken.releaseUndelivered,
  }
}

function takenToJson(record: TakenRecord) {
  const { receipt, partition, offset, deliveryCount, lockMs, timestampMs } = record
  const attempts = record.attempts || undefined
  const { key, value, headers } = contentToJson(record)
  const json = { receipt, partition, offset, deliveryCount, attempts, lockMs, timestampMs, key, value, headers }
  return record.isSuspect === true ? { ...json, isSuspect: true } : json
}

async function acknowledge(body: BodyOf<'acknowledge'>, { gateway, name }: WriteCall): Promise<Reply> {
  body.acknowledgements.forEach(checkType)
  const done = await queuesOf(gateway).acknowledge(name, body.topic, body.acknowledgements, body.mayWait)
  if (done.error !== 'NONE') return refusedReply(done)
  const results = done.results.map(result => {
    if (result.error !== 'NONE') return problemOf(result)
    const entry = result.lockMs > 0 ? { ...confirmed, lockMs: result.lockMs } : confirmed
    const { notStored, isCancelled } = result
    return (notStored ?? isCancelled) === undefined ? entry : { ...entry, notStored, isCancelled }
  })
  const failed = done.results.find(result => result.error !== 'NONE')
  return failed === undefined ? { status: 200, body: { results } } : refusedReply(failed, { results })
}

const typesWith: readonly (readonly [keyof Acknowledgement, readonly Acknowledgement['type'][]])[] = [
  ['result', ['accept']],
  ['progress', ['renew']],
  ['delayMs', ['release', 'postpone']],
  ['error', ['release', 'reject', 'postpone']],
]

function checkType(given: Acknowledgement, at: number): void {
  for (const [field, types] of typesWith)
    if (given[field] !== undefined && !types.includes(given.type))
      throw wrongField(`acknowledgements[${at}].${field}`, `is only for the type ${types.join(' or ')}`)
}

async function schedule({ name, job, ...timing }: BodyOf<'schedule'>, call: WriteCall): Promise<Reply> {
  const { gateway } = call
  const { login } = call.caller
  gateway.charge('producer_byte_rate', call.bodyBytes)
  // A token or a certificate has no stored user, although it may have the name of one.
  const setBy = login === null || login.mechanism === 'OAUTHBEARER' ? null : userOf(login.principal)
  const done = await gateway.schedules.set(call.name, name, timing, job, setBy)
  // The message names the limit, which need not be the topic's.
  if (done.error === 'MESSAGE_TOO_LARGE') return refusedReply(done, { hint: 'schedule a smaller job' })
  return replyTo(done, { schedule: name })
}
