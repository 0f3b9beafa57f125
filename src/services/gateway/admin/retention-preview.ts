/** Counts the records of a topic that other retention limits would delete. */
import type { Offset } from '../../../base/ids.ts'
import { accessRules } from '../../../broker/access/api-permissions.ts'
import type { RequestContext } from '../../../broker/request/context.ts'
import type { Done } from '../../../engine/api/refusals.ts'
import { type RetentionRules, retainedFrom } from '../../../log/retention.ts'
import type { PartitionView } from '../leader-offsets.ts'
import { done, topicFor } from '../requests.ts'
import { type ExtentDeps, extentsOf } from './extents.ts'
import { locate } from './targets.ts'
import type { RetentionPreview } from './types.ts'

export async function previewRetention(
  context: RequestContext,
  deps: ExtentDeps,
  name: string,
  { retentionMs, retentionBytes }: RetentionRules,
): Promise<Done<RetentionPreview>> {
  const found = topicFor(context, accessRules.listOffsets, { name })
  if (found.error !== 'NONE') return found
  const { topic } = found
  const value = Math.max(context.deps.clock.nowMs() - retentionMs, 0)
  const byAge = await locate(context, { topic, target: retentionMs < 0 ? { to: 'earliest' } : { to: 'time', value } })
  if (byAge.error !== 'NONE') return byAge
  const extents = await extentsOf(deps, topic.partitions)
  const counts = { records: 0, deleted: 0 }
  for (const { partition, start, end, offset } of byAge.located) {
    const view = extents.get(topic.partitions[partition] as (typeof topic.partitions)[number])
    if (view === undefined)
      return { error: 'LEADER_NOT_AVAILABLE', message: `The leader of ${name}-${partition} does not respond.` }
    counts.records += end - start
    counts.deleted += Math.min(Math.max(offset, startBySize(view, retentionBytes)), end) - start
  }
  return { ...done, ...counts }
}

function startBySize(view: PartitionView, retentionBytes: number): Offset {
  const segments = view.segments().filter(({ state }) => state !== 'deleting')
  const sealed = segments.flatMap(({ end, ...rest }) => (end === null ? [] : { ...rest, end, sealedAtMs: 0 }))
  const openBytes = segments.find(({ end }) => end === null)?.bytes ?? 0
  return retainedFrom(sealed, openBytes, view.logStartOffset, { retentionMs: -1, retentionBytes }, 0)
}
