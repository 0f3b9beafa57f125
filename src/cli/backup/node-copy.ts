/**
 * Copies one node's files as of the point in time at which its backup began. It reuses unchanged files from the
 * previous backup, downloads the rest and verifies the new files.
 */
import { join } from 'node:path'
import { exitCodes } from '../../base/errors.ts'
import { flattenRope } from '../../base/rope.ts'
import { type beginBackupApi, endBackupApi, listBackupApi, readBackupApi } from '../../broker/internal/messages.ts'
import { open } from '../../platform/disk/held-files.ts'
import type { Body } from '../../wire/messages/schema.ts'
import {
  type BackupInProgress,
  isBackupPath,
  type Manifest,
  type Stored,
  type StoredFile,
} from '../backup-folder/folder.ts'
import type { BrokerConnection } from '../client/broker-connection.ts'
import { verdictOf } from '../inspect/verdict.ts'
import { CliError } from '../terminal/failure.ts'
import { bytesText } from '../terminal/output.ts'
import type { ProgressLine } from '../terminal/progress.ts'
import { version } from '../terminal/version.ts'
import { type Fetched, fetchFiles, SnapshotLostError } from './fetch.ts'

/** Timeout of a request. The broker may have to read a large file before it responds. */
export const answerMsMax = 120_000
/**
 * Maximum number of backup attempts, each at a new point in time, if the broker cannot retain the files until they are
 * downloaded. Files that were already downloaded are reused.
 */
export const momentsMax = 5
export const beginAttemptsMax = 10
export const beginPauseMs = 300
/**
 * How many bytes at the end of a seal file are compared to decide whether a segment is unchanged. They include a
 * checksum over the contents of the segment's files.
 */
const sealEndBytes = 32
const tailsMax = 500
const awakeMs = 5_000

export type Begun = Body<typeof beginBackupApi.response>

export interface NodeCopyDeps {
  readonly broker: BrokerConnection
  readonly begun: Begun
  readonly signal: AbortSignal
  readonly progress: Pick<ProgressLine, 'tell'>
}

/** All files of a node, synced in a backup that is not finished yet. */
export interface NodeCopy {
  readonly unfinished: BackupInProgress
  readonly manifest: Manifest
  readonly newBytes: number
  /** The files that this or an interrupted attempt has downloaded. */
  readonly downloaded: readonly StoredFile[]
}

interface Listed {
  readonly path: string
  readonly end: number
  readonly bytes: number
}

export async function copyNode(
  { broker, begun, signal, progress }: NodeCopyDeps,
  unfinished: BackupInProgress,
  before: Stored | null,
): Promise<NodeCopy> {
  const { backup: id, takenAtMs, clusterId, nodeId, nodes } = begun
  try {
    const listed = await listFiles(broker, id, begun.files)
    const files: StoredFile[] = []
    const missing = await takeKnown({ broker, id, listed, unfinished, before }, files)
    const resumed = files.filter(({ path }) => unfinished.has.has(path))
    const fresh: StoredFile[] = []
    let newBytes = 0
    await fetchFiles(missing, {
      broker,
      backup: id,
      signal,
      onBytes: count => {
        newBytes += count
        progress.tell(() => `${bytesText(newBytes)} copied, ${fresh.length} of ${missing.length} files`)
      },
      onFile: async file => {
        fresh.push(file)
        await unfinished.note(file)
      },
    })
    const manifest: Manifest = {
      version: 1,
      takenAtMs,
      clusterId,
      nodeId,
      nodes,
      ...(begun.hasDisklessTopics && { hasDisklessTopics: true }),
      program: version(),
      files: [...files, ...fresh].sort((a, b) => (a.path < b.path ? -1 : 1)),
    }
    return { unfinished, manifest, newBytes, downloaded: [...resumed, ...fresh] }
  } finally {
    // End the backup, so that the broker stops keeping files for it.
    await broker.ask(endBackupApi, 0, { backup: id }).catch(() => {})
  }
}

/** The downloaded files that the broker has in a corrupt state. This blocks the event loop while it reads them. */
export const damagedFilesOf = ({ unfinished, downloaded }: NodeCopy): string[] =>
  downloaded.map(({ path }) => path).filter(path => !verdictOf(unfinished.at(path)).sound)

