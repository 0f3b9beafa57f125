/** Checks of arguments that several calls of the client have. */
import { nameOf, usageError } from '../../shared/arguments.ts'
import type { Position } from '../api/types.ts'

/** Not `instanceof`, because a test runner may give the program a realm of its own. */
export const isDate = (value: unknown): value is Date => Object.prototype.toString.call(value) === '[object Date]'

export const isRegExp = (value: unknown): value is RegExp => Object.prototype.toString.call(value) === '[object RegExp]'

export function checkedPosition(name: string, position: Position): Position {
  if (position === 'earliest' || position === 'latest') return position
  if (Number.isSafeInteger(position) && (position as number) >= 0) return position
  if (isDate(position) && !Number.isNaN(position.getTime())) return new Date(position)
  throw usageError(`${name} must be 'earliest', 'latest', an offset as a number, or a Date.`)
}

export function checkSignal(signal: AbortSignal | undefined): AbortSignal | undefined {
  if (signal === undefined || typeof signal?.addEventListener === 'function') return signal
  throw usageError('signal must be an AbortSignal.')
}

export function checkFunctions<T extends object>(options: T, names: readonly (keyof T & string)[]): void {
  for (const name of names) {
    if (options[name] !== undefined && typeof options[name] !== 'function')
      throw usageError(`${name} must be a function.`)
  }
}

export function topicName(name: unknown): string {
  if (typeof name === 'string' && /^[\w.-]{1,249}$/.test(name) && name !== '.' && name !== '..') return name
  const shown = typeof name === 'string' ? JSON.stringify(name.slice(0, 300)) : typeof name
  throw usageError(`The name of a topic has 1 to 249 letters, digits, dots, hyphens and underscores, unlike ${shown}.`)
}

export function shortName(what: string, name: unknown): string {
  if (nameOf(what, name).length <= 1000) return name as string
  throw usageError(`The name of a ${what} has at most 1,000 characters.`)
}
