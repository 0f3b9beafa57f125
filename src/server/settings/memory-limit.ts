/**
 * Lowers the default sizes of caches and buffers when the process's memory limit is too low for the usual defaults
 * (`base/memory-budget.ts`).
 */
import { withinBudget } from '../../base/memory-budget.ts'
import type { GivenSetting } from './given-setting.ts'

const mib = 2 ** 20

/**
 * The configs whose defaults shrink under a memory limit, with sizes in MiB. With `isDivided`, the value is later
 * divided among the `--shards` processes, whether it is a default or was set by the operator.
 */
const sized = [
  { name: 'tidelog.log.cache.bytes', use: 'logCache', usual: 256, min: 8, isDivided: true },
  { name: 'tidelog.request.budget.bytes', use: 'requests', usual: 128, min: 8, isDivided: true },
  { name: 'tidelog.block.cache.bytes', use: 'blockCache', usual: 128, min: 8, isDivided: true },
  { name: 'log.cleaner.dedupe.buffer.size', use: 'keyMap', usual: 128, min: 4, isDivided: true },
  { name: 'tidelog.store.object.bytes', use: 'objects', usual: 64, min: 4, isDivided: false },
  { name: 'tidelog.store.shared.bytes', use: 'journal', usual: 128, min: 2, isDivided: false },
  { name: 'tidelog.groups.bytes', use: 'ceiling', usual: 256, min: 8, isDivided: false },
  { name: 'tidelog.schemas.bytes', use: 'ceiling', usual: 64, min: 16, isDivided: false },
  // The minimum holds a week of a Flink job with four subtasks and a checkpoint every ten seconds.
  { name: 'tidelog.transactional.ids.bytes', use: 'ceiling', usual: 256, min: 32, isDivided: false },
] as const

/**
 * Returns the lowered defaults, which any explicit setting overrides. `limitBytes` is the memory limit for all `shards`
 * together. If there is no limit, it is 0 or larger than any machine's memory.
 */
export function withinMemory(limitBytes: number, shards = 1): GivenSetting[] {
  const place = `memory limit of ${Math.floor(limitBytes / mib)} MiB`
  return sized.flatMap(({ name, use, usual, min, isDivided }) => {
    const ofOne = Math.max(min, Math.floor(withinBudget(use, usual * mib, limitBytes / shards) / mib))
    const size = isDivided ? ofOne * shards : ofOne
    return size >= usual ? [] : [{ name, text: String(size * mib), place }]
  })
}
