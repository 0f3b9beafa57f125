/** Waits until a queue has no job that is ready or running, by polling its counts. */
import { TidelogError } from '../../base/errors.ts'
import { realPause } from '../../platform/real-time.ts'
import type { QueueDeps } from './retries.ts'
import type { QueueInfo } from './transport.ts'

export interface IdleOptions {
  /** 4 seconds by default, so that the error comes before a test runner's own timeout. */
  readonly timeoutMs?: number
}

export const idleTimeoutMsDefault = 4_000
const pollMsMax = 100
/** How long a request for the counts may outlast the timeout. */
const graceMs = 500

export interface IdleSource {
  info(): Promise<QueueInfo>
  /** Whether this program is still adding a job, or running a handler. */
  isBusy(): boolean
}

export async function untilIdle({ name, clock }: QueueDeps, source: IdleSource, timeoutMs: number): Promise<void> {
  const beganMs = clock.monotonicMs()
  const deadline = Promise.withResolvers<null>()
  const timer = clock.setTimer(timeoutMs + graceMs, () => deadline.resolve(null))
  try {
    // Require two idle results in a row. Partitions are counted at different moments, and a job may add another job in
    // between.
    for (let idleCount = 0; idleCount < 2; ) {
      const wasBusy = source.isBusy()
      const info = await Promise.race([source.info(), deadline.promise])
      const busyReason = info === null ? 'the broker does not respond' : busyReasonOf(info, wasBusy || source.isBusy())
      idleCount = busyReason === null ? idleCount + 1 : 0
      if (busyReason === null) continue
      const waitedMs = clock.monotonicMs() - beganMs
      if (waitedMs >= timeoutMs)
        throw new TidelogError('TIMED_OUT', `After ${timeoutMs} ms the queue ${name.topic} is not idle: ${busyReason}.`)
      await realPause(Math.min(waitedMs / 10, pollMsMax))
    }
  } finally {
    timer.cancel()
  }
}

function busyReasonOf(info: QueueInfo, isBusy: boolean): string | null {
  const { ready, locked, delayed, blocked, deadLettersWaiting, deadLetterProblem, isPaused, lastError } = info
  // A blocked job is about to become ready, unless it waits for a delayed job.
  const hasJobsInTransit = (blocked > 0 && delayed === 0) || deadLettersWaiting > 0
  if (ready + locked === 0 && !(hasJobsInTransit && deadLetterProblem === null))
    return isBusy ? 'an add() or a handler of this program has not ended' : null
  return [
    `${ready} ready, ${locked} running, ${delayed} delayed, ${blocked} blocked`,
    deadLettersWaiting > 0 && `${deadLettersWaiting} waiting for the dead-letter topic`,
    isPaused && 'it is paused',
    info.isMemoryFull && "the broker's memory for queues is full, so it reads no further jobs",
    lastError !== null && `the last error was "${lastError.text.split('\n')[0]}"`,
  ]
    .filter(Boolean)
    .join('; ')
}
