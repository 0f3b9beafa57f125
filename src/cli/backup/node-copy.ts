/**
 * Copies one node's files as of the point in time at which its backup began. It reuses unchanged files from the
 * previous backup, downloads the rest and verifies the new files.
 */
import { exitCodes } from '../../base/errors.ts'
import { flattenRope } from '../../base/rope.ts'
import { type beginBackupApi, endBackupApi, listBackupApi, readBackupApi } from '../../broker/internal/messages.ts'
import { open } from '../../platform/disk/held-files.ts'
import type { Body } from '../../wire/messages/schema.ts'
import type { Formats } from '../backup-folder/checks.ts'
import { isBackupPath, type Manifest, type StoredFile, stemOf } from '../backup-folder/part.ts'
import type { PartInProgress } from '../backup-folder/part-in-progress.ts'
import type { PartCopy } from '../backup-folder/take.ts'
import type { BrokerConnection } from '../client/broker-connection.ts'
import { CliError } from '../terminal/failure.ts'
import { bytesText } from '../terminal/output.ts'
import type { ProgressLine } from '../terminal/progress.ts'
import { version } from '../terminal/version.ts'
import { type Fetched, fetchFiles, readPieces, SnapshotLostError } from './fetch.ts'

/**
 * How many bytes at the end of a seal file are compared to decide whether a segment is unchanged. They include a
 * checksum over the contents of the segment's files.
 */
const sealEndBytes = 32
const askedMax = 500
const awakeMs = 5_000

export type Begun = Body<typeof beginBackupApi.response>

export type NodeCopy = Omit<PartCopy, 'damaged'>

export interface NodeCopyDeps {
  readonly broker: BrokerConnection
  readonly begun: Begun
  readonly signal: AbortSignal
  readonly progress: Pick<ProgressLine, 'tell'>
}

interface Listed {
  readonly path: string
  /** -1 for an immutable file. */
  readonly end: number
  readonly bytes: number
}

export async function copyNode(deps: NodeCopyDeps, unfinished: PartInProgress): Promise<NodeCopy> {
  const { broker, begun, signal, progress } = deps
  const { backup, takenAtMs, clusterId, nodeId, nodes } = begun
  try {
    const listed = await listFiles(broker, backup, begun.files)
    const { taken, missing } = await takeKnown(deps, listed, unfinished)
    const fresh: StoredFile[] = []
    let downloadedBytes = 0
    await fetchFiles(missing, {
      broker,
      backup,
      signal,
      onBytes: count => {
        downloadedBytes += count
        progress.tell(() => `${bytesText(downloadedBytes)} copied, ${fresh.length} of ${missing.length} files`)
      },
      onFile: async file => {
        fresh.push(file)
        await unfinished.note(file)
      },
    })
    const files = [...taken, ...fresh].sort((a, b) => (a.path < b.path ? -1 : 1))
    const arrived = new Set(fresh.map(({ path }) => path))
    const vanished = missing.map(({ path }) => path).filter(path => !arrived.has(path))
    const manifest: Manifest = {
      version: 1,
      takenAtMs,
      clusterId,
      nodeId,
      nodes,
      ...(begun.hasDisklessTopics && { hasDisklessTopics: true }),
      program: version(),
      files,
      ...(vanished.length > 0 && { vanished }),
    }
    await unfinished.removeLeftovers(manifest)
    const reused = new Map(missing.map(({ path, reusedBytes }) => [path, reusedBytes]))
    const sharedOf = ({ path, end }: StoredFile) => (unfinished.shared.has(path) ? (reused.get(path) ?? end) : 0)
    const storedBytes = files.reduce((sum, file) => sum + file.end - sharedOf(file), 0)
    return { unfinished, manifest, downloadedBytes, storedBytes }
  } finally {
    // End the backup, so that the broker stops keeping files for it.
    await broker.ask(endBackupApi, 0, { backup }).catch(() => {})
  }
}

/**
 * Finds the new files that the node has in a corrupt state. A segment's two files are checked against each other, so
 * both are read if one is new. This blocks the event loop, and so waits until all nodes are copied.
 */
export function withVerdict(copy: NodeCopy, formats: Formats): PartCopy {
  const { unfinished, manifest } = copy
  const paths = manifest.files.map(({ path }) => path)
  const changed = new Set(paths.filter(path => !unfinished.unchanged.has(path)).map(stemOf))
  return { ...copy, damaged: paths.filter(path => changed.has(stemOf(path)) && !formats.isSound(unfinished.at(path))) }
}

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

