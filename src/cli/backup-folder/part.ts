/**
 * A part of a backup: the copy of one node's data directory, or of an object store, with a manifest of its files
 * (docs/formats/backup.md).
 */
import * as fs from 'node:fs/promises'
import { join } from 'node:path'
import { crc32c } from '../../base/crc32c.ts'
import { exitCodes, systemCode } from '../../base/errors.ts'
import { syncFolder } from '../../platform/disk/folder-sync.ts'
import { open } from '../../platform/disk/held-files.ts'
import { CliError } from '../terminal/failure.ts'

export interface StoredFile {
  readonly path: string
  /** The file's length. The bytes after `end` are zeros. */
  readonly bytes: number
  readonly end: number
  /** CRC-32C up to `end`. */
  readonly checksum: number
  /** True if the file is immutable. */
  readonly isFinal: boolean
  /** For an object, its modification time as the store listed it. */
  readonly changedMs?: number
}

export interface Manifest {
  /** 2 for the backup of an object store. */
  readonly version: 1 | 2
  readonly takenAtMs: number
  readonly clusterId: string
  readonly nodeId: number
  /** Number of nodes in the cluster, including this one. */
  readonly nodes: number
  readonly hasDisklessTopics?: boolean
  readonly store?: {
    readonly newestEra: number
    readonly isStateless: boolean
    readonly lacksVolumes: boolean
    readonly lacksTables?: boolean
  }
  readonly program: string
  readonly files: readonly StoredFile[]
  /** Files that the node listed but did not have, because it was deleting them or its disk has lost them. */
  readonly vanished?: readonly string[]
}

export interface Part {
  readonly path: string
  readonly manifest: Manifest
}

export const disklessNote =
  'a backup has no records of diskless topics; after the loss of all disks, tidelog start --store URL --restore brings them back, and a start from the backup does not; tidelog backup --store URL copies them'

export const manifestName = 'backup.json'
const pieceBytes = 1 << 20

/** Whether a path from the broker is a valid data file name, and so is safe to write under a backup. */
export function isBackupPath(path: string): boolean {
  return /^(identity|metadata|checkpoint\.\d+|journal\/\d+\.journal|topics\/[0-9a-f]{32}-\d+\/\d{20}\.\d+\.(log|seal))$/.test(
    path,
  )
}

/** A segment's two files have the same stem. */
export const stemOf = (path: string): string => path.replace(/\.(log|seal)$/, '')

export const bytesOf = ({ files }: Manifest): number => files.reduce((sum, { end }) => sum + end, 0)

export async function readPart(path: string): Promise<Part> {
  const manifest = (await readJson(join(path, manifestName))) as Manifest | null | undefined
  if ((manifest?.version === 1 || manifest?.version === 2) && Array.isArray(manifest.files)) return { path, manifest }
  throw unreadable(join(path, manifestName))
}

export const unreadable = (path: string) =>
  new CliError(exitCodes.runtime, `${path} cannot be read: it is missing, corrupt, or from a newer tidelog`)

/** Returns undefined if there is no such file, and null if its content cannot be read. */
export const readJson = (path: string): Promise<unknown> =>
  fs
    .readFile(path, 'utf8')
    .then(parsed, error => (['ENOENT', 'ENOTDIR'].includes(systemCode(error) ?? '') ? undefined : null))

/**
 * Whether the file can be read, and has the length and the checksum that its manifest states. `onPiece` gets its bytes
 * up to `end`.
 */
export async function isIntact(
  path: string,
  { bytes, end, checksum }: StoredFile,
  onPiece?: (piece: Buffer) => Promise<void>,
): Promise<boolean> {
  await using file = await open(path, 'r').catch(asLost)
  if (file === null || (await file.stat()).size !== bytes) return false
  const buffer = Buffer.allocUnsafe(Math.min(pieceBytes, end))
  let sum = 0
  for (let at = 0; at < end; ) {
    const read = await file.read(buffer, 0, Math.min(buffer.length, end - at), at).catch(asLost)
    if (read === null || read.bytesRead === 0) return false
    const piece = buffer.subarray(0, read.bytesRead)
    sum = crc32c(piece, sum)
    await onPiece?.(piece)
    at += piece.length
  }
  return sum === checksum
}

/** File systems report bad sectors and their own failed checksums as errors. Any other error says nothing about the file. */
function asLost(error: unknown): null {
  if (['ENOENT', 'ENOTDIR', 'EISDIR', 'EIO', 'EUCLEAN', 'EBADMSG'].includes(systemCode(error) ?? '')) return null
  throw error
}

/** Syncs the directories, innermost first. */
export async function syncFolders(folders: ReadonlySet<string>): Promise<void> {
  for (const folder of [...folders].sort((a, b) => b.length - a.length)) await syncFolder(folder)
}

export async function writeSynced(path: string, content: string | Uint8Array): Promise<void> {
  const file = await open(path, 'w')
  try {
    await file.writeFile(content)
    await file.sync()
  } finally {
    await file.close()
  }
}

export function parsed(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch {
    return null
  }
}
