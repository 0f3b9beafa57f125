/**
 * Which objects in the store belong to nobody: put by a life that ended before the metadata heard of them, or too late. Only what can
 * never be named any more counts: it lies below what its partition has in the store without a gap, where uploads are never named; only what
 * takes the place of something damaged is, by a life that goes on. What lies behind that end may be taken in by a restore.
 */
import type { Offset } from '../base/ids.ts'
import { archivedEnd, isArchived, type Partition, type PartitionId, partitionKey } from '../chain/segment.ts'
import { folderOfObjects, folderOfShared, objectOf } from '../cluster/archived-segments.ts'
import type { Metadata } from '../cluster/metadata.ts'
import {
  firstMendingNumber,
  type JournalKey,
  type ObjectName,
  type PartitionObject,
  parsePartitionRef,
} from './keys.ts'

interface Known {
  readonly objects: ReadonlySet<string>
  readonly archivedEnd: Offset
}

/** For many objects of the same state: what it says of a partition is gathered once. */
export class Orphans {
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
    // The topic is gone, and what was to be deleted with it was.
    return known === null || (!known.objects.has(object) && base < known.archivedEnd)
  }

  /** An object of a journal that has ended, put too late for the deletion of its folders. Or the cluster was restored without that journal. */
  hasOfJournal({ journal }: JournalKey): boolean {
    const { journals, condemned, nextSegmentId } = this.#metadata
    return journal < nextSegmentId && !journals.records.has(journal) && !condemned.has(folderOfShared(journal))
  }

  /** A node, or a life, that nobody has heard of may be one that a later state knows. */
  #isOver({ nodeId, incarnation, number }: ObjectName): boolean {
    const { nodes, removedNodes } = this.#metadata
    const node = nodes.get(nodeId)
    if (node === undefined) return incarnation <= (removedNodes.get(nodeId) ?? -1)
    return incarnation < node.incarnation || (incarnation === node.incarnation && number < firstMendingNumber)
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
    end = archivedEnd(segment)
    if (!isArchived(segment)) break
  }
  return { objects, archivedEnd: end }
}
