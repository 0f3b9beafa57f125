/**
 * Gives seal files a dense index, with `index.interval.bytes` between its points, when the index in memory was sparse.
 * That takes a scan of the segment file. No flush may wait for a long scan, so the flusher writes the sparse index, and
 * the seal file is replaced here later, one at a time. Both versions are valid, and a crash leaves one of them.
 *
 * If a stop or a full disk leaves a seal file sparse, it is filled after a read has had to scan far.
 */

import { isTransient, systemCode, TidelogError } from '../../base/errors.ts'
import { type Clock, sleep } from '../../io/clock.ts'
import type { DiskFile } from '../../io/disk.ts'
import { type BackgroundIoHost, backgroundIoOf, pieceBytes, restPerLightWork } from '../disk/background-throttle.ts'
import type { DiskFullTracker } from '../disk/disk-full-tracker.ts'
import type { LogIo } from '../disk/log-io.ts'
import { BufferedFileReader } from '../disk/read-window.ts'
import type { FileDescriptorCache } from '../segments/descriptors.ts'
import { isLost } from '../segments/replay.ts'
import { scanFile } from '../segments/scan.ts'
import { SealFileEncoder } from '../segments/seal-file.ts'
import type { IndexPoint, SegmentIndex } from '../segments/segment-index.ts'
import type { SegmentReplica } from '../segments/segment-replica.ts'

const scanBytes = 4 * pieceBytes
const backupCheckMs = 250

/** What the seal filler needs of the log manager. */
export interface SealFillerHost extends BackgroundIoHost {
  readonly io: LogIo
  readonly descriptors: FileDescriptorCache
  readonly room: DiskFullTracker
  readonly isDiskFull: boolean
}

export class SealFiller {
  readonly #logManager: SealFillerHost
  readonly #fail: (error: unknown) => void
  readonly #waiting = new Map<SegmentReplica, number>()
  /** A replica is tried once in each process, so that a failure does not cost a scan for each read. */
  readonly #tried = new WeakSet<SegmentReplica>()
  #current: { readonly replica: SegmentReplica; readonly done: Promise<void>; isCancelled: boolean } | null = null
  #isClosed = false

  constructor(logManager: SealFillerHost, fail: (error: unknown) => void) {
    this.#logManager = logManager
    this.#fail = fail
  }

