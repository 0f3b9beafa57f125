/** The callbacks and events through which the log manager reaches its owner. */
import type { TidelogError } from '../base/errors.ts'
import type { JournalFindings } from './crash-recovery/journal-findings.ts'
import type { MonitoredDisk } from './disk/disk-space-monitor.ts'

/** Events of the log manager that are reported to the operator. */
export type LogEvent =
  | { readonly event: 'recovered'; readonly groups: number; readonly batches: number; readonly torn: boolean }
  | { readonly event: 'damage'; readonly what: string }
  /** The flusher is blocked for a reason other than a full disk. */
  | { readonly event: 'blocked'; readonly why: string }
  | { readonly event: 'unblocked' }
  | { readonly event: 'disk full'; readonly why: string; readonly isStart: boolean }
  | { readonly event: 'disk has room' }
  | { readonly event: 'disk hangs' | 'disk responds'; readonly of: MonitoredDisk }
  | {
      readonly event: 'little room'
      readonly freeBytes: number
      readonly totalBytes: number
      readonly of: MonitoredDisk
    }

export interface LogManagerHooks {
  readonly report: (event: LogEvent) => void
  /** Stops the process, because the disk can no longer be trusted. */
  readonly fail: (error: TidelogError) => void
  /** Called once the journal is replayed. Nothing is written to it before this resolves. */
  readonly onReplayed?: (
    findings: JournalFindings,
    whenRoom: <T>(task: () => Promise<T>) => Promise<T>,
  ) => Promise<void>
  /** Saves the metadata so that the journal no longer needs the entries of its Raft log. */
  readonly saveMetadata: () => Promise<void>
  /**
   * The node's current incarnation number, once that is durable in the identity file. 0 before that, or if incarnations
   * are not counted.
   */
  readonly boot?: () => number
}
