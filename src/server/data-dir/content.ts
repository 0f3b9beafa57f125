/**
 * Checks the data directory at startup, before anything is written. It detects Kafka's files, files of another user, an
 * incomplete copy, and files from different points in time. Operators cause these with `cp`, `chown` and backups. Each
 * is reported in one line, with the remedy.
 */
import * as fs from 'node:fs/promises'
import { join } from 'node:path'
import { systemCode, TidelogError } from '../../base/errors.ts'
import type { NodeId } from '../../base/ids.ts'
import { hasRun, journalDiskOf, loadIdentity, type NodeIdentity } from '../../cluster/identity.ts'
import { loadSnapshotFile } from '../../cluster/raft-storage.ts'
import { fromFile, incarnationIn } from '../../cluster/snapshot.ts'
import type { Disk } from '../../io/disk.ts'
import { journalFolder, topicsFolder } from '../../log/disk/paths.ts'
import { decodeFileHeader, sectorBytes, unusedFileSeq } from '../../log/journal/journal-format.ts'
import { loadCheckpointTable } from '../../log/segments/checkpoint.ts'
import { nodeDisk } from '../../platform/disk/disk.ts'
import { open } from '../../platform/disk/held-files.ts'
import { shardsWith } from '../settings/shards.ts'

/**
 * The most partition folders whose permissions are checked. A sample is enough, because `chown` changes all of them at
 * once.
 */
const foldersMax = 100

/** Throws `CONFIG` if this process cannot use the directory. Safe to call while another process is using it. */
export async function checkOwner(path: string): Promise<void> {
  const names = await fs.readdir(path)
  if (names.includes('meta.properties')) {
    throw refusal(path, 'CONFIG', 'has the data of an Apache Kafka broker (meta.properties); choose another directory')
  }
  const journal = (await namesIn(join(path, journalFolder))).map(name => `${journalFolder}/${name}`)
  const partitions = (await namesIn(join(path, topicsFolder))).map(name => `${topicsFolder}/${name}`)
  const own = names.filter(name => /^(\.lock|identity|metadata|checkpoint\.\d+|journal|topics)$/.test(name))
  await checkAccess(path, [...own, ...journal, ...partitions.slice(0, foldersMax)])
}

/**
 * Throws `CONFIG` if the directory has data of more shards than are configured. The data of the extra shards would be
 * missing.
 */
export async function checkShards(path: string, shards: number): Promise<void> {
  let there = 1
  for (const name of await fs.readdir(path)) {
    const withIt = shardsWith(name) ?? 1
    // A shard directory without an identity file never belonged to a cluster.
    if (withIt > there && (await namesIn(join(path, name))).includes('identity')) there = withIt
  }
  if (there <= shards) return
  throw refusal(path, 'CONFIG', `has the data of ${there} shards; start with --shards ${there}, or more`)
}

export interface Allowed {
  /** Whether the node may start from an incomplete data directory, without the missing data. */
  readonly acceptDataLoss: boolean
  /** Whether an interrupted restore may be restarted. */
  readonly restore: boolean
}

/**
 * Throws `CORRUPT` if the directory is incomplete, unless the operator has accepted that. Returns false if it may have
 * lost data. No other process may be using the directory.
 */
export async function checkDataDirComplete(
  path: string,
  { acceptDataLoss, restore }: Allowed,
  journalDir = path,
): Promise<boolean> {
  const names = await fs.readdir(path)
  // A normal start writes the identity file first, but a restore writes it last. So metadata without it means an
  // interrupted restore.
  if (names.includes('metadata') && !names.includes('identity') && !restore) {
    const what = 'has metadata, but no file identity, as after an interrupted restore'
    throw refusal(path, 'CORRUPT', `${what}; start with --restore again, or ${advice}`)
  }
  const tables = names.filter(name => /^checkpoint\.\d+$/.test(name))
  const journal = (await namesIn(join(journalDir, journalFolder))).filter(name => name.endsWith('.journal'))
  const partitions = await namesIn(join(path, topicsFolder))
  // No checkpoints, journal or partitions: after a restore from the object store, only the metadata exists. A node
  // whose only data was in a lost journal leaves none of these either.
  const isBare = tables.length === 0 && journal.length === 0 && partitions.length === 0
  if (isBare && !(await hadJournal(path, names))) return names.includes('metadata')
  if (!names.includes('identity')) throw refusal(path, 'CORRUPT', `has records, but no file identity; ${advice}`)
  if (journal.length === 0 && !acceptDataLoss) {
    throw refusal(
      path,
      'CORRUPT',
      `has no journal, where the newest records and topics are; ${advice}, or start with --accept-data-loss to continue without them (on a broker with little data, these may be all)`,
    )
  }
  const contradiction = await findContradiction(path, journalDir, tables, journal)
  if (contradiction !== null && !acceptDataLoss) {
    throw refusal(path, 'CORRUPT', `has files of different times (${contradiction}); ${advice}`)
  }
  return journal.length > 0 && contradiction === null
}

const advice = 'restore a complete copy into an empty directory and keep this one'

/**
 * Whether the node once had a journal. The topics folder is the evidence, because it is created together with the
 * journal.
 */
async function hadJournal(path: string, names: readonly string[]): Promise<boolean> {
  const identity = names.includes(topicsFolder) ? await loadIdentity(nodeDisk(path)) : null
  return identity !== null && hasRun(identity)
}

