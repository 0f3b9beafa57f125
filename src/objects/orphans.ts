/**
 * Identifies orphaned objects: those that an incarnation uploaded but never recorded in the metadata, because it ended
 * first or the put came too late. An object counts only if it can never be referenced any more, which means that it
 * lies below its partition's contiguous uploaded end. No upload is recorded there, except a running incarnation's
 * replacement for a corrupt object. Objects beyond that end are kept, because a restore may still use them.
 */
import type { Offset } from '../base/ids.ts'
import { isUploaded, type Partition, type PartitionId, partitionKey, uploadedEnd } from '../chain/segment.ts'
import type { Metadata } from '../cluster/metadata.ts'
import { folderOfObjects, folderOfShared, objectOf } from '../cluster/uploaded-segments.ts'
import { firstRepairNumber, type JournalKey, type ObjectName, type PartitionObject, parsePartitionRef } from './keys.ts'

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
   * Whether this is an object of a finished journal that was put after the journal's folders were deleted, or of a
   * journal that a restore left out.
   */
  hasOfJournal({ journal }: JournalKey): boolean {
    const { journals, condemned, nextSegmentId } = this.#metadata
    return journal < nextSegmentId && !journals.records.has(journal) && !condemned.has(folderOfShared(journal))
  }

  /**
   * Whether the uploader can no longer record this object below the uploaded end. False for an unknown node or
   * incarnation, because a later metadata state may know it.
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
    end = uploadedEnd(segment)
    if (!isUploaded(segment)) break
  }
  return { objects, uploadedEnd: end }
}
