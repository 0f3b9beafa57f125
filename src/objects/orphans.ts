/**
 * Identifies orphaned objects: those that a node uploaded but never recorded in the metadata, because its process ended
 * first or the put came too late. An object is an orphan only if it can never be referenced any more, which means that
 * it lies below the offset up to which its partition is contiguously uploaded. The metadata accepts no upload below
 * that offset, except a running node's replacement for a corrupt object. Objects beyond that offset are kept, because a
 * restore may still use them.
 */
import type { Offset } from '../base/ids.ts'
import { isGivenUp, isUploaded, type Partition, type PartitionId, partitionKey, uploadedEnd } from '../chain/segment.ts'
import type { Metadata } from '../cluster/metadata.ts'
import { folderOfObjects, folderOfShared, objectOf } from '../cluster/uploaded-segments.ts'
import {
  type DisklessJournalKey,
  firstRepairNumber,
  type ObjectName,
  type PartitionObject,
  parsePartitionRef,
} from './keys.ts'

interface Known {
  readonly objects: ReadonlySet<string>
  readonly uploadedEnd: Offset
}

/** Checks many objects against one metadata state, and collects each partition's references only once. */
export class OrphanDetector {
  readonly #metadata: Metadata
  readonly #partitions = new Map<string, Known | null>()

  constructor(metadata: Metadata) {
    this.#metadata = metadata
  }

  has({ partition, base, object }: PartitionObject): boolean {
    const { condemned } = this.#metadata
    const name = parsePartitionRef(object)
    if (name === null || !this.#isOver(name)) return false
    if (condemned.has(folderOfObjects(partition)) || condemned.has(objectOf(partition, { object, base }))) return false
    const known = this.#known(partition)
    // If `known` is null, the topic is deleted and its cleanup has finished.
    return known === null || (!known.objects.has(object) && base < known.uploadedEnd)
  }

  /**
   * Whether this journal object is an orphan: it was put after its finished journal's folders were deleted, or a
   * restore left out its journal.
   */
  hasOfJournal({ journal }: DisklessJournalKey): boolean {
    const { journals, condemned, nextSegmentId } = this.#metadata
    return journal < nextSegmentId && !journals.records.has(journal) && !condemned.has(folderOfShared(journal))
  }

  /**
   * Whether the uploader can no longer add this object to the metadata at offsets that are already uploaded. False for
   * an unknown node or incarnation, because a later metadata state may know it.
   */
  #isOver({ nodeId, incarnation, number }: ObjectName): boolean {
    const { nodes, removedNodes } = this.#metadata
    const node = nodes.get(nodeId)
    if (node === undefined) return incarnation <= (removedNodes.get(nodeId) ?? -1)
    return incarnation < node.incarnation || (incarnation === node.incarnation && number < firstRepairNumber)
  }

  #known(id: PartitionId): Known | null {
    const key = partitionKey(id)
    let known = this.#partitions.get(key)
    if (known === undefined) {
      const record = this.#metadata.topics.get(id.topicId)?.partitions[id.index]
      known = record === undefined ? null : knownOf(record)
      this.#partitions.set(key, known)
    }
    return known
  }
}

function knownOf({ chain, logStartOffset }: Partition): Known {
  const objects = new Set(chain.flatMap(({ archive }) => archive.map(({ object }) => object)))
  let end = logStartOffset
  for (const segment of chain) {
    if (segment.end !== null && segment.end <= logStartOffset) continue
    // A restore takes no object for offsets that were given up, and goes on behind them.
    end = isGivenUp(segment) ? (segment.end as Offset) : uploadedEnd(segment)
    if (!isUploaded(segment) && !isGivenUp(segment)) break
  }
  return { objects, uploadedEnd: end }
}
