/** A violated invariant, with the trace that leads to it. */

export interface Violation {
  readonly sentence: string
  /** One line per action, from the initial state to the violation. */
  readonly trace: readonly string[]
  /** Each node and message of the last state. */
  readonly state: readonly string[]
}

/**
 * Describes an exception. An invariant violation has its own message. Any other exception from a core is a bug too, and
 * is reported with its location.
 */
export function sentenceOf(error: unknown): string {
  if (!(error instanceof Error)) return String(error)
  if (error.name === 'InvariantViolation') return error.message
  const where = error.stack?.split('\n')[1]?.trim() ?? ''
  return `${error.name}: ${error.message} ${where}`
}

export function printViolation({ sentence, trace, state }: Violation): string {
  const actions = trace.map((line, at) => `  ${String(at + 1).padStart(3)} ${line}`)
  return [`does not hold: ${sentence}`, ...actions, ...state.map(line => `      ${line}`)].join('\n')
}
