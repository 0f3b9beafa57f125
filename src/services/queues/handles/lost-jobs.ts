/**
 * Ends the jobs whose last attempt no worker has reported. The leader does what that worker would have done: it gives
 * an error, stores the job's end while the job is locked, and then releases it. A crash in between repeats the job.
 */
import { errorText } from '../../../broker/queues/job-errors.ts'
import type { QueueDriver } from '../../../broker/queues/queue-driver.ts'
import type { Clock } from '../../../io/clock.ts'
import { lostGrant } from '../../../queues/locks.ts'
import type { LostRecords } from '../../../queues/types.ts'
import { receiptActions } from '../../../wire/queue-operations.ts'
import type { JobResults } from './results.ts'

interface LostJobsDeps {
  readonly clock: Clock
  readonly results: JobResults
}

const reasons = {
  lock: "The job's last lock ran out, because its worker has died, blocked or lost its connection.",
  crash: 'The process ended while the job was running.',
}

/** Records the jobs' errors before the first `await`, so that the errors precede the jobs' dead letters. */
export async function endLostJobs(
  { clock, results }: LostJobsDeps,
  queue: QueueDriver,
  lost: readonly LostRecords[],
): Promise<void> {
  const { core, errors, groupId, ownerEpoch, partition } = queue
  const { lockId } = lostGrant
  const held = { partition: partition.index, ownerEpoch, lockId, action: receiptActions.indexOf('release'), text: null }
  const receipts = []
  for (const { from, to, cause } of lost) {
    for (let offset = from; offset < to; offset++) {
      const earlier = errors.of(offset)
      const text = errorText(reasons[cause] + (earlier === null ? '' : ` An earlier attempt failed with: ${earlier}`))
      errors.note({ offset, atMs: Math.floor(clock.nowMs()), text })
      if (core.stateOf(offset) === 'locked') receipts.push({ ...held, offset, error: text })
      else if (!core.isUnfinished(offset)) errors.forget(offset)
    }
  }
  if (receipts.length === 0) return
  // Yield first, because the caller is in the middle of a step of this queue.
  await Promise.resolve()
  await results.report({ groupId, topicId: partition.topicId, receipts })
  if (queue.isRetired) return
  for (const { offset } of receipts) {
    core.acknowledge({ lockId }, [{ from: offset, to: offset + 1, type: 'release' }])
    if (!core.isUnfinished(offset)) errors.forget(offset)
  }
  queue.settle()
}
