/**
 * Manages the files of one partition. A replica's file is created at its first flush, gets a seal file when the replica
 * is complete, and is removed when no longer needed. Each file name is durable before anything relies on the file's
 * contents.
 */

import type { Slots } from '../../base/concurrently.ts'
import { systemCode } from '../../base/errors.ts'
import { invariant } from '../../base/invariant.ts'
import { joinNeighbours, ropeFrom, sliceRope } from '../../base/rope.ts'
import type { Disk } from '../../io/disk.ts'
import { type BackgroundWriteThrottle, pieceBytes } from '../disk/background-throttle.ts'
import type { LogIo } from '../disk/log-io.ts'
import { cacheFolder, isSegmentFile, topicsFolder } from '../disk/paths.ts'
import { syncFolder, syncFolderIfThere } from '../disk/whole-file.ts'
import { fromAborted } from '../segments/checkpoint.ts'
import type { FileDescriptorCache } from '../segments/descriptors.ts'
import { lend } from '../segments/log-cache.ts'
import { isLost } from '../segments/replay.ts'
import { writeSealFile } from '../segments/seal-file.ts'
import type { IndexPoint, SegmentIndex } from '../segments/segment-index.ts'
import type { BatchInMemory, SegmentReplica } from '../segments/segment-replica.ts'
import type { SealFiller } from './seal-filler.ts'
import { densePoints } from './seal-filler.ts'

/** What a partition's files need of the log manager. */
export interface PartitionFilesHost {
  readonly io: LogIo
  readonly settings: { readonly flush: { readonly runBytes: number } }
  readonly descriptors: FileDescriptorCache
  readonly removals: Slots
  readonly sealFiller: SealFiller
}

export class PartitionFiles {
  readonly #logManager: PartitionFilesHost
  readonly #folder: string
  #folderIsDurable = false
  /**
   * Pending work on files that belong to no current replica, by segment file path. A new replica may be opened under
   * the same name meanwhile.
   */
  readonly #busy = new Map<string, Promise<unknown>>()

  constructor(logManager: PartitionFilesHost, folder: string) {
    this.#logManager = logManager
    this.#folder = folder
  }

  /**
   * Appends a run of batches to the replica's file and syncs it. With `pace`, a long run is written in pieces with a
   * pause after each.
   */
  async write(
    replica: SegmentReplica,
    run: readonly BatchInMemory[],
    pace: BackgroundWriteThrottle | null,
  ): Promise<void> {
    const [first] = run
    if (first === undefined) return
    await this.#make(replica)
    if (replica.isDropped) return
    // Merge short batches that are adjacent in memory. As thousands of chunks they would block the event loop for a
    // millisecond.
    let left = ropeFrom(joinNeighbours(run.flatMap(batch => batch.body.chunks)))
    let position: number = first.position
    // Hold the memory: if the replica is dropped meanwhile, its batches are released and could be overwritten during
    // the write.
    const release = lend(run.flatMap(batch => batch.cached.slabs))
    try {
      while (left.length > 0 && !replica.isDropped) {
        const beganMs = this.#logManager.io.clock.monotonicMs()
        const bytes = pace === null || pace.isHurried ? left.length : Math.min(left.length, pieceBytes)
        await this.#logManager.descriptors.writeSynced(replica.logPath, sliceRope(left, 0, bytes).chunks, position)
        left = sliceRope(left, bytes, left.length)
        position += bytes
        if (left.length > 0) await pace?.rest(beganMs)
      }
    } finally {
      release()
    }
  }

