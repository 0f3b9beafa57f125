/** What the indicators for Terminus share. Terminus reads a plain result, so the package does not depend on it. */
import { asError } from '../../base/errors.ts'
import { checkOptions, durationMs } from '../../clients/shared/arguments.ts'
import { startTimeout, timeoutMsMax } from '../../platform/real-time.ts'

export interface HealthOptions {
  /** How long the broker may take to respond. 3 s by default. */
  readonly timeoutMs?: number
}

export type HealthResult<Key extends string> = Record<Key, { status: 'up' } | { status: 'down'; message: string }>

export async function healthOf<Key extends string>(
  key: Key,
  options: HealthOptions,
  probe: (timeoutMs: number) => Promise<unknown>,
): Promise<HealthResult<Key>> {
  checkOptions(options, ['timeoutMs'], 'A health check')
  const timeoutMs = Math.min(durationMs('timeoutMs', options.timeoutMs ?? 3000, 1), timeoutMsMax)
  const late = Promise.withResolvers<never>()
  const timer = startTimeout(timeoutMs, () => late.reject(new Error(`No broker responded within ${timeoutMs} ms.`)))
  const health = await Promise.race([probe(timeoutMs), late.promise]).then(
    () => ({ status: 'up' }),
    error => ({ status: 'down', message: asError(error).message }),
  )
  timer.cancel()
  return { [key]: health } as HealthResult<Key>
}
