/** The broker configs of compaction and of the scrubber, parsed. */
export interface CompactionSettings {
  /** `log.cleaner.enable` */
  readonly isOn: boolean
  /** `log.cleaner.backoff.ms`: the pause before the next check when there was nothing to compact. */
  readonly idleMs: number
  /**
   * `log.cleaner.dedupe.buffer.size`: memory for the key map, allocated for each compaction pass and released after it.
   */
  readonly mapBytesMax: number
  /**
   * Set only by simulations: a segment transfer from another node is abandoned if that node sends nothing for this
   * long.
   */
  readonly silentMsMax?: number
}

export const compactionSettings: CompactionSettings = { isOn: true, idleMs: 15_000, mapBytesMax: 128 << 20 }

export interface ScrubSettings {
  /** `tidelog.scrub.bytes.per.second`; 0 turns the scrubber off. */
  readonly bytesPerSecond: number
  /** `tidelog.scrub.interval.ms`: the minimum time from the start of one pass to the start of the next. */
  readonly intervalMs: number
}
