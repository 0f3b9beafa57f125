/** The indicator of a queue, for Terminus. */
import type { Queue } from '../../queue.ts'
import { type HealthOptions, type HealthResult, healthOf } from '../shared/health.ts'

/** Down if the broker does not tell the queue's counts in time. */
export function checkQueue<Key extends string>(
  key: Key,
  queue: Pick<Queue<unknown>, 'info'>,
  options: HealthOptions = {},
): Promise<HealthResult<Key>> {
  return healthOf(key, options, () => queue.info())
}
