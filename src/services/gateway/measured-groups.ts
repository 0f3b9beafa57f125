/** Bounds the groups whose lag one scrape or one page of the console measures, under a memory limit. */
import { withinBudget } from '../../base/memory-budget.ts'
import type { ListedGroup } from '../../coordinator/groups/model/requests.ts'

/** A group's view, its lag and their text. */
const bytesPerGroup = 4_096

/** Groups with members come first, then queues, whose workers need not be members. Both lists keep the given order. */
export function measuredGroups(groups: readonly ListedGroup[]): Record<'measured' | 'rest', readonly ListedGroup[]> {
  const max = withinBudget('ceiling', Number.POSITIVE_INFINITY) / bytesPerGroup
  if (groups.length <= max) return { measured: groups, rest: [] }
  const rankOf = ({ state, type }: ListedGroup) => (state !== 'Empty' ? 0 : type === 'share' ? 1 : 2)
  const chosen = new Set(groups.toSorted((a, b) => rankOf(a) - rankOf(b)).slice(0, max))
  return { measured: groups.filter(one => chosen.has(one)), rest: groups.filter(one => !chosen.has(one)) }
}
