/**
 * Verifies the files of a replica: the checksum, offset and leader epoch of every batch, and every page of the seal
 * file. The files are reopened by name, because a descriptor that is still open would hide a deleted file.
 */
import { crc32c } from '../../base/crc32c.ts'
import { systemCode, TidelogError } from '../../base/errors.ts'
import type { Offset } from '../../base/ids.ts'
import { batchCrcFrom, batchHeaderBytes, batchUnsummedBytes, readBatchHeader } from '../../wire/record-batch.ts'
import { backgroundIoOf, restPerLightWork } from '../disk/background-throttle.ts'
import type { PartitionLog } from '../partition-log.ts'
import type { Progress } from '../segments/checkpoint.ts'
import { FileDescriptorCache } from '../segments/descriptors.ts'
import { endOf } from '../segments/scan.ts'
import { SealFile } from '../segments/seal-file.ts'
import type { SegmentReplica } from '../segments/segment-replica.ts'

export interface VerifyOptions {
  /** The read buffer, which holds one piece of the file at a time. */
  readonly memory: Buffer
  /** True if `memory` is page-aligned, so that reads can bypass the page cache. */
  readonly isAligned: boolean
  /** The sealed segment's checksum according to the metadata; 0 if unknown. */
  readonly checksum: number
  /** Awaited after each piece of the file is read. Throws to cancel the verification. */
  readonly afterPiece: (bytes: number) => Promise<void>
}

/**
 * Returns a description of the corruption, or null if the replica is intact. Rejects with disk errors that may be
 * transient, such as `EIO`.
 */
export async function verifyReplica(
  log: PartitionLog,
  replica: SegmentReplica,
  how: VerifyOptions,
): Promise<string | null> {
  const descriptors = new FileDescriptorCache(log.logManager.io.disk, 2)
  // The flusher may extend the file meanwhile; what is already there never changes.
  let expected: Expected = replica.progress
  let path = replica.sealPath
  try {
    if (replica.isFlushed) {
      expected = await verifySeal(replica, descriptors)
      if (expected.holes.length === 0 && how.checksum !== 0 && expected.checksum !== how.checksum)
        return `${path} does not match the segment's checksum in the metadata`
    }
    const hole = expected.holes.at(-1) ?? replica.holes.at(-1)
    if (hole !== undefined)
      return hole.to > log.logStartOffset ? `${replica.logPath} lacks offsets ${hole.from} to ${hole.to - 1}` : null
    path = replica.logPath
    return expected.flushedBytes === 0 ? null : await verifyLog(log, replica, expected, descriptors, how)
  } catch (error) {
    if (systemCode(error) === 'ENOENT') return `${path} is missing`
    if (error instanceof TidelogError && error.code === 'CORRUPT') return error.message
    throw error
  } finally {
    await descriptors.close()
  }
}

interface Expected extends Pick<Progress, 'checksum'> {
  readonly flushedEnd: number
  readonly flushedBytes: number
  readonly holes: readonly { readonly from: number; readonly to: number }[]
}

async function verifySeal(replica: SegmentReplica, descriptors: FileDescriptorCache): Promise<Expected> {
  const seal = await SealFile.open(replica.sealPath, descriptors)
  const { segmentId, base, end, bytes, checksum, holes, pages } = seal.body
  if (segmentId !== replica.id || base !== replica.base || end !== replica.end)
    throw new TidelogError('CORRUPT', `${replica.sealPath} is the seal of another segment`)
  for (const page of pages) await seal.atOffset(page.offset as Offset)
  return { flushedEnd: end, flushedBytes: bytes, checksum, holes }
}

function verifyLog(
  log: PartitionLog,
  replica: SegmentReplica,
  { flushedBytes, flushedEnd, checksum }: Expected,
  descriptors: FileDescriptorCache,
  { memory, isAligned, afterPiece }: VerifyOptions,
): Promise<string | null> {
  const { logPath } = replica
  return descriptors.use(logPath, 'read', async file => {
    const size = await file.size()
    if (size < flushedBytes) return `${logPath} is truncated: it has ${size} of ${flushedBytes} bytes`
    const batches = new StreamingBatchVerifier(replica)
    for (let position = 0; position < flushedBytes; position += memory.length) {
      const piece = memory.subarray(0, flushedBytes - position)
      const read = () =>
        isAligned && file.scan !== undefined ? file.scan(memory, position) : file.read(piece, position)
      const count = await backgroundIoOf(log.logManager).take(read, restPerLightWork)
      if (count < piece.length || !batches.take(piece)) return `${logPath} is corrupt at offset ${batches.end}`
      await afterPiece(piece.length)
    }
    if (batches.end !== flushedEnd) return `${logPath} is corrupt at offset ${batches.end}`
    return batches.checksum === checksum ? null : `${logPath} does not match the segment's checksum`
  })
}

/** Checks batches that arrive in pieces. It keeps one header at most: a corrupt length must not decide how much memory is used. */
class StreamingBatchVerifier {
  /** The end of the last valid batch. */
  end: Offset
  /** The segment checksum over the valid batches, as seal files and the metadata record it. */
  checksum = 0
  readonly #leaderEpoch: number
  readonly #header = Buffer.alloc(batchHeaderBytes)
  #headerFilled = 0
  #batch = { end: 0 as Offset, statedCrc: 0, crc: 0, bytesLeft: 0 }

  constructor({ base, leaderEpoch }: SegmentReplica) {
    this.end = base
    this.#leaderEpoch = leaderEpoch
  }

  /** Verifies the next piece of the file. Returns false at the first invalid batch. */
  take(piece: Buffer): boolean {
    for (let at = 0; at < piece.length; ) {
      if (this.#headerFilled < batchHeaderBytes) {
        const count = piece.copy(this.#header, this.#headerFilled, at)
        at += count
        this.#headerFilled += count
        if (this.#headerFilled < batchHeaderBytes) return true
        if (!this.#begin()) return false
      }
      const batch = this.#batch
      const body = piece.subarray(at, at + batch.bytesLeft)
      batch.crc = crc32c(body, batch.crc)
      batch.bytesLeft -= body.length
      at += body.length
      if (batch.bytesLeft > 0) return true
      if (batch.crc !== batch.statedCrc) return false
      this.end = batch.end
      this.checksum = crc32c(this.#header.subarray(0, batchUnsummedBytes), this.checksum)
      this.#headerFilled = 0
    }
    return true
  }

  #begin(): boolean {
    const header = readBatchHeader(this.#header)
    const crc = crc32c(this.#header.subarray(batchCrcFrom))
    this.#batch = { end: endOf(header), statedCrc: header.crc, crc, bytesLeft: header.bytes - batchHeaderBytes }
    const isInPlace = header.baseOffset === this.end && header.leaderEpoch === this.#leaderEpoch
    return isInPlace && header.magic === 2 && header.bytes >= batchHeaderBytes
  }
}
