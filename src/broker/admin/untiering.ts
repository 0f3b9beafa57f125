/** What happens when `remote.storage.enable` is turned off for a topic that has records in the object store. */

import { deletesOnDisable } from '../../config/tiering-rules.ts'
import type { TopicSettings } from '../../config/topic-settings.ts'
import type { Topic } from '../../engine/api/storage.ts'

/**
 * Disabling tiered storage deletes the records that exist only in the object store, so the operator must opt in.
 * Returns the refusal message, or null if the change is allowed.
 */
export function whyNotUntiered(
  topic: Topic,
  settings: TopicSettings,
  overrides: ReadonlyMap<string, string>,
): string | null {
  if (!topic.settings.isTiered || settings.isTiered || settings.flush === 'store') return null
  if (deletesOnDisable(overrides)) return null
  const hasObjects = topic.partitions.some(partition => partition.segments().some(({ place }) => place !== 'disk'))
  if (!hasObjects) return null
  return (
    'The object store has records of this topic. To delete them, set remote.log.delete.on.disable=true as well; ' +
    'to keep them and add no more, leave remote.storage.enable=true and set remote.log.copy.disable=true.'
  )
}

/**
 * Advances each partition's log start offset past the segments that exist only in the object store, which deletes them.
 * `engine/tiering/disablement.ts` handles the remaining objects.
 */
export async function dropFromStore({ partitions }: Topic): Promise<void> {
  for (const partition of partitions) {
    const end = partition.segments().findLast(({ place }) => place === 'store')?.end ?? null
    if (end !== null && end > partition.logStartOffset) await partition.deleteRecords(end)
  }
}
