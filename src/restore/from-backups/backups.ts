/** What the nodes' backups of one partition together show about its history. */
import type { Offset, SegmentId } from '../../base/ids.ts'
import {
  fenceQuorumOf,
  leaderEpochsPerGeneration,
  type Partition,
  type Replica,
  segmentAt,
  uploadedEnd,
} from '../../chain/segment.ts'
import type { InventoryResponse } from '../requests.ts'

/** One node's replicas of a partition, and the partition in its backup. */
export type Inventory = InventoryResponse['partitions'][number] & { readonly node: Replica }
export type Offer = Inventory['offers'][number]
type Backup = Inventory['backup'][number]

const never = Number.POSITIVE_INFINITY

export class PartitionBackups {
  readonly all: readonly Backup[]
  /** The records from this offset on were written after the earliest backup. */
  readonly promisedEnd: number
  readonly #partition: Partition
  readonly #bases: readonly number[]
  readonly #currentThrough = new Map<number, number>()

  constructor(partition: Partition, inventories: readonly Inventory[]) {
    this.#partition = partition
    this.all = inventories.flatMap(({ backup }) => backup)
    const segments = [...partition.chain, ...inventories.flatMap(({ offers }) => offers)]
    this.#bases = [...segments.map(({ base }) => base), ...this.all.map(({ openBase }) => openBase)]
    this.promisedEnd = Math.min(...this.all.map(one => (one.openEnd >= 0 ? one.openEnd : this.#endOfOpen(one))))
    for (const { segments: ids, nextSegmentId } of this.all)
      for (const id of ids) this.#currentThrough.set(id, Math.max(this.currentThrough(id), nextSegmentId))
  }

  /** The segment was still in the chain when the ids below the result were given out. */
  currentThrough(id: number): number {
    return this.#currentThrough.get(id) ?? id + 1
  }

  /** An offset below which lay all segments that were sealed when this id was given out. */
  sealedBefore(id: number): number {
    const later = this.all.filter(({ nextSegmentId }) => nextSegmentId > id)
    return Math.min(...later.map(({ openBase }) => openBase))
  }

  /** The highest log start offset of any backup, but none that deletes records written since the restore. */
  get newestStart(): Offset {
    const { chain, logStartOffset } = this.#partition
    const starts = this.all.map(({ logStartOffset: start, leaderEpoch }) => {
      const firstNew = chain.find(segment => segment.leaderEpoch - leaderEpoch >= leaderEpochsPerGeneration / 2)
      return Math.min(start, firstNew?.base ?? never)
    })
    return Math.max(logStartOffset, ...starts) as Offset
  }

  /** Each log start offset that the partition is known to have had, the highest first. */
  get starts(): Offset[] {
    const starts = [this.#partition, ...this.all.filter(({ segments }) => segments.length > 0)]
    return [...new Set(starts.map(({ logStartOffset }) => logStartOffset))].sort((a, b) => b - a)
  }

  /**
   * An offset below which lie all records that were acknowledged before the log start offset moved to `start`. Infinity
   * if no backup shows one.
   */
  acknowledgedBefore(start: Offset): number {
    const segment = segmentAt(this.#partition, start)
    // With an object store, a coordinator moves the start only after the upload of its rewrite.
    if (start === this.#partition.logStartOffset && segment !== null && uploadedEnd(segment) > start)
      return uploadedEnd(segment)
    const later = this.all.filter(({ logStartOffset }) => logStartOffset >= start)
    const ends = later.map(backup => {
      const witnesses = later.filter(({ openBase, openEnd }) => openBase === backup.openBase && openEnd >= 0)
      const isWitnessed = backup.openEnd >= 0 && witnesses.length >= backup.witnessesMin
      return isWitnessed ? Math.max(...witnesses.map(({ openEnd }) => openEnd)) : this.#endOfOpen(backup)
    })
    return Math.min(...ends)
  }

  /** An upper bound for the end of the segment that was open in this backup. */
  #endOfOpen({ openBase }: Backup): number {
    return this.#bases.reduce((least, base) => (base > openBase ? Math.min(least, base) : least), never)
  }
}

/** Describes the partition as a node's backup has it. `endOf` returns how far the node has a segment now. */
export function backupOf(
  partition: Partition | null,
  nextSegmentId: SegmentId,
  nodeId: number,
  endOf: (id: SegmentId) => Offset | undefined,
): Backup {
  const { chain = [], leaderEpoch = 0, logStartOffset = 0 } = partition ?? {}
  const open = chain.at(-1)?.end === null ? chain.at(-1) : undefined
  const openBase = open?.base ?? (Math.max(chain.at(-1)?.end ?? 0, logStartOffset) as Offset)
  return {
    nextSegmentId,
    leaderEpoch,
    logStartOffset,
    openBase,
    segments: chain.map(({ id }) => id),
    openEnd: open === undefined ? openBase : (endOf(open.id) ?? (-1 as Offset)),
    // The writer's journal has each batch before any metadata that followed its acknowledgement.
    witnessesMin: open === undefined || open.writer === nodeId ? 1 : fenceQuorumOf(open),
  } as Backup
}
