/** Lets other work go first. This is tuning, so it never fails. */
import { constants, getPriority, setPriority } from 'node:os'

/**
 * Raises the nice value by `steps` from what it is, since lowering one takes a right that a broker usually lacks. On Linux that concerns the
 * calling thread, and elsewhere the whole process.
 */
export function lowerPriority(steps: number): void {
  try {
    setPriority(Math.min(getPriority() + steps, constants.priority.PRIORITY_LOW))
  } catch {
    // A sandbox may refuse the call. The work then runs at the priority that it has.
  }
}
