/** What the archive goes by; broker configs lead here. */
export interface ArchiveSettings {
  /** Between two looks for work. */
  readonly taskIntervalMs: number
  /** Uploads, and reads of old records; infinite for no limit. */
  readonly copyBytesPerSecond: number
  readonly fetchBytesPerSecond: number
  /** How long a fetch waits for the store. */
  readonly fetchWaitMs: number
  readonly blockCacheBytes: number
  /** Of one object. */
  readonly objectBytes: number
  /** The longest that records wait for their segment to be sealed; -1: as the topic says. */
  readonly rollMs: number
  /** Between two copies of the metadata. */
  readonly metadataMs: number
  /** Before an object that belongs to nobody is deleted, by the store's clock. */
  readonly sweepAgeMs: number
  /** In which all of it is read and checked once; infinite for never. */
  readonly scrubMs: number
  /** Of stored topics: a journal object is put so long after the one before, or at once when it has so many bytes. */
  readonly ackMs: number
  readonly journalObjectBytes: number
  /** The journal is gathered into a shared object at this size or age. */
  readonly sharedBytes: number
  readonly sharedMs: number
  /** Beyond this, cache copies of uploaded stored segments are deleted. */
  readonly cacheBytes: number
  /** Relayed bytes cross zones in objects of at least this size. Below it, a put costs more than the network does. */
  readonly relayObjectBytesMin: number
}

export const archiveSettings: ArchiveSettings = {
  taskIntervalMs: 30_000,
  copyBytesPerSecond: Number.POSITIVE_INFINITY,
  fetchBytesPerSecond: Number.POSITIVE_INFINITY,
  fetchWaitMs: 500,
  blockCacheBytes: 128 << 20,
  objectBytes: 64 << 20,
  rollMs: 3_600_000,
  metadataMs: 10_000,
  sweepAgeMs: 86_400_000,
  scrubMs: 90 * 86_400_000,
  ackMs: 250,
  journalObjectBytes: 8 << 20,
  sharedBytes: 128 << 20,
  sharedMs: 60_000,
  relayObjectBytesMin: 256 << 10,
  cacheBytes: 8 * 2 ** 30,
}
