/** The kinds of change that can lose records or lock clients out. `tidelog apply` makes them only with `--allow`. */
import { listItems } from '../../config/config-values.ts'
import type { TopicConfigName } from '../../config/topic-config-list.ts'

export const risks = [
  'less-retention',
  'cleanup-policy',
  'more-partitions',
  'less-durability',
  'password-change',
  'first-user',
  'less-access',
] as const
export type Risk = (typeof risks)[number]

type Test = (from: string, to: string) => boolean

const limitOf = (text: string) => (Number(text) < 0 ? Number.POSITIVE_INFINITY : Number(text))
const falls: Test = (from, to) => limitOf(to) < limitOf(from)
const losesItem: Test = (from, to) => listItems(from).some(item => !listItems(to).includes(item))
const becomes =
  (value: string): Test =>
  (from, to) =>
    from.toLowerCase() !== value && to.toLowerCase() === value

const ofConfigs: ReadonlyMap<string, readonly [Risk, Test]> = new Map<TopicConfigName, [Risk, Test]>([
  ['retention.ms', ['less-retention', falls]],
  ['retention.bytes', ['less-retention', falls]],
  ['delete.retention.ms', ['less-retention', falls]],
  ['min.compaction.lag.ms', ['less-retention', falls]],
  ['tidelog.results.ms', ['less-retention', falls]],
  ['tidelog.table.retention.ms', ['less-retention', falls]],
  ['tidelog.retention.share.groups', ['less-retention', losesItem]],
  ['remote.storage.enable', ['less-retention', becomes('false')]],
  ['cleanup.policy', ['cleanup-policy', (from, to) => losesItem(from, to) || losesItem(to, from)]],
  ['min.insync.replicas', ['less-durability', falls]],
  ['tidelog.flush', ['less-durability', (from, to) => from !== to && (from === 'store' || to === 'relaxed')]],
  ['unclean.leader.election.enable', ['less-durability', becomes('true')]],
  ['max.message.bytes', ['less-access', falls]],
])

/** `from` is the value in effect, which the topic may have inherited. */
export function riskOfConfig(name: string, from: string, to: string): Risk | null {
  const [risk = null, applies] = ofConfigs.get(name) ?? []
  return applies?.(from, to) ? risk : null
}