  async seal(replica: SegmentReplica): Promise<void> {
    const { progress, index, end, producers, facts } = replica
    invariant(index !== null && end !== null, 'a copy is sealed once')
    await this.#make(replica)
    if (replica.mayHaveRest) await this.#cutRest(replica)
    // A scan that is longer than a flush is left to the background.
    const isFilledLater = index.sparseTo > this.#logManager.settings.flush.runBytes
    const isFilledNow = !isFilledLater && index.sparseTo > index.intervalBytes
    const points = isFilledNow ? await this.#filled(replica, index) : index.points
    const summary = {
      ...progress,
      base: replica.base,
      end,
      bytes: progress.flushedBytes,
      leaderEpoch: replica.leaderEpoch,
      producers: [...(producers?.values() ?? [])],
      aborted: fromAborted(replica.aborted),
      producersAtBase: facts.producersAtBase,
      knowsProducers: producers !== null,
    }
    await writeSealFile(this.#logManager.io.disk, replica.sealPath, summary, points)
    if (replica.isDropped) return
    replica.becomeFlushed()
    if (isFilledLater) this.#logManager.sealFiller.add(replica, index.intervalBytes)
    else replica.releaseIndex()
  }

  /**
   * Truncates leftover bytes after the last batch, because other readers, such as Kafka's tools, read the file to its
   * end.
   */
  async #cutRest(replica: SegmentReplica): Promise<void> {
    await this.#logManager.descriptors.changeSynced(replica.logPath, file =>
      file.truncate(replica.progress.flushedBytes),
    )
    replica.mayHaveRest = false
  }

  /** Scans the sparse part of the file, so that the seal file gets a dense index. */
  async #filled(replica: SegmentReplica, sparse: SegmentIndex): Promise<Iterable<IndexPoint>> {
    const dense: IndexPoint[] = []
    try {
      for await (const points of densePoints(this.#logManager, replica, sparse))
        for (const point of points) dense.push(point)
      return dense
    } catch (error) {
      // An unreadable file must not block the seal, because a replica is repaired only once it is sealed.
      if (isLost(error) || systemCode(error) === 'EIO') return sparse.points
      throw error
    }
  }

  /** Removes the replicas' files. May be called again after a disk error, and succeeds if the files do not exist. */
  remove(replicas: readonly SegmentReplica[]): Promise<void> {
    return this.beforeReplicas(
      replicas.map(({ logPath }) => logPath),
      this.#remove(replicas),
    )
  }

  /**
   * Registers `work`, such as a removal, on these segment file paths. A new replica with one of these paths creates its
   * files only after the work has ended.
   */
  beforeReplicas<T>(logPaths: readonly string[], work: Promise<T>): Promise<T> {
    const settled = Promise.allSettled([work, ...logPaths.map(path => this.#busy.get(path))])
    for (const path of logPaths) this.#busy.set(path, settled)
    void settled.then(() => {
      for (const path of logPaths) if (this.#busy.get(path) === settled) this.#busy.delete(path)
    })
    return work
  }

  async #remove(replicas: readonly SegmentReplica[]): Promise<void> {
    const { io, descriptors } = this.#logManager
    const logs = replicas.map(({ logPath }) => logPath)
    const seals = replicas.map(({ sealPath }) => sealPath)
    const folder = replicas.every(replica => replica.isCache) ? cacheFolder : this.#folder
    await this.#logManager.removals.use(() => removeSegmentFiles({ disk: io.disk, descriptors }, folder, logs, seals))
  }

  /** Creates the replica's file, and makes its name durable before anything relies on its contents. */
  async #make(replica: SegmentReplica): Promise<void> {
    if (replica.hasFile) return
    await this.#busy.get(replica.logPath)
    const { disk } = this.#logManager.io
    if (replica.isCache) await disk.makeDirectory(cacheFolder)
    else if (!this.#folderIsDurable) {
      await disk.makeDirectory(this.#folder)
      await syncFolder(disk, topicsFolder)
      this.#folderIsDurable = true
    }
    await this.#logManager.descriptors.use(replica.logPath, 'create', async () => {})
    if (!replica.isCache) await syncFolder(disk, this.#folder)
    replica.hasFile = true
  }
}

/**
 * Removes segment files, and their seal files only after that removal is durable. The order matters after a crash:
 * startup never removes a segment file that has neither a seal file nor a replica entry.
 */
export async function removeSegmentFiles(
  { disk, descriptors }: { readonly disk: Disk; readonly descriptors: FileDescriptorCache },
  folder: string,
  logs: readonly string[],
  seals: readonly string[],
): Promise<void> {
  for (const paths of [logs, seals]) {
    for (const path of paths) {
      await descriptors.forget(path)
      await disk.remove(path)
    }
    // Sync even if nothing was left to remove: an earlier process may have ended between its removals and the sync.
    await syncFolderIfThere(disk, folder)
  }
}

/**
 * Removes the cache copies (local segment files that are not replicas) of an earlier process, because nothing records
 * what they hold.
 */
export async function removeCacheFiles(disk: Disk): Promise<void> {
  for (const name of await disk.list(cacheFolder)) if (isSegmentFile(name)) await disk.remove(`${cacheFolder}/${name}`)
}

/** Removes a partition's files and folder. Files that tidelog did not create stay, and so does their folder. */
export async function removePartitionFolder(logManager: PartitionFilesHost, folder: string): Promise<void> {
  const { disk } = logManager.io
  for (const name of await disk.list(folder)) {
    if (!isSegmentFile(name)) continue
    await logManager.descriptors.forget(`${folder}/${name}`)
    await disk.remove(`${folder}/${name}`)
  }
  await disk.removeDirectory(folder)
  await syncFolder(disk, topicsFolder)
}
