/**
 * Lists the files that make up the log at this moment and the durable length of each, for backups. The result equals
 * what a power loss would leave. All of it is collected in one event loop iteration, so that no file is ahead of the
 * journal.
 */
import type { JournalPosition } from './journal/journal.ts'
import type { JournalFile } from './journal/journal-files.ts'
import { sectorBytes } from './journal/journal-format.ts'
import type { SegmentReplica } from './segments/segment-replica.ts'

export interface FileNow {
  readonly path: string
  /**
   * The length to copy; later bytes were written after this moment. Null to copy all of a file that no longer changes.
   */
  readonly end: number | null
  /** The file's full length if zeros follow `end`. Otherwise its approximate size on disk. */
  readonly bytes: number
}

/** Lists the journal's files for a backup. Bytes before `at` are durable, and later ones are left out. */
export function journalNow(live: readonly JournalFile[], at: Pick<JournalPosition, 'file' | 'position'>): FileNow[] {
  const current = at.file === null ? -1 : live.indexOf(at.file)
  return live.map((file, i) => {
    // A file's header is written with its first group of entries, so before that the file has nothing to back up.
    const written = i === current && at.position > sectorBytes ? at.position : 0
    return { path: file.name, end: i < current ? file.bytes : written, bytes: file.bytes }
  })
}

export function replicaFilesNow(replica: SegmentReplica): FileNow[] {
  const { logPath, sealPath, isFlushed, hasFile, bytes, progress, batches } = replica
  if (isFlushed) {
    return [
      { path: logPath, end: null, bytes },
      { path: sealPath, end: null, bytes: 0 },
    ]
  }
  // Memory forgets truncated and dropped batches before the journal does, and until then recovery looks for them.
  const end = Math.max(progress.flushedBytes, batches.heldBytesMax)
  return hasFile && end > 0 ? [{ path: logPath, end, bytes: end }] : []
}
