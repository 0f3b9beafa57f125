/** Implements `--wait`: polls a broker that may still be starting. */
import { setTimeout as sleep } from 'node:timers/promises'
import { exitCodes } from '../../base/errors.ts'
import { CliError } from '../terminal/failure.ts'

const againMs = 200

/**
 * Returns the first response that `isGood` accepts, or the last response when the time is up. An unreachable or
 * unhealthy broker is retried until then, and its last error is thrown.
 */
export async function pollUntil<T>(waitMs: number, ask: () => Promise<T>, isGood: (answer: T) => boolean): Promise<T> {
  const endMs = performance.now() + waitMs
  for (;;) {
    const isLast = performance.now() >= endMs
    try {
      const answer = await ask()
      if (isGood(answer) || isLast) return answer
    } catch (error) {
      const isPassing =
        error instanceof CliError &&
        (error.exitCode === exitCodes.unreachable || error.exitCode === exitCodes.unhealthy)
      if (!isPassing || isLast) throw error
    }
    await sleep(Math.min(againMs, Math.max(endMs - performance.now(), 0)))
  }
}