  /** The replica must have its seal file. It keeps its index in memory until that file is replaced. */
  add(replica: SegmentReplica, intervalBytes: number): void {
    if (this.#tried.has(replica)) return
    this.#tried.add(replica)
    this.#waiting.set(replica, intervalBytes)
    this.#beginNext()
  }

  /** Resolves when nothing here will write the replica's seal file any more, so that a repair can replace it. */
  async cancel(replica: SegmentReplica): Promise<void> {
    this.#tried.add(replica)
    if (this.#waiting.delete(replica)) replica.releaseIndex()
    if (this.#current?.replica !== replica) return
    this.#current.isCancelled = true
    await this.#current.done
  }

  async close(): Promise<void> {
    this.#isClosed = true
    if (this.#current !== null) await this.cancel(this.#current.replica)
  }

  #beginNext(): void {
    const [next] = this.#waiting
    if (next === undefined || this.#current !== null || this.#isClosed) return
    const [replica, intervalBytes] = next
    this.#waiting.delete(replica)
    const done = replica
      .holding(() => this.#fill(replica, intervalBytes))
      .catch(this.#fail)
      .finally(() => {
        replica.releaseIndex()
        this.#current = null
        this.#beginNext()
      })
    this.#current = { replica, done, isCancelled: false }
  }

  async #fill(replica: SegmentReplica, intervalBytes: number): Promise<void> {
    if (replica.isDropped) return
    const logManager = this.#logManager
    const { descriptors, io } = logManager
    const temporary = `${replica.sealPath}.tmp`
    const mustGoOn = () => {
      const isFull = logManager.isDiskFull || logManager.room.isRefused('reserve')
      if (replica.isDropped || this.#current?.isCancelled === true || isFull) throw new Cancelled()
    }
    let position = 0
    const write = async (chunks: readonly Buffer[]) => {
      mustGoOn()
      await backgroundIoOf(logManager).take(() => descriptors.writeSynced(temporary, chunks, position))
      for (const { length } of chunks) position += length
    }
    try {
      const { body } = await replica.seal()
      const index = await replica.loadIndex(intervalBytes)
      const encoder = new SealFileEncoder()
      await io.disk.remove(temporary)
      const paced = <T>(scan: () => Promise<T>) => backgroundIoOf(logManager).take(scan, restPerLightWork)
      for await (const points of densePoints(logManager, replica, index, paced)) {
        mustGoOn()
        for (const point of points) encoder.add(point)
        if (encoder.bytes >= pieceBytes) await write(encoder.take())
      }
      await write(encoder.finish(body))
      await descriptors.forget(temporary)
      await this.#replace(replica, temporary, io.clock, mustGoOn)
    } catch (error) {
      if (error instanceof TidelogError && error.code === 'DISK_FAILED') throw error
      // The sparse seal file stays. If a file is unreadable, the read has reported it for repair.
      if (!(error instanceof Cancelled || isTransient(error) || isLost(error) || systemCode(error))) throw error
      await descriptors.forget(temporary)
      await io.disk.remove(temporary).catch(() => {})
    }
  }

  /** Waits for a backup that includes the seal file, because it has recorded the file's size. */
  async #replace({ sealPath }: SegmentReplica, temporary: string, clock: Clock, mustGoOn: () => void): Promise<void> {
    const { descriptors, io } = this.#logManager
    await descriptors.replace(sealPath, async () => {
      for (mustGoOn(); io.disk.isKept?.(sealPath) === true; mustGoOn()) await sleep(clock, backupCheckMs)
      await io.disk.rename(temporary, sealPath)
    })
  }
}

class Cancelled extends Error {}

/**
 * Yields all points of a complete segment, a few at a time: those of a scan where `index` is sparse, and then its own.
 * `paced` runs each piece of the scan.
 */
export async function* densePoints(
  { descriptors }: Pick<SealFillerHost, 'descriptors'>,
  replica: SegmentReplica,
  index: SegmentIndex,
  paced = <T>(scan: () => Promise<T>) => scan(),
): AsyncGenerator<Iterable<IndexPoint>> {
  const { flushedBytes } = replica.progress
  // The window outlasts the pauses between the pieces, and the descriptor must not.
  const file: Pick<DiskFile, 'read'> = {
    read: (target, position) => descriptors.use(replica.logPath, 'read', open => open.read(target, position)),
  }
  const memory = Buffer.allocUnsafeSlow(Math.min(scanBytes, flushedBytes))
  const window = new BufferedFileReader(file, flushedBytes, scanBytes, memory)
  let from = index.beforeTime(Number.NEGATIVE_INFINITY)
  let last = from
  const isDue = (point: IndexPoint) => {
    if (point.position - last.position < index.intervalBytes || point.position >= flushedBytes) return false
    last = point
    return true
  }
  yield [from]
  while (from.position < flushedBytes) {
    // The budget may thin the index meanwhile, so each step asks again whether it is sparse here.
    if (from.position >= index.sparseTo) {
      const own: IndexPoint[] = []
      for (let point = index.behind(from.position); point !== null && own.length < 1024; ) {
        from = { ...point, maxTimestampBefore: Math.max(point.maxTimestampBefore, from.maxTimestampBefore) }
        own.push(from)
        point = index.behind(from.position)
      }
      if (own.length === 0) return
      yield own.filter(isDue)
      continue
    }
    const until = { to: from.position + scanBytes, stepBytes: index.intervalBytes }
    const { end, points, isCorrupt } = await paced(() => scanFile(replica, window, from, until))
    if (isCorrupt) descriptors.onUnreadable(replica.logPath)
    from = end
    yield points.filter(isDue)
  }
}
