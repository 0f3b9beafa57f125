/** Checks that a topic's configs are consistent with `remote.storage.enable`. */
import type { TopicSettings } from './topic-settings.ts'

/** A local retention of -2 means the same as `retention.ms` or `retention.bytes`. */
const asRetention = -2

/** Returns an error message, or null if the configs do not conflict. */
export function tieringConflict(settings: TopicSettings): string | null {
  if (!settings.isTiered) return null
  const { retentionMs, retentionBytes, localRetentionMs, localRetentionBytes } = settings
  return (
    localConflict('retention.ms', retentionMs, localRetentionMs, settings.isCopyingOff) ??
    localConflict('retention.bytes', retentionBytes, localRetentionBytes, settings.isCopyingOff)
  )
}

/**
 * Checks a local retention limit against the total one, and returns an error message or null. A negative limit means no
 * limit.
 */
function localConflict(name: string, total: number, local: number, isCopyingOff: boolean): string | null {
  if (local === asRetention) return null
  const isMore = total >= 0 && (local < 0 || local > total)
  if (isMore) return `local.${name} (${local}) is more than ${name} (${total}).`
  if (isCopyingOff && Math.max(local, -1) !== Math.max(total, -1))
    return `With remote.log.copy.disable=true, no records are deleted from local disk alone: local.${name} must be ${name} (${total}), or -2.`
  return null
}

export const notStoredText = (why: string): string => `tidelog.flush cannot be store: ${why}.`

/** Whether a topic's own configs consent to the deletion of its objects when tiered storage is disabled. */
export const deletesOnDisable = (overrides: ReadonlyMap<string, string>): boolean =>
  overrides.get('remote.log.delete.on.disable')?.toLowerCase() === 'true'
