/** Wraps the engine's settings so that those with a dynamic broker config are looked up on every read. */
import { compactionSettings } from '../config/compaction-settings.ts'
import type { DynamicConfigs } from '../config/configs.ts'
import { dynamicNumber } from '../config/dynamic-configs.ts'
import { tieringSettings } from '../config/tiering-settings.ts'
import type { EngineSettings } from './settings.ts'

/** Topic defaults are applied by `open-topics.ts`. */
export function withDynamicConfigs(atStart: EngineSettings, current: () => DynamicConfigs): EngineSettings {
  const { compaction = compactionSettings, tiering = tieringSettings } = atStart
  const number = (name: string, fallback: number) => dynamicNumber(current(), name, fallback)
  return {
    ...atStart,
    get producerIdExpirationMs() {
      return number('producer.id.expiration.ms', atStart.producerIdExpirationMs)
    },
    compaction: {
      ...compaction,
      get idleMs() {
        return number('log.cleaner.backoff.ms', compaction.idleMs)
      },
      get mapBytesMax() {
        return number('log.cleaner.dedupe.buffer.size', compaction.mapBytesMax)
      },
    },
    tiering: {
      ...tiering,
      get fetchWaitMs() {
        return number('remote.fetch.max.wait.ms', tiering.fetchWaitMs)
      },
      get copyBytesPerSecond() {
        return number('remote.log.manager.copy.max.bytes.per.second', tiering.copyBytesPerSecond)
      },
      get fetchBytesPerSecond() {
        return number('remote.log.manager.fetch.max.bytes.per.second', tiering.fetchBytesPerSecond)
      },
    },
  }
}
