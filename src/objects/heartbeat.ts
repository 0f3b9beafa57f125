/**
 * The heartbeat of a stateless cluster in its object store: one object per era, which the controller overwrites. A node
 * that is about to restart the cluster watches it first, so that it does not take over the store from a running cluster
 * that it merely cannot reach.
 *
 * The safety of records does not depend on it. It compares no clocks: only a change of the object counts.
 */
import { crc32c } from '../base/crc32c.ts'
import type { NodeId } from '../base/ids.ts'
import { flattenRope, ropeFrom } from '../base/rope.ts'
import type { Clock, Timer } from '../io/clock.ts'
import type { ObjectStore } from '../io/object-store.ts'
import { decodeWhole, encodeWhole } from '../log/disk/whole-file.ts'
import { int32, int64, message } from '../wire/messages/schema.ts'
import { onDisk } from '../wire/on-disk.ts'
import { type ClusterId, heartbeatKey } from './keys.ts'
import { isLost } from './lost.ts'

const heartbeat = message({ name: 'Heartbea', ...onDisk, versions: [0, 0], body: { nodeId: int32, atMs: int64 } })

/** The heartbeat interval. Some stores allow only one write per second to a key. */
export const beatMs = 3000
/**
 * After this long without a heartbeat, the cluster counts as stopped. The time covers one failed put, or the election
 * of a new controller.
 */
export const silentMs = 8000
export const checkMs = 500
/**
 * The most time between two polls that counts as time without a heartbeat. A longer gap was an outage of the store or a
 * pause of this process, and does not show that the cluster has stopped.
 */
const creditedMsMax = 1500

export interface Era {
  readonly clusterId: ClusterId
  readonly era: number
}

/**
 * Writes the heartbeat while `isWanted` is true, until the returned timer is cancelled. A put that hangs does not delay
 * the next.
 */
export function keepBeating(
  {
    store,
    clock,
    nodeId,
  }: { readonly store: Pick<ObjectStore, 'put'>; readonly clock: Clock; readonly nodeId: NodeId },
  { clusterId, era }: Era,
  isWanted: () => boolean = () => true,
): Timer {
  let timer: Timer
  const beat = () => {
    const wanted = isWanted()
    timer = clock.setTimer(wanted ? beatMs : checkMs, beat)
    if (!wanted) return
    const chunks = encodeWhole(heartbeat, { nodeId, atMs: Math.floor(clock.nowMs()) })
    const sum = chunks.reduce((before, chunk) => crc32c(chunk, before), 0)
    // Errors are ignored here, because the writers of records and metadata report a failing store.
    store.put(heartbeatKey(clusterId, era), ropeFrom(chunks), sum, false).catch(() => {})
  }
  beat()
  return { cancel: () => timer.cancel() }
}

/**
 * `running` means that heartbeats have continued for longer than the last puts of a dead process could take to arrive.
 */
export type Pulse = 'unknown' | 'silent' | 'running'

export class HeartbeatWatch {
  readonly era: number
  pulse: Pulse = 'unknown'
  readonly #store: Pick<ObjectStore, 'get'>
  readonly #clock: Clock
  readonly #key: string
  /**
   * The newest heartbeat time of each node, by that node's clock. A put that arrives late has an older time, and does
   * not count as activity.
   */
  readonly #newestMs = new Map<number, number>()
  #checkedMs: number | null = null
  #quietMs: number
  /** For how long heartbeats have been observed: since the first poll, or since they resumed after a silence. */
  #activeMs = 0

  /** `wasSilent` is true if this process has just observed that the heartbeats of this era have stopped. */
  constructor(store: Pick<ObjectStore, 'get'>, clock: Clock, { clusterId, era }: Era, wasSilent = false) {
    this.era = era
    this.#store = store
    this.#clock = clock
    this.#key = heartbeatKey(clusterId, era)
    this.#quietMs = wasSilent ? silentMs : 0
  }

  /** Polls the heartbeat. Reads the store at most once per `checkMs`. */
  async check(): Promise<Pulse> {
    const before = this.#checkedMs
    if (before !== null && this.#clock.monotonicMs() - before < checkMs) return this.pulse
    const beat = await this.#read()
    this.#checkedMs = this.#clock.monotonicMs()
    const passedMs = before === null ? 0 : Math.min(this.#checkedMs - before, creditedMsMax)
    this.#activeMs = this.#quietMs >= silentMs ? 0 : this.#activeMs + passedMs
    this.#quietMs += passedMs
    // No heartbeat object means a copy of a store, a standalone broker that shut down gracefully, or a release without
    // heartbeats.
    if (beat === 'none') this.#quietMs = silentMs
    else if (beat !== 'corrupt' && beat.atMs > (this.#newestMs.get(beat.nodeId) ?? -1)) {
      this.#newestMs.set(beat.nodeId, beat.atMs)
      if (before !== null) this.#quietMs = 0
    }
    const isRunning = this.#activeMs - this.#quietMs >= silentMs
    this.pulse = this.#quietMs >= silentMs ? 'silent' : isRunning ? 'running' : 'unknown'
    return this.pulse
  }

  async #read() {
    try {
      const { bytes } = await this.#store.get(this.#key, { last: 1024 })
      return decodeWhole(flattenRope(bytes), this.#key, heartbeat)
    } catch (error) {
      if (!isLost(error)) throw error
      return error.code === 'STORE_MISSING' ? 'none' : 'corrupt'
    }
  }
}
