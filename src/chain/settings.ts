/**
 * The limits and timeouts of segment replication, and what happens at each. Timeouts are measured only by `tick`
 * events, as `now - since >= wait`, so 0 means the next tick.
 */
export interface ChainSettings {
  /** Maximum size of one append or repair message. A single larger batch is still sent. */
  readonly appendBytesMax: number
  /**
   * Maximum bytes sent to one replica and not yet acknowledged. Later batches wait, and are read back from the storage
   * when the window opens.
   */
  readonly inflightBytesMax: number
  /**
   * Limit on the bytes appended but not acknowledged by one replica. Beyond it the writer slows down to that replica's
   * pace.
   */
  readonly lagBytesMax: number
  readonly lagBatchesMax: number
  /** The writer stops waiting for a lagging replica that has acknowledged nothing for this long. */
  readonly lagWaitMs: number
  /**
   * Limit on the backlog of a replica that the writer is not waiting for. Beyond it the replica counts as lost, and the
   * segment is sealed without it.
   */
  readonly backlogBytesMax: number
  readonly backlogBatchesMax: number
  /** Limit on the bytes appended but not committed. Beyond it new batches are buffered. */
  readonly uncommittedBytesMax: number
  /**
   * Limit on the batches that a writer buffers. Beyond it they are refused as `THROTTLED`; to avoid that, the broker
   * checks `mustWait` first and queues them itself.
   */
  readonly bufferBytesMax: number
  readonly bufferBatchesMax: number
  /** When a segment reaches this size, its writer starts a roll by requesting the next segment's replicas. */
  readonly rollBytes: number
  readonly rollRecords: number
  /** Hard size limit for a segment that cannot be rolled. Beyond it batches are refused as `THROTTLED`. */
  readonly segmentBytesMax: number
  /** A replica with outstanding appends that acknowledges nothing for this long counts as lost. */
  readonly replicaTimeoutMs: number
  /** A message without a response for this long is considered lost and is resent. */
  readonly resendMs: number
  /**
   * Minimum time that a planned roll waits for batches in flight to commit, before it may seal the segment at the
   * current commit offset.
   */
  readonly drainMs: number
  /** Interval at which a command with an unknown outcome is proposed again, under the same request id. */
  readonly proposeRetryMs: number
  /**
   * Interval at which a rolling writer requests the next segment's placement again, if none arrived or the seal was
   * refused.
   */
  readonly placeRetryMs: number
  /** How many idle writers roll at a time after they have lost a replica. The others wait (`roll-requests.ts`). */
  readonly idleRollsMax: number
  /** Minimum interval between two messages with commit offsets to a peer. */
  readonly publishMs: number
  /**
   * How long a recovery that already has a quorum of fence replies still waits for the other replicas, which may have
   * more records. Counted from the start of fencing.
   */
  readonly fenceWaitMs: number
  /** With `uncleanSeal`, a segment is given up no sooner than this, so that its writer's lease has ended. */
  readonly uncleanWaitMs: number
  /** The rate at which each repair copies a sealed segment to this node while the node lacks little (`repair.ts`). */
  readonly repairBytesPerSecond: number
  /**
   * The most time that one tick adds to timeouts, so that a node which stalled does not mistake its stall for silence
   * of the others.
   */
  readonly tickMsMax: number
}

const MiB = 1024 * 1024

interface Bounds {
  readonly default: number
  readonly min: number
  readonly max: number
}

const bounds = (value: number, min: number, max: number): Bounds => ({ default: value, min, max })

export const chainSettingBounds: { readonly [Name in keyof ChainSettings]: Bounds } = {
  appendBytesMax: bounds(MiB, 1, 64 * MiB),
  inflightBytesMax: bounds(8 * MiB, 1, 1024 * MiB),
  lagBytesMax: bounds(32 * MiB, 1, 4096 * MiB),
  lagBatchesMax: bounds(16_384, 1, 1_000_000),
  lagWaitMs: bounds(500, 0, 60_000),
  backlogBytesMax: bounds(1024 * MiB, 1, 4096 * MiB),
  backlogBatchesMax: bounds(65_536, 1, 1_000_000),
  uncommittedBytesMax: bounds(64 * MiB, 1, 4096 * MiB),
  bufferBytesMax: bounds(16 * MiB, 0, 1024 * MiB),
  bufferBatchesMax: bounds(10_000, 0, 1_000_000),
  rollBytes: bounds(256 * MiB, 1, 1024 * 1024 * MiB),
  rollRecords: bounds(Number.MAX_SAFE_INTEGER, 1, Number.MAX_SAFE_INTEGER),
  segmentBytesMax: bounds(1024 * MiB, 1, 1024 * 1024 * MiB),
  replicaTimeoutMs: bounds(1_500, 0, 600_000),
  resendMs: bounds(100, 0, 60_000),
  drainMs: bounds(200, 0, 60_000),
  proposeRetryMs: bounds(300, 0, 60_000),
  placeRetryMs: bounds(300, 0, 60_000),
  idleRollsMax: bounds(64, 1, 1_000_000),
  publishMs: bounds(5, 0, 10_000),
  fenceWaitMs: bounds(300, 0, 60_000),
  uncleanWaitMs: bounds(10_000, 0, 3_600_000),
  repairBytesPerSecond: bounds(64 * MiB, 1, 16_384 * MiB),
  tickMsMax: bounds(100, 0, 60_000),
}

const names = Object.keys(chainSettingBounds) as (keyof ChainSettings)[]

/** Returns the default settings with `changes` applied, or null if a value is out of bounds. */
export function chainSettings(changes: Partial<ChainSettings> = {}): ChainSettings | null {
  const settings = Object.fromEntries(names.map(name => [name, changes[name] ?? chainSettingBounds[name].default]))
  const isInside = (name: keyof ChainSettings) => {
    const { min, max } = chainSettingBounds[name]
    const value = settings[name] as number
    return value >= min && value <= max
  }
  return names.every(isInside) ? (settings as unknown as ChainSettings) : null
}

export const defaultChainSettings = chainSettings() as ChainSettings
