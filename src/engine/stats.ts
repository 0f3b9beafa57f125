/** Statistics about a node's journal, cache and disk, for operators. Collecting them reads nothing from disk. */
import type { Histogram } from '../base/histogram.ts'
import type { LogManager, LogManagerSettings } from '../log/log-manager.ts'
import type { CompactionCounts, Compactor } from './compaction/compactor.ts'
import type { ErasedThrough } from './eraser.ts'
import type { IntegrityFigures } from './integrity/deps.ts'

/** Counts are since the node's start. */
export interface EngineFigures {
  readonly journal: {
    /** The size of all journal files, including spare ones. */
    readonly bytes: number
    readonly bytesMax: number
    /** The size of the journal files that are still needed. */
    readonly liveBytes: number
    /** The number of journal files that are still needed. */
    readonly files: number
    readonly groups: number
    readonly entries: number
    readonly writtenBytes: number
    /** How often a commit group had to wait for journal space. */
    readonly stalls: number
    readonly isStalled: boolean
    readonly syncMs: Histogram
  }
  readonly cache: {
    readonly bytes: number
    readonly bytesMax: number
    readonly unflushedBytes: number
    readonly hits: number
    readonly hitBytes: number
    readonly misses: number
    readonly missBytes: number
    /** Read from other nodes or the object store. */
    readonly remoteBytes: number
  }
  /** The totals that log compaction has removed. */
  readonly compacted: CompactionCounts
  readonly compactionBacklogBytes: number
  readonly integrity: IntegrityFigures
  readonly appended: { readonly records: number; readonly bytes: number }
  readonly isDiskFull: boolean
  readonly erasedThrough: ErasedThrough
}

export function figuresOf(
  logManager: LogManager,
  settings: LogManagerSettings,
  compactor: Pick<Compactor, 'counts' | 'backlog'>,
  integrity: IntegrityFigures,
  erasedThrough: ErasedThrough,
): EngineFigures {
  const { journal, files, cache, reads, appended } = logManager
  const { groups, entries, bytes, stalls, syncMs } = journal.stats
  return {
    journal: {
      bytes: files.bytes,
      bytesMax: settings.journal.bytesMax,
      liveBytes: files.liveBytes,
      files: files.live.length,
      groups,
      entries,
      writtenBytes: bytes,
      stalls,
      isStalled: journal.stalled,
      syncMs,
    },
    cache: { bytes: cache.bytes, bytesMax: cache.bytesMax, unflushedBytes: cache.unflushedBytes, ...reads },
    appended,
    compacted: compactor.counts,
    compactionBacklogBytes: compactor.backlog.bytes,
    integrity,
    erasedThrough,
    isDiskFull: logManager.room.isFull,
  }
}
