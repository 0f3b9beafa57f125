/** The routes of schedules. docs/http.md guarantees their formats. */
import { userOf } from '../../../security/principal.ts'
import type { Timing } from '../../../services/queues/schedules/api.ts'
import type { Reply, WriteCall, WriteRoute } from '../route.ts'
import { bytesIn, headersIn, objectIn, textIn, wrongField } from './fields.ts'
import { refusedReply } from './refusals.ts'

export const scheduleHandlers = {
  'POST /api/v1/topics/:name/schedule': {
    action: 'set schedule',
    quotas: ['request_percentage', 'producer_byte_rate'],
    run: set,
  },
  'POST /api/v1/topics/:name/unschedule': { action: 'remove schedule', quotas: ['request_percentage'], run: remove },
  'POST /api/v1/topics/:name/schedules': { action: null, quotas: ['request_percentage'], run: list },
} satisfies Readonly<Record<string, WriteRoute>>

async function set({ gateway, caller: { login }, name: topic, body, bodyBytes }: WriteCall): Promise<Reply> {
  const {
    name: given,
    job,
    ...timing
  } = objectIn(body, 'the body', ['name', 'cron', 'timeZone', 'everyMs', 'skipWhileUnfinishedIn', 'job'])
  const name = textIn(given, 'name')
  const { key, value, headers, ...options } = objectIn(job, 'job', [
    'key',
    'value',
    'headers',
    'priority',
    'attempts',
    'backoffMs',
  ])
  if (value === undefined) throw wrongField('job', 'needs a value; null is a tombstone')
  gateway.charge('producer_byte_rate', bodyBytes)
  // The service validates the timing and the options, their types included.
  const scheduled = {
    ...Object.fromEntries(Object.entries(options).filter(([, option]) => option !== null)),
    key: bytesIn(key, 'job.key'),
    value: bytesIn(value, 'job.value'),
    headers: headers == null ? [] : headersIn(headers, 'job.headers'),
  }
  // A token or a certificate has no stored user, although it may have the name of one.
  const setBy = login === null || login.mechanism === 'OAUTHBEARER' ? null : userOf(login.principal)
  const done = await gateway.schedules.set(topic, name, timing as Timing, scheduled, setBy)
  // The message names the limit, which need not be the topic's.
  if (done.error === 'MESSAGE_TOO_LARGE') return refusedReply(done, { hint: 'schedule a smaller job' })
  if (done.error !== 'NONE') return refusedReply(done)
  return { status: 200, body: { nextMs: done.nextMs }, logged: { schedule: name } }
}

async function remove({ gateway, name: topic, body }: WriteCall): Promise<Reply> {
  const name = textIn(objectIn(body, 'the body', ['name']).name, 'name')
  const done = await gateway.schedules.remove(topic, name)
  if (done.error !== 'NONE') return refusedReply(done)
  return { status: 200, body: { removed: done.removed }, logged: { schedule: name } }
}

async function list({ gateway, name: topic, body }: WriteCall): Promise<Reply> {
  objectIn(body, 'the body', [])
  const done = await gateway.schedules.list(topic)
  return done.error === 'NONE' ? { status: 200, body: { schedules: done.schedules } } : refusedReply(done)
}
