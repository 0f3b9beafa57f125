/** Several kinds of job in one queue: a handler for each name, and what becomes of a job that has none. */
import { TidelogError } from '../../base/errors.ts'
import { nameHeader } from '../../wire/queue-frames.ts'
import { usageError } from '../shared/arguments.ts'
import { jobName } from './arguments.ts'
import type { Job } from './job.ts'
import type { JobLock, JobLockTracker } from './locks.ts'
import { type Delivery, headersAsText } from './transport.ts'

/** Returning accepts the job, with that result, and throwing releases it for another attempt. */
export type Handler<T> = (job: Job<T>) => unknown

export type Handlers<T> = Handler<T> | Readonly<Record<string, Handler<T>>>

/**
 * A job without a handler is postponed by this share of its age. A deployment then delays it little, and a misspelt
 * name does not flood the log.
 */
const waitShareOfAge = 1 / 10
const waitMsMin = 5_000
const waitMsMax = 900_000

const methodAdvice = ' A method of a class is no handler: write { name: job => handlers.name(job) } for each.'

const nameIn = ({ headers }: Delivery) => headersAsText(headers)[nameHeader] ?? null

export function handlerFinder<T>(given: Handlers<T>): (delivery: Delivery) => Handler<T> | undefined {
  if (typeof given === 'function') return () => given
  const entries = Array.isArray(given) ? [] : Object.entries(given ?? {})
  if (entries.length === 0 || entries.some(([, handler]) => typeof handler !== 'function')) {
    const isInstance = given instanceof Object && !Array.isArray(given) && given.constructor !== Object
    throw usageError(
      `work() needs a function that handles a job, or an object with such a function for each name.${isInstance ? methodAdvice : ''}`,
    )
  }
  const byName = new Map<string | null, Handler<T>>(entries.map(([name, one]) => [jobName(name), one.bind(given)]))
  return delivery => byName.get(nameIn(delivery))
}

/**
 * Postpones a job for a newer worker, without decoding it, and rejects with the error to report. If the broker refuses
 * that, the attempt counts, so that the job gets a dead letter before retention deletes it.
 */
export async function passOn(topic: string, lock: JobLock, locks: JobLockTracker, given: object): Promise<never> {
  const { receipt, partition, offset, timestampMs } = lock.delivery
  const name = nameIn(lock.delivery)
  const what = name === null ? 'a job without a name' : `the name ${JSON.stringify(name.slice(0, 256))}`
  const advice = name !== null && name in given && !(name in {}) ? methodAdvice : ''
  const error = `The worker has no handler for ${what}, at offset ${offset} of ${topic}-${partition}.${advice}`
  const delayMs = Math.ceil(
    Math.min(Math.max((locks.now().wallMs - timestampMs) * waitShareOfAge, waitMsMin), waitMsMax),
  )
  let outcome = `The job is postponed by ${delayMs} ms.`
  for (const how of [{ type: 'postpone', delayMs }, { type: 'release', delayMs }, { type: 'release' }] as const) {
    try {
      await locks.finish(lock, { receipt, error, ...how })
      break
    } catch (refusal) {
      if ((refusal as TidelogError).code !== 'REFUSED' || !('delayMs' in how)) throw refusal
      outcome = `This counts as a failed attempt, because the job cannot be postponed: ${(refusal as Error).message}`
    }
  }
  throw new TidelogError('NOT_FOUND', `${error} ${outcome}`)
}
