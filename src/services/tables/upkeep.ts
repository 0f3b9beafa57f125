/** Decides which files a table merges, and which of its files and snapshots have expired. */
import type { FileEntry } from './manifests.ts'
import type { Snapshot } from './metadata.ts'
import { originOf } from './table-files.ts'

/** How long a replaced snapshot is listed by default, and how long the files of a replaced version stay for running queries. */
export const keepMs = 3_600_000
/**
 * The most snapshots that a table lists. 150 cover an hour at the default of 120 commits an hour. Each adds about 700
 * bytes to every metadata file, and none can be left out in between, because readers follow their parents.
 */
const snapshotsMaxOf = (historyMs: number) => (historyMs > keepMs ? 1000 : 150)
const mergedFilesMax = 16
/** Bounds the time for which a merge keeps other tables waiting. */
const mergedRowsMax = 250_000

/** Whether a file is so large that it is never merged. */
export const isLarge = ({ bytes, rows }: FileEntry, fileBytesMax: number): boolean =>
  bytes >= fileBytesMax / 4 || rows >= mergedRowsMax / 4

/**
 * Chooses small files that were merged equally often, so a row is rewritten once each time its file grows sixteenfold. A
 * file expires with its newest row, so one file spans at most an eighth of the retention.
 */
export function filesToMerge(open: readonly FileEntry[], fileBytesMax: number, retentionMs: number): FileEntry[] {
  const spanMsMax = retentionMs < 0 ? Number.POSITIVE_INFINITY : retentionMs / 8
  const small = open.filter(file => !isLarge(file, fileBytesMax))
  for (const files of Map.groupBy(small, file => originOf(file).merges).values()) {
    let run: FileEntry[] = []
    for (const file of files) {
      const longer = [...run, file]
      const fits =
        sumOf(longer, 'bytes') <= fileBytesMax &&
        sumOf(longer, 'rows') <= mergedRowsMax &&
        originOf(file).toMs - originOf(run[0] ?? file).fromMs <= spanMsMax
      if (!fits && run.length > 1) return run
      run = fits ? longer : [file]
      if (run.length === mergedFilesMax) return run
    }
  }
  return []
}

export const sumOf = (files: readonly FileEntry[], name: 'bytes' | 'rows'): number =>
  files.reduce((sum, file) => sum + file[name], 0)

/** Drops the oldest snapshots, and never the current one. */
export function keptSnapshots(
  snapshots: readonly Snapshot[],
  deletionTimeMs: number,
  historyMs: number,
): readonly Snapshot[] {
  const currentThen = snapshots.findLastIndex(snapshot => snapshot['timestamp-ms'] <= deletionTimeMs - historyMs)
  return snapshots.slice(Math.max(currentThen, snapshots.length - snapshotsMaxOf(historyMs), 0))
}

/** Whether the limit on snapshots has cut a history that is longer than the default. */
export const isHistoryShort = (snapshots: readonly Snapshot[], nowMs: number, historyMs: number): boolean =>
  historyMs > keepMs &&
  snapshots.length >= snapshotsMaxOf(historyMs) &&
  snapshots[0]!['timestamp-ms'] > nowMs - historyMs
