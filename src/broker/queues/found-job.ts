/** What the operations on a job's id take and return. Clients import this file, so it imports nothing of Node. */
import type { JsonBytes } from '../../wire/json-bytes.ts'

export const resultBytesMax = 16 << 10
export const progressBytesMax = 1 << 10
/** The longest wait for a job's end. The client then asks again, so that its credentials are checked again. */
export const endWaitMsMax = 10_000

/** What an add does if the group has an unfinished job with the same id. */
export const idRules = ['skip', 'replace'] as const
export type IdRule = (typeof idRules)[number]

export interface JobHandle {
  readonly topic: string
  readonly id: string
}

const unfinishedStates = ['ready', 'delayed', 'blocked', 'locked'] as const
/** A `finished` job has no stored end: it was cancelled, its last lock ran out, or its end could not be written. */
export const foundStates = [...unfinishedStates, 'completed', 'dead', 'finished'] as const
export type FoundState = (typeof foundStates)[number]

export const isUnfinished = (state: FoundState): boolean => unfinishedStates.some(one => one === state)

export interface FoundJob {
  readonly partition: number
  readonly offset: number
  readonly timestampMs: number
  readonly state: FoundState
  readonly deliveries: number
  /** The due time, or the end of the lock. */
  readonly untilMs: number | null
  /** The last error. For a completed job, why its result was not kept. */
  readonly error: string | null
  readonly progress: string | null
  readonly result: string | null
  /** Null once the job has ended, and its dead letter is written. */
  readonly record: {
    readonly key: JsonBytes
    readonly value: JsonBytes
    readonly headers: readonly (readonly [string, JsonBytes])[]
  } | null
}

/** A `promoted` job waits without a due time, whether or not it had one. */
export const promoteOutcomes = ['promoted', 'locked', 'finished', 'unknown'] as const
export type PromoteOutcome = (typeof promoteOutcomes)[number]