function refusal(path: string, code: 'CONFIG' | 'CORRUPT', what: string): TidelogError {
  return new TidelogError(code, `data directory ${path}: ${what}`)
}

/** Returns an empty list if the folder does not exist. */
export async function namesIn(folder: string): Promise<string[]> {
  try {
    return await fs.readdir(folder)
  } catch (error) {
    if (systemCode(error) === 'ENOENT' || systemCode(error) === 'ENOTDIR') return []
    throw error
  }
}

async function checkAccess(path: string, names: readonly string[]): Promise<void> {
  for (const name of names) {
    try {
      await fs.access(join(path, name), fs.constants.R_OK | fs.constants.W_OK)
    } catch (error) {
      if (systemCode(error) === 'ENOENT') continue
      const { uid } = await fs.stat(join(path, name))
      const self = process.getuid?.() ?? uid
      const why = uid === self ? (error as Error).message : `${name} belongs to user ${uid}, and this is user ${self}`
      throw refusal(
        path,
        'CONFIG',
        `cannot be used (${why}); make the user who runs tidelog the owner of all its files`,
      )
    }
  }
}

/**
 * Returns evidence that the files are from different points in time, as after copying a backup over a newer directory.
 * Returns null if there is none.
 */
async function findContradiction(
  path: string,
  journalDir: string,
  tables: readonly string[],
  journal: readonly string[],
): Promise<string | null> {
  const disk = nodeDisk(path)
  const identity = await loadIdentity(disk)
  // Each node start is counted in the identity file first, so the metadata and checkpoints cannot have a higher count.
  if (
    identity !== null &&
    (await startsInMetadata(disk, identity)) > Math.max(identity.attempted, identity.confirmed)
  ) {
    return 'identity is older than metadata'
  }
  const { table } = await loadCheckpointTable(disk)
  if (identity !== null && (table?.boot ?? 0) > Math.max(identity.attempted, identity.confirmed))
    return 'identity is older than the newest checkpoint'
  const fileSeqs: number[] = []
  for (const name of journal) {
    const header = await readJournalHeader(join(journalDir, journalFolder, name))
    if (header === null || 'unknownVersion' in header || header.fileSeq === unusedFileSeq) continue
    if (identity !== null && header.diskId.toString('hex') !== journalDiskOf(identity))
      return `${journalFolder}/${name} is of another node`
    fileSeqs.push(header.fileSeq)
  }
  const first = table?.fromFileSeq ?? 1
  const needed = fileSeqs.filter(seq => seq >= first).sort((a, b) => a - b)
  const gap = needed.findIndex((seq, index) => seq !== first + index)
  // The journal file that the checkpoint starts from may legitimately be absent, if it was begun but not yet written.
  // Its absence means lost data if the checkpoint lists records that exist only in the journal. It also does if the
  // checkpoint files' numbers are far apart, because a power loss brings back only the most recently deleted
  // checkpoints.
  const isWaiting = table?.segments.some(row => row.durableEnd > Math.max(row.flushedEnd, row.heldEnd)) === true
  if (needed.length === 0 && (isWaiting || areFarApart(tables))) {
    return `the journal ends before part ${first}, which is needed`
  }
  if (gap >= 0) return `the journal has no part ${first + gap}, and has part ${needed[gap]}`
  // Checkpoints of earlier releases do not record which incarnation wrote them, so check for a very old journal file
  // instead. Journal files are reused in rotation, and one may be skipped for a long time. So an old file proves a mix
  // of different backups only if a segment file is also too short.
  const oldest = Math.min(...fileSeqs)
  const short = oldest < first - journal.length ? await findShortSegment(path, table?.segments ?? []) : null
  return short && `${short} is shorter than what was synced, and the journal has part ${oldest} beside part ${first}`
}

/** Finds a segment file that is shorter than the checkpoint table says. */
async function findShortSegment(
  path: string,
  rows: readonly { readonly segmentId: number; readonly flushedBytes: number }[],
): Promise<string | null> {
  const bytes = new Map(rows.map(row => [String(row.segmentId), row.flushedBytes]))
  for (const partition of await namesIn(join(path, topicsFolder))) {
    for (const name of await namesIn(join(path, topicsFolder, partition))) {
      const [, id = ''] = /^\d+\.(\d+)\.log$/.exec(name) ?? []
      const file = join(topicsFolder, partition, name)
      if ((bytes.get(id) ?? 0) > (await fs.stat(join(path, file))).size) return file
    }
  }
  return null
}

function areFarApart(tables: readonly string[]): boolean {
  const numbers = tables.map(name => Number(name.split('.')[1]))
  return Math.max(...numbers) - Math.min(...numbers) > 2
}

/** The number of starts of this node that the metadata snapshot records. */
async function startsInMetadata(disk: Disk, { nodeId }: NodeIdentity): Promise<number> {
  const file = await loadSnapshotFile(disk)
  return file === null ? 0 : incarnationIn(fromFile(file).state, nodeId as NodeId)
}

async function readJournalHeader(path: string) {
  const file = await open(path, 'r')
  try {
    const { buffer, bytesRead } = await file.read(Buffer.alloc(sectorBytes), 0, sectorBytes, 0)
    return decodeFileHeader(buffer.subarray(0, bytesRead))
  } finally {
    await file.close()
  }
}
