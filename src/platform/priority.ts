/** Lowers the scheduling priority of the calling thread or process. This is only tuning, so failures are ignored. */
import { constants, getPriority, setPriority } from 'node:os'

/**
 * Raises the current nice value by `steps`. The change is relative because lowering a nice value needs a privilege that
 * a broker usually lacks. On Linux it affects the calling thread, and on other systems the whole process.
 */
export function lowerPriority(steps: number): void {
  try {
    setPriority(Math.min(getPriority() + steps, constants.priority.PRIORITY_LOW))
  } catch {
    // A sandbox may deny the call. The work then keeps its current priority.
  }
}
