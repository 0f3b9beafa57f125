/** What the operations on a job's id take and return. */

import { type FoundJob, type idRules, listedStates } from '../../../wire/queue-operations.ts'

export const resultBytesMax = 16 << 10
export const progressBytesMax = 1 << 10
/** The longest wait for a job's end. The client then asks again, so that its credentials are checked again. */
export const endWaitMsMax = 10_000

export type IdRule = (typeof idRules)[number]

export const replaces = (rule: IdRule | undefined): boolean => rule === 'replace' || rule === 'supersede'
export const asksQueue = (rule: IdRule | undefined): boolean => rule !== undefined && rule !== 'add'

export interface JobHandle {
  readonly topic: string
  readonly id: string
}

export const isUnfinished = (state: FoundJob['state']): boolean => listedStates.some(one => one === state)
