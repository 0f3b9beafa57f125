/** What `get()` and `jobs()` say about a job. */

import { nameHeader } from '../../wire/queue-frames.ts'
import type { FoundJob, ResultOf } from '../../wire/queue-operations.ts'
import { parseJson } from '../shared/json.ts'
import type { JobFormat } from './codec.ts'
import { type Added, contentFromJson, headersAsText, type JobState, textOf, type UnfinishedState } from './transport.ts'

export interface JobSummary<T> extends Added {
  readonly id: string | null
  readonly name: string | null
  readonly state: JobState
  /** How often the job has been delivered. */
  readonly attempt: number
  readonly lastError: string | null
  /** When a delayed job is due, or when the lock of a locked one ends. */
  readonly untilMs: number | null
  readonly timestampMs: number | null
  /** Undefined if the codec or schema refuses it. A job that has ended has its record only with `keepHistory`. */
  readonly value: T | undefined
  readonly key: string | null
  readonly headers: Readonly<Record<string, string | null>>
}

export interface JobStatus<T> extends JobSummary<T> {
  /** What the running attempt last gave to `job.progress()`. */
  readonly progress: unknown
  /** What the handler of a completed job returned, if that was stored. */
  readonly result: unknown
  /** For a job in the history: when its last attempt began, or null if its partition moved during the attempt. */
  readonly startedAtMs?: number | null
  readonly endedAtMs?: number
}

export interface EndedJob<T> extends Required<JobStatus<T>> {
  readonly state: 'completed' | 'dead'
}

export interface HistoryOptions extends Omit<JobsOptions, 'state'> {
  readonly state?: 'completed' | 'dead'
  readonly name?: string
}

export interface HistoryPage<T> extends JobPage<T> {
  readonly jobs: EndedJob<T>[]
}

export interface JobsOptions {
  readonly state: UnfinishedState | 'dead'
  /** The most jobs in the page: 100 by default, and at most 1,000. */
  readonly max?: number
  /** The `next` of the previous page. */
  readonly after?: string | null
}

export interface JobPage<T, J = JobSummary<T>> {
  readonly jobs: J[]
  /** Null after the last page. A page may be short, or empty, and still have a next one. */
  readonly next: string | null
}

type ListedJob = Omit<ResultOf<'jobs'>['jobs'][number], 'untilMs'> & Pick<FoundJob, 'untilMs'>

export async function summaryOf<T>(format: JobFormat<T>, state: JobState, job: ListedJob): Promise<JobSummary<T>> {
  const { partition, offset, timestampMs, key, value, headers: given } = contentFromJson(job)
  const headers = headersAsText(given)
  return {
    id: headers['tidelog-id'] ?? null,
    name: headers[nameHeader] ?? null,
    partition,
    offset,
    state,
    attempt: job.deliveries,
    lastError: job.error,
    untilMs: job.untilMs || null,
    timestampMs,
    value: await decoded({ value, headers: given }, record => format.decode(record)),
    key: key === null ? null : textOf(key),
    headers,
  }
}

export async function statusOf<T>(format: JobFormat<T>, id: string | null, job: FoundJob): Promise<JobStatus<T>> {
  const content = job.record ?? { key: null, value: null, headers: [] }
  const progress = await decoded(job.progress, parseJson)
  const result = await decoded(job.result, parseJson)
  const { name = null, startedAtMs = null, endedAtMs } = job
  const history = endedAtMs !== undefined && { name, startedAtMs, endedAtMs }
  return { ...(await summaryOf(format, job.state, { ...job, ...content })), id, progress, result, ...history }
}

/** A malformed job must not hide its page, or keep a program from finding and cancelling it. */
async function decoded<From, To>(
  encoded: From | null,
  decode: (encoded: From) => To | Promise<To>,
): Promise<To | undefined> {
  try {
    return encoded === null ? undefined : await decode(encoded)
  } catch {
    return undefined
  }
}
