/** A queue transport that calls a broker in this process directly. */

import { type ErrorCode, TidelogError } from '../base/errors.ts'
import { type FaultVerdict, injected } from '../broker/request/intercept.ts'
import {
  bufferOf,
  confirmationOf,
  type Delivery,
  type OutgoingRecord,
  type RecordContent,
  type Transport,
} from '../clients/queue/transport.ts'
import type { Done, Refused } from '../engine/api/refusals.ts'
import type { QueueCall } from '../server/net/queue-call.ts'
import type { AddedRecord, AddedRecords } from '../services/gateway/add-records.ts'
import type { Gateway } from '../services/gateway/gateway.ts'
import { kindOfRefusal, type RefusalKind } from '../services/gateway/refusal-kinds.ts'
import { addHeader } from '../services/queues/dedup/marks.ts'
import type { TakenRecord, TakenRecords } from '../services/queues/model/api.ts'
import { queuesOf, runControl } from '../services/queues/service.ts'
import { copyJobOptions } from '../wire/job-options.ts'

/** Runs `work` with the in-process API (`Gateway`) of a broker that is currently serving. */
export type WithGateway = <T>(work: (gateway: Gateway) => Promise<T>, call: QueueCall<T>) => Promise<T>

/** Closing a broker or cluster waits only briefly for handlers: one may hang, or itself wait for the close. */
export const lastJobs = { timeoutMs: 2_000 }

const codes: Readonly<Record<RefusalKind, ErrorCode>> = {
  invalid: 'REFUSED',
  denied: 'REFUSED',
  failed: 'REFUSED',
  unknownTopic: 'NOT_FOUND',
  tooLarge: 'TOO_LARGE',
  lockLost: 'LOCK_LOST',
  unavailable: 'OVERLOADED',
}

export function embeddedTransport(withGateway: WithGateway): Transport {
  const ask = async <T>(call: QueueCall<object>, work: (gateway: Gateway) => Promise<Done<T>>) => {
    const done = await withGateway<Done<T>>(work, call)
    if (done.error !== 'NONE') throw errorOf(done as Refused)
    return done as { readonly error: 'NONE' } & T
  }
  return {
    async control(group, name, body, signal) {
      const { error: _, ...result } = await ask<object>(callOf(name, group, body), gateway =>
        runControl(gateway, group, name, body, signal),
      )
      return result as never
    },
    async add({ topic, group }, records, once) {
      const { places, stored, refusal, basis } = await withGateway<AddedRecords>(
        gateway => gateway.addRecords(topic, records.map(recordOf), once, group),
        callOf('records', null, { topic }),
      )
      if (refusal?.error !== 'STALE_MEMBER_EPOCH')
        return { positions: places, stored, basis, error: refusal && errorOf(refusal) }
      return { positions: places, basis, error: new TidelogError('OVERLOADED', refusal.message), isStale: true }
    },
    async take({ topic, group }, recordsMax, waitMs, signal) {
      const request = { groupId: group, topic, recordsMax, waitMs, signal }
      const taken = await ask({ ...callOf('take', group, request), signal }, gateway => queuesOf(gateway).take(request))
      return taken.records.map(record => deliveryOf(record, taken))
    },
    async acknowledge({ topic, group }, acknowledgements) {
      const body = { topic, acknowledgements }
      const { results } = await ask(callOf('acknowledge', group, body), gateway =>
        queuesOf(gateway).acknowledge(group, topic, body.acknowledgements),
      )
      return results.map(result => (result.error === 'NONE' ? confirmationOf(result) : errorOf(result)))
    },
    async releaseUncounted({ topic, group }, receipts) {
      const acknowledgements = receipts.map(receipt => ({ receipt, type: 'giveBack' as const }))
      await ask(callOf('acknowledge', group, { topic }), gateway =>
        queuesOf(gateway).acknowledge(group, topic, acknowledgements),
      )
    },
    async schedule(topic, name, timing, job) {
      const { nextMs } = await ask(callOf('schedule', null, { topic }), ({ schedules }) =>
        schedules.set(topic, name, timing, copyJobOptions(job, contentOf(job))),
      )
      return { nextMs }
    },
    async schedules(topic) {
      return [...(await ask(callOf('schedules', null, { topic }), ({ schedules }) => schedules.list(topic))).schedules]
    },
    async unschedule(topic, name) {
      return (await ask(callOf('unschedule', null, { topic }), ({ schedules }) => schedules.remove(topic, name)))
        .removed
    },
  }
}

function callOf<T extends object>(action: string, group: string | null, body: object): QueueCall<T> {
  return { action, group, body, resultOf: done => ('error' in done && done.error !== 'NONE' ? null : done) }
}

export const faultError = (verdict: FaultVerdict): TidelogError =>
  errorOf(injected(verdict.do === 'answer' ? verdict.error : 'NETWORK_EXCEPTION'))

function errorOf({ error, message }: Refused): TidelogError {
  return new TidelogError(codes[kindOfRefusal(error)], `${message} (${error})`)
}

function contentOf({ key, value, headers }: RecordContent) {
  return {
    key: key === null ? null : bufferOf(key),
    value: bufferOf(value),
    headers: headers.map(([name, bytes]) => [name, bytes === null ? null : bufferOf(bytes)] as const),
  }
}

function recordOf(record: OutgoingRecord): AddedRecord {
  const { key, value, headers } = contentOf(record)
  const { delayMs, atMs, id, index, ifUnfinished } = record
  return copyJobOptions(record, { key, value, headers, delayMs: delayMs || undefined, atMs, id, index, ifUnfinished })
}

function deliveryOf(record: TakenRecord, { keepsResults, keepsHistory }: TakenRecords): Delivery {
  const { receipt, partition, offset, deliveryCount, lockMs, timestampMs, key, value, isSuspect, attempts } = record
  const headers = headersOf(record)
  return {
    receipt,
    partition,
    offset,
    deliveryCount,
    lockMs,
    timestampMs,
    key,
    value,
    headers,
    isSuspect,
    attempts,
    keepsResults,
    keepsHistory,
  }
}

function headersOf({ headers }: Pick<TakenRecord, 'headers'>): Delivery['headers'] {
  return headers.filter(({ key }) => key !== addHeader).map(({ key, value }) => [key, value])
}
