/** Computes the redelivery backoff of failed records, and how many records may be delivered together with them. */
import type { Prng } from '../base/prng.ts'
import type { QueueConfig, RetryRules } from './types.ts'

/** The config for a record with rules of its own. The queue's maximum never shortens that record's first backoff. */
export function withRules(config: QueueConfig, rules: RetryRules | undefined): QueueConfig {
  if (rules === undefined) return config
  const { deliveryLimit = config.deliveryLimit, backoffMs = config.backoffMs } = rules
  return { ...config, deliveryLimit, backoffMs, backoffMsMax: Math.max(config.backoffMsMax, rules.backoffMs ?? 0) }
}

/** The wait after failed delivery number `deliveryCount`. Jitter adds up to a fifth, and the maximum includes it. */
export function backoffMs(deliveryCount: number, config: QueueConfig, prng: Prng): number {
  if (config.backoffMs <= 0) return 0
  const doubled = config.backoffMs * 2 ** (deliveryCount - 1)
  // Near the maximum, start below it to leave space for the jitter. Otherwise records that failed together would all be
  // redelivered together.
  const shortest = Math.min(doubled, Math.max(config.backoffMsMax / 1.2, config.backoffMs))
  return Math.min(Math.round(shortest * (1 + prng.float() / 5)), config.backoffMsMax)
}

/**
 * The most records that a consumer may acquire at once if one of them has failed `failures` times. Returns 0 for a last
 * attempt, which is delivered alone. A record that crashes its consumer also fails the records acquired with it.
 * Smaller deliveries keep those records from reaching the delivery limit too.
 */
export function takeLimit(failures: number, deliveryLimit: number, countMax: number): number {
  if (failures > 0 && failures >= deliveryLimit - 1) return 0
  const halvings = failures - Math.ceil(deliveryLimit / 2) + 1
  return halvings > 0 ? Math.max(Math.floor(countMax / 2 ** halvings), 1) : Number.POSITIVE_INFINITY
}
