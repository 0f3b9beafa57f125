/** The defaults of `--stateless`, and the settings that cannot be combined with it. */
import type { BrokerConfigs } from '../../config/configs.ts'
import type { StoreLocation } from '../../platform/store/location.ts'
import type { GivenSetting } from './given-setting.ts'

export const statelessDefaults: readonly GivenSetting[] = [
  { name: 'tidelog.flush', text: 'store', place: '--stateless' },
]

interface Given {
  readonly store: StoreLocation | null
  readonly shards: number | undefined
  readonly journalDir?: string | undefined
  readonly rolledBack?: string | undefined
}

/** Returns one error message for each conflicting setting. */
export function statelessProblems(
  { store, shards = 1, journalDir, rolledBack }: Given,
  configs: BrokerConfigs,
): string[] {
  const flush = configs.given.get('tidelog.flush')
  const problems: [boolean, string][] = [
    [store === null || store.kind === 'off', 'keeps everything in an object store: add --store URL'],
    [shards > 1, 'runs one node with one data directory: leave out --shards, and give --data-dir once'],
    [journalDir !== undefined, 'has its journal in the object store: leave out --journal-dir'],
    [rolledBack !== undefined, 'needs no data directory, and so no snapshot of one: leave out --rolled-back'],
    [flush !== 'store', `allows only diskless topics: leave out tidelog.flush=${flush}`],
  ]
  return problems.flatMap(([isSo, sentence]) => (isSo ? [`--stateless ${sentence}.`] : []))
}
