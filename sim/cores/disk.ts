/**
 * A simulated node's disk: one journal with group commit. At most one sync is in flight, and writes made meanwhile
 * share the next one. A crash keeps the synced writes and some prefix of the rest, as a journal is replayed up to its
 * first incomplete entry. A sync may fail, after which none of its writes can be trusted and the node must stop. A disk
 * may also stall or be wiped.
 */
import { invariant } from '../../src/base/invariant.ts'
import type { Prng } from '../../src/base/prng.ts'
import { DiskImage, type DiskRecord, type Identity } from '../../src/node/testing/disk-image.ts'
import type { Owner, Timeline } from './timeline.ts'

export interface DiskSettings {
  readonly syncMinMs: number
  readonly syncMeanMs: number
  /** The probability that a sync fails. */
  readonly failure: number
}

export const calmDisk: DiskSettings = { syncMinMs: 0.2, syncMeanMs: 0.3, failure: 0 }

/** The callbacks of the process that uses the disk. */
export interface DiskUser extends Owner {
  /** These records are durable. */
  onSynced(records: readonly DiskRecord[]): void
  onSyncFailed(): void
}

export class SimDisk {
  settings: DiskSettings
  /** All writes, synced or not, as the process sees them. */
  written = new DiskImage()
  /** The writes that are certain to survive a crash. */
  durable = new DiskImage()
  /** A stalled disk completes no sync before this time. */
  stalledUntilMs = 0
  readonly counts = { syncs: 0, failures: 0 }
  readonly #timeline: Timeline
  readonly #prng: Prng
  #user: DiskUser | null = null
  #waiting: DiskRecord[] = []
  #inFlight: DiskRecord[] | null = null
  #isHeld = false
  /** A sync that became due during `hold`. It completes after `letGo`. */
  #late: (() => void) | null = null

  constructor(timeline: Timeline, prng: Prng, settings: DiskSettings) {
    this.#timeline = timeline
    this.#prng = prng
    this.settings = settings
  }

  /** Writes a new disk's identity, before any process uses it. */
  format(identity: Identity): void {
    this.durable.apply({ kind: 'identity', identity })
    this.written.apply({ kind: 'identity', identity })
  }

  /** Attaches a starting process to the disk. */
  open(user: DiskUser): void {
    invariant(this.#user === null, 'one process at a time has the disk')
    this.#user = user
  }

  write(record: DiskRecord): void {
    this.written.apply(record)
    this.#waiting.push(record)
    this.#sync()
  }

  /** Simulates a process crash or a power loss. A random prefix of the unsynced writes survives, which may be empty. */
  crash(keeps: 'some' | 'nothing' = 'some'): void {
    this.#user = null
    const unsynced = [...(this.#inFlight ?? []), ...this.#waiting]
    const kept = keeps === 'nothing' || this.#prng.chance(0.3) ? 0 : this.#prng.between(0, unsynced.length + 1)
    for (const record of unsynced.slice(0, kept)) this.durable.apply(record)
    this.#forget()
  }

  /** Simulates a graceful shutdown, which makes all writes durable. */
  close(): void {
    this.#user = null
    for (const record of [...(this.#inFlight ?? []), ...this.#waiting]) this.durable.apply(record)
    this.#forget()
  }

  /** Blocks all syncs from completing until `letGo`. */
  hold(): void {
    this.#isHeld = true
  }

  letGo(): void {
    const late = this.#late
    this.#isHeld = false
    this.#late = null
    if (late !== null) this.#timeline.after(0, this.#user, late)
  }

  /** Erases everything, so that the node returns with a different disk. */
  wipe(): void {
    invariant(this.#user === null, 'a disk is wiped while nobody uses it')
    this.durable = new DiskImage()
    this.written = new DiskImage()
  }

  #forget(): void {
    this.#inFlight = null
    this.#isHeld = false
    this.#late = null
    this.#waiting = []
    this.durable.dropCaches()
    this.written = this.durable.copy()
  }

  #sync(): void {
    const user = this.#user
    if (this.#inFlight !== null || this.#waiting.length === 0 || user === null) return
    const group = this.#waiting
    this.#inFlight = group
    this.#waiting = []
    const { syncMinMs, syncMeanMs, failure } = this.settings
    const stallMs = Math.max(0, this.stalledUntilMs - this.#timeline.nowMs)
    const delayMs = syncMinMs - Math.log(1 - this.#prng.float()) * syncMeanMs + stallMs
    const end = () => {
      if (failure > 0 && this.#prng.chance(failure)) {
        this.counts.failures += 1
        user.onSyncFailed()
        return
      }
      this.counts.syncs += 1
      for (const record of group) this.durable.apply(record)
      this.#inFlight = null
      user.onSynced(group)
      this.#sync()
    }
    this.#timeline.after(delayMs, user, () => {
      if (this.#isHeld) this.#late = end
      else end()
    })
  }
}
