/** The partition leader's side of the requests that go through many jobs: listing them, and cancelling all that wait. */

import type { LoadedQueues } from '../../../broker/queues/loaded-queues.ts'
import { QueueDriver } from '../../../broker/queues/queue-driver.ts'
import { type QueueReader, readRecord } from '../../../broker/queues/queue-reader.ts'
import { searchMsMax } from '../../../broker/queues/queue-takes.ts'
import { coded, failure, ok } from '../../../engine/api/refusals.ts'
import { type Clock, sleep } from '../../../io/clock.ts'
import type { ListedState } from '../../../queues/types.ts'
import type { Body } from '../../../wire/messages/schema.ts'
import { listedStates } from '../../../wire/queue-operations.ts'
import { excerptOf, namesIn } from '../model/excerpts.ts'
import { type clearApi, type listApi, packHeaders } from './messages.ts'

type Listed = Body<typeof listApi.response>

const lateAgainMs = 10
/** A page of whole records ends with the one that reaches this size. */
export const pageBytesMax = 1 << 20

export async function listJobs(
  queues: LoadedQueues,
  request: Body<typeof listApi.request>,
  clock: Clock,
): Promise<Listed> {
  const { groupId, isLocked, isWhole, from, limit } = request
  const state = listedStates[request.state] ?? (isLocked ? 'locked' : 'delayed')
  const queue = await queues.open(groupId, request, null)
  if (queue instanceof QueueDriver) {
    if (request.ended.length > 0)
      return readPage(
        plainJobs(request.ended.filter(at => queue.core.stateOf(at) === 'finished')),
        at => queue.reader.record(at),
        request,
        clock,
      )
    const readsOn = state !== 'locked' && (state !== 'delayed' || isWhole)
    return readPage(
      await find(queue, state, from, limit + 1, readsOn, clock),
      at => queue.reader.record(at),
      request,
      clock,
    )
  }
  const partition = queue.error === 'OFFSET_NOT_AVAILABLE' ? queues.led(request) : queue
  if ('error' in partition) return { ...coded(partition), next: -1, jobs: [] }
  // A list must not decide where a queue begins. Until then, all records count as ready.
  const start = Math.max(from, await queues.startOf(groupId, partition, 'earliest'))
  const length = state === 'ready' ? Math.min(limit + 1, partition.highWatermark - start) : 0
  return readPage(
    plainJobs(Array.from({ length }, (_, i) => start + i)),
    at => readRecord(queues.cache, partition, false, at),
    request,
    clock,
  )
}

function plainJobs(offsets: readonly number[]) {
  return {
    found: offsets.map(offset => ({ offset, deliveries: 0, untilMs: 0, error: null })),
    unreadFrom: -1,
    miss: null,
  }
}

async function readPage(
  { found, unreadFrom, miss }: Awaited<ReturnType<typeof find>>,
  read: QueueReader['record'],
  request: Body<typeof listApi.request>,
  clock: Clock,
): Promise<Listed> {
  const { isWhole, limit } = request
  const jobs: Listed['jobs'][number][] = []
  const unreadable = (offset: number, why: string) => {
    const message = `The job at offset ${offset} of partition ${request.partition} cannot be read: ${why}.`
    return { ...coded(failure('KAFKA_STORAGE_ERROR', message)), next: -1, jobs }
  }
  if (found.length === 0 && miss !== null) return unreadable(unreadFrom, miss)
  const endMs = clock.monotonicMs() + searchMsMax
  let bytes = 0
  for (const job of found.slice(0, limit)) {
    let record = await read(job.offset)
    for (; record === 'late' && clock.monotonicMs() < endMs; record = await read(job.offset))
      await sleep(clock, lateAgainMs)
    if (typeof record === 'string') {
      if (jobs.length > 0) break
      return unreadable(job.offset, record)
    }
    const { timestampMs = -1, key = null, value = null, headers = [] } = record ?? {}
    const content = isWhole
      ? { key: null, value: null, whole: { key, value, headers: packHeaders(headers) } }
      : { key: excerptOf(key), value: excerptOf(value), whole: null }
    jobs.push({ ...job, timestampMs, ...content, ...namesIn(isWhole ? [] : headers) })
    for (const part of Object.values(content.whole ?? {})) bytes += part?.length ?? 0
    if (clock.monotonicMs() >= endMs || bytes >= pageBytesMax) break
  }
  return { ...ok, jobs, next: found[jobs.length]?.offset ?? unreadFrom }
}

/** With `readsOn`, it also reads new records for a short time. `unreadFrom` is -1 unless it had to stop doing that. */
async function find(
  queue: QueueDriver,
  state: ListedState,
  start: number,
  countMax: number,
  readsOn: boolean,
  clock: Clock,
) {
  const { core, reader } = queue
  const { end } = reader
  const untilMs = clock.monotonicMs() + searchMsMax
  const found: { offset: number; deliveries: number; untilMs: number; error: string | null }[] = []
  for (let at = start; ; ) {
    const isBehind = readsOn && queue.takes.canReadAhead(end)
    const knownTo = isBehind ? (core.scanFrom() as number) : Number.POSITIVE_INFINITY
    for (const { from, to, deliveryCount: deliveries, untilMs } of core.held(state, at)) {
      for (let offset = from; offset < Math.min(to, knownTo) && found.length < countMax; offset++)
        found.push({ offset, deliveries, untilMs, error: queue.errors.of(offset) })
      if (found.length === countMax || to >= knownTo) break
    }
    if (!isBehind || found.length === countMax) return { found, unreadFrom: -1, miss: null }
    at = Math.max(at, knownTo)
    const miss = await reader.scanTowards(end - 1)
    queue.settle()
    await sleep(clock, miss === null ? 0 : lateAgainMs)
    if (clock.monotonicMs() >= untilMs || queue.isRetired) return { found, unreadFrom: at, miss }
  }
}

/** Cancels waiting jobs for a short time. The caller makes that durable. */
export async function cancelWaiting(queue: QueueDriver, request: Body<typeof clearApi.request>, clock: Clock) {
  const { core, reader } = queue
  const to = request.to < 0 ? reader.end : Math.min(request.to, reader.end)
  const untilMs = clock.monotonicMs() + searchMsMax
  let next = request.from
  let cancelled = 0
  while (next < to && !queue.isRetired && clock.monotonicMs() < untilMs) {
    queue.use()
    const miss = core.stateOf(next) === 'unread' ? await reader.scanTowards(to - 1) : null
    if (queue.isRetired) break
    const step = core.cancelWaiting({ from: next, to }, request.keepsDelayed)
    next = step.next
    cancelled += step.count
    queue.settle()
    await sleep(clock, miss === null ? 0 : lateAgainMs)
  }
  return { next, to, cancelled }
}
