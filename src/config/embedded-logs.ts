/**
 * An embedded log's retention comes from its program's configs, which a broker on the same directory does not have. So
 * it is stored as configs of the topic. One more config marks the topic as a log, and says which values came from the
 * program: the next `openLog` replaces those, and leaves alone what an operator has set.
 */
import type { TopicSettings } from './topic-settings.ts'

export const embeddedLogConfig = 'tidelog.embedded.log'

export type LogRetention = Pick<TopicSettings, 'retentionMs' | 'retentionBytes' | 'compacts' | 'deletesOld'>
type Configs = ReadonlyMap<string, string>

export const noRetention: LogRetention = { retentionMs: -1, retentionBytes: -1, compacts: false, deletesOld: true }

export const isEmbeddedLog = (configs: Configs | undefined): boolean => Boolean(configs?.get(embeddedLogConfig))

export function withLogRetention(
  own: Configs,
  { retentionMs, retentionBytes, compacts, deletesOld }: LogRetention,
): Configs {
  const wanted = {
    'cleanup.policy': [...(compacts ? ['compact'] : []), ...(deletesOld ? ['delete'] : [])].join(),
    'retention.bytes': String(retentionBytes),
    'retention.ms': String(retentionMs),
  }
  const before = own.get(embeddedLogConfig)?.split(' ') ?? []
  const taken = Object.entries(wanted).filter(([name]) => !own.has(name) || before.includes(`${name}=${own.get(name)}`))
  const mark = ['true', ...taken.map(entry => entry.join('='))].join(' ')
  return new Map([...own, ...taken, [embeddedLogConfig, mark]])
}
