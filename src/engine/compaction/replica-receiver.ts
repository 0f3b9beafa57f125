/**
 * Receives the segments that another node has compacted. Once the segment chain includes such a segment, the cluster
 * relies on this node's replica. So the node keeps files that it has confirmed (`vouch`) as long as the segment can
 * still be added. The command that adds the segment applies to one version of the partition's metadata. Once a later
 * version exists without the segment, the command can never be applied.
 *
 * The chain may also include the segment without this node's confirmation. The node then replicates it like any other
 * segment, under the same file names. From then on those files belong to the replica, and this class never writes,
 * renames or removes them.
 */
import { isTransient, systemCode, TidelogError } from '../../base/errors.ts'
import type { DiskId, SegmentId } from '../../base/ids.ts'
import type { Compute } from '../../io/compute.ts'
import { sumOfFile } from '../../log/compaction/file-sum.ts'
import { CompactionPace } from '../../log/compaction/pace.ts'
import { slackOf } from '../../log/disk/background-throttle.ts'
import { folderOfPartition, segmentPath, topicsFolder } from '../../log/disk/paths.ts'
import { syncFolder } from '../../log/disk/whole-file.ts'
import { removeSegmentFiles } from '../../log/flushing/partition-files.ts'
import type { LogManager } from '../../log/log-manager.ts'
import { SealFile } from '../../log/segments/seal-file.ts'
import { SegmentReplica } from '../../log/segments/segment-replica.ts'
import type { LocalReplicas } from '../../node/local-replicas.ts'
import type { Node } from '../../node/node.ts'
import { recordOfSeal } from '../../node/replica-records.ts'
import { removeStaged, type Staged } from '../../node/staged-replicas.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import type { Piece, ReplicaConfirmation } from '../api/services.ts'

export interface ReplicaReceiverDeps {
  readonly logManager: LogManager
  readonly replicas: LocalReplicas
  readonly compute: Compute
  readonly node: () => Node
}

interface Receiving {
  readonly staged: Staged
  heardMs: number
  /**
   * The highest version of the partition's metadata for which this node has confirmed the received files; -1 while they
   * are incomplete.
   */
  version: number
  /** The completeness check in progress, if any. The files must not be written or removed meanwhile. */
  checking: Promise<boolean> | null
  /** The number of writes to the received files in flight. The files must not be renamed or removed meanwhile. */
  writes: number
  /** True once removal of the files has begun, even if it failed. They are no longer written or confirmed. */
  isGivenUp: boolean
}

/**
 * The maximum number of compacted segments received at a time; each sending node compacts one partition. Beyond this
 * limit the sender continues without this node.
 */
const receivingMax = 16
const freeBytesMin = 64 << 20

export class CompactedReplicaReceiver {
  readonly #deps: ReplicaReceiverDeps
  readonly #silentMsMax: number
  readonly #receiving = new Map<SegmentId, Receiving>()

  constructor(deps: ReplicaReceiverDeps, silentMsMax = 60_000) {
    this.#deps = deps
    this.#silentMsMax = silentMsMax
  }

