/** How a queue treats a record whose deliveries have failed. */
import type { Prng } from '../base/prng.ts'
import type { QueueConfig } from './types.ts'

/** The wait after failed delivery number `deliveryCount`. Jitter adds up to a fifth, and the maximum includes it. */
export function backoffMs(deliveryCount: number, config: QueueConfig, prng: Prng): number {
  if (config.backoffMs <= 0) return 0
  const doubled = config.backoffMs * 2 ** (deliveryCount - 1)
  // At the maximum the jitter lies below it, or records that failed together would stay together.
  const shortest = Math.min(doubled, Math.max(config.backoffMsMax / 1.2, config.backoffMs))
  return Math.min(Math.round(shortest * (1 + prng.float() / 5)), config.backoffMsMax)
}

/**
 * How many records a take may have if one of them has failed `failures` times; 0 for a last attempt, which goes alone.
 * A record that crashes its consumer fails its neighbours too. Smaller takes keep them from dying with it.
 */
export function takeLimit(failures: number, deliveryLimit: number, countMax: number): number {
  if (failures > 0 && failures >= deliveryLimit - 1) return 0
  const halvings = failures - Math.ceil(deliveryLimit / 2) + 1
  return halvings > 0 ? Math.max(Math.floor(countMax / 2 ** halvings), 1) : Number.POSITIVE_INFINITY
}
