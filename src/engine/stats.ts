/** What the journal, the cache and the disk of a node are at, for people. Nothing is read for it. */
import type { Histogram } from '../base/histogram.ts'
import type { LogStore, LogStoreSettings } from '../log/log-store.ts'
import type { CompactionCounts } from './compaction/compactor.ts'
import type { IntegrityFigures } from './integrity/parts.ts'

/** Counts are since the node's start. */
export interface EngineFigures {
  readonly journal: {
    /** Of all its files, the spare ones too. */
    readonly bytes: number
    readonly bytesMax: number
    /** Files that something still needs. */
    readonly files: number
    readonly groups: number
    readonly entries: number
    readonly writtenBytes: number
    /** How often a group had to wait for room. */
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
  /** What log compaction took away. */
  readonly compacted: CompactionCounts
  readonly integrity: IntegrityFigures
  readonly appended: { readonly records: number; readonly bytes: number }
  readonly isDiskFull: boolean
}

export function figuresOf(
  store: LogStore,
  settings: LogStoreSettings,
  compacted: CompactionCounts,
  integrity: IntegrityFigures,
): EngineFigures {
  const { journal, files, cache, reads, appended } = store
  const { groups, entries, bytes, stalls, syncMs } = journal.stats
  return {
    journal: {
      bytes: files.bytes,
      bytesMax: settings.journal.bytesMax,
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
    compacted,
    integrity,
    isDiskFull: store.room.isFull,
  }
}