  async take(staged: Staged, piece: Piece): Promise<KafkaErrorName> {
    const { logManager, node } = this.#deps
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
        await logManager.io.disk.makeDirectory(folderOf(staged))
        await syncFolder(logManager.io.disk, topicsFolder)
      }
      return await this.#write(staged, piece)
    } finally {
      known.writes--
      known.heardMs = logManager.io.clock.monotonicMs()
    }
  }

  async #write(staged: Staged, { isSeal, position, data, behindPercent }: Piece): Promise<KafkaErrorName> {
    const { logManager } = this.#deps
    if ((await logManager.io.disk.space()).freeBytes < freeBytesMin) return 'KAFKA_STORAGE_ERROR'
    try {
      return await this.#paceAt(behindPercent).write(data.length, async () => {
        if (this.#isTooLate(staged)) return 'INVALID_REQUEST'
        const path = `${pathOf(staged)}.${isSeal ? 'seal' : 'log'}.tmp`
        await this.#beforeReplica(staged, logManager.descriptors.writeSynced(path, [data], position))
        return 'NONE'
      })
    } catch (error) {
      if (isTransient(error)) return 'KAFKA_STORAGE_ERROR'
      throw error
    }
  }

  /**
   * Confirms that this node has received the whole compacted segment. Returns the disk id and incarnation to list for
   * the replica, or null if the files are incomplete.
   */
  async vouch(staged: Staged, said: ReplicaConfirmation): Promise<{ diskId: DiskId; incarnation: number } | null> {
    const { logManager, node } = this.#deps
    const known = this.#receiving.get(staged.id)
    if (known === undefined || known.isGivenUp || known.writes > 0 || this.#isTooLate(staged)) return null
    known.heardMs = logManager.io.clock.monotonicMs()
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

  async #stage(known: Receiving, said: ReplicaConfirmation): Promise<boolean> {
    const isStaged = (await this.#isWhole(known.staged, said)) && !this.#isTooLate(known.staged)
    if (isStaged) this.#deps.replicas.staged.add(known.staged)
    else await this.#removeAll(known)
    return isStaged
  }

  /**
   * Renames the files to their final names and verifies their whole content. This node may have restarted during the
   * transfer and have only the later pieces.
   */
  async #isWhole(staged: Staged, { bytes, checksum, behindPercent }: ReplicaConfirmation): Promise<boolean> {
    const { logManager, replicas, compute } = this.#deps
    const { disk } = logManager.io
    const path = pathOf(staged)
    try {
      for (const ending of ['seal', 'log']) {
        await logManager.descriptors.forget(`${path}.${ending}.tmp`)
        await disk.rename(`${path}.${ending}.tmp`, `${path}.${ending}`)
      }
      await syncFolder(disk, folderOf(staged))
      const seal = await SealFile.open(`${path}.seal`, logManager.descriptors)
      const record = recordOfSeal(staged.partition, staged, seal)
      const replica = SegmentReplica.flushed({ record, path, descriptors: logManager.descriptors, seal })
      const pace = this.#paceAt(behindPercent)
      const sum = await sumOfFile(replica, replicas.logOf(staged.partition), compute, undefined, pace)
      return sum.bytes === bytes && sum.checksum === checksum
    } catch (error) {
      if ((error instanceof TidelogError && error.code === 'CORRUPT') || systemCode(error) === 'ENOENT') return false
      throw error
    }
  }

  /** The sender's round waits for this node, which therefore takes on its slack. */
  #paceAt(behindPercent = 0): CompactionPace {
    const { logManager, node } = this.#deps
    return new CompactionPace(logManager, () => (node().conditions.isStrained ? 1 : slackOf(behindPercent, 0, 100)))
  }

  /** Deletes the received segments that can no longer be added to their partition's segment chain. */
  async sweep(): Promise<void> {
    const { logManager, replicas, node } = this.#deps
    const nowMs = logManager.io.clock.monotonicMs()
    for (const known of this.#receiving.values()) {
      const { staged, version, heardMs, checking, writes } = known
      if (version >= 0 && !replicas.staged.has(staged.id)) this.#receiving.delete(staged.id)
      else if (checking === null && writes === 0 && nowMs - heardMs > this.#silentMsMax) {
        const now = node().metadata.partition(staged.partition)?.version ?? Number.POSITIVE_INFINITY
        if (now > version) await this.#giveUp(known)
      }
    }
  }

  async #giveUp(known: Receiving): Promise<void> {
    const { logManager, replicas } = this.#deps
    const { staged } = known
    if (!this.#hasReplica(staged)) return this.#beforeReplica(staged, this.#removeAll(known))
    // Until the replica is flushed, it may be writing its seal file under the same temporary name.
    if (replicas.find(staged.id)?.replica.isFlushed === false) return
    const temporary = ['log', 'seal'].map(ending => `${pathOf(staged)}.${ending}.tmp`)
    await removeSegmentFiles(
      { disk: logManager.io.disk, descriptors: logManager.descriptors },
      folderOf(staged),
      temporary,
      [],
    )
    this.#receiving.delete(staged.id)
  }

  async #removeAll(known: Receiving): Promise<void> {
    const { staged } = known
    // If the removal fails, the next `sweep` treats the segment as incompletely received.
    known.version = -1
    known.isGivenUp = true
    if (this.#deps.replicas.staged.has(staged.id)) await this.#deps.replicas.staged.discard(staged)
    else
      await removeStaged(
        { disk: this.#deps.logManager.io.disk, descriptors: this.#deps.logManager.descriptors },
        staged,
      )
    this.#receiving.delete(staged.id)
  }

  /** Also true for a dropped replica whose files still exist. */
  #hasReplica({ id }: Staged): boolean {
    return this.#deps.replicas.find(id) !== undefined || this.#deps.replicas.hasFiles(id)
  }

  #isTooLate(staged: Staged): boolean {
    const record = this.#deps.node().metadata.partition(staged.partition)
    return record === null || record.chain.some(({ id }) => id === staged.id) || this.#hasReplica(staged)
  }

  /**
   * If a regular replica of this segment is created during `work`, the replica waits until `work` ends. A deleted
   * partition gets no new replicas.
   */
  #beforeReplica<T>(staged: Staged, work: Promise<T>): Promise<T> {
    const { replicas, node } = this.#deps
    if (node().metadata.partition(staged.partition) === null) return work
    return replicas.logOf(staged.partition).files.beforeReplicas([`${pathOf(staged)}.log`], work)
  }
}

const folderOf = ({ partition }: Staged) => folderOfPartition(partition.topicId, partition.index)
const pathOf = (staged: Staged) => segmentPath(folderOf(staged), staged)
