/** Retries metadata changes for as long as there is no quorum. */

import { isUndecided } from '../base/faults.ts'
import type { Outcome } from '../cluster/outcome.ts'
import { type Clock, sleep } from '../io/clock.ts'

const askAgainMs = 100

/** Proposes an idempotent command repeatedly until a quorum reports its outcome. */
export async function untilDecided(clock: Clock, propose: () => Promise<Outcome>): Promise<Outcome> {
  for (;;) {
    try {
      return await propose()
    } catch (error) {
      if (!isUndecided(error)) throw error
    }
    await sleep(clock, askAgainMs)
  }
}
