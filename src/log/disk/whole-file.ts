/**
 * Small files that are read and replaced as a whole: the node's identity, checkpoint tables and metadata snapshots. All
 * share one envelope (docs/formats/whole-file.md): magic, kind, version, length and checksum, then a body encoded from
 * a schema.
 *
 * Replacing is atomic: a temporary file is written, synced and renamed, and the folder is synced.
 */
import { crc32c } from '../../base/crc32c.ts'
import { isDiskFull, isTransient, systemCode, TidelogError } from '../../base/errors.ts'
import { crc32cOfRope, ropeFrom } from '../../base/rope.ts'
import type { Disk, DiskFile } from '../../io/disk.ts'
import { type Body, type Draft, isFlexible, type Message } from '../../wire/messages/schema.ts'
import { decodeRecord, encodeRecordPieces } from '../../wire/on-disk.ts'
import { ProtocolError } from '../../wire/protocol-error.ts'

const magic = Buffer.from('TIDEFILE')
const headerBytes = 32

/**
 * Decodes a stored structure that is expected to be valid. If it is not, throws a `CORRUPT` error that names `what`.
 */
export function decodeOrThrowCorrupt<M extends Message>(
  schema: M,
  bytes: Buffer,
  what: string,
  version = schema.versions[1],
): Body<M> {
  try {
    return decodeRecord(schema, bytes, version)
  } catch (error) {
    if (error instanceof ProtocolError)
      throw new TidelogError('CORRUPT', `${what} cannot be read: ${error.message}`, error)
    throw error
  }
}

/** Writes `path` atomically: after a crash it has either the complete old or the complete new contents. */
export async function saveWhole<M extends Message>(
  disk: Disk,
  path: string,
  schema: M,
  value: Draft<M>,
): Promise<void> {
  await replaceFile(disk, path, encodeWhole(schema, value))
}

/** Encodes the header and body as they are stored in the file. */
export function encodeWhole<M extends Message>(schema: M, value: Draft<M>): Buffer[] {
  const body = ropeFrom(encodeRecordPieces(schema, value))
  const header = Buffer.alloc(headerBytes)
  magic.copy(header, 0)
  header.write(schema.name.slice(0, 8), 8, 'latin1')
  header.writeUInt16BE(schema.versions[1], 16)
  header.writeUInt32BE(body.length, 20)
  header.writeUInt32BE(crc32cOfRope(body, 0, body.length, crc32c(header.subarray(0, 24))), 24)
  return [header, ...body.chunks]
}

/** Null when there is no such file. `advice` is added to the error if the file is corrupt. */
export async function loadWhole<M extends Message>(
  disk: Disk,
  path: string,
  schema: M,
  advice?: string,
): Promise<Body<M> | null> {
  const bytes = await readWholeFile(disk, path)
  try {
    return bytes === null ? null : decodeWhole(bytes, path, schema)
  } catch (error) {
    if (advice === undefined || !(error instanceof TidelogError) || error.code !== 'CORRUPT') throw error
    throw new TidelogError('CORRUPT', `${error.message}; ${advice}`)
  }
}

/** Decodes the output of `encodeWhole`. `path` is used only in error messages. */
export function decodeWhole<M extends Message>(bytes: Buffer, path: string, schema: M): Body<M> {
  if (bytes.length < headerBytes || !bytes.subarray(0, 8).equals(magic)) {
    throw new TidelogError('CORRUPT', `${path} is not a file of tidelog`)
  }
  const kind = bytes.toString('latin1', 8, 16).replaceAll('\0', '')
  const version = bytes.readUInt16BE(16)
  const body = bytes.subarray(headerBytes)
  const sum = crc32c(body, crc32c(bytes.subarray(0, 24)))
  // The last four bytes of the header follow the checksum and must be zero.
  if (body.length !== bytes.readUInt32BE(20) || sum !== bytes.readUInt32BE(24) || bytes.readUInt32BE(28) !== 0) {
    throw new TidelogError('CORRUPT', `${path} does not match its checksum`)
  }
  if (kind !== schema.name.slice(0, 8))
    throw new TidelogError('FORMAT', `${path} is a file of kind ${kind}, not ${schema.name}`)
  if (version < schema.versions[0] || version > schema.versions[1] || !isFlexible(schema, version)) {
    throw new TidelogError('FORMAT', `${path} has version ${version}, which this program does not know`)
  }
  return decodeOrThrowCorrupt(schema, body, path, version)
}

