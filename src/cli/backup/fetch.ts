/**
 * Downloads a backup's files from the broker, many small ones per request. Each piece's checksum is verified on
 * arrival.
 */
import * as fs from 'node:fs/promises'
import { crc32c } from '../../base/crc32c.ts'
import { exitCodes } from '../../base/errors.ts'
import { flattenRope } from '../../base/rope.ts'
import { readBackupApi } from '../../broker/internal/messages.ts'
import { pieceBytes } from '../../log/disk/background-throttle.ts'
import { open } from '../../platform/disk/held-files.ts'
import type { StoredFile } from '../backup-folder/part.ts'
import type { BrokerConnection } from '../client/broker-connection.ts'
import { CliError } from '../terminal/failure.ts'

/**
 * The broker no longer has the files for this backup's point in time. The command can start again at a later point in
 * time.
 */
export class SnapshotLostError extends Error {
  override readonly name = 'SnapshotLostError'
}

export interface Fetched {
  readonly path: string
  /** The file's index in the broker's list. */
  readonly file: number
  /** The local path to write to. */
  readonly target: string
  /** The length to pad the file to with zeros, or null to keep the downloaded length. */
  readonly bytes: number | null
  /** Number of bytes already present locally, initially from the previous backup. `checksum` covers them. */
  position: number
  checksum: number
  /** How many of those bytes were not downloaded. */
  reusedBytes: number
  /**
   * True once the broker has confirmed, by checksum, that its file starts with the bytes already present locally. The
   * request for the first piece checks that.
   */
  isProven: boolean
}

export interface FetchDeps {
  readonly broker: BrokerConnection
  readonly backup: number
  readonly signal: AbortSignal
  readonly onBytes: (count: number) => void
  /** Called when a file is complete and synced. */
  readonly onFile: (file: StoredFile) => Promise<void>
}

const wantedMax = 200
/** How much one request may make the broker read for checksums, so that it responds in time. A larger file goes alone. */
const provenBytesMax = 256 << 20

export async function fetchFiles(files: readonly Fetched[], deps: FetchDeps): Promise<void> {
  let at = 0
  let open: fs.FileHandle | null = null
  try {
    while (at < files.length) {
      deps.signal.throwIfAborted()
      for (const piece of await readPieces(deps.broker, deps.backup, files.slice(at, at + wantedMax))) {
        const file = files[at] as Fetched
        const bytes = piece.bytes === null ? Buffer.alloc(0) : flattenRope(piece.bytes)
        if (piece.file !== file.file || crc32c(bytes) !== piece.checksum)
          throw new CliError(exitCodes.runtime, `${file.path} was corrupted in transit; run the command again`)
        if (piece.end < 0) {
          at++
          continue
        }
        open ??= await openTarget(file.target)
        if (piece.position !== file.position)
          Object.assign(file, { position: piece.position, checksum: 0, reusedBytes: 0 })
        // Discard any bytes that an earlier attempt left after this position.
        if (!file.isProven) await open.truncate(file.position)
        file.isProven = true
        await writeSynced(open, bytes, file.position)
        file.position += bytes.length
        file.checksum = crc32c(bytes, file.checksum)
        deps.onBytes(bytes.length)
        if (file.position < piece.end) {
          if (bytes.length > 0) break
          throw new CliError(exitCodes.runtime, `${file.path} was truncated while it was copied; see the broker’s log`)
        }
        const length = Math.max(file.bytes ?? 0, file.position)
        await open.truncate(length)
        await open.sync()
        await open.close()
        open = null
        at++
        const { path, position: end, checksum } = file
        await deps.onFile({ path, bytes: length, end, checksum, isFinal: file.bytes === null })
      }
    }
  } finally {
    await open?.close()
  }
}

/** Returns a piece of each of the first files, and at least one. */
export async function readPieces(
  broker: BrokerConnection,
  backup: number,
  files: readonly Pick<Fetched, 'file' | 'position' | 'checksum' | 'isProven'>[],
) {
  const wanted = []
  let provenBytes = 0
  for (const { file, position, checksum, isProven } of files) {
    wanted.push({ file, position, checksumBefore: isProven || position === 0 ? -1 : checksum })
    if (!isProven) provenBytes += position
    if (provenBytes > provenBytesMax) break
  }
  const { errorCode, refusal, pieces } = await broker.ask(readBackupApi, 0, { backup, wanted })
  if (errorCode !== 0 || pieces.length === 0) throw new SnapshotLostError(refusal ?? 'the broker rejected the request')
  return pieces
}

const openTarget = (path: string) => open(path, fs.constants.O_RDWR | fs.constants.O_CREAT, 0o644)

/**
 * Writes and syncs piece by piece, because one sync of a whole file would stall a broker on the same disk. The broker
 * also paces the download by how long these syncs take.
 */
async function writeSynced(file: fs.FileHandle, bytes: Buffer, position: number): Promise<void> {
  for (let at = 0; at < bytes.length; ) {
    const { bytesWritten } = await file.write(bytes, at, Math.min(pieceBytes, bytes.length - at), position + at)
    at += bytesWritten
    // A final short piece is synced when the file is complete.
    if (bytesWritten === pieceBytes) await file.datasync()
  }
}
