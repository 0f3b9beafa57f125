/**
 * Segments that another node has compacted, as they come here. Nothing refers to them until the chain names them; then this node is
 * counted on, so it keeps what it vouched for as long as that may still happen: a command is made for one version of the partition's
 * record, and once there is a later one without the segment, it is refused for ever.
 *
 * The chain may also name the segment without this node's word, which then copies it like any other, under the same file names. From then
 * on those files are the replica's, and nothing here writes, renames or removes them.
 */
import { isPassing, systemCode, TidelogError } from '../../base/errors.ts'
import type { DiskId, SegmentId } from '../../base/ids.ts'
import type { Compute } from '../../io/compute.ts'
import { turnsOf } from '../../log/background-pace.ts'
import { sumOfFile } from '../../log/compaction/file-sum.ts'
import type { LogStore } from '../../log/log-store.ts'
import { removeSegmentFiles } from '../../log/partition-files.ts'
import { folderOfPartition, segmentPath, topicsFolder } from '../../log/paths.ts'
import { SealFile } from '../../log/seal-file.ts'
import { SegmentCopy } from '../../log/segment-copy.ts'
import { syncFolder } from '../../log/whole-file.ts'
import { recordOfSeal } from '../../node/copy-records.ts'
import type { Node } from '../../node/node.ts'
import { removeStaged, type Staged } from '../../node/staged-copies.ts'
import type { StoredCopies } from '../../node/stored-copies.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import type { Piece, Vouched } from '../api/services.ts'

export interface ReceivingParts {
  readonly store: LogStore
  readonly copies: StoredCopies
  readonly compute: Compute
  readonly node: () => Node
}

interface Receiving {
  readonly staged: Staged
  heardMs: number
  /** Highest that was vouched for; -1 while the files are not whole. */
  version: number
  /** Whether they are, while that is found out: nobody writes or removes them meanwhile. */
  checking: Promise<boolean> | null
  /** Pieces on their way to the disk: nobody renames or removes the files meanwhile. */
  writes: number
  /** The files are being removed, or could not be: nobody writes them or vouches for them any more. */
  isGivenUp: boolean
}

/** From other nodes, at a time; each compacts one partition. Beyond it the node that asks does without this one. */
const receivingMax = 16
const freeBytesMin = 64 << 20

export class ReceivedCopies {
  readonly #parts: ReceivingParts
  readonly #silentMsMax: number
  readonly #receiving = new Map<SegmentId, Receiving>()

  constructor(parts: ReceivingParts, silentMsMax = 60_000) {
    this.#parts = parts
    this.#silentMsMax = silentMsMax
  }

  async take(staged: Staged, piece: Piece): Promise<KafkaErrorName> {
    const { store, node } = this.#parts
    if (node().metadata.partition(staged.partition) === null) return 'UNKNOWN_TOPIC_OR_PARTITION'
    const before = this.#receiving.get(staged.id)
    const isClosed = before !== undefined && (before.version >= 0 || before.checking !== null || before.isGivenUp)
    if (isClosed || this.#isTooLate(staged)) return 'INVALID_REQUEST'
    if (before === undefined && this.#receiving.size >= receivingMax) return 'KAFKA_STORAGE_ERROR'
    const known = before ?? { staged, heardMs: 0, version: -1, checking: null, writes: 0, isGivenUp: false }
    this.#receiving.set(staged.id, known)
    known.writes++
    try {
      if (before === undefined) {
        await store.io.disk.makeDirectory(folderOf(staged))
        await syncFolder(store.io.disk, topicsFolder)
      }
      return await this.#write(staged, piece)
    } finally {
      known.writes--
      known.heardMs = store.io.clock.monotonicMs()
    }
  }

  async #write(staged: Staged, { isSeal, position, data }: Piece): Promise<KafkaErrorName> {
    const { store } = this.#parts
    if ((await store.io.disk.space()).freeBytes < freeBytesMin) return 'KAFKA_STORAGE_ERROR'
    try {
      return await turnsOf(store).take(async () => {
        if (this.#isTooLate(staged)) return 'INVALID_REQUEST'
        const path = `${pathOf(staged)}.${isSeal ? 'seal' : 'log'}.tmp`
        await this.#beforeReplica(staged, store.descriptors.writeSynced(path, [data], position))
        return 'NONE'
      })
    } catch (error) {
      if (isPassing(error)) return 'KAFKA_STORAGE_ERROR'
      throw error
    }
  }

  /** As whom this node may be named as having a complete copy; null where it has none. */
  async vouch(staged: Staged, said: Vouched): Promise<{ diskId: DiskId; incarnation: number } | null> {
    const { store, node } = this.#parts
    const known = this.#receiving.get(staged.id)
    if (known === undefined || known.isGivenUp || known.writes > 0 || this.#isTooLate(staged)) return null
    known.heardMs = store.io.clock.monotonicMs()
    if (known.version < 0) {
      known.checking ??= this.#beforeReplica(staged, this.#stage(known, said)).finally(() => {
        known.checking = null
      })
      if (!(await known.checking)) return null
    }
    known.version = Math.max(known.version, said.version)
    const { diskId, incarnation } = node().peer
    return { diskId, incarnation }
  }

  async #stage(known: Receiving, said: Vouched): Promise<boolean> {
    const isStaged = (await this.#isWhole(known.staged, said)) && !this.#isTooLate(known.staged)
    if (isStaged) this.#parts.copies.staged.add(known.staged)
    else await this.#removeAll(known)
    return isStaged
  }

  /** Gives the files their names and reads all of them. This node may have been restarted between the pieces, and has the later ones only. */
  async #isWhole(staged: Staged, { bytes, checksum }: Vouched): Promise<boolean> {
    const { store, copies, compute } = this.#parts
    const { disk } = store.io
    const path = pathOf(staged)
    try {
      for (const ending of ['seal', 'log']) {
        await store.descriptors.forget(`${path}.${ending}.tmp`)
        await disk.rename(`${path}.${ending}.tmp`, `${path}.${ending}`)
      }
      await syncFolder(disk, folderOf(staged))
      const seal = await SealFile.open(`${path}.seal`, store.descriptors)
      const record = recordOfSeal(staged.partition, staged, seal)
      const copy = SegmentCopy.flushed({ record, path, descriptors: store.descriptors, seal })
      const sum = await sumOfFile(copy, copies.logOf(staged.partition), compute)
      return sum.bytes === bytes && sum.checksum === checksum
    } catch (error) {
      if ((error instanceof TidelogError && error.code === 'CORRUPT') || systemCode(error) === 'ENOENT') return false
      throw error
    }
  }

