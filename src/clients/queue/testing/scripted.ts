/** A queue client without a broker, for tests that decide each response and the time. */
import assert from 'node:assert/strict'
import { TidelogError } from '../../../base/errors.ts'
import type { Clock } from '../../../io/clock.ts'
import { ManualClock } from '../../../io/testing/clock.ts'
import { nextIteration } from '../../../platform/real-time.ts'
import type { Job } from '../job.ts'
import { queueOpener } from '../queue.ts'
import type { QueueOptions } from '../queue-types.ts'
import type {
  Acknowledgement,
  AcknowledgeResult,
  AddOutcome,
  AddRequestId,
  Delivery,
  OutgoingRecord,
  Transport,
} from '../transport.ts'

interface Asked<Request, Response> extends PromiseWithResolvers<Response> {
  readonly request: Request
}

export const down = new TidelogError('OVERLOADED', 'The node is down.')
export const lost = new TidelogError('LOCK_LOST', 'The lock is lost.')
export const lockMs = 3_000

const cleanups: (() => Promise<unknown>)[] = []
export const stopWorkers = () => Promise.all(cleanups.splice(0).map(cleanup => cleanup()))

/** A queue whose requests the test answers one by one, on a clock that the test moves. */
export async function scripted(options: QueueOptions<unknown> = {}, canShareSyncs = () => false) {
  const clock = new ManualClock()
  // While the event loop is blocked, time passes and no timer fires.
  let blockedMs = 0
  // While the machine is suspended, only the wall clock goes on.
  let suspendedMs = 0
  const blockable: Clock = {
    nowMs: () => clock.nowMs() + suspendedMs,
    monotonicMs: () => clock.monotonicMs() + blockedMs,
    setTimer: (delayMs, task) => clock.setTimer(delayMs, task),
  }
  const block = (ms: number) => {
    blockedMs += ms
  }
  const suspend = (ms: number) => {
    suspendedMs += ms
  }
  const adds: Asked<readonly OutgoingRecord[], AddOutcome>[] = []
  const names: AddRequestId[] = []
  const takes: Asked<{ max: number; waitMs: number; signal: AbortSignal }, readonly Delivery[]>[] = []
  const acknowledgements: Asked<readonly Acknowledgement[], readonly AcknowledgeResult[]>[] = []
  /** The requests that may wait at the broker. */
  const sharing: typeof acknowledgements = []
  const ask = <Request, Response>(list: Asked<Request, Response>[], request: Request) => {
    const asked = { request, ...Promise.withResolvers<Response>() }
    list.push(asked)
    return asked.promise
  }
  const unused = () => Promise.reject(new Error('not asked in these tests'))
  const transport: Transport = {
    control: (_group, name) => (name === 'setup' ? Promise.resolve({} as never) : new Promise(() => {})),
    add: (_topic, records, once) => {
      names.push(once)
      return ask(adds, records)
    },
    take: (_queue, max, waitMs, signal) => ask(takes, { max, waitMs, signal }),
    acknowledge: (_queue, sent, _failOverMs, mayWait) => ask(mayWait ? sharing : acknowledgements, sent),
    canShareSyncs,
    releaseUncounted: async (queue, receipts) =>
      void (await transport.acknowledge(
        queue,
        receipts.map(receipt => ({ receipt, type: 'giveBack' })),
        lockMs,
      )),
    schedule: unused,
    schedules: unused,
    unschedule: unused,
  }
  const errors: unknown[] = []
  const queue = await queueOpener({ transport: () => transport, clock: blockable })('t', {
    onError: error => void errors.push(error),
    ...options,
  })
  const pass = async (ms = 0) => {
    for (let turn = 0; turn < 4; turn++) await nextIteration()
    if (ms === 0) return
    await clock.run(ms)
    await pass()
  }
  const next = async <T>(list: T[]) => {
    await pass()
    assert.equal(list.length, 1, 'one request is in flight')
    return list.shift() as T
  }
  const confirm = async () => {
    const { request, resolve } = await next(acknowledgements)
    resolve(request.map(({ type }) => (type === 'renew' ? lockMs : 0)))
    return request.map(({ type, receipt }) => `${type} ${receipt}`)
  }
  /** Starts a worker that is stopped after the test. */
  const work: typeof queue.work = (...given) => {
    const worker = queue.work(...given)
    cleanups.push(() => Promise.all([worker.stop({ timeoutMs: 0 }), pass(1_000)]))
    return worker
  }
  return {
    queue,
    transport,
    work,
    adds,
    names,
    takes,
    acknowledgements,
    sharing,
    errors,
    clock,
    block,
    suspend,
    pass,
    next,
    confirm,
  }
}

export function delivery(offset: number, value = String(offset)): Delivery {
  return {
    receipt: `r${offset}`,
    partition: 0,
    offset,
    deliveryCount: 1,
    attempts: 5,
    lockMs,
    timestampMs: 0,
    key: null,
    value,
    headers: [],
  }
}

export const place = (offset: number) => ({ partition: 0, offset })
export const valuesOf = ({ request }: { request: readonly OutgoingRecord[] }) => request.map(({ value }) => value)

/** A handler whose jobs end when the test says so. */
export function heldJobs() {
  const running = new Map<number, { job: Job<unknown>; end: () => void }>()
  const handler = (job: Job<unknown>) => new Promise<void>(end => void running.set(job.offset, { job, end }))
  return { running, handler }
}
