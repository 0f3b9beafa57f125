/**
 * Gives the group coordinator two facts about restores from the object store. The coordinator may advance the log start
 * offset of its `__consumer_offsets` partition only when the store has the rewritten state; otherwise a restore would
 * find no offsets. And after a restore, a committed offset beyond the restored records is no longer a valid position.
 */

import { isClosed } from '../../base/errors.ts'
import type { Offset } from '../../base/ids.ts'
import { isGivenUp, type PartitionId } from '../../chain/segment.ts'
import type { Node } from '../../node/node.ts'
import { restoredEnd } from '../../restore/from-store/restored-metadata.ts'
import { generationStart } from '../../restore/generation-start.ts'
import type { History, Topic } from '../api/storage.ts'
import type { Tiering } from './tiering.ts'

export interface HistoryDeps {
  readonly node: Node
  readonly tiering: Tiering | null
  seal(topicId: PartitionId['topicId'], index: number): Promise<void>
  topicById(id: PartitionId['topicId']): Topic | undefined
}

const checkAgainMs = 1000

/**
 * Creates the engine's `History`. The fields of `engine` are read only when a method is called, because this runs while
 * the engine is constructed, before its `Node` exists.
 */
export function historyOf(engine: HistoryDeps): History {
  return {
    restoredEnd: id => restoredEnd(engine.node.metadata, id),
    generationStart: id => generationStart(engine.node.metadata, id),
    whenStored: async id => {
      const { tiering } = engine
      if (tiering === null) return true
      const written = engine.topicById(id.topicId)?.partitions[id.index]?.highWatermark ?? 0
      await engine.seal(id.topicId, id.index)
      const sealed = engine.node.metadata.partition(id)?.chain.findLast(segment => segment.end !== null)
      const end = sealed?.end ?? 0
      // The seal did not happen: this node is shutting down, or another node leads the partition by now.
      if (end < written) return false
      try {
        while (!isStored(engine.node, tiering, id, end as Offset)) await tiering.deps.lifetime.sleep(checkAgainMs)
        return true
      } catch (error) {
        if (isClosed(error)) return false
        throw error
      }
    },
  }
}

/**
 * Whether the store has all sealed segments up to `end`. Also true if this cluster instance no longer owns the store,
 * because no restore will use this instance's uploads.
 */
function isStored({ metadata }: Node, { snapshots, problem }: Tiering, id: PartitionId, end: Offset): boolean {
  const chain = metadata.partition(id)?.chain ?? []
  const isWaiting = chain.some(
    one =>
      one.end !== null &&
      one.end <= end &&
      one.state === 'sealed' &&
      !isGivenUp(one) &&
      !snapshots.saysUploaded(id, one.id),
  )
  return !isWaiting || problem !== null
}