  /** Gives up what nobody will name any more. */
  async sweep(): Promise<void> {
    const { store, copies, node } = this.#parts
    const nowMs = store.io.clock.monotonicMs()
    for (const known of this.#receiving.values()) {
      const { staged, version, heardMs, checking, writes } = known
      if (version >= 0 && !copies.staged.has(staged.id)) this.#receiving.delete(staged.id)
      else if (checking === null && writes === 0 && nowMs - heardMs > this.#silentMsMax) {
        const now = node().metadata.partition(staged.partition)?.version ?? Number.POSITIVE_INFINITY
        if (now > version) await this.#giveUp(known)
      }
    }
  }

  async #giveUp(known: Receiving): Promise<void> {
    const { store, copies } = this.#parts
    const { staged } = known
    if (!this.#hasReplica(staged)) return this.#beforeReplica(staged, this.#removeAll(known))
    // Until then the replica may be writing its seal file, under the same temporary name.
    if (copies.find(staged.id)?.copy.isFlushed === false) return
    const temporary = ['log', 'seal'].map(ending => `${pathOf(staged)}.${ending}.tmp`)
    await removeSegmentFiles({ disk: store.io.disk, descriptors: store.descriptors }, folderOf(staged), temporary, [])
    this.#receiving.delete(staged.id)
  }

  async #removeAll(known: Receiving): Promise<void> {
    const { staged } = known
    // Where the files cannot go now, the next sweep finds it like one that never became whole.
    known.version = -1
    known.isGivenUp = true
    if (this.#parts.copies.staged.has(staged.id)) await this.#parts.copies.staged.discard(staged)
    else await removeStaged({ disk: this.#parts.store.io.disk, descriptors: this.#parts.store.descriptors }, staged)
    this.#receiving.delete(staged.id)
  }

  /** Also one that was given up, as long as it has files. */
  #hasReplica({ id }: Staged): boolean {
    return this.#parts.copies.find(id) !== undefined || this.#parts.copies.hasFiles(id)
  }

  #isTooLate(staged: Staged): boolean {
    const record = this.#parts.node().metadata.partition(staged.partition)
    return record === null || record.chain.some(({ id }) => id === staged.id) || this.#hasReplica(staged)
  }

  /** A replica that begins during the work waits for its end. A deleted partition gets none. */
  #beforeReplica<T>(staged: Staged, work: Promise<T>): Promise<T> {
    const { copies, node } = this.#parts
    if (node().metadata.partition(staged.partition) === null) return work
    return copies.logOf(staged.partition).files.beforeCopies([`${pathOf(staged)}.log`], work)
  }
}

const folderOf = ({ partition }: Staged) => folderOfPartition(partition.topicId, partition.index)
const pathOf = (staged: Staged) => segmentPath(folderOf(staged), staged)
