/** Validates the arguments that a program passes to a client. A misspelt option is an error, not a silent default. */
import { TidelogError } from '../../base/errors.ts'

export const usageError = (message: string): TidelogError => new TidelogError('USAGE', message)

/** For a name that another client has, `instead` says what to use. */
export function checkOptions(
  options: unknown,
  known: readonly string[],
  owner: string,
  instead?: Readonly<Record<string, string>>,
): void {
  if (typeof options !== 'object' || options === null) throw usageError(`${owner} needs an object.`)
  for (const name in options) {
    if (known.includes(name)) continue
    const hint = instead && Object.hasOwn(instead, name) ? `use ${instead[name]}` : `it has ${known.join(', ')}`
    throw usageError(`${owner} has no option ${name}; ${hint}.`)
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

export function flag(name: string, value: unknown = false): boolean {
  if (typeof value === 'boolean') return value
  throw usageError(`${name} must be true or false.`)
}

export function oneOf<T extends string>(name: string, value: T, known: readonly T[]): T {
  if (known.includes(value)) return value
  throw usageError(`${name} must be one of ${known.join(', ')}.`)
}
