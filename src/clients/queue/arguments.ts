/** Validates the arguments that name a job or set its options. */
import { type JobOption, type JobOptions, jobOptionNames, jobOptions } from '../../wire/job-options.ts'
import { nameBytesMax } from '../../wire/queue-frames.ts'
import { durationMs, usageError, wholeNumber } from '../shared/arguments.ts'
import type { Added } from './transport.ts'

/** Takes what `add` returned, or a job. A dead letter is refused, because its place would name another job. */
export function parseJobPosition(topic: string, job: unknown): Added {
  const { partition, offset, topic: its = topic } = (job ?? {}) as Partial<Added & { topic: string }>
  if (partition === undefined || offset === undefined) {
    throw usageError('A job is named by its id, or by its partition and offset as add() returns them.')
  }
  if (its !== topic) throw usageError(`The job is of the topic ${its}, and this queue is on ${topic}.`)
  return { partition: wholeNumber('partition', partition, 0, 2 ** 31 - 1), offset: wholeNumber('offset', offset, 0) }
}

const idBytesMax = 256

export const jobId = (id: unknown): string => shortText('id', id, idBytesMax)
export const jobName = (name: unknown): string => shortText('name', name, nameBytesMax)

function shortText(what: string, text: unknown, bytesMax: number): string {
  if (typeof text === 'string' && text !== '' && text.isWellFormed() && Buffer.byteLength(text) <= bytesMax) return text
  throw usageError(`The ${what} of a job must be a string of 1 to ${bytesMax} bytes of valid UTF-8.`)
}

/** The broker checks these too, but JSON would turn NaN into null, which means the default. */
export function jobOptionsIn(job: JobOptions, shared: JobOptions = job): JobOptions {
  const checked: { [Option in JobOption]?: number } = {}
  for (const option of jobOptionNames) {
    const given = job[option] === undefined ? shared[option] : job[option]
    if (given === undefined) continue
    const { min, max } = jobOptions[option]
    checked[option] = wholeNumber(option, option.endsWith('Ms') ? durationMs(option, given) : given, min, max)
  }
  return checked
}