/**
 * Reuses files from the previous backup or attempt, and returns the files to download. Immutable files come first,
 * because only those are kept if this attempt is interrupted.
 */
async function takeKnown(deps: NodeCopyDeps, listed: readonly Listed[], unfinished: PartInProgress) {
  const unchanged = await unchangedFiles(deps, listed, unfinished)
  // Verifying may take minutes, and the broker abandons a backup that gets no requests for a while.
  const keepAlive = () => deps.broker.ask(readBackupApi, 0, { backup: deps.begun.backup, wanted: [] }).catch(() => {})
  using _ = setInterval(keepAlive, awakeMs)
  const taken: StoredFile[] = []
  const missing: Fetched[] = []
  for (const [file, { path, end, bytes }] of listed.entries()) {
    deps.signal.throwIfAborted()
    const known = unfinished.known(path)?.file
    const isUnchanged = known !== undefined && unchanged.has(path)
    if (isUnchanged && (await unfinished.takeWhole(known))) {
      taken.push({ ...known, isFinal: end < 0 })
      continue
    }
    // The local version of a file that only grows is assumed to be its beginning. The broker verifies that by checksum.
    const mayBegin =
      known !== undefined && !isUnchanged && grows(path) && known.end > 0 && (end < 0 || known.end <= end)
    const isBeginning = mayBegin && (await unfinished.takeBeginning(known))
    if (!isBeginning) await unfinished.clear(path)
    const { end: position, checksum } = isBeginning ? known : { end: 0, checksum: 0 }
    const target = unfinished.at(path)
    missing.push({
      path,
      file,
      target,
      bytes: end < 0 ? null : bytes,
      position,
      checksum,
      reusedBytes: position,
      isProven: false,
    })
  }
  return { taken, missing: missing.sort((a, b) => Number(b.bytes === null) - Number(a.bytes === null)) }
}

const grows = (path: string) => /\.(log|journal)$/.test(path)

/**
 * Finds the files that are the same at the broker as here. Names and lengths are not enough: a restored node reuses
 * names, and an open segment may have been truncated and written again. So it compares the ends of seal files, and lets
 * the broker compare the checksums of the other files.
 */
async function unchangedFiles(deps: NodeCopyDeps, listed: readonly Listed[], unfinished: PartInProgress) {
  const candidates = [...listed.entries()].flatMap(([file, now]) => {
    const known = unfinished.known(now.path)
    return known === null ? [] : [{ file, now, known: known.file, place: known.place, checksum: known.file.checksum }]
  })
  const unchanged = new Set<string>()
  const seals = candidates
    .filter(({ now }) => now.path.endsWith('.seal'))
    .map(seal => ({ ...seal, position: Math.max(seal.known.end - sealEndBytes, 0), isProven: true }))
  for await (const [{ known, place, position }, piece] of firstPieces(deps, seals)) {
    if (piece.end !== known.end || piece.bytes === null) continue
    const own = await readFrom(place, position).catch(() => null)
    if (own?.equals(flattenRope(piece.bytes)) !== true) continue
    unchanged.add(known.path)
    // The seal file vouches only for the segment file beside it.
    const log = unfinished.known(`${stemOf(known.path)}.log`)
    if (log?.file.isFinal === true && stemOf(log.place) === stemOf(place)) unchanged.add(log.file.path)
  }
  const others = candidates
    .filter(({ now }) => grows(now.path) && !unchanged.has(now.path))
    .filter(({ now, known }) => now.bytes === known.bytes && (now.end < 0 ? now.bytes : now.end) === known.end)
    .map(other => ({ ...other, position: other.known.end, isProven: false }))
  for await (const [{ known }, piece] of firstPieces(deps, others))
    if (piece.position === known.end && piece.end === known.end) unchanged.add(known.path)
  return unchanged
}

async function* firstPieces<T extends Parameters<typeof readPieces>[2][number]>(
  { broker, begun }: NodeCopyDeps,
  asked: readonly T[],
) {
  for (let at = 0; at < asked.length; )
    for (const piece of await readPieces(broker, begun.backup, asked.slice(at, at + askedMax)))
      yield [asked[at++] as T, piece] as const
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
