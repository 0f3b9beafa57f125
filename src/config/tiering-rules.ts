/** Which configs of a topic fit together with `remote.storage.enable`, as Kafka has it. */
import { isInternalTopic } from './topic-names.ts'
import type { TopicSettings } from './topic-settings.ts'

/** -2: as `retention.*` says. */
const asRetention = -2

/** In the words of Apache Kafka 4.3, which tools and people look for. */
const isCompacted =
  'Remote log storage only supports topics with cleanup.policy=delete or cleanup.policy being an empty list.'

/** What is wrong, as a sentence; null when nothing is. */
export function tieringConflict(settings: TopicSettings): string | null {
  if (!settings.isTiered) return null
  if (settings.compacts) return isCompacted
  const { retentionMs, retentionBytes, localRetentionMs, localRetentionBytes } = settings
  return (
    localConflict('retention.ms', retentionMs, localRetentionMs, settings.isCopyingOff) ??
    localConflict('retention.bytes', retentionBytes, localRetentionBytes, settings.isCopyingOff)
  )
}

/** A limit below 0 is none. */
function localConflict(name: string, total: number, local: number, isCopyingOff: boolean): string | null {
  if (local === asRetention) return null
  const isMore = total >= 0 && (local < 0 || local > total)
  if (isMore) return `local.${name} (${local}) is more than ${name} (${total}).`
  if (isCopyingOff && Math.max(local, -1) !== Math.max(total, -1))
    return `With remote.log.copy.disable=true, no records are deleted from local disk alone: local.${name} must be ${name} (${total}), or -2.`
  return null
}

export const notStoredText = (why: string): string => `tidelog.flush cannot be store: ${why}.`

/** Stored segments are not compacted, so a compacted topic is replicated where `store` is the brokers' default. Internal topics are rewritten instead. */
export function withFlushOfTopic(settings: TopicSettings, name: string): TopicSettings {
  const isExcepted = settings.flush === 'store' && settings.compacts && !isInternalTopic(name)
  return isExcepted ? { ...settings, flush: 'sync' } : settings
}
