/** What a change of a topic's configs would delete. */
import type { ConfigChange, RetentionPreview, ShownConfig } from '../../services/gateway/admin/types.ts'
import { apiPath } from '../core/api.ts'
import { count, plural, sentence } from '../core/format.ts'
import { useApi } from '../core/load.ts'
import { Notice } from '../ui/state.tsx'
import { Text } from '../ui/text.tsx'

const retentionConfigs = ['cleanup.policy', 'retention.ms', 'retention.bytes']

/** `isPending` while the first count is on its way. */
export function useDeletions(topic: string, configs: readonly ShownConfig[], changes: readonly ConfigChange[]) {
  const configOf = (name: string) => configs.find(config => config.name === name)
  const after = (name: string) => {
    const change = changes.find(one => one.name === name)
    return (change ? (change.to ?? configOf(name)?.inherited) : configOf(name)?.value) ?? ''
  }
  const policy = after('cleanup.policy')
  const mayDelete = policy.includes('delete') && changes.some(({ name }) => retentionConfigs.includes(name))
  const limits = { ms: after('retention.ms'), bytes: after('retention.bytes') }
  const path = mayDelete ? apiPath(['topics', topic, 'retention'], limits) : null
  const { data, problem } = useApi<RetentionPreview>(path, { everyMs: 2_000 })
  const deleted = data?.deleted ?? 0
  const notices = (
    <>
      {problem !== null && (
        <Notice tone="warning" title="It is not known how many records this deletes.">
          <Text value={sentence(problem.message)} />
        </Notice>
      )}
      {data && deleted === 0 && <p class="muted">This deletes no records now.</p>}
      {data && deleted > 0 && (
        <Notice tone="warning" title={`This deletes up to ${count(deleted)} of ${plural(data.records, 'record')}.`}>
          They are beyond the new limits, whether or not a group has read them. It cannot be undone.
        </Notice>
      )}
      {policy.includes('compact') && !configOf('cleanup.policy')?.value?.includes('compact') && (
        <Notice tone="warning" title="Compaction deletes all but the newest record of each key.">
          It cannot be undone.
        </Notice>
      )}
    </>
  )
  return { deleted, isPending: mayDelete && data === undefined && problem === null, notices }
}
