/** The broker configs of compaction and of the scrubber, parsed. */
export interface CompactionSettings {
  /** `log.cleaner.enable` */
  readonly isOn: boolean
  /** `log.cleaner.backoff.ms`: between two looks, when there was nothing to do. */
  readonly idleMs: number
  /** `log.cleaner.dedupe.buffer.size`: memory for keys, taken for a round and given back behind it. */
  readonly mapBytesMax: number
  /** For simulations: a segment that another node was sending is given up after so long without a word. */
  readonly silentMsMax?: number
}

export const compactionSettings: CompactionSettings = { isOn: true, idleMs: 15_000, mapBytesMax: 128 << 20 }

export interface ScrubSettings {
  /** `tidelog.scrub.bytes.per.second`; 0 turns the scrubber off. */
  readonly bytesPerSecond: number
  /** `tidelog.scrub.interval.ms`: the least time from the start of one pass to the start of the next. */
  readonly intervalMs: number
}