async function listFiles(broker: BrokerConnection, backup: number, count: number): Promise<Listed[]> {
  const listed: Listed[] = []
  while (listed.length < count) {
    const { errorCode, refusal, files } = await broker.ask(listBackupApi, 0, { backup, from: listed.length })
    if (errorCode !== 0 || files.length === 0) throw new SnapshotLostError(refusal ?? 'the broker rejected the request')
    const stranger = files.find(({ path }) => !isBackupPath(path))
    if (stranger !== undefined)
      throw new CliError(
        exitCodes.runtime,
        `the broker lists a file that does not belong in a backup: ${stranger.path}`,
      )
    listed.push(...files)
  }
  return listed
}

interface KnownDeps {
  readonly broker: BrokerConnection
  readonly id: number
  readonly listed: readonly Listed[]
  readonly unfinished: BackupInProgress
  readonly before: Stored | null
}

/**
 * Reuses files from the previous backup or attempt, and returns the files to download. Immutable files come first,
 * because only those are kept if this attempt is interrupted.
 */
async function takeKnown(deps: KnownDeps, files: StoredFile[]): Promise<Fetched[]> {
  const { listed, unfinished, before } = deps
  const had = new Map(before?.manifest.files.map(file => [file.path, file]))
  const sourceOf = (path: string) => (unfinished.has.has(path) ? unfinished.at(path) : join(before?.path ?? '', path))
  const knownOf = (path: string) => unfinished.has.get(path) ?? had.get(path)
  const same = await sameSegments(deps, knownOf, sourceOf)
  const missing: Fetched[] = []
  let askedMs = performance.now()
  for (const [file, { path, end, bytes }] of listed.entries()) {
    if (performance.now() - askedMs > awakeMs) {
      // Send a keep-alive, because the broker abandons a backup that gets no requests for a while.
      await deps.broker.ask(readBackupApi, 0, { backup: deps.id, wanted: [] })
      askedMs = performance.now()
    }
    const target = unfinished.at(path)
    const known = knownOf(path)
    const isSame = end < 0 && known?.isFinal === true && same.has(path.replace(/\.\w+$/, ''))
    if (known !== undefined && isSame && (await unfinished.reuse(known, before, true))) {
      files.push(known)
      continue
    }
    // Segment and journal files are append-only, so the local version is assumed to be a prefix. The broker verifies
    // that by checksum.
    const grows = /\.(log|journal)$/.test(path)
    const mayBegin = grows && !isSame && known !== undefined && known.end > 0 && (end < 0 || known.end <= end)
    const isBeginning = mayBegin && (await unfinished.reuse(known, before, false))
    if (!isBeginning) await unfinished.clear(path)
    const begun = isBeginning ? { position: known.end, checksum: known.checksum } : { position: 0, checksum: 0 }
    missing.push({ path, file, target, bytes: end < 0 ? null : bytes, ...begun, isProven: false })
  }
  return missing.sort((a, b) => Number(b.bytes === null) - Number(a.bytes === null))
}

/**
 * Returns the paths, without extensions, of the broker's segments that are identical to the backed-up versions. It
 * compares the ends of the seal files. File names are not enough, because a node that was restored from an older backup
 * reuses some names.
 */
async function sameSegments(
  { broker, id, listed }: KnownDeps,
  knownOf: (path: string) => StoredFile | undefined,
  sourceOf: (path: string) => string,
): Promise<ReadonlySet<string>> {
  const asked = [...listed.entries()].flatMap(([file, { path, end }]) => {
    const known = path.endsWith('.seal') && end < 0 ? knownOf(path) : undefined
    return known === undefined ? [] : [{ file, path, known, position: Math.max(known.end - sealEndBytes, 0) }]
  })
  const same = new Set<string>()
  for (let at = 0; at < asked.length; ) {
    const wanted = asked.slice(at, at + tailsMax).map(({ file, position }) => ({ file, position, checksumBefore: -1 }))
    const { errorCode, refusal, pieces } = await broker.ask(readBackupApi, 0, { backup: id, wanted })
    if (errorCode !== 0 || pieces.length === 0)
      throw new SnapshotLostError(refusal ?? 'the broker rejected the request')
    for (const piece of pieces) {
      const { path, known, position } = asked[at++] as (typeof asked)[number]
      if (piece.end !== known.end || piece.bytes === null) continue
      const own = await readFrom(sourceOf(path), position).catch(() => null)
      if (own?.equals(flattenRope(piece.bytes)) === true) same.add(path.slice(0, -'.seal'.length))
    }
  }
  return same
}

async function readFrom(path: string, position: number): Promise<Buffer> {
  const file = await open(path, 'r')
  try {
    const { buffer, bytesRead } = await file.read(Buffer.alloc(sealEndBytes), 0, sealEndBytes, position)
    return buffer.subarray(0, bytesRead)
  } finally {
    await file.close()
  }
}
