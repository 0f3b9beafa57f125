/**
 * Feeds a sealed replica's file to a worker thread piece by piece. The next piece is read while the thread processes
 * the current one.
 */
import { TidelogError } from '../../base/errors.ts'
import { invariant } from '../../base/invariant.ts'
import { memoryLimit } from '../../base/memory-budget.ts'
import type { FilePiece, SealedFile } from '../../io/compaction.ts'
import type { Compute } from '../../io/compute.ts'
import type { DiskFile } from '../../io/disk.ts'
import type { PartitionLog } from '../partition-log.ts'
import type { SegmentReplica } from '../segments/segment-replica.ts'
import type { CompactionPace } from './pace.ts'

const readBytes = 2 << 20
/**
 * While clients are producing, one read is this many pieces. While compaction keeps up, such a read occupies the drive
 * for a quarter of a millisecond, and a CPU for one millisecond.
 */
const piecesPerRead = 2
/**
 * If the segments total at least this size, reads bypass the page cache. A smaller amount stays cached until
 * compaction's second pass, and evicts little else.
 */
const scannedBytesMin = 32 << 20
/**
 * While compaction is behind, segments of up to this size, or half of a memory limit, go through the page cache after
 * all. The second pass and the next round then need not read them from a disk that has no time to spare.
 *
 * This has no share of the memory budget: the kernel takes such clean pages back before it kills a process. The bound
 * only avoids caching what would be evicted before its second read.
 */
const cachedBytesMax = 1 << 30

export interface FeedContext {
  readonly log: PartitionLog
  /** Throws if the work has been cancelled. */
  readonly check: () => void
  readonly memory: FeedMemory
  readonly pace: CompactionPace
}

/** Two read buffers, in memory shared with worker threads. */
export interface FeedMemory {
  readonly pieces: readonly [Buffer, Buffer]
  /** True if reads bypass the page cache. */
  readonly isForScans: boolean
  /** True if the page cache is likely to keep the segments until they are read again. */
  readonly fitsCache: boolean
}

export function feedMemory(
  replicas: readonly { readonly bytes: number }[],
  compute: Pick<Compute, 'sharedPages'>,
): FeedMemory {
  const totalBytes = replicas.reduce((sum, { bytes }) => sum + bytes, 0)
  const fitsCache = totalBytes <= Math.min(cachedBytesMax, memoryLimit() / 2 || cachedBytesMax)
  const pages = totalBytes >= scannedBytesMin ? (compute.sharedPages?.(2 * readBytes) ?? null) : null
  if (pages !== null)
    return { pieces: [pages.subarray(0, readBytes), pages.subarray(readBytes)], isForScans: true, fitsCache }
  const bytes = Math.min(
    readBytes,
    replicas.reduce((largest, replica) => Math.max(largest, replica.bytes), 0),
  )
  const piece = () => Buffer.from(new SharedArrayBuffer(bytes))
  return { pieces: [piece(), piece()], isForScans: false, fitsCache }
}

/** Like `feed`, for a segment that is not read from the local disk and arrives in chunks of any length. */
export async function feedFrom(
  stretches: AsyncIterable<Buffer>,
  file: SealedFile,
  { check, memory }: FeedContext,
  take: (piece: FilePiece) => Promise<boolean>,
): Promise<void> {
  const [pages] = memory.pieces
  let position = 0
  for await (const stretch of stretches) {
    for (let from = 0; from < stretch.length; from += pages.length) {
      check()
      const bytes = pages.subarray(0, stretch.copy(pages, 0, from))
      if (!(await take({ file, position, bytes }))) return
      position += bytes.length
    }
  }
  if (position !== file.bytes) throw new TidelogError('CORRUPT', `${file.path} is too short`)
}

/** Passes pieces to `take` until the file ends or `take` resolves to false. */
export async function feed(
  replica: SegmentReplica,
  { log, check, memory, pace }: FeedContext,
  take: (piece: FilePiece) => Promise<boolean>,
): Promise<void> {
  const { base, end, leaderEpoch, bytes, logPath: path } = replica
  invariant(end !== null && replica.isFlushed, 'only sealed segments are compacted')
  const file = { path, base, end, leaderEpoch, bytes }
  const read = async (position: number, turn: number): Promise<Buffer> => {
    const pages = (memory.pieces[turn % 2] as Buffer).subarray(
      0,
      pace.hasRecentWrites ? piecesPerRead * pace.readPieceBytes : readBytes,
    )
    const target = pages.subarray(0, bytes - position)
    const isScan = memory.isForScans && !(memory.fitsCache && pace.slack() < 1)
    const fill = (from: DiskFile) =>
      isScan && from.scan !== undefined ? from.scan(pages, position) : from.read(target, position)
    const count = await pace.read(target.length, () => log.logManager.descriptors.use(path, 'read', fill))
    if (count < target.length) throw new TidelogError('CORRUPT', `${path} is too short`)
    return target
  }
  await replica.holding(async () => {
    let reading = Promise.resolve<Buffer | null>(null)
    try {
      if (bytes > 0) reading = read(0, 0)
      for (let position = 0, turn = 1; position < bytes; turn++) {
        check()
        const piece = (await reading) as Buffer
        const next = position + piece.length
        reading = next < bytes ? read(next, turn) : Promise.resolve(null)
        // Avoids an unhandled rejection. The error surfaces where `reading` is awaited.
        reading.catch(() => {})
        if (!(await take({ file, position, bytes: piece }))) return
        position = next
      }
    } finally {
      await reading.catch(() => {})
    }
  })
}