/**
 * Replaces a file atomically: after a crash, either the old or the new one is there, complete. A failed attempt removes
 * its temporary file if possible.
 */
export async function replaceFile(disk: Disk, path: string, chunks: readonly Buffer[]): Promise<void> {
  const temporary = `${path}.tmp`
  await disk.remove(temporary)
  try {
    await writeNew(disk, temporary, chunks)
    await disk.rename(temporary, path)
  } catch (error) {
    if (isTransient(error)) await disk.remove(temporary).catch(() => {})
    throw error
  }
  await syncFolder(disk, folderOf(path))
}

async function writeNew(disk: Disk, path: string, chunks: readonly Buffer[]): Promise<void> {
  const file = await disk.open(path, 'create')
  try {
    await file.write(chunks, 0)
    await syncFile(file, path)
  } catch (error) {
    // After a failed sync the node stops at once and waits for nothing, not even a close.
    if (!isFailedSync(error)) await file.close()
    throw error
  }
  await file.close()
}

/**
 * Syncs a file. A full disk is transient (`DISK_FULL`), but the sync must never be retried: the kernel may have dropped
 * the dirty pages and would report success. The caller must write all that data again, through a descriptor opened
 * afterwards. Any other failure is fatal (`DISK_FAILED`).
 */
export async function syncFile(file: DiskFile, path: string): Promise<void> {
  try {
    await file.sync()
  } catch (error) {
    throw failedSync(path, error)
  }
}

/** Classifies a failed sync as `DISK_FULL` or `DISK_FAILED`. */
export function failedSync(path: string, cause: unknown): TidelogError {
  return isDiskFull(cause)
    ? new TidelogError('DISK_FULL', `there was no disk space for ${path} when it was synced`, cause)
    : new TidelogError('DISK_FAILED', `the sync of ${path} failed`, cause)
}

export function isFailedSync(error: unknown): boolean {
  return error instanceof TidelogError && error.code === 'DISK_FAILED'
}

/** Syncs a folder. A failure is as final as for a file: the durability of the names in it is then unknown. */
export async function syncFolder(disk: Disk, path: string): Promise<void> {
  try {
    await disk.syncDirectory(path)
  } catch (error) {
    if (systemCode(error) === 'EMFILE' || systemCode(error) === 'ENFILE') throw error
    throw failedSync(`the folder ${path}`, error)
  }
}

/** Like `syncFolder`, for a folder that may not exist. */
export async function syncFolderIfThere(disk: Disk, path: string): Promise<void> {
  try {
    await syncFolder(disk, path)
  } catch (error) {
    const cause = error instanceof TidelogError ? error.cause : error
    if (systemCode(cause) !== 'ENOENT') throw error
  }
}

export function folderOf(path: string): string {
  const slash = path.lastIndexOf('/')
  return slash < 0 ? '.' : path.slice(0, slash)
}

export async function readWholeFile(disk: Disk, path: string): Promise<Buffer | null> {
  const name = path.slice(path.lastIndexOf('/') + 1)
  if (!(await disk.list(folderOf(path))).includes(name)) return null
  const file = await disk.open(path, 'read')
  try {
    const bytes = Buffer.allocUnsafe(await file.size())
    const count = await file.read(bytes, 0)
    return bytes.subarray(0, count)
  } finally {
    await file.close()
  }
}
