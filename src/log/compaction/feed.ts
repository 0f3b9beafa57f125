/**
 * Feeds a sealed replica's file to a worker thread piece by piece. The next piece is read while the thread processes
 * the current one.
 */
import { TidelogError } from '../../base/errors.ts'
import { invariant } from '../../base/invariant.ts'
import type { FilePiece, SealedFile } from '../../io/compaction.ts'
import type { Compute } from '../../io/compute.ts'
import type { DiskFile } from '../../io/disk.ts'
import { backgroundIoOf, restPerLightWork } from '../background-throttle.ts'
import type { PartitionLog } from '../partition-log.ts'
import type { SegmentReplica } from '../segment-replica.ts'

const readBytes = 2 << 20
/**
 * The size of one read while clients are producing. Such a read occupies the drive for a quarter of a millisecond, and
 * a CPU for one millisecond.
 */
const readBytesBesideWriters = 512 << 10
/**
 * If the segments total at least this size, reads bypass the page cache. A smaller amount stays cached until
 * compaction's second pass, and evicts little else.
 */
const scannedBytesMin = 32 << 20

export interface FeedContext {
  readonly log: PartitionLog
  /** Throws if the work has been cancelled. */
  readonly check: () => void
  readonly memory: FeedMemory
}

/** Two read buffers, in memory shared with worker threads. */
export interface FeedMemory {
  readonly pieces: readonly [Buffer, Buffer]
  /** True if reads bypass the page cache. */
  readonly isForScans: boolean
}

export function feedMemory(
  replicas: readonly { readonly bytes: number }[],
  compute: Pick<Compute, 'sharedPages'>,
): FeedMemory {
  const isLong = replicas.reduce((sum, { bytes }) => sum + bytes, 0) >= scannedBytesMin
  const pages = isLong ? (compute.sharedPages?.(2 * readBytes) ?? null) : null
  if (pages !== null) return { pieces: [pages.subarray(0, readBytes), pages.subarray(readBytes)], isForScans: true }
  const bytes = Math.min(
    readBytes,
    replicas.reduce((largest, replica) => Math.max(largest, replica.bytes), 0),
  )
  const piece = () => Buffer.from(new SharedArrayBuffer(bytes))
  return { pieces: [piece(), piece()], isForScans: false }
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
  { log, check, memory }: FeedContext,
  take: (piece: FilePiece) => Promise<boolean>,
): Promise<void> {
  const { base, end, leaderEpoch, bytes, logPath: path } = replica
  invariant(end !== null && replica.isFlushed, 'only sealed segments are compacted')
  const file = { path, base, end, leaderEpoch, bytes }
  const read = async (position: number, turn: number): Promise<Buffer> => {
    const turns = backgroundIoOf(log.store)
    const pages = (memory.pieces[turn % 2] as Buffer).subarray(
      0,
      turns.hasRecentWrites ? readBytesBesideWriters : readBytes,
    )
    const target = pages.subarray(0, bytes - position)
    const fill = (from: DiskFile) =>
      memory.isForScans && from.scan !== undefined ? from.scan(pages, position) : from.read(target, position)
    const count = await turns.take(() => log.store.descriptors.use(path, 'read', fill), restPerLightWork)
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
