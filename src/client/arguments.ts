/** Validates the arguments that a program passes to a queue. A misspelt option is an error, not a silent default. */
import { TidelogError } from '../base/errors.ts'
import { nameBytesMax } from '../wire/queue-frames.ts'
import type { Added, JobOptions } from './transport.ts'

export const usageError = (message: string): TidelogError => new TidelogError('USAGE', message)

export function checkOptions(options: unknown, known: readonly string[], owner: string): void {
  if (typeof options !== 'object' || options === null) throw usageError(`${owner} needs an object.`)
  for (const name in options) {
    if (!known.includes(name)) throw usageError(`${owner} has no option ${name}; it has ${known.join(', ')}.`)
  }
}

export function wholeNumber(name: string, value: number, min: number, max = Number.MAX_SAFE_INTEGER): number {
  if (Number.isSafeInteger(value) && value >= min && value <= max) return value
  const range = max === Number.MAX_SAFE_INTEGER ? `of at least ${min}` : `from ${min} to ${max}`
  throw usageError(`${name} must be a whole number ${range}, not ${shown(value)}.`)
}

/** Programs compute times, with jitter or from a deadline. So a fraction is rounded up, and a time below zero is 0. */
export function durationMs(name: string, value: number, min = 0): number {
  if (Number.isFinite(value)) return wholeNumber(name, Math.max(Math.ceil(value), 0), min)
  throw usageError(`${name} must be a number of milliseconds, not ${shown(value)}.`)
}

function shown(value: unknown): string {
  if (typeof value === 'number' || value === null) return String(value)
  return typeof value === 'object' ? Object.prototype.toString.call(value).slice('[object '.length, -1) : typeof value
}

export function nameOf(what: string, name: unknown): string {
  if (typeof name === 'string' && name !== '' && name.isWellFormed()) return name
  throw usageError(`The name of a ${what} must be a string that is not empty.`)
}

/** Takes what `add` returned, or a job. A dead letter is refused, because its place would name another job. */
export function placeIn(topic: string, job: unknown): Added {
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

export function flag(name: string, value: unknown = false): boolean {
  if (typeof value === 'boolean') return value
  throw usageError(`${name} must be true or false.`)
}

export function oneOf<T extends string>(name: string, value: T, known: readonly T[]): T {
  if (known.includes(value)) return value
  throw usageError(`${name} must be one of ${known.join(', ')}.`)
}

/** The broker checks these too, but JSON would turn NaN into null, which means the default. */
export function jobOptionsIn(job: JobOptions, shared: JobOptions = job): JobOptions {
  const { priority = shared.priority, attempts = shared.attempts, backoffMs = shared.backoffMs } = job
  return {
    priority: priority === undefined ? undefined : wholeNumber('priority', priority, -10, 10),
    attempts: attempts === undefined ? undefined : wholeNumber('attempts', attempts, 1, 1_000),
    backoffMs:
      backoffMs === undefined ? undefined : wholeNumber('backoffMs', durationMs('backoffMs', backoffMs), 0, 86_400_000),
  }
}
