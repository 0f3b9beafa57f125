/**
 * A violated invariant. It always indicates a bug, never bad input. The node stops rather than risk returning wrong
 * results.
 */
export class InvariantViolation extends Error {
  override readonly name = 'InvariantViolation'
}

/** Asserts `condition`; `sentence` states what must hold. Also enabled in production. */
export function invariant(condition: unknown, sentence: string): asserts condition {
  if (!condition) throw new InvariantViolation(sentence)
}

/** For the default case of a switch over a union: the compiler then reports every switch that misses a new member. */
export function unreachable(value: never): never {
  throw new InvariantViolation(`an unhandled case: ${JSON.stringify(value)}`)
}
